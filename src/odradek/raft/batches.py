"""Batches of the metadata log and its snapshots. A batch holds either state machine values or quorum control records.

A batch is atomic, so a group of values is split across batches only if it does not fit into one. Values are opaque bytes here; the
`metadata` package interprets them.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress

from odradek.base.errors import CorruptRecords
from odradek.base.quick_dataclass import dataclass
from odradek.raft.events import ProposedBatch
from odradek.records.batch import batch_body, check_crc, decode_records, iterate_batches
from odradek.records.builder import NO_SEQUENCE
from odradek.records.control import ControlRecord, control_type_of
from odradek.records.header import CURRENT_MAGIC, BatchHeader
from odradek.records.key_values import NotPlain, values_in
from odradek.records.plain_batch import PlainBatch
from odradek.records.record import Record

# Kafka's batch size limit for the metadata log, which is also the followers' fetch size (`KafkaRaftClient.MAX_BATCH_SIZE_BYTES`).
BATCH_SIZE_MAX = 8 << 20
# Upper bounds for the batch header, and for the fields of a record other than its value.
_HEADER_SIZE = 61
_RECORD_OVERHEAD = 16


@dataclass(frozen=True, slots=True)
class ReadBatch:
    """A decoded batch. Either `values` or `control_records` is empty."""

    base_offset: int
    next_offset: int
    epoch: int
    max_timestamp_ms: int
    size: int
    values: Sequence[bytes]
    control_records: Sequence[ControlRecord]


def fits_into_batch(values: Sequence[bytes]) -> bool:
    """Whether one batch can hold all of `values`."""
    return _HEADER_SIZE + _records_size(values) <= BATCH_SIZE_MAX


def pack(groups: Iterable[Sequence[bytes]], *, timestamp_ms: int) -> list[ProposedBatch]:
    """Pack `groups` into as few batches as possible. A group is split only if it does not fit into a batch. Empty groups are ignored."""
    batches: list[ProposedBatch] = []
    gathered: list[bytes] = []
    size = _HEADER_SIZE
    for group in groups:
        for part in [group] if fits_into_batch(group) else [[value] for value in group]:
            part_size = _records_size(part)
            if gathered and size + part_size > BATCH_SIZE_MAX:
                batches.append(_batch(gathered, timestamp_ms))
                gathered, size = [], _HEADER_SIZE
            gathered.extend(part)
            size += part_size
    if gathered:
        batches.append(_batch(gathered, timestamp_ms))
    return batches


def _records_size(values: Sequence[bytes]) -> int:
    return sum(map(len, values)) + _RECORD_OVERHEAD * len(values)


def read_batches(data: bytes, *, is_control_only: bool = False) -> Iterator[ReadBatch]:
    """Decode consecutive batches. With `is_control_only`, skip the state machine's batches.

    Raises:
        CorruptRecords: a batch is malformed or fails its checksum.
    """
    for position, header in iterate_batches(data):
        if is_control_only and not header.is_control():
            continue
        check_crc(data, position, header)
        is_control = header.is_control()
        yield ReadBatch(
            base_offset=header.base_offset,
            next_offset=header.next_offset(),
            epoch=header.partition_leader_epoch,
            max_timestamp_ms=header.max_timestamp,
            size=header.size,
            values=() if is_control else _values(data, position, header),
            control_records=_control_records(data, position) if is_control else (),
        )


def _values(data: bytes, position: int, header: BatchHeader) -> list[bytes]:
    """Return a batch's values. Startup reads tens of thousands, so only unusual or corrupt batches are decoded into objects."""
    if header.magic == CURRENT_MAGIC and header.record_count > 0:
        with suppress(NotPlain):
            return values_in(batch_body(data, position, header), header.record_count)
    return [_value_of(record) for record in decode_records(data, position)]


def _control_records(data: bytes, position: int) -> list[ControlRecord]:
    return [ControlRecord(control_type_of(record.key), _value_of(record)) for record in decode_records(data, position)]


def _batch(values: Sequence[bytes], timestamp_ms: int) -> ProposedBatch:
    batch = PlainBatch(timestamp_ms)
    for value in values:
        batch.add(None, value)
    return ProposedBatch(batch.encoded(NO_SEQUENCE), len(values))


def _value_of(record: Record) -> bytes:
    if record.value is None:
        raise CorruptRecords("a record of the metadata log has no value")
    return record.value
