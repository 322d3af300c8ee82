"""The relations of the schema `skipped_records`. Each lists the records that a stream, a table or a topic cannot turn into rows.

    SELECT rowoffset, reason FROM skipped_records.clicks

The list is computed from the topic, so it needs no storage and the same permission as the source, and it ends with the topic's retention.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Final, NamedTuple, final

from odradek.client import ConsumerRecord
from odradek.sql.engines.adhoc.conditions import Bounds
from odradek.sql.engines.adhoc.run import Batch, picker
from odradek.sql.engines.adhoc.sources import Scan
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import BIGINT, BOOLEAN, BYTES, INTEGER, STRING, Row

_COLUMNS: Final = (
    Column("ROWPARTITION", INTEGER),
    Column("ROWOFFSET", BIGINT),
    Column("ROWTIME", BIGINT),
    Column("CAUSE", STRING),
    Column("IS_ACCEPTED", BOOLEAN),
    Column("REASON", STRING),
    Column("ROWKEY", BYTES),
    Column("ROWVALUE", BYTES),
)


class SkippedRecord(NamedTuple):
    """Unless it `is_accepted`, it fails the reads that need it."""

    record: ConsumerRecord
    reason: str
    is_accepted: bool
    cause: str = "unreadable"

    @property
    def row(self) -> Row:
        record = self.record
        return record.partition, record.offset, record.timestamp_ms, self.cause, self.is_accepted, self.reason, record.key, record.value


@final
class SkippedRecords:
    is_declared = True
    hidden = frozenset[str]()
    columns = _COLUMNS

    def __init__(self, name: str, find: Callable[[Bounds], Iterator[list[SkippedRecord]]]) -> None:
        self._name, self._find = name, find

    def scan(self, used: Sequence[int], bounds: Bounds) -> Scan:
        pick = picker(used)

        def produce() -> Iterator[Batch]:
            for found in filter(None, self._find(bounds)):
                yield [pick(skipped.row) for skipped in found]

        return Scan(f"find the skipped records of {self._name}", produce)
