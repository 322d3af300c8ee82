"""Reads a point of a backup, and derives what consumers would see after a restore. It uses no coordinator's code.

A restored cluster completes the transaction that `__transaction_state` shows as prepared to commit, and aborts any other open one.
"""

from __future__ import annotations

import struct
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from odradek.backup.batches import read_batches
from odradek.backup.names import ObjectName
from odradek.backup.reader import ClusterState, HistoryReader
from odradek.base.identifiers import TopicPartition
from odradek.metadata.standby_offsets import PartitionPoint
from odradek.records.batch import decode_records, iterate_batches
from tests.simulator.machine.virtual_loop import InlineExecutor
from tests.simulator.standby.checks import Contents
from tests.simulator.standby.region import StoredRecord
from tests.simulator.standby.workload import BANK, ORDERS

OFFSETS: Final = TopicPartition("__consumer_offsets", 0)
TRANSACTIONS: Final = TopicPartition("__transaction_state", 0)
# The version, producer id, epoch, timeout and state of a transaction.
TRANSACTION_VALUE: Final = struct.Struct(">hqhib")
PREPARE_COMMIT: Final = 2
COMMIT_MARKER: Final = b"\x00\x00\x00\x01"


class Restored(NamedTuple):
    state: ClusterState
    offsets: Mapping[TopicPartition, PartitionPoint]
    contents: Contents
    has_open_transaction: bool


def read_point(reader: HistoryReader, name: ObjectName) -> Restored:
    """Raises BackupError."""
    state = reader.state_at(name)
    partitions = {
        (topic_id, index): TopicPartition(topic.name, index)
        for topic_id, topic in state.topics.items()
        for index in range(len(topic.partitions))
    }
    offsets = {partition: state.topics[topic_id].partitions[index] for (topic_id, index), partition in partitions.items()}
    logs = {partition: bytearray() for partition in offsets}
    for key, batches in read_batches(reader, state, dict.fromkeys(partitions, 0), InlineExecutor(), lambda _: None):
        logs[partitions[key]] += batches
    prepared_id = _prepared_producer_id(_committed(bytes(logs.get(TRANSACTIONS, b"")), 0, None))
    records = {partition: _committed(bytes(log), offsets[partition].start, prepared_id) for partition, log in logs.items()}
    has_open_transaction = any(point.stable < point.end for point in offsets.values())
    return Restored(state, offsets, Contents(records, _bank_offsets(records.get(OFFSETS, ()))), has_open_transaction)


def _committed(log: bytes, start_offset: int, prepared_id: int | None) -> list[StoredRecord]:
    committed: list[StoredRecord] = []
    pending: dict[int, list[StoredRecord]] = {}
    for position, header in iterate_batches(log):
        records = list(decode_records(log, position))
        if header.is_control():
            # The cleaner empties a marker once its transaction has no records.
            ended = pending.pop(header.producer_id, []) if records else []
            committed += ended if records and records[0].key == COMMIT_MARKER else []
            continue
        target = pending.setdefault(header.producer_id, []) if header.is_transactional() else committed
        for record in records:
            value = None if record.value is None else record.value.decode("latin-1")
            target.append(StoredRecord(record.offset, (record.key or b"").decode("latin-1"), value))
    return sorted(record for record in [*committed, *pending.get(prepared_id, ())] if record.offset >= start_offset)


def _prepared_producer_id(records: Sequence[StoredRecord]) -> int | None:
    """Only the bank has transactions."""
    if not records or records[-1].value is None:
        return None
    _, producer_id, _, _, state = TRANSACTION_VALUE.unpack_from(records[-1].value.encode("latin-1"))
    return producer_id if state == PREPARE_COMMIT else None


def _bank_offsets(records: Sequence[StoredRecord]) -> dict[TopicPartition, int]:
    latest = {record.key.encode("latin-1"): record.value for record in records}
    offsets = {}
    for partition in ORDERS:
        value = latest.get(b"\x00\x01" + _string(BANK) + _string(partition.topic) + struct.pack(">i", partition.partition))
        if value is not None:
            offsets[partition] = struct.unpack_from(">q", value.encode("latin-1"), 2)[0]
    return offsets


def _string(text: str) -> bytes:
    return struct.pack(">h", len(text)) + text.encode()
