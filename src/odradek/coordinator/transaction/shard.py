"""The transaction coordinator for one partition of `__transaction_state` (`TransactionCoordinator.scala`).

It handles InitProducerId, AddPartitionsToTxn and EndTxn. A transaction ends in two phases. First the decision is written. Once that is
committed, the producer gets its response, and `MarkersDue` makes the runtime write a marker to every partition of the transaction. The
runtime then calls `markers_written`. After a crash, the markers of every prepared transaction are written again, which is harmless.

After a restore, a producer's current transaction may not be the one in the log, even if their epochs are equal. So all producer ids from
before the restore are fenced, and their open transactions are aborted.

Compiled by mypyc; the module also runs interpreted.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final, final

from odradek.base.compiled_constants import NO_ERROR
from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import NO_PRODUCER_ID
from odradek.base.restored_history import first_producer_id
from odradek.coordinator.deadlines import Deadlines
from odradek.coordinator.latest_records import LatestRecords
from odradek.coordinator.record import CoordinatorRecord, MessageRecord
from odradek.coordinator.shard import ACCEPTED, Moment, Outcome, Response, Ticket
from odradek.coordinator.transaction.ending import Ending, ProducerAfterEnd, ending_in_new_protocol, ending_in_old_protocol
from odradek.coordinator.transaction.records import tombstone, transaction_of
from odradek.coordinator.transaction.settings import TransactionSettings
from odradek.coordinator.transaction.state_record import TransactionRecord
from odradek.coordinator.transaction.transaction import (
    AT_REST,
    EPOCH_BUMP_VERSION,
    NO_EPOCH,
    ONGOING,
    PREPARE_COMMIT,
    PREPARED,
    TWO_PHASE_TIMEOUT_MS,
    TopicPartitionName,
    Transaction,
    is_epoch_exhausted,
)
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.feature_levels import TRANSACTION_VERSION
from odradek.metadata.image import MetadataImage
from odradek.metadata.standby_state import history_generation
from odradek.protocol.internal_records.transaction import TransactionLogKey, TransactionLogValue
from odradek.protocol.messages.init_producer_id import InitProducerIdRequest, InitProducerIdResponse

# Maximum expired transactional ids per batch. The rest follow immediately in further batches.
TOMBSTONES_PER_OUTCOME_MAX: Final = 1_000

Action = Callable[[Moment], Iterable[Outcome]]


@final
class MarkersDue:
    """Effect: write the markers of the prepared transaction `ended` once its record is committed."""

    __slots__ = ("ended",)

    def __init__(self, ended: Transaction) -> None:
        self.ended = ended

    @property
    def transactional_id(self) -> str:
        return self.ended.transactional_id

    @property
    def producer_id(self) -> int:
        return self.ended.producer_id

    @property
    def epoch(self) -> int:
        return self.ended.epoch

    @property
    def is_commit(self) -> bool:
        return self.ended.state is PREPARE_COMMIT

    @property
    def partitions(self) -> frozenset[TopicPartitionName]:
        return self.ended.partitions

    @property
    def transaction_version(self) -> int:
        """The producer's transaction version, which determines how its markers are validated."""
        return self.ended.client_version


@final
class ProducerIdNeeded:
    """Effect: aborting a timed-out transaction needs a new producer id. The runtime passes one to `abort_timed_out`."""

    __slots__ = ("transactional_id",)

    def __init__(self, transactional_id: str) -> None:
        self.transactional_id = transactional_id


@final
class TransactionShard:
    """A transaction coordinator shard. It cannot allocate producer ids, so callers check `needs_producer_id` first."""

    def __init__(self, settings: Callable[[], TransactionSettings]) -> None:
        self._settings = settings
        self._transactions: dict[str, Transaction] = {}
        # The offset of each transactional id's latest record.
        self._offsets: dict[str, int] = {}
        self._deadlines: Deadlines[Action] = Deadlines()
        # When a timeout check first found each ongoing transaction, on the monotonic clock. The key is its transactional id and start time.
        self._first_checked_ms: dict[tuple[str, int], int] = {}
        # The cluster's transaction version.
        self._version = 0
        # Lower producer ids are from before the latest restore.
        self._first_producer_id = 0

    def get(self, transactional_id: str) -> Transaction | None:
        return self._transactions.get(transactional_id)

    def __iter__(self) -> Iterator[Transaction]:
        return iter(list(self._transactions.values()))

    def needs_producer_id(self, transactional_id: str) -> bool:
        """Whether InitProducerId or EndTxn may need a new producer id now."""
        transaction = self._transactions.get(transactional_id)
        return transaction is None or is_epoch_exhausted(transaction.epoch) or self._predates_restore(transaction.producer_id)

    def _predates_restore(self, producer_id: int) -> bool:
        return 0 <= producer_id < self._first_producer_id

    # InitProducerId

    def init_producer_id(self, ticket: Ticket, request: InitProducerIdRequest, fresh_producer_id: int, now: Moment) -> Outcome:
        """Give the producer its id and an epoch that fences earlier instances. An ongoing transaction is aborted first."""
        settings = self._settings()
        transactional_id = request.transactional_id or ""
        if request.enable2_pc and not settings.is_two_phase_commit_enabled:
            return _refused_init(ticket, ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED)
        if request.keep_prepared_txn:
            return _refused_init(ticket, ErrorCode.UNSUPPORTED_VERSION)
        if not request.enable2_pc and not 0 < request.transaction_timeout_ms <= settings.timeout_ms_max:
            return _refused_init(ticket, ErrorCode.INVALID_TRANSACTION_TIMEOUT)
        timeout_ms = TWO_PHASE_TIMEOUT_MS if request.enable2_pc else request.transaction_timeout_ms
        expected = None if request.producer_id == NO_PRODUCER_ID else (request.producer_id, request.producer_epoch)
        transaction = self._transactions.get(transactional_id) or Transaction(
            transactional_id=transactional_id, producer_id=fresh_producer_id, timeout_ms=timeout_ms, update_ms=now.wall_ms
        )
        if transaction.state in PREPARED:
            # Validate the producer id on the retry, because completing this transaction may change the id.
            return _refused_init(ticket, ErrorCode.CONCURRENT_TRANSACTIONS)
        if expected is not None and (self._predates_restore(expected[0]) or not _may_be_its_own(transaction, *expected)):
            return _refused_init(ticket, ErrorCode.PRODUCER_FENCED)
        if transaction.state is ONGOING:
            return self._abort(transaction, fresh_producer_id, now, [(ticket, _init_response(ErrorCode.CONCURRENT_TRANSACTIONS))])
        begun = self._begun(transaction, expected, timeout_ms, fresh_producer_id, now)
        if begun is None:
            return _refused_init(ticket, ErrorCode.PRODUCER_FENCED)
        return self._put(begun, [(ticket, InitProducerIdResponse(producer_id=begun.producer_id, producer_epoch=begun.epoch))])

    def _begun(
        self, transaction: Transaction, expected: tuple[int, int] | None, timeout_ms: int, fresh_producer_id: int, now: Moment
    ) -> Transaction | None:
        is_replaced = self._predates_restore(transaction.producer_id) and fresh_producer_id != NO_PRODUCER_ID
        if (is_replaced or transaction.is_epoch_exhausted) and (expected is None or expected[1] == transaction.epoch):
            return transaction.with_other_producer_id(fresh_producer_id, timeout_ms, now.wall_ms, is_epoch_remembered=expected is not None)
        return transaction.with_next_epoch(timeout_ms, None if expected is None else expected[1], now.wall_ms)

    def _abort(
        self, transaction: Transaction, fresh_producer_id: int, now: Moment, responses: list[tuple[Ticket, Response]] | None = None
    ) -> Outcome:
        """Abort the ongoing transaction and fence its producer, after a timeout or when another producer takes over the id."""
        version = self._version
        if version >= EPOCH_BUMP_VERSION:
            next_id = fresh_producer_id if transaction.is_epoch_exhausted else NO_PRODUCER_ID
            ended = transaction.ending(is_commit=False, client_version=version, next_producer_id=next_id, now_ms=now.wall_ms)
        else:
            fenced = transaction.fenced()
            ended = fenced.ending(is_commit=False, client_version=0, next_producer_id=NO_PRODUCER_ID, now_ms=now.wall_ms)
        return self._ended(ended, responses or [])

    # Partitions

    def add_partitions(
        self,
        ticket: Ticket,
        transactional_id: str,
        producer: tuple[int, int],
        partitions: frozenset[TopicPartitionName],
        client_version: int,
        now: Moment,
    ) -> Outcome:
        """Add `partitions` to the transaction of `producer` (id and epoch)."""
        transaction = self._transactions.get(transactional_id)
        if transaction is not None and transaction.state in PREPARED:
            # The producer may already be using the id and epoch of its next transaction.
            return Outcome.refusal(ticket, ErrorCode.CONCURRENT_TRANSACTIONS)
        code = self._refusal_of_partitions(transaction, transactional_id, producer)
        if transaction is None or code is not NO_ERROR:
            return Outcome.refusal(ticket, code)
        if transaction.state is ONGOING and partitions <= transaction.partitions:
            return Outcome.respond(ticket, ACCEPTED)
        return self._put(transaction.with_partitions(partitions, client_version, now.wall_ms), [(ticket, ACCEPTED)])

    def verify_partition(
        self, transactional_id: str, producer: tuple[int, int], partition: TopicPartitionName, high_watermark: int
    ) -> ErrorCode:
        """Verify that the producer has added `partition` to its current transaction.

        A rejection is retriable while the transaction's state is not below the shard's `high_watermark`, because a coordinator that has
        been deposed never commits that state.
        """
        transaction = self._transactions.get(transactional_id)
        code = self._refusal_of_partitions(transaction, transactional_id, producer)
        if transaction is None:
            return code
        if code is NO_ERROR and partition in transaction.partitions:
            return NO_ERROR
        if not self.is_committed(transactional_id, high_watermark):
            return ErrorCode.CONCURRENT_TRANSACTIONS
        return ErrorCode.TRANSACTION_ABORTABLE if code is NO_ERROR else code

    def _refusal_of_partitions(self, transaction: Transaction | None, transactional_id: str, producer: tuple[int, int]) -> ErrorCode:
        if not transactional_id:
            return ErrorCode.INVALID_REQUEST
        if self._predates_restore(producer[0]):
            return ErrorCode.PRODUCER_FENCED
        if transaction is None or transaction.producer_id != producer[0]:
            return ErrorCode.INVALID_PRODUCER_ID_MAPPING
        if transaction.epoch != producer[1]:
            return ErrorCode.PRODUCER_FENCED
        return ErrorCode.CONCURRENT_TRANSACTIONS if transaction.state in PREPARED else NO_ERROR

    # EndTxn

    def end(
        self,
        ticket: Ticket,
        transactional_id: str,
        producer: tuple[int, int],
        *,
        is_commit: bool,
        client_version: int,
        fresh_producer_id: int,
        now: Moment,
    ) -> Outcome:
        """Commit or abort. The response is sent once the decision is durable, and the markers are written afterwards."""
        if not transactional_id:
            return Outcome.refusal(ticket, ErrorCode.INVALID_REQUEST)
        if self._predates_restore(producer[0]):
            return Outcome.refusal(ticket, ErrorCode.PRODUCER_FENCED)
        transaction = self._transactions.get(transactional_id)
        if transaction is None:
            return Outcome.refusal(ticket, ErrorCode.INVALID_PRODUCER_ID_MAPPING)
        is_new = client_version >= EPOCH_BUMP_VERSION
        ending_of = ending_in_new_protocol if is_new else ending_in_old_protocol
        ending = ending_of(transaction, producer[0], producer[1], is_commit=is_commit)
        if isinstance(ending, ErrorCode):
            return Outcome.refusal(ticket, ending)
        if ending is Ending.REPEAT:
            return Outcome.respond(ticket, _after_end(transaction if is_new else None))
        next_id = fresh_producer_id if is_new and transaction.is_epoch_exhausted else NO_PRODUCER_ID
        version = client_version if is_new else 0
        ended = transaction.ending(is_commit=is_commit, client_version=version, next_producer_id=next_id, now_ms=now.wall_ms)
        return self._ended(ended, [(ticket, _after_end(ended.completed(now.wall_ms) if is_new else None))])

    def markers_written(self, due: MarkersDue, now: Moment) -> Outcome:
        """Complete the transaction after all its markers have been written."""
        if not self.is_ending(due):
            return Outcome()
        return self._put(due.ended.completed(now.wall_ms), [])

    def is_committed(self, transactional_id: str, high_watermark: int) -> bool:
        """Whether the record of a known id's present state is below the shard's `high_watermark`."""
        return self._offsets[transactional_id] < high_watermark

    def is_completing(self, transactional_id: str) -> bool:
        """Whether the id's transaction has ended, and waits for its markers."""
        transaction = self._transactions.get(transactional_id)
        return transaction is not None and transaction.state in PREPARED

    def is_ending(self, due: MarkersDue) -> bool:
        """Whether the markers belong to the currently prepared transaction rather than an earlier one."""
        return self._transactions.get(due.transactional_id) is due.ended

    def _ended(self, ended: Transaction, responses: list[tuple[Ticket, Response]]) -> Outcome:
        return self._put(ended, responses, (MarkersDue(ended),))

    # State

    def gatherer(self) -> LatestRecords:
        return LatestRecords()

    def _put(self, transaction: Transaction, responses: list[tuple[Ticket, Response]], effects: Sequence[MarkersDue] = ()) -> Outcome:
        """Write the transaction's new state. The state is unchanged if it has too many partitions for one record."""
        return Outcome([TransactionRecord(transaction, self._version)], responses, effects=effects)

    def replay(self, record: CoordinatorRecord, *, offset: int, producer_id: int) -> None:
        if isinstance(record, TransactionRecord):
            self._transactions[record.transaction.transactional_id] = record.transaction
            self._offsets[record.transaction.transactional_id] = offset
            return
        assert isinstance(record, MessageRecord)
        assert isinstance(record.key, TransactionLogKey)
        transactional_id = record.key.transactional_id
        if record.value is None:
            self._transactions.pop(transactional_id, None)
            self._offsets.pop(transactional_id, None)
        else:
            assert isinstance(record.value, TransactionLogValue)
            self._transactions[transactional_id] = transaction_of(transactional_id, record.value)
            self._offsets[transactional_id] = offset

    def replay_end_of_transaction(self, producer_id: int, *, is_committed: bool) -> None:
        """Do nothing: this topic has no transactional writes."""

    def replay_gathered(self) -> Iterable[int]:
        """Do nothing: one record per transactional id is few enough for normal replay."""
        return ()

    def on_loaded(self, image: MetadataImage, now: Moment) -> Outcome:
        """Start the timers, and resend the markers of prepared transactions, which may not have reached every partition."""
        self._follow(image)
        settings = self._settings()
        delay_ms = 0 if any(self._must_abort(one, now) for one in self) else settings.abort_interval_ms
        self._deadlines.set("abort", now.monotonic_ms + delay_ms, self._abort_timed_out)
        self._deadlines.set("expiry", now.monotonic_ms + settings.id_expiration_interval_ms, self._expire_ids)
        return Outcome(effects=[MarkersDue(it) for it in self if it.state in PREPARED])

    def on_metadata_update(self, delta: MetadataDelta, image: MetadataImage, now: Moment) -> Iterable[Outcome]:
        self._follow(image)
        return ()

    def _follow(self, image: MetadataImage) -> None:
        self._version = _version_of(image)
        self._first_producer_id = first_producer_id(history_generation(image))

    # Timers

    def next_deadline_ms(self) -> int | None:
        return self._deadlines.next_ms()

    def act_on_time(self, now: Moment) -> Iterator[Outcome]:
        while (action := self._deadlines.take_due(now.monotonic_ms)) is not None:
            yield from action(now)

    def _must_abort(self, transaction: Transaction, now: Moment) -> bool:
        if transaction.state is not ONGOING:
            return False
        # A start time from a clock that was ahead, or has been set back since, must not extend the timeout.
        first_checked_ms = self._first_checked_ms.get((transaction.transactional_id, transaction.start_ms), now.monotonic_ms)
        now_ms = max(now.wall_ms, transaction.start_ms + now.monotonic_ms - first_checked_ms)
        return transaction.is_timed_out(now_ms) or self._predates_restore(transaction.producer_id)

    def _note_ongoing(self, now: Moment) -> None:
        keys = [(transaction.transactional_id, transaction.start_ms) for transaction in self if transaction.state is ONGOING]
        self._first_checked_ms = {key: self._first_checked_ms.get(key, now.monotonic_ms) for key in keys}

    def _abort_timed_out(self, now: Moment) -> Iterator[Outcome]:
        self._deadlines.set("abort", now.monotonic_ms + self._settings().abort_interval_ms, self._abort_timed_out)
        self._note_ongoing(now)
        for transaction in self:
            if not self._must_abort(transaction, now):
                continue
            if transaction.is_epoch_exhausted and self._version >= EPOCH_BUMP_VERSION:
                yield Outcome(effects=[ProducerIdNeeded(transaction.transactional_id)])
            else:
                yield self._abort(transaction, NO_PRODUCER_ID, now)

    def abort_timed_out(self, transactional_id: str, fresh_producer_id: int, now: Moment) -> Outcome:
        """Abort a timed-out transaction with the new producer id that `ProducerIdNeeded` requested."""
        transaction = self._transactions.get(transactional_id)
        if transaction is None or not self._must_abort(transaction, now):
            return Outcome()
        return self._abort(transaction, fresh_producer_id, now)

    def _expire_ids(self, now: Moment) -> Iterator[Outcome]:
        settings = self._settings()
        self._deadlines.set("expiry", now.monotonic_ms + settings.id_expiration_interval_ms, self._expire_ids)
        expired = [it.transactional_id for it in self if it.state in AT_REST and it.update_ms <= now.wall_ms - settings.id_expiration_ms]
        for first in range(0, len(expired), TOMBSTONES_PER_OUTCOME_MAX):
            some = expired[first : first + TOMBSTONES_PER_OUTCOME_MAX]
            yield Outcome([tombstone(transactional_id) for transactional_id in some], is_atomic=False)


def _may_be_its_own(transaction: Transaction, producer_id: int, epoch: int) -> bool:
    """Whether a producer with this id and epoch can be the owner of the transactional id."""
    if transaction.epoch == NO_EPOCH or producer_id == transaction.producer_id:
        return True
    return producer_id == transaction.previous_producer_id and is_epoch_exhausted(epoch)


def _version_of(image: MetadataImage) -> int:
    return image.features.levels().get(TRANSACTION_VERSION, 0)


def _init_response(code: ErrorCode) -> InitProducerIdResponse:
    return InitProducerIdResponse(error_code=code, producer_id=NO_PRODUCER_ID, producer_epoch=NO_EPOCH)


def _refused_init(ticket: Ticket, code: ErrorCode) -> Outcome:
    return Outcome.respond(ticket, _init_response(code))


def _after_end(transaction: Transaction | None) -> ProducerAfterEnd:
    """Build the EndTxn result. With the new protocol it contains the producer's next id and epoch."""
    if transaction is None:
        return ProducerAfterEnd(NO_PRODUCER_ID, NO_EPOCH)
    return ProducerAfterEnd(transaction.producer_id, transaction.epoch)
