"""Validates EndTxn for the old and the new transaction protocol (`TransactionCoordinator.endTransaction`).

The old protocol recognizes a retry by the transaction state alone. In the new protocol every EndTxn bumps the epoch, so a retry carries the
previous epoch, and a request with the current epoch ends the next transaction, even an empty one.
"""

from __future__ import annotations

from enum import Enum
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.coordinator.shard import Result
from odradek.coordinator.transaction.transaction import COMPLETED, EPOCH_MAX, ONGOING, PREPARED, Transaction, TransactionState


class Ending(Enum):
    """The action to take for a valid EndTxn."""

    END = "end"
    # The request is a retry: send the same response again.
    REPEAT = "repeat"


@final
class ProducerAfterEnd(Result):
    """The producer id and epoch after a transaction ends. Both are -1 below transaction version 2, where they do not change."""

    __slots__ = ("epoch", "producer_id")

    def __init__(self, producer_id: int, epoch: int) -> None:
        self.producer_id = producer_id
        self.epoch = epoch


_COMPLETED_AS: Final = {True: TransactionState.COMPLETE_COMMIT, False: TransactionState.COMPLETE_ABORT}


def ending_in_old_protocol(transaction: Transaction, producer_id: int, epoch: int, *, is_commit: bool) -> Ending | ErrorCode:
    """Validate EndTxn below transaction version 2."""
    if transaction.producer_id != producer_id:
        return ErrorCode.INVALID_PRODUCER_ID_MAPPING
    if transaction.epoch != epoch:
        return ErrorCode.PRODUCER_FENCED
    if transaction.state in PREPARED:
        return ErrorCode.CONCURRENT_TRANSACTIONS
    if transaction.state is ONGOING:
        return Ending.END
    return Ending.REPEAT if transaction.state is _COMPLETED_AS[is_commit] else ErrorCode.INVALID_TXN_STATE


def ending_in_new_protocol(transaction: Transaction, producer_id: int, epoch: int, *, is_commit: bool) -> Ending | ErrorCode:
    """Validate EndTxn for transaction version 2.

    The request is deferred with CONCURRENT_TRANSACTIONS while the previous transaction's markers are being written. The producer already
    has its response and its next epoch, so it may be ending its next transaction.
    """
    state = transaction.state
    if state in PREPARED:
        return ErrorCode.CONCURRENT_TRANSACTIONS
    has_overflowed = transaction.previous_producer_id == producer_id and epoch == EPOCH_MAX - 1 and transaction.epoch == 0
    is_repeated = transaction.epoch == epoch + 1 or has_overflowed
    if transaction.producer_id != producer_id and not has_overflowed:
        return ErrorCode.INVALID_PRODUCER_ID_MAPPING
    is_current = transaction.epoch == epoch
    if not is_current and not (state in COMPLETED and is_repeated):
        return ErrorCode.PRODUCER_FENCED
    if state is ONGOING:
        return Ending.END
    if state in COMPLETED and is_repeated:
        if state is _COMPLETED_AS[is_commit]:
            return Ending.REPEAT
        # A producer never commits after its own abort, so the transaction timed out or another producer took over. INVALID_TXN_STATE would
        # be fatal for Java clients (KAFKA-20785).
        return ErrorCode.PRODUCER_FENCED if is_commit else ErrorCode.INVALID_TXN_STATE
    # The transaction is empty. An abort still bumps the epoch; a commit is an error.
    return ErrorCode.INVALID_TXN_STATE if is_commit else Ending.END
