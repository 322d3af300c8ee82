"""Warns when rows join or leave a captured table together with a partition. The WAL has no changes for them. Every call blocks."""

from __future__ import annotations

import logging
import re
from collections.abc import Sequence
from itertools import pairwise
from typing import Final, final

from odradek.connect.cdc.postgres.replication import Replication
from odradek.connect.cdc.postgres.tables import CapturedTable
from odradek.connect.data.database_table import Table

log = logging.getLogger("odradek.connect")

# A slot's catalog_xmin precedes the transactions that it has yet to decode.
_LINKED_AFTER_SLOT: Final = """
    SELECT inhrelid::bigint FROM pg_inherits i, pg_replication_slots
    WHERE slot_name = %s AND age(i.xmin) BETWEEN 0 AND age(catalog_xmin)"""
# ATTACH rewrites the catalog rows of all user columns, whereas PARTITION OF writes them in one command with the system columns.
WAS_ATTACHED: Final = """
    SELECT 1 FROM pg_attribute s WHERE s.attrelid = %s AND s.attname = 'ctid' AND NOT EXISTS (
        SELECT FROM pg_attribute a WHERE a.attrelid = s.attrelid AND a.attnum > 0 AND NOT a.attisdropped
            AND a.xmin = s.xmin AND a.cmin = s.cmin)"""
_HAS_PAGES: Final = "SELECT 1 WHERE pg_relation_size(CAST(%s AS oid)) > 0"
_NAME: Final = "SELECT nspname || '.' || relname FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE c.oid = %s"
_IS_LINKED: Final = "SELECT 1 FROM pg_partition_ancestors(CAST(CAST(%s AS oid) AS regclass)) WHERE relid = CAST(%s AS oid)"


@final
class Partitions:
    """Compares the partitions of the captured tables with those of the previous check, which may be that of the stored offset."""

    def __init__(self, replication: Replication) -> None:
        self._run = replication.run
        # Each partition by its OID and that of its parent. An offset has only the OIDs.
        self._known: dict[tuple[int, int], Table | None] = {}

    @property
    def state(self) -> str:
        """The text for an offset."""
        return ":".join(f"{child_id}={parent_id}" for child_id, parent_id in sorted(self._known))

    def start(self, tables: Sequence[CapturedTable], state: str, *, resumed_slot: str | None) -> None:
        """Without a snapshot, the partitions that were attached after the position of `resumed_slot` are new."""
        stored = [(int(child_id), int(parent_id)) for child_id, parent_id in re.findall(r"(\d+)=(\d+)", state)]
        recent = {table_id for (table_id,) in self._run(_LINKED_AFTER_SLOT, resumed_slot)} if resumed_slot else set()
        current = _links(tables)
        self._known = {ids: None for ids in stored if ids not in current}
        self._known |= {ids: child for ids, child in current.items() if ids[0] not in recent}

    def check(self, tables: Sequence[CapturedTable]) -> None:
        """A partition that was attached empty and has been written to since is reported too."""
        current = _links(tables)
        attached = [
            child
            for ids, child in current.items()
            if ids not in self._known and self._run(WAS_ATTACHED, child.id) and self._has_pages(child, tables)
        ]
        # A partition that is still attached is only no longer captured.
        removed = [
            child or self._name(ids[0]) or f"{parent} (partition with OID {ids[0]})"
            for ids, child in self._known.items()
            if ids not in current and (parent := self._name(ids[1])) and not self._run(_IS_LINKED, *ids)
        ]
        self._known = dict(current)
        if attached:
            log.warning(
                "partitions were attached without their earlier rows",
                extra={
                    "tables": ", ".join(map(str, attached)),
                    "help": "unless they were empty then, take an incremental snapshot of these tables",
                },
            )
        if removed:
            log.warning("partitions were removed, but their rows remain downstream", extra={"tables": ", ".join(map(str, removed))})

    def _name(self, table_id: int) -> str | None:
        return next((name for (name,) in self._run(_NAME, table_id)), None)

    def _has_pages(self, partition: Table, tables: Sequence[CapturedTable]) -> bool:
        return any(self._run(_HAS_PAGES, lineage[0].id) for one in tables for lineage in one.lineages if partition in lineage)


def _links(tables: Sequence[CapturedTable]) -> dict[tuple[int, int], Table]:
    return {(child.id, parent.id): child for one in tables for lineage in one.lineages for child, parent in pairwise(lineage)}
