"""The identity of a producer, and its transactions: what has to be arranged with coordinators before batches may leave."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Mapping
from enum import Enum
from typing import Final, TypeVar, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import Misuse
from odradek.base.identifiers import TopicPartition
from odradek.client.connection.core.keyed_call import Call, K
from odradek.client.connection.requester import Deadline, Requester
from odradek.client.consumer.core.group_membership import GroupMembership
from odradek.client.errors import ClientError, Refused
from odradek.client.producer.core.accumulator import Accumulator, Identity
from odradek.client.producer.core.producer_calls import (
    AnnounceOffsets,
    AnnouncePartitions,
    CommitInTransaction,
    EndTransaction,
    InitPlainProducer,
    InitTransactionalProducer,
)
from odradek.client.producer.sender import Sender
from odradek.client.runtime.loop_time import monotonic_ms

Result = TypeVar("Result")

TRANSACTION_FEATURE: Final = "transaction.version"
# From this level on partitions and offsets join a transaction by being written (KIP-890).
IMPLICIT_SINCE: Final = 2
_CHECK_S: Final = 0.02
# What says that somebody else has ended the transaction, in another epoch of its name. The last one is what some releases of Apache Kafka
# say: leaders of partitions (KAFKA-19690), and coordinators that are asked for a commit (KAFKA-20785).
_ENDED_ELSEWHERE: Final = frozenset({ErrorCode.PRODUCER_FENCED, ErrorCode.INVALID_PRODUCER_EPOCH, ErrorCode.INVALID_TXN_STATE})


@final
class Fenced(ClientError):
    """Another producer was started with the same `transactional.id`. This one can do nothing any more: end it."""


class _State(Enum):
    READY = "no transaction is open"
    OPEN = "a transaction is open"
    FAILED = "a part of the transaction has failed: abort it"


@final
class ProducerIdentity:
    """For plain producers `run` is a task that gets an identity, and a new one when the accumulator needs it."""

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
        self._state = _State.READY
        self._failure: ClientError | None = None
        self._fenced: Fenced | None = None
        self._is_newer = False
        self._began_ms = 0
        self._announced: set[TopicPartition] = set()
        self._announcing: asyncio.Task[None] | None = None
        self._has_written = False
        # Whether the coordinator may have committed the open transaction.
        self._is_commit_asked = False

    # Without transactions

    async def run(self) -> None:
        """See to it that there is an identity, until cancelled."""
        while True:
            self._sender.identity_wanted.clear()
            if self._accumulator.wants_identity and not self._accumulator.is_anything_unsettled:
                try:
                    cluster = await self._requester.cluster([], Deadline.after(self._wait_s))
                    if not cluster.brokers:
                        # All are fenced, as after a pause of their machine.
                        await asyncio.sleep(_CHECK_S)
                        continue
                    node_id = self._requester.pool.rng.choice(sorted(cluster.brokers))
                    identity = await self._ask(InitPlainProducer(), node_id)
                except ClientError as error:
                    if isinstance(error, Refused) and error.code == ErrorCode.CLUSTER_AUTHORIZATION_FAILED:
                        # The cluster only says that it may not be asked.
                        self._accumulator.give_up_all(Refused(error.code, "this user may not write to any topic"))
                    # The records that wait have a time limit of their own.
                    await asyncio.sleep(_CHECK_S * 10)
                    continue
                self._accumulator.take_identity(identity)
                self._sender.wake()
            await self._sender.identity_wanted.wait()

    # Transactions

    async def begin_transactional(self) -> None:
        """Take over the transactional id.

        Raises:
            ClientError: its coordinator refuses, or is not reached in time.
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
    def is_failed(self) -> bool:
        """Whether a transaction has failed, and has not been aborted yet."""
        return self._state is _State.FAILED

    def check_may_send(self) -> None:
        """Raises Misuse outside a transaction of a transactional producer, and what has gone wrong inside one."""
        if self._transactional_id is None:
            return
        self._raise_failure()
        if self._state is not _State.OPEN:
            raise Misuse("this producer has a transactional.id, and no transaction is open: use `async with producer.transaction()`")

    def begin(self) -> None:
        if self._transactional_id is None:
            raise Misuse("transactions need the setting transactional.id")
        if self._fenced is not None:
            raise self._fenced
        if self._state is not _State.READY:
            raise Misuse(f"a transaction cannot begin: {self._state.value}")
        self._state = _State.OPEN
        self._began_ms = monotonic_ms()
        self._accumulator.intake.is_transactional = True

    async def commit_offsets(self, offsets: Mapping[TopicPartition, int], member: GroupMembership) -> None:
        self.check_may_send()
        assert self._transactional_id is not None
        identity = self._accumulator.identity
        try:
            if not self._is_newer:
                await self._ask(AnnounceOffsets(identity, member.group_id), self._transactional_id)
            # The coordinator may have the transaction open from here on, also where the group refuses the offsets.
            self._has_written = True
            call = CommitInTransaction(identity, self._transactional_id, member, offsets, is_newer=self._is_newer)
            await self._ask(call, member.group_id)
        except ClientError as error:
            raise self._noted(error) from error

    async def end(self, *, is_committed: bool) -> None:
        if self._state is _State.READY:
            raise Misuse("no transaction is open")
        if is_committed:
            self._raise_failure()
        assert self._transactional_id is not None
        if not is_committed:
            await self._drop_records()
        try:
            if self._fenced is not None:
                raise self._fenced
            if self._is_commit_asked or self._is_unknown:
                # Whether it was committed nobody knows, and an abort could contradict that. The coordinator brings it to its end before
                # it gives out another epoch. Nor can a producer id end anything that it does not know any more.
                self._accumulator.needs_new_epoch = True
            elif self._has_written or self._announced or self._accumulator.has_sent:
                self._is_commit_asked = is_committed
                call = EndTransaction(self._accumulator.identity, is_committed=is_committed, is_newer=self._is_newer)
                identity = await self._ask(call, self._transactional_id)
                self._is_commit_asked = False
                if identity != self._accumulator.identity:
                    self._accumulator.take_identity(identity)
            if self._accumulator.needs_new_epoch:
                call_again = InitTransactionalProducer(self._timeout_ms, self._accumulator.identity)
                self._accumulator.take_identity(await self._ask(call_again, self._transactional_id))
        except ClientError as error:
            # Who cannot abort either cannot go on.
            raise self._noted(self._explained(error, is_final=not is_committed)) from error
        self._state = _State.READY
        self._failure = self._accumulator.transaction_error = None
        self._has_written = self._accumulator.has_sent = self._is_commit_asked = False
        self._announced.clear()

    @property
    def _is_unknown(self) -> bool:
        """Whether the transactional id has another producer id now: it was forgotten, or its epochs were used up (KIP-360)."""
        return isinstance(self._failure, Refused) and self._failure.code == ErrorCode.INVALID_PRODUCER_ID_MAPPING

    async def _drop_records(self) -> None:
        """Records of an aborted transaction need not be sent; those on their way are waited for, as they may arrive after its end."""
        self._accumulator.drop_waiting(ClientError("the transaction was aborted"))
        while self._accumulator.is_anything_in_flight:
            await asyncio.sleep(_CHECK_S / 10)
            self._accumulator.drop_waiting(ClientError("the transaction was aborted"))

    def _allowed(self, partitions: Collection[TopicPartition]) -> Collection[TopicPartition]:
        """Those to which the transaction may write; the others are announced first, where that is needed."""
        if self._accumulator.transaction_error is not None:
            # Nothing of it counts any more, and what has no number yet would wait for an epoch that only the next transaction gets.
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
            await self._ask(AnnouncePartitions(self._accumulator.identity, partitions), self._transactional_id)
            self._announced |= partitions
        except ClientError as error:
            self._accumulator.drop_waiting(self._noted(error))
        finally:
            self._announcing = None
            self._sender.wake()

    def _noted(self, error: ClientError) -> ClientError:
        """`error` as the user sees it, and as it holds for the rest of the transaction."""
        error = self._explained(error)
        if isinstance(error, Fenced):
            self._fenced = error
        elif self._state is _State.OPEN:
            self._state = _State.FAILED
            self._failure = error
        return error

    def _explained(self, error: ClientError, *, is_final: bool = False) -> ClientError:
        """`error` in the terms of this transaction."""
        if isinstance(error, Refused) and error.code in _ENDED_ELSEWHERE:
            return self._ended_elsewhere(is_final=is_final)
        return error

    def _ended_elsewhere(self, *, is_final: bool = False) -> ClientError:
        """The cluster has ended the transaction: as another producer has come, or because it was open for too long.

        In the latter case a newer cluster lets the producer abort it and go on (KIP-890), an older one does not: that `is_final`.
        """
        is_late = monotonic_ms() - self._began_ms >= self._timeout_ms
        late = f"the transaction took longer than {self._timeout_ms} ms (transaction.timeout.ms)"
        if is_late and not is_final:
            return ClientError(f"{late}, and was aborted")
        cause = f"another producer has transactional.id {self._transactional_id!r} now"
        return Fenced(f"{cause}{', or ' + late if is_late else ''}: this one has to end")

    def _raise_failure(self) -> None:
        if self._fenced is not None:
            raise self._fenced
        failed = self._failure or self._accumulator.transaction_error
        if failed is not None:
            raise self._noted(failed)

    async def _ask(self, call: Call[K, Result], key: K) -> Result:
        return (await self._requester.ask(call, [key], Deadline.after(self._wait_s))).single()
