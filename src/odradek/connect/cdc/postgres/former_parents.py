"""Finds the tables that a dropped or detached table may have been a partition of. Every call blocks.

The WAL names only the partition, and the catalog has only the current state. The result is therefore an estimate, which is used to hide
data and never to route it.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from odradek.connect.data.database_table import Table

if TYPE_CHECKING:
    from sqlalchemy import Connection

# Detaching rewrites the catalog row of each user column, but not those of the system columns. The result is null for a dropped table.
_WAS_DETACHED: Final = """
    SELECT bool_and(age(a.xmin) <= age(CAST(CAST(%s AS text) AS xid)) AND a.xmin <> created.xmin) FROM pg_attribute a
    JOIN pg_attribute created ON created.attrelid = a.attrelid AND created.attname = 'ctid'
    WHERE a.attrelid = %s AND a.attnum > 0 AND NOT a.attisdropped"""
_PARTITIONED: Final = """
    SELECT c.oid::bigint, n.nspname, c.relname,
        ARRAY(SELECT attname::text FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped AND attgenerated = '')
    FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE c.relkind = 'p' ORDER BY 1"""
_EXISTS: Final = """
    SELECT 1 FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
    WHERE lower(n.nspname) = lower(%s) AND lower(c.relname) = lower(%s)"""


def possible_parents(
    connection: Connection, table: Table, columns: Sequence[str], transaction_id: int, named: Sequence[Table]
) -> list[Table]:
    """Empty unless the table was dropped or detached since the transaction.

    Otherwise the result has the partitioned tables with mostly the same columns, since a column may have been added or dropped. It also
    has those of the `named` tables that no longer exist, because dropping a table drops its partitions.
    """
    if connection.exec_driver_sql(_WAS_DETACHED, (str(transaction_id), table.id)).scalar() is False:
        return []
    own = set(columns)
    similar = [
        Table(table_id, schema, name)
        for table_id, schema, name, theirs in connection.exec_driver_sql(_PARTITIONED)
        if 2 * len(own.intersection(theirs)) > len(own.union(theirs))
    ]
    return similar + [one for one in dict.fromkeys(named) if connection.exec_driver_sql(_EXISTS, (one.schema, one.name)).first() is None]
