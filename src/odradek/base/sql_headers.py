"""The HTTP header by which the SQL server recognizes Odradek's own clients. They get its defaults instead of ksqlDB's."""

from __future__ import annotations

from typing import Final

# Its value is the milliseconds for which a pull query should wait for the client's earlier statements.
OWN_CLIENT_HEADER: Final = "x-odradek-catch-up-ms"
OWN_CLIENT_HEADERS: Final = {OWN_CLIENT_HEADER: "0"}
