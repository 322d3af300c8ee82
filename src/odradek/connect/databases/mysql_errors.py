"""The error codes with which MySQL and MariaDB reject access to a table."""

from __future__ import annotations

from typing import Final

# A denied database, table and column.
DENIED: Final = frozenset({1044, 1142, 1143})
# A missing database and table.
UNKNOWN: Final = frozenset({1049, 1146})
INVALID_VIEW: Final = 1356
