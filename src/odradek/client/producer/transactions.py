"""The producer id and the transaction state of a producer, and the requests to coordinators that maintain them."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping
from enum import Enum
from typing import Final, TypeVar, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import Misuse
from odradek.base.identifiers import TopicPartition
from odradek.client.connection.core.keyed_call import Call, K
from odradek.client.connection.core.lookups import CoordinatorKind, KnownCoordinators
from odradek.client.connection.requester import Deadline, Requester
from odradek.client.errors import BrokerError, ClientError, TransactionAborted
from odradek.client.errors import Fenced as Fenced
from odradek.client.producer.core.accumulator import Accumulator, Identity
from odradek.client.producer.core.producer_calls import (
    AnnounceOffsets,
    AnnouncePartitions,
    CommitInTransaction,
    EndTransaction,
    GroupOffsets,
    InitPlainProducer,
    InitTransactionalProducer,
)
from odradek.client.producer.sender import Sender
from odradek.client.runtime.client_tasks import report_failure
from odradek.client.runtime.loop_time import monotonic_ms

Result = TypeVar("Result")

TRANSACTION_FEATURE: Final = "transaction.version"
# From this feature level on, writing to a partition adds it to the transaction (KIP-890).
IMPLICIT_SINCE: Final = 2
_CHECK_S: Final = 0.02
# These errors mean that the coordinator ended the transaction and bumped the epoch. Some Apache Kafka releases return the last one, from
# partition leaders (KAFKA-19690) and in response to a commit (KAFKA-20785).
_ENDED_ELSEWHERE: Final = frozenset({ErrorCode.PRODUCER_FENCED, ErrorCode.INVALID_PRODUCER_EPOCH, ErrorCode.INVALID_TXN_STATE})


class _State(Enum):
    READY = "no transaction is open"
    OPEN = "a transaction is open"
    FAILED = "a part of the transaction has failed: abort it"


@final
class AlreadyEnded(Misuse):
    """Another call ended the transaction while this one waited for it."""


@final
class TransactionBlock:
    """One `with producer.transaction()`. The abort after an exception can be interrupted, so the next block checks `has_raised`."""

    has_raised = False


@final
class ProducerIdentity:
    """Without transactions, `run` is a task that requests a producer id whenever the accumulator needs a new one."""

    def __init__(
        self,
        requester: Requester,
        accumulator: Accumulator,
        sender: Sender,
        *,
        transactional_id: str | None,
        timeout_ms: int,
        wait_s: float,
    ) -> None:
        self._requester = requester
        self._accumulator = accumulator
        self._sender = sender
        self._transactional_id = transactional_id
        self._timeout_ms = timeout_ms
        self._wait_s = wait_s
        self._coordinator = KnownCoordinators(CoordinatorKind.TRANSACTION)
        self._group_coordinators = KnownCoordinators(CoordinatorKind.GROUP)
        self._state = _State.READY
        self._failure: ClientError | None = None
        self._fenced: Fenced | None = None
        self._is_newer = False
        self._began_ms = 0
        self._finished_count_at_begin = 0
        self._is_end_called = False
        self._announced: set[TopicPartition] = set()
        self._announcing: asyncio.Task[None] | None = None
        self._has_written = False
        # Whether the coordinator may have committed the open transaction.
        self._is_commit_asked = False
        # Offset commits and the end of the transaction run one at a time, in the order of their calls.
        self._one_at_a_time = asyncio.Lock()
        # How many commits and aborts are running or waiting.
        self._ending = 0
        self._block: TransactionBlock | None = None

    # Without transactions

    async def run(self) -> None:
        """Request producer ids until cancelled."""
        is_denied = False
        while True:
            self._sender.identity_wanted.clear()
            # The broker audits each denial, so only a new record repeats a denied request.
            may_request = not (is_denied and self._accumulator.is_empty)
            if may_request and self._accumulator.wants_identity and not self._accumulator.is_anything_unsettled:
                try:
                    cluster = await self._requester.cluster([], Deadline.after(self._wait_s))
                    if not cluster.brokers:
                        # All brokers are fenced, for example after their machine was suspended.
                        await asyncio.sleep(_CHECK_S)
                        continue
                    node_id = self._requester.pool.rng.choice(sorted(cluster.brokers))
                    identity = await self._ask(InitPlainProducer(), node_id)
                except ClientError as error:
                    if isinstance(error, BrokerError) and error.code == ErrorCode.CLUSTER_AUTHORIZATION_FAILED:
                        is_denied = True
                        # The broker's message does not explain the cause.
                        self._accumulator.give_up_all(BrokerError(error.code, "this user is not authorized to write to any topic"))
                    # The records that wait have a time limit of their own.
                    await asyncio.sleep(_CHECK_S * 10)
                    continue
                is_denied = False
                self._accumulator.take_identity(identity)
                self._sender.wake()
            await self._sender.identity_wanted.wait()

    # Transactions

    async def begin_transactional(self) -> None:
        """Take over the transactional id.

        Raises:
            ClientError: the coordinator returns an error, or is not reached in time.
        """
        assert self._transactional_id is not None
        identity = await self._ask(InitTransactionalProducer(self._timeout_ms, Identity()), self._transactional_id)
        connection = await self._requester.pool.to_any(self._wait_s)
        self._is_newer = connection.level_of(TRANSACTION_FEATURE) >= IMPLICIT_SINCE
        self._sender.is_newer_transaction = self._is_newer
        self._sender.allow = self._allowed
        self._accumulator.explained = self._noted
        self._accumulator.take_identity(identity)

    @property
    def is_in_transaction(self) -> bool:
        """Whether a transaction has begun and has not been committed or aborted."""
        return self._state is not _State.READY

    @property
    def needs_abort(self) -> bool:
        """Whether a transaction has failed or was abandoned, and has not been aborted yet."""
        return self._state is _State.FAILED or (self._state is _State.OPEN and self._block is not None and self._block.has_raised)

    @property
    def is_left_open(self) -> bool:
        """Whether there is a transaction that the program has not tried to end."""
        return self.is_in_transaction and not self._is_end_called

    @property
    def finished_record_count(self) -> int:
        """How many records of the open transaction were written or have failed."""
        return self._finished_count() - self._finished_count_at_begin

    def _finished_count(self) -> int:
        counters = self._accumulator.counters
        return counters.records + counters.errors

    def check_may_send(self) -> None:
        """Raise Misuse if a transactional producer has no open transaction, and the error of a transaction that has failed."""
        if self._transactional_id is None:
            return
        self._raise_failure()
        if self._state is not _State.OPEN:
            raise Misuse("this producer has a transactional.id, and no transaction is open: use `async with producer.transaction()`")
        if self._ending:
            raise Misuse("the transaction is being committed or aborted: wait for that to finish, and begin a new one")

    def begin(self, block: TransactionBlock | None = None) -> None:
        if self._transactional_id is None:
            raise Misuse("transactions need the setting transactional.id")
        if self._fenced is not None:
            raise self._fenced
        if self._state is not _State.READY:
            raise Misuse(f"a transaction cannot begin: {self._state.value}")
        self._state = _State.OPEN
        self._block = block
        self._began_ms = monotonic_ms()
        self._finished_count_at_begin = self._finished_count()
        self._is_end_called = False
        self._accumulator.intake.is_transactional = True

    def fail(self, error: ClientError) -> None:
        """Prevent the open transaction, if there is one, from committing."""
        if self.is_in_transaction:
            self._accumulator.fail_transaction(error)
            self._sender.wake()

    async def commit_offsets(self, groups: Mapping[str, GroupOffsets]) -> None:
        if self._transactional_id is None:
            raise Misuse("transactions need the setting transactional.id")
        self.check_may_send()
        # Checked first: a member that lost its partitions has no offsets, and its records must not be committed without them.
        for group_id, group in groups.items():
            if group.member.is_lost:
                raise self._noted(TransactionAborted(f"the consumer lost its partitions in group {group_id}: abort the transaction"))
        group_ids = [group_id for group_id, group in groups.items() if group.offsets]
        if not group_ids:
            return
        identity = self._accumulator.identity
        try:
            call = CommitInTransaction(self._group_coordinators.lookup(), identity, self._transactional_id, groups, is_newer=self._is_newer)
            async with self._one_at_a_time:
                if not self._is_newer:
                    for group_id in group_ids:
                        await self._ask(AnnounceOffsets(self._coordinator.lookup(), identity, group_id), self._transactional_id)
                        self._has_written = True
                # The coordinator may have the transaction open from here on, even if the group rejects the offsets.
                self._has_written = True
                # Each request can add a partition to the transaction, and a concurrent one would get CONCURRENT_TRANSACTIONS.
                (await self._requester.ask(call, group_ids, Deadline.after(self._wait_s), is_serial=True)).all()
        except ClientError as error:
            raise self._request_failed(error) from error
        except BaseException:
            # The request may still arrive. A new epoch keeps it out of the next transaction.
            self._accumulator.needs_new_epoch = True
            self.fail(TransactionAborted("sending offsets was interrupted: abort the transaction"))
            raise

    async def end(self, *, is_committed: bool, prepare: Callable[[], Awaitable[None]] | None = None) -> None:
        """Commit or abort. `prepare` flushes or drops the buffered records; it runs when no more can be sent."""
        if self._state is _State.READY:
            raise Misuse("no transaction is open")
        self._is_end_called = True
        if is_committed:
            self.check_may_send()
        self._ending += 1
        try:
            async with self._one_at_a_time:
                if not self.is_in_transaction:
                    raise AlreadyEnded("the transaction was ended by another call")
                if is_committed:
                    self._raise_failure()
                if prepare is not None:
                    await prepare()
                await self._end(is_committed=is_committed)
        except ClientError, Misuse:
            raise
        except BaseException:
            # A commit may or may not have reached the coordinator. Only an abort finds a safe way to continue.
            self._noted(ClientError(f"the {'commit' if is_committed else 'abort'} was interrupted: abort the transaction"))
            raise
        finally:
            self._ending -= 1

    async def _end(self, *, is_committed: bool) -> None:
        assert self._transactional_id is not None
        if is_committed:
            self._raise_failure()
        else:
            await self._drop_records()
        try:
            if self._fenced is not None:
                raise self._fenced
            if self._is_commit_asked or self._is_unknown:
                # An abort could contradict a commit whose outcome is unknown, and an unknown producer id cannot end anything. In both
                # cases the coordinator completes the transaction before it returns a new epoch.
                self._accumulator.needs_new_epoch = True
            elif self._has_written or self._announced or self._accumulator.has_sent:
                self._is_commit_asked = is_committed
                call = EndTransaction(
                    self._coordinator.lookup(), self._accumulator.identity, is_committed=is_committed, is_newer=self._is_newer
                )
                identity = await self._ask(call, self._transactional_id)
                # If the next request fails, a later abort must not end the transaction again.
                self._forget_writes()
                if identity != self._accumulator.identity:
                    self._accumulator.take_identity(identity)
            if self._accumulator.needs_new_epoch:
                call_again = InitTransactionalProducer(self._timeout_ms, self._accumulator.identity)
                self._accumulator.take_identity(await self._ask(call_again, self._transactional_id))
        except ClientError as error:
            # A producer that cannot abort cannot continue.
            raise self._noted(self._explained(error, is_final=not is_committed)) from error
        self._state = _State.READY
        self._failure = self._accumulator.transaction_error = None
        self._forget_writes()

    def _forget_writes(self) -> None:
        self._has_written = self._accumulator.has_sent = self._is_commit_asked = False
        self._announced.clear()

    def close(self) -> None:
        """Cancel the request that adds partitions, if one is running."""
        if self._announcing is not None:
            self._announcing.cancel()

    @property
    def _is_unknown(self) -> bool:
        """Whether the transactional id has another producer id now: it was forgotten, or its epochs were used up (KIP-360)."""
        return isinstance(self._failure, BrokerError) and self._failure.code == ErrorCode.INVALID_PRODUCER_ID_MAPPING

    async def _drop_records(self) -> None:
        """Drop the unsent records. Wait for requests in flight, which could otherwise arrive after the abort."""
        aborted = TransactionAborted("the transaction was aborted")
        self._accumulator.drop_waiting(aborted)
        # This also stops the sender from retrying batches.
        self._accumulator.fail_transaction(aborted)
        while self._accumulator.is_anything_in_flight or self._announcing is not None:
            await asyncio.sleep(_CHECK_S / 10)
            self._accumulator.drop_waiting(aborted)

    def _allowed(self, partitions: Collection[TopicPartition]) -> Collection[TopicPartition]:
        """Return the partitions that the transaction may write to, and start adding the others if the protocol requires it."""
        if self._accumulator.transaction_error is not None:
            # The transaction cannot commit, and batches without a sequence would wait for the epoch of the next transaction.
            self._accumulator.drop_waiting(self._accumulator.transaction_error)
            return ()
        if self._is_newer:
            return partitions
        new = set(partitions) - self._announced
        if new and self._announcing is None:
            self._announcing = asyncio.create_task(self._announce(new), name="partitions of the transaction")
        return [partition for partition in partitions if partition in self._announced]

    async def _announce(self, partitions: set[TopicPartition]) -> None:
        assert self._transactional_id is not None
        try:
            await self._ask(AnnouncePartitions(self._coordinator.lookup(), self._accumulator.identity, partitions), self._transactional_id)
            self._announced |= partitions
        except ClientError as error:
            self._accumulator.drop_waiting(self._request_failed(error))
        except Exception as error:
            # The request may have been sent.
            self._accumulator.needs_new_epoch = True
            self._accumulator.drop_waiting(self._request_failed(report_failure("partitions of the transaction", error)))
        finally:
            self._announcing = None
            self._sender.wake()

    def _request_failed(self, error: ClientError) -> ClientError:
        """Fail the transaction. A request that timed out may still take effect, so a new epoch keeps it out of the next transaction."""
        if error.retriable:
            self._accumulator.needs_new_epoch = True
        error = self._noted(error)
        self.fail(error)
        return error

    def _noted(self, error: ClientError) -> ClientError:
        """Translate `error` for the user, and remember it for the rest of the transaction."""
        error = self._explained(error)
        if isinstance(error, Fenced):
            self._fenced = error
        elif self._state is _State.OPEN:
            self._state = _State.FAILED
            self._failure = error
        return error

    def _explained(self, error: ClientError, *, is_final: bool = False) -> ClientError:
        """Translate the error codes that mean that the coordinator ended the transaction."""
        if isinstance(error, BrokerError) and error.code in _ENDED_ELSEWHERE:
            return self._ended_elsewhere(is_final=is_final)
        return error

    def _ended_elsewhere(self, *, is_final: bool = False) -> ClientError:
        """The coordinator ended the transaction, because another producer took over or the transaction timed out.

        After a timeout, newer brokers let the producer abort and continue (KIP-890). Older brokers do not, which `is_final` indicates.
        """
        is_late = monotonic_ms() - self._began_ms >= self._timeout_ms
        late = f"the transaction took longer than {self._timeout_ms} ms (transaction.timeout.ms)"
        if is_late and not is_final:
            return TransactionAborted(f"{late}, and was aborted")
        cause = f"another producer now uses transactional.id {self._transactional_id!r}, or the cluster was restored"
        error = Fenced(f"{cause}{', or ' + late if is_late else ''}: this producer is fenced and must be closed")
        error.producer = (self._transactional_id or "", self._accumulator.identity.producer_id, self._accumulator.identity.epoch)
        return error

    def _raise_failure(self) -> None:
        if self._fenced is not None:
            raise self._fenced
        failed = self._failure or self._accumulator.transaction_error
        if failed is not None:
            raise self._noted(failed)

    async def _ask(self, call: Call[K, Result], key: K) -> Result:
        return (await self._requester.ask(call, [key], Deadline.after(self._wait_s))).single()
