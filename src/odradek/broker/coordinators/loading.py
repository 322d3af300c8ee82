"""Compacts the records of a coordinator's partition in memory before its shard replays them.

Coordinator topics are compacted, so only the last non-transactional record of each key matters, whether or not the log cleaner has run. The
gathering phase runs on the thread pool while the node serves requests, and keeps only that record, in the form that the shard needs. The
shard then replays tens of thousands of records where the log may hold millions. Transactional records and their markers are all kept in
order, because their effect depends on it.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple, final

from odradek.base.identifiers import NO_PRODUCER_ID
from odradek.coordinator.shard import ShardGatherer
from odradek.records.batch import BatchHeader, check_crc, decode_records, iterate_batches
from odradek.records.control import ControlType, control_type_of
from odradek.records.key_values import KeyValue
from odradek.records.plain_walk import PlainBatches
from odradek.records.record import Record

# How many records are gathered or replayed before other work may run. A batch is always gathered whole.
GATHERED_RECORDS_MAX: Final = 2_000
REPLAYED_RECORDS_MAX: Final = 500


class GatheredRecord(NamedTuple):
    """A log record. `producer_id` is -1 if it is not transactional."""

    offset: int
    producer_id: int
    key: bytes | None
    value: bytes | None


class EndOfTransaction(NamedTuple):
    """A transaction marker."""

    offset: int
    producer_id: int
    is_committed: bool


@final
class GatheredRecords:
    """The records of a partition, collected in chunks from its log start offset. `gatherer` takes the non-transactional ones."""

    __slots__ = ("_gatherer", "_in_transactions", "records_count")

    def __init__(self, gatherer: ShardGatherer) -> None:
        self._gatherer = gatherer
        self._in_transactions: list[GatheredRecord | EndOfTransaction] = []
        self.records_count = 0

    def take(self, data: bytes, first_offset: int) -> None:
        """Add the next chunk of whole batches. Records below `first_offset` are in a batch that spans the log start offset.

        Raises:
            CorruptRecords: a batch has an invalid CRC or structure.
        """
        batches = PlainBatches(data)
        while True:
            # Other threads can run between iterations, but not within one.
            while batches.give_to(self._gatherer, first_offset, GATHERED_RECORDS_MAX):
                pass
            found = next(iterate_batches(data, batches.position), None)
            if found is None:
                break
            position, header = found
            check_crc(data, position, header)
            self._take_otherwise(decode_records(data, position), header, first_offset)
            batches.position += header.size
        self.records_count += batches.records_count

    def _take_otherwise(self, records: list[Record], header: BatchHeader, first_offset: int) -> None:
        """Add transactional records, markers, or the records of a batch that the fast path does not handle."""
        self.records_count += len(records)
        producer_id = int(header.producer_id)
        if header.is_control():
            for record in records:
                control_type = control_type_of(record.key)
                if control_type in (ControlType.COMMIT, ControlType.ABORT):
                    self._in_transactions.append(EndOfTransaction(record.offset, producer_id, control_type is ControlType.COMMIT))
        elif header.is_transactional():
            self._in_transactions += [GatheredRecord(record.offset, producer_id, record.key, record.value) for record in records]
        else:
            for record in records:
                if record.offset >= first_offset:
                    self._gatherer.take((record.offset, record.key, record.value))

    def in_order(self) -> Iterator[GatheredRecord | EndOfTransaction]:
        """Yield the records and markers that the shard must replay individually, in offset order."""
        return _merged(self._gatherer.others(), self._in_transactions)


def _merged(
    plain: Iterable[KeyValue], transactional: Iterable[GatheredRecord | EndOfTransaction]
) -> Iterator[GatheredRecord | EndOfTransaction]:
    rest = iter(transactional)
    following = next(rest, None)
    for offset, key, value in plain:
        while following is not None and following.offset < offset:
            yield following
            following = next(rest, None)
        yield GatheredRecord(offset, NO_PRODUCER_ID, key, value)
    if following is not None:
        yield following
        yield from rest
