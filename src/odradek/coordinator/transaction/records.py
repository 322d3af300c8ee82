"""Reads the records of `__transaction_state`, which are keyed by transactional id (`TransactionLog.java`).

`state_record` writes them.
"""

from __future__ import annotations

from typing import Final

from odradek.base.errors import CorruptRecords
from odradek.coordinator.record import CoordinatorRecord, MessageRecord, RecordTypes
from odradek.coordinator.transaction.transaction import Transaction, TransactionState
from odradek.protocol.internal_records.transaction import TransactionLogKey, TransactionLogValue

RECORD_TYPES: Final[RecordTypes] = {0: (TransactionLogKey, TransactionLogValue)}
_STATES: Final = frozenset(map(int, TransactionState))


def tombstone(transactional_id: str) -> CoordinatorRecord:
    return MessageRecord(TransactionLogKey(transactional_id), None)


def transaction_of(transactional_id: str, value: TransactionLogValue) -> Transaction:
    """Build the transaction that a record describes.

    Raises:
        CorruptRecords: the state is unknown to this release, or the producer id is negative.
    """
    status = value.transaction_status
    if status not in _STATES:
        raise CorruptRecords(f"transactional id {transactional_id!r} is in state {status}, which this release does not know")
    if value.producer_id < 0:
        raise CorruptRecords(f"transactional id {transactional_id!r} has producer id {value.producer_id}")
    return Transaction(
        transactional_id=transactional_id,
        producer_id=value.producer_id,
        previous_producer_id=value.previous_producer_id,
        next_producer_id=value.next_producer_id,
        epoch=value.producer_epoch,
        timeout_ms=value.transaction_timeout_ms,
        state=TransactionState(status),
        partitions=frozenset((entry.topic, index) for entry in value.transaction_partitions or () for index in entry.partition_ids),
        start_ms=value.transaction_start_timestamp_ms,
        update_ms=value.transaction_last_update_timestamp_ms,
        client_version=value.client_transaction_version,
    )
