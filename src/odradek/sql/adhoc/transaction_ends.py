"""Extends the scan of a database source's table to the end of a transaction, because its topic can end in the middle of one."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Sequence
from functools import lru_cache
from typing import Any, Final, NamedTuple, final

from odradek.changes.channels import default_transaction_topic
from odradek.changes.envelopes import Part
from odradek.changes.transactions import transaction_id
from odradek.client import ConsumerRecord
from odradek.records.record import Header
from odradek.sql.adhoc.conditions import Bounds, Span
from odradek.sql.adhoc.run import Run
from odradek.sql.adhoc.topics import Topics
from odradek.sql.catalog.model import Source
from odradek.sql.errors import FormatError
from odradek.sql.formats.codecs import Formats
from odradek.sql.formats.spec import FormatSpec

_POLL_S: Final = 0.02


class _Position(NamedTuple):
    """An event's transaction, its number among that transaction's events in this table, and its timestamp."""

    transaction: str
    order: int
    time_ms: int


@lru_cache(maxsize=256)
def _decoder(formats: Formats, spec: FormatSpec, topic: str) -> Callable[[bytes, Sequence[Header]], Part]:
    """A new decoder parses its Avro schemas again, which costs nearly as much as the rest of a copy's update."""
    return formats.part_reader(spec, topic, False)


@final
class TransactionEnds:
    """`formats` must be allowed to decode the transaction topic, which the reader of one table need not be."""

    def __init__(self, table: Source, topics: Topics, formats: Formats, run: Run) -> None:
        assert table.upstream is not None
        assert table.staleness_limit_ms is not None
        self._table, self._collection, self._limit_ms = table, table.upstream.collection, table.staleness_limit_ms
        self._transaction_topic = default_transaction_topic(table.topic.partition(".")[0])
        self._topics, self._run = topics, run
        self.has_timed_out = False
        self._decode_event = _decoder(formats, table.value_format, table.topic)
        self._decode_boundary = _decoder(formats, FormatSpec(table.value_format.name), self._transaction_topic)

    def completed(self, scan: Iterator[list[ConsumerRecord]]) -> Iterator[list[ConsumerRecord]]:
        """Yield the records of a whole scan, and then the rest of its last transaction. The topic must have one partition."""
        last_event, next_offset = None, 0
        for records in filter(None, scan):
            yield records
            last_event = next((record for record in reversed(records) if record.value is not None), last_event)
            next_offset = records[-1].offset + 1
        position = None if last_event is None else self._position(last_event)
        if position is None:
            return
        deadline_s = time.monotonic() + self._limit_ms / 1_000
        while not self._is_last(position):
            if time.monotonic() > deadline_s:
                self.has_timed_out = True
                self._run.report_fault(f"The source of {self._table.name} has published only a part of a transaction. Check its state.")
                return
            time.sleep(_POLL_S)
            self._run.check()
            self._topics.forget(self._table.topic)
            for records in self._topics.records(self._topics.ranges(self._table.topic, Bounds(offsets=Span(next_offset))), Span()):
                for index, record in enumerate(records):
                    found = position if record.value is None else self._position(record)
                    if found is None or found.transaction != position.transaction:
                        yield records[:index]
                        return
                    position, next_offset = found, record.offset + 1
                yield records
                deadline_s = time.monotonic() + self._limit_ms / 1_000

    def _position(self, record: ConsumerRecord) -> _Position | None:
        """None for the event of a snapshot or a repair. The scan has reported an unreadable record."""
        try:
            event: Any = self._decode_event(record.value or b"", record.headers)[1]
        except FormatError:
            return None
        transaction = event.get("transaction") if isinstance(event, dict) else None
        if not transaction:
            return None
        return _Position(transaction_id(transaction["id"]), transaction["data_collection_order"], record.timestamp_ms)

    def _is_last(self, position: _Position) -> bool:
        """Whether the transaction has no later event in this table. Its END record is not older than its events."""
        self._topics.forget(self._transaction_topic)
        since = Bounds(timestamps=Span(position.time_ms))
        for records in self._topics.records(self._topics.ranges(self._transaction_topic, since), Span()):
            for record in records:
                boundary: Any = self._decode_boundary(record.value or b"", record.headers)[1]
                if transaction_id(boundary["id"]) != position.transaction:
                    if record.timestamp_ms > position.time_ms + self._limit_ms:
                        # Retention has deleted the END record.
                        return True
                elif boundary["status"] == "END":
                    counts = {part["data_collection"]: part["event_count"] for part in boundary["data_collections"] or ()}
                    return bool(position.order >= counts.get(self._collection, 0))
        # If the source had stopped in this transaction that long ago, the read would fail as stale.
        return time.time_ns() // 1_000_000 > position.time_ms + 2 * self._limit_ms
