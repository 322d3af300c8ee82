"""The state of a transactional id, and its state transitions (`TransactionMetadata.java`).

With the old protocol, a producer keeps its epoch across transactions and adds each partition before it writes to it. With the new protocol
(transaction version 2, KIP-890), the epoch is bumped at the end of every transaction, so that a delayed write cannot end up in the next
one. A producer id whose epochs are exhausted is replaced by a new id.

Compiled by mypyc; the module also runs interpreted.
"""

from __future__ import annotations

from enum import IntEnum
from typing import Final, final

from odradek.base.identifiers import NO_PRODUCER_ID

NO_EPOCH: Final = -1
NO_TIMESTAMP: Final = -1
EPOCH_MAX: Final = (1 << 15) - 1
# The timeout of a two-phase transaction, which only its external transaction manager may end (KIP-939).
TWO_PHASE_TIMEOUT_MS: Final = (1 << 31) - 1
# Transaction version 1 added flexible records. Version 2 bumps the epoch for each transaction.
EPOCH_BUMP_VERSION: Final = 2

TopicPartitionName = tuple[str, int]
NO_PARTITIONS: Final[frozenset[TopicPartitionName]] = frozenset()


class TransactionState(IntEnum):
    """Transaction states, numbered as in the records."""

    EMPTY = 0
    ONGOING = 1
    PREPARE_COMMIT = 2
    PREPARE_ABORT = 3
    COMPLETE_COMMIT = 4
    COMPLETE_ABORT = 5
    DEAD = 6

    @property
    def label(self) -> str:
        """The name that ListTransactions and Kafka's tools use."""
        return "".join(word.capitalize() for word in self.name.split("_"))


# Aliases for the request path: an enum member lookup is slower than a global.
ONGOING: Final = TransactionState.ONGOING
PREPARE_COMMIT: Final = TransactionState.PREPARE_COMMIT
COMPLETE_COMMIT: Final = TransactionState.COMPLETE_COMMIT
PREPARED: Final = (TransactionState.PREPARE_COMMIT, TransactionState.PREPARE_ABORT)
COMPLETED: Final = (TransactionState.COMPLETE_COMMIT, TransactionState.COMPLETE_ABORT)
# No transaction is in progress: a new one may begin, and the transactional id may expire.
AT_REST: Final = (TransactionState.EMPTY, *COMPLETED)


@final
class Transaction:
    """The state of a transactional id. `last_epoch` detects retries and is not persisted. Times are wall-clock.

    Treat instances as immutable: every transition returns a copy. This is not a frozen dataclass because those set each field through
    `object`, and each transaction creates five instances.
    """

    __slots__ = (
        "client_version",
        "epoch",
        "last_epoch",
        "next_producer_id",
        "partitions",
        "previous_producer_id",
        "producer_id",
        "start_ms",
        "state",
        "timeout_ms",
        "transactional_id",
        "update_ms",
    )

    def __init__(
        self,
        *,
        transactional_id: str,
        producer_id: int,
        previous_producer_id: int = NO_PRODUCER_ID,
        next_producer_id: int = NO_PRODUCER_ID,
        epoch: int = NO_EPOCH,
        last_epoch: int = NO_EPOCH,
        timeout_ms: int,
        state: TransactionState = TransactionState.EMPTY,
        partitions: frozenset[TopicPartitionName] = NO_PARTITIONS,
        start_ms: int = NO_TIMESTAMP,
        update_ms: int,
        client_version: int = 0,
    ) -> None:
        self.transactional_id = transactional_id
        self.producer_id = producer_id
        self.previous_producer_id = previous_producer_id
        self.next_producer_id = next_producer_id
        self.epoch = epoch
        self.last_epoch = last_epoch
        self.timeout_ms = timeout_ms
        self.state = state
        self.partitions = partitions
        self.start_ms = start_ms
        self.update_ms = update_ms
        self.client_version = client_version

    def _copy(self) -> Transaction:
        return Transaction(
            transactional_id=self.transactional_id,
            producer_id=self.producer_id,
            previous_producer_id=self.previous_producer_id,
            next_producer_id=self.next_producer_id,
            epoch=self.epoch,
            last_epoch=self.last_epoch,
            timeout_ms=self.timeout_ms,
            state=self.state,
            partitions=self.partitions,
            start_ms=self.start_ms,
            update_ms=self.update_ms,
            client_version=self.client_version,
        )

    @property
    def is_epoch_exhausted(self) -> bool:
        """Whether this producer id has no epochs left to hand out."""
        return is_epoch_exhausted(self.epoch)

    @property
    def is_two_phase(self) -> bool:
        """Whether the producer uses two-phase commit, so that its transactions never time out."""
        return self.timeout_ms == TWO_PHASE_TIMEOUT_MS

    def is_timed_out(self, now_ms: int) -> bool:
        return self.state is ONGOING and not self.is_two_phase and self.start_ms + self.timeout_ms < now_ms

    # Transitions

    def with_next_epoch(self, timeout_ms: int, expected_epoch: int | None, now_ms: int) -> Transaction | None:
        """Bump the epoch for InitProducerId, which fences earlier instances. Return None if this producer is itself fenced.

        A retry with the same `expected_epoch` gets the same result.
        """
        epoch, last_epoch = self.epoch + 1, NO_EPOCH
        if expected_epoch is not None:
            if self.epoch in (NO_EPOCH, expected_epoch):
                last_epoch = self.epoch
            elif expected_epoch == self.last_epoch:
                epoch, last_epoch = self.epoch, self.last_epoch
            else:
                return None
        return self._at_rest(self.producer_id, epoch, last_epoch, timeout_ms, now_ms)

    def with_other_producer_id(self, producer_id: int, timeout_ms: int, now_ms: int, *, is_epoch_remembered: bool) -> Transaction:
        """Switch to a new producer id with epoch 0, because the epochs are exhausted."""
        last_epoch = self.epoch if is_epoch_remembered else NO_EPOCH
        return self._at_rest(producer_id, 0, last_epoch, timeout_ms, now_ms)

    def _at_rest(self, producer_id: int, epoch: int, last_epoch: int, timeout_ms: int, now_ms: int) -> Transaction:
        after = self._copy()
        after.producer_id = producer_id
        after.previous_producer_id = self.producer_id
        after.epoch = epoch
        after.last_epoch = last_epoch
        after.timeout_ms = timeout_ms
        after.state = TransactionState.EMPTY
        after.partitions = NO_PARTITIONS
        after.start_ms = NO_TIMESTAMP
        after.update_ms = now_ms
        return after

    def with_partitions(self, partitions: frozenset[TopicPartitionName], client_version: int, now_ms: int) -> Transaction:
        """Add partitions. The first partition begins the transaction."""
        after = self._copy()
        after.previous_producer_id = self.producer_id
        after.state = ONGOING
        after.partitions = self.partitions | partitions
        after.start_ms = now_ms if self.state in AT_REST else self.start_ms
        after.update_ms = now_ms
        after.client_version = client_version
        return after

    def ending(self, *, is_commit: bool, client_version: int, next_producer_id: int, now_ms: int) -> Transaction:
        """Move to PrepareCommit or PrepareAbort. The markers are still to be written."""
        after = self._copy()
        if client_version >= EPOCH_BUMP_VERSION:
            after.epoch = min(self.epoch + 1, EPOCH_MAX)
            after.last_epoch = self.epoch
        after.previous_producer_id = self.producer_id
        after.next_producer_id = next_producer_id
        after.state = PREPARE_COMMIT if is_commit else TransactionState.PREPARE_ABORT
        after.start_ms = now_ms if self.state in AT_REST else self.start_ms
        after.update_ms = now_ms
        after.client_version = client_version
        return after

    def fenced(self) -> Transaction:
        """Bump the epoch to fence the producer (before transaction version 2)."""
        after = self._copy()
        after.epoch = min(self.epoch + 1, EPOCH_MAX)
        after.last_epoch = NO_EPOCH
        return after

    def completed(self, now_ms: int) -> Transaction:
        """Move to CompleteCommit or CompleteAbort after all markers have been written."""
        after = self._copy()
        if self.client_version >= EPOCH_BUMP_VERSION and self.next_producer_id != NO_PRODUCER_ID:
            after.producer_id = self.next_producer_id
            after.epoch = 0
        is_commit = self.state is PREPARE_COMMIT
        after.previous_producer_id = self.producer_id
        after.next_producer_id = NO_PRODUCER_ID
        after.state = COMPLETE_COMMIT if is_commit else TransactionState.COMPLETE_ABORT
        after.partitions = NO_PARTITIONS
        after.update_ms = now_ms
        return after


def is_epoch_exhausted(epoch: int) -> bool:
    """Whether the only remaining epoch is the one reserved for fencing."""
    return epoch >= EPOCH_MAX - 1
