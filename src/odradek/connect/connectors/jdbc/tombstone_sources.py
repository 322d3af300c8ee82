"""Finds the `source` of a tombstone, for table names that depend on it. It does no I/O.

A tombstone normally follows its delete event and can be skipped. Compaction removes that event, however, and then only the tombstone can
delete the row.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping
from typing import final

from odradek.connect.data.losses import Loss, count_loss
from odradek.connect.data.record import ConnectRecord
from odradek.connect.data.target_differences import Difference, report_difference

log = logging.getLogger("odradek.connect")


@final
class TombstoneSources:
    """Remembers the source fields of each topic's events. `needed` names those in the table format, as `source.FIELD`."""

    def __init__(self, needed: frozenset[str]) -> None:
        self._needed = needed
        # Empty if the events differ in them.
        self._sources: dict[str, Mapping[str, str]] = {}
        self._deleted_keys: dict[tuple[str, int | None], object] = {}

    def on_event(self, record: ConnectRecord, names: Mapping[str, str]) -> None:
        source, origin = {name: names[name] for name in self._needed if name in names}, _origin(record)
        if self._sources.setdefault(origin, source) != source:
            self._sources[origin] = {}
        self._deleted_keys[record.original_topic, record.original_partition] = record.key if record.value["op"] == "d" else None

    def of(self, tombstone: ConnectRecord) -> Mapping[str, str] | None:
        """None if the tombstone is to be skipped."""
        if tombstone.key in (self._deleted_keys.pop((tombstone.original_topic, tombstone.original_partition), None), None):
            return None
        source = self._sources.get(origin := _origin(tombstone))
        if source is None and len(parts := origin.rsplit(".", 2)) == 3:
            # The middle part is a schema in PostgreSQL, and a database in MySQL.
            source = {"source.name": parts[0], "source.schema": parts[1], "source.db": parts[1], "source.table": parts[2]}
        if source is None or not self._needed <= source.keys():
            warn_of_unknown_table(tombstone)
            report_difference(Difference.SKIPPED_DELETE, tombstone.original_topic, "Use only ${topic} in collection.name.format.")
            return None
        return source


def warn_of_unknown_table(tombstone: ConnectRecord) -> None:
    count_loss(Loss.DELETE)
    log.warning(
        "a delete was skipped because its table is unknown",
        extra={
            "topic": tombstone.original_topic,
            "offset": tombstone.offset,
            "help": "if the table exists, use ${topic} in collection.name.format, because a tombstone has no source field",
        },
    )


def _origin(record: ConnectRecord) -> str:
    """Normally PREFIX.SCHEMA.TABLE."""
    name = record.key_schema.name if record.key_schema else None
    return name.removesuffix(".Key") if name else record.original_topic
