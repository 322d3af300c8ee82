"""Transaction verification: a transactional batch is written only to a partition that is part of its transaction (KIP-890).

A producer of the old protocol adds the partition itself, which is verified here. For the new protocol (Produce version 12 and later),
`transactional_produce` has already added it. If the transaction is already open in the log, no further check is needed.

mypyc compiles this module.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from mypy_extensions import i64

from odradek.base.compiled_constants import NO_ERROR
from odradek.base.error_codes import ErrorCode
from odradek.broker.configs.dynamic import DynamicConfiguration
from odradek.broker.produce.request import ProduceFrame
from odradek.broker.produce.transaction_gate import IMPLICIT_JOIN_VERSION_MIN
from odradek.broker.replicas.partition import Partition
from odradek.broker.replicas.registry import PartitionRegistry
from odradek.config.broker.log_settings import TRANSACTION_PARTITION_VERIFICATION_ENABLE
from odradek.protocol.field_versions import PRODUCE_TOPIC_ID_SINCE
from odradek.records.header import BatchHeader, batch_size_at, parse_header
from odradek.wire.frame_cursor import text_of

if TYPE_CHECKING:
    from odradek.broker.transactions.coordinator import TransactionCoordinator

ABORTABLE_VERSION_MIN: Final[i64] = 11

_RETRIABLE: Final = frozenset(
    {
        ErrorCode.NETWORK_EXCEPTION,
        ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
        ErrorCode.COORDINATOR_NOT_AVAILABLE,
        ErrorCode.NOT_COORDINATOR,
    }
)


def refusal(
    transactions: TransactionCoordinator,
    configuration: DynamicConfiguration,
    frame: ProduceFrame,
    partition: Partition,
    header: BatchHeader,
) -> ErrorCode:
    """Return the error for a transactional batch, or NONE if it may be written."""
    entry = partition.log.producers.entries.get(int(header.producer_id))
    if entry is not None and entry.transaction_first_offset >= 0 and entry.epoch == header.producer_epoch:
        return NO_ERROR
    name = (partition.topic, partition.index)
    if name in frame.verdicts:
        code = ErrorCode(frame.verdicts[name])
    else:
        code = transactions.verify_partition(frame.transactional_id or "", (int(header.producer_id), int(header.producer_epoch)), name)
    if code is not NO_ERROR and configuration[TRANSACTION_PARTITION_VERIFICATION_ENABLE]:
        return as_produce_says(code, frame)
    if frame.version >= IMPLICIT_JOIN_VERSION_MIN and entry is None and header.base_sequence != 0:
        # The partition has no state for this producer, so this may not be the first batch that it sent.
        return ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
    return NO_ERROR


def as_produce_says(code: ErrorCode, frame: ProduceFrame) -> ErrorCode:
    """Map a coordinator error to one that this Produce version supports."""
    if code is NO_ERROR:
        return code
    if code is ErrorCode.PRODUCER_FENCED:
        return ErrorCode.INVALID_PRODUCER_EPOCH
    if code is ErrorCode.TRANSACTION_ABORTABLE and frame.version < ABORTABLE_VERSION_MIN:
        return ErrorCode.INVALID_TXN_STATE
    if code in _RETRIABLE or (code is ErrorCode.CONCURRENT_TRANSACTIONS and frame.version < IMPLICIT_JOIN_VERSION_MIN):
        # Clients of all versions retry this error without looking for another leader.
        return ErrorCode.NOT_ENOUGH_REPLICAS
    return code


def partitions_to_join(partitions: PartitionRegistry, frame: ProduceFrame, data: bytes) -> list[tuple[Partition, tuple[int, int]]]:
    """Return the partitions whose logs do not have this transaction open yet, each with the producer's id and epoch."""
    unknown: list[tuple[Partition, tuple[int, int]]] = []
    for part in frame.parts:
        if frame.version >= PRODUCE_TOPIC_ID_SINCE:
            partition = partitions.by_id(part.topic, part.index)
        else:
            partition = partitions.get(text_of(part.topic), part.index)
        if partition is None or not partition.is_leader or batch_size_at(data, part.start, part.end) <= 0:
            continue
        header = parse_header(data, part.start)
        if not header.is_transactional():
            continue
        entry = partition.log.producers.entries.get(int(header.producer_id))
        if entry is None or entry.transaction_first_offset < 0 or entry.epoch != header.producer_epoch:
            unknown.append((partition, (int(header.producer_id), int(header.producer_epoch))))
    return unknown
