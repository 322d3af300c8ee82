"""Warns when ALTER TABLE has rewritten a captured table. The WAL has no row changes for that. Every call blocks.

`SET UNLOGGED` and `SET LOGGED` rewrite a table, and so does a change of a column's type. The catalog keeps no history, and routine
maintenance also gives a table a new file. But VACUUM FULL, CLUSTER and TRUNCATE keep its TOAST table, which ALTER TABLE replaces. So only
the rewrites of tables that have a TOAST table can be detected.
"""

from __future__ import annotations

import logging
import re
from collections.abc import Sequence
from typing import Final, final

from odradek.connect.cdc.postgres.replication import Replication
from odradek.connect.cdc.postgres.tables import CapturedTable

log = logging.getLogger("odradek.connect")

_TOAST_TABLES: Final = "SELECT oid::bigint, reltoastrelid::bigint FROM pg_class WHERE relkind = 'r' AND reltoastrelid <> 0"
# pg_repack also replaces the TOAST table, but creates it in an earlier transaction than the one that links it to its table.
_WAS_LINKED_AT_CREATION: Final = """
    SELECT 1 FROM pg_depend d JOIN pg_attribute a ON a.attrelid = d.objid AND a.attname = 'ctid'
    WHERE d.classid = 'pg_class'::regclass AND d.objid = CAST(%s AS oid) AND d.xmin = a.xmin"""


@final
class Rewrites:
    """Compares the TOAST tables of the captured tables with those of the previous check, which may be that of the stored offset."""

    def __init__(self, replication: Replication) -> None:
        self._run = replication.run
        # The OID of each table's TOAST table, by the table's OID.
        self._known: dict[int, int] = {}

    @property
    def state(self) -> str:
        """The text for an offset."""
        return ":".join(f"{table_id}={toast_id}" for table_id, toast_id in sorted(self._known.items()))

    def start(self, state: str) -> None:
        self._known = {int(table_id): int(toast_id) for table_id, toast_id in re.findall(r"(\d+)=(\d+)", state)}

    def check(self, tables: Sequence[CapturedTable]) -> None:
        leaves = {lineage[0].id: lineage[0] for one in tables for lineage in one.lineages}
        current = {table_id: toast_id for table_id, toast_id in self._run(_TOAST_TABLES) if table_id in leaves}
        rewritten = sorted(
            str(leaves[table_id])
            for table_id, toast_id in current.items()
            if self._known.get(table_id, toast_id) != toast_id and self._run(_WAS_LINKED_AT_CREATION, toast_id)
        )
        self._known = current
        if rewritten:
            log.warning("tables were rewritten by ALTER TABLE, so changes may be missing", extra={"tables": ", ".join(rewritten)})
