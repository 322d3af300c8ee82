"""The values of `connector.class` that stored configurations of data format 9 can have."""

from __future__ import annotations

from typing import Final

# By the connector's short name.
FORMER_CLASS_NAMES: Final = {
    "mysql-changes": ("odradek.connect.connectors.mysql_changes.source.MySqlChanges",),
    "postgres-changes": ("odradek.connect.connectors.postgres_changes.source.PostgresChanges",),
}
