"""Finds open transactions that no coordinator will complete (KIP-664, `TransactionsCommand.FindHangingTransactionsCommand`).

A transaction stays open in a partition until its marker is written. It is hanging if it is older than the maximum transaction timeout and
either no transactional id has its producer id, or that id's transaction does not include the partition.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import final

from odradek.base.identifiers import TopicPartition
from odradek.base.quick_dataclass import dataclass
from odradek.client.admin.core.transaction_calls import ProducerDescription, TransactionDescription


@final
@dataclass(frozen=True, slots=True)
class OpenTransaction:
    """A transaction that is open in a partition, with its producer."""

    partition: TopicPartition
    producer: ProducerDescription


def open_longer_than(
    producers_by_partition: Mapping[TopicPartition, Iterable[ProducerDescription]], duration_ms: int, now_ms: int
) -> list[OpenTransaction]:
    """The open transactions whose last record is older than `duration_ms`."""
    return [
        OpenTransaction(partition, producer)
        for partition, producers in sorted(producers_by_partition.items())
        for producer in producers
        if producer.transaction_start_offset is not None and now_ms - producer.last_timestamp_ms > duration_ms
    ]


def hanging(
    candidates: Iterable[OpenTransaction],
    transactional_id_by_producer_id: Mapping[int, str],
    descriptions: Mapping[str, TransactionDescription],
) -> list[OpenTransaction]:
    """Those of the candidates that no coordinator will end; `descriptions` lacks ids that were deleted meanwhile."""
    found = []
    for candidate in candidates:
        transactional_id = transactional_id_by_producer_id.get(candidate.producer.producer_id)
        description = None if transactional_id is None else descriptions.get(transactional_id)
        if description is None or candidate.partition not in description.partitions:
            found.append(candidate)
    return found
