"""The transaction methods of `Producer`. `client.producer.transactions` holds the state and talks to the coordinators."""

from __future__ import annotations

import asyncio
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Iterable, Mapping
from contextlib import asynccontextmanager, suppress
from typing import TYPE_CHECKING, Final

from odradek.base.errors import Misuse
from odradek.base.identifiers import TopicPartition
from odradek.client.arguments import as_offsets
from odradek.client.consumer.core.group_membership import GroupMembership
from odradek.client.consumer.core.offsets import OffsetAndMetadata
from odradek.client.errors import ClientError, Fenced, TransactionAborted
from odradek.client.producer.consumed_batch import ConsumedBatch
from odradek.client.producer.core.producer_calls import GroupOffsets
from odradek.client.producer.placement import RecordPlacement
from odradek.client.producer.transactions import AlreadyEnded, ProducerIdentity, TransactionBlock
from odradek.client.record_types import Key, Value

if TYPE_CHECKING:
    from odradek.client.consumer.consumer import Consumer

# How long a program that is cancelled or has failed waits for its buffered records, or for an abort.
CLEANUP_S: Final = 5.0


class TransactionalSending(ABC):
    """The transaction methods of `Producer`."""

    _identity: ProducerIdentity
    _placement: RecordPlacement

    @abstractmethod
    async def _wait_for_deliveries(self) -> None:
        """Wait until every record that was sent before is delivered or has failed."""

    @abstractmethod
    def _check_open(self) -> None:
        """Raise if the producer is closed or broken."""

    @asynccontextmanager
    async def transaction(self) -> AsyncIterator[None]:
        """Commit everything that the block sends, or abort it if the block raises or any record fails.

        Raises:
            Fenced: another producer has this `transactional.id` now. Close this one.
            ClientError: the transaction was aborted, or its commit got no response and may have succeeded. The next one can begin.

        >>> async with Producer("127.0.0.1:9092", {"transactional.id": "till"}) as producer:
        ...     async with producer.transaction():
        ...         delivery = producer.send("drinks", "tea")
        """
        block = TransactionBlock()
        await self._begin_next(block)
        try:
            yield
            await self.commit_transaction()
        except BaseException as error:
            block.has_raised = True
            await self._abort_after(error)
            raise

    @asynccontextmanager
    async def transaction_from(
        self, consumer: Consumer[Key, Value], count_max: int | None = None, *, timeout_s: float | None = None
    ) -> AsyncIterator[ConsumedBatch[Key, Value]]:
        """Read the next records from `consumer`, and commit their offsets in one transaction with everything that the block sends.

        If anything fails, the transaction is aborted and the consumer is rewound to the committed offsets. A rebalance or a retriable
        error is logged and not raised, because the next call reads the records again. The block must process all records, and must not
        read from the consumer, which stops auto-committing. The arguments are those of `Consumer.get_many`.

        >>> from odradek.client import Consumer
        >>> async with Consumer("127.0.0.1:9092", group_id="copy") as consumer:
        ...     await consumer.subscribe("orders")
        ...     async with producer.transaction_from(consumer) as records:
        ...         for record in records:
        ...             delivery = producer.send("drinks", record.value.upper())
        >>> records.is_committed
        True
        """
        consumer._leave_commits_to_transactions()
        await self._prepare_next()
        batch = ConsumedBatch(await consumer.get_many(count_max, timeout_s=timeout_s))
        has_begun = False
        try:
            offsets, membership = consumer.offsets_to_commit() if batch else {}, consumer.membership
            async with self.transaction():
                has_begun = True
                yield batch
                batch.check_processed()
                await self.send_offsets_to_transaction(offsets, batch.committer(membership, consumer.membership))
            batch.is_committed = True
        except BaseException as error:
            await consumer.seek_to_committed()
            if not (has_begun and batch.will_be_retried(error)):
                raise

    async def _prepare_next(self) -> None:
        """Retry an abort that failed or was interrupted."""
        self._check_open()
        if self._identity.needs_abort:
            # The earlier abort may still be running, and end the transaction first.
            with suppress(AlreadyEnded):
                await self.abort_transaction()

    async def _begin_next(self, block: TransactionBlock) -> None:
        await self._prepare_next()
        self._check_open()
        self._identity.begin(block)

    async def _abort_after(self, error: BaseException) -> None:
        """Abort because of `error`. A failure of the abort replaces `error` only if the producer is fenced."""
        is_interrupted = not isinstance(error, Exception)
        try:
            async with asyncio.timeout(CLEANUP_S if is_interrupted else None):
                await self.abort_transaction()
        except Fenced:
            if not is_interrupted:
                raise
        except ClientError, TimeoutError, Misuse:
            # Either the transaction has ended already, or the abort is retried before the next one begins.
            pass

    def begin_transaction(self) -> None:
        """Begin a transaction.

        >>> producer.begin_transaction()
        >>> delivery = producer.send("drinks", "tea")
        >>> await producer.commit_transaction()
        """
        self._check_open()
        self._identity.begin()

    async def commit_transaction(self) -> None:
        """Flush and commit. If this raises or is cancelled, call `abort_transaction` before the next transaction.

        >>> producer.begin_transaction()
        >>> delivery = producer.send("drinks", "tea")
        >>> await producer.commit_transaction()
        >>> delivery.is_done
        True
        """
        self._check_open()
        await self._identity.end(is_committed=True, prepare=self._wait_for_deliveries)

    async def abort_transaction(self) -> None:
        """Abort the transaction. Its unsent records fail with `TransactionAborted`.

        >>> producer.begin_transaction()
        >>> delivery = producer.send("drinks", "tea")
        >>> await producer.abort_transaction()
        """
        self._check_open()
        await self._abort()

    async def _abort(self) -> None:
        await self._identity.end(is_committed=False, prepare=self._drop_unplaced)

    async def _drop_unplaced(self) -> None:
        """Records that wait for metadata would otherwise be sent in the next transaction."""
        self._placement.give_up_all(TransactionAborted("the transaction was aborted"))

    async def send_offsets_to_transaction(
        self, offsets: Mapping[TopicPartition, int | OffsetAndMetadata], group: GroupMembership | str
    ) -> None:
        """Commit a group's offsets with the transaction, usually `consumer.offsets_to_commit()` and `consumer.membership`.

        >>> async with producer.transaction():
        ...     await producer.send_offsets_to_transaction({TopicPartition("orders", 0): 3}, "stock")
        """
        await self.send_groups_to_transaction([(offsets, group)])

    async def send_groups_to_transaction(
        self, groups: Iterable[tuple[Mapping[TopicPartition, int | OffsetAndMetadata], GroupMembership | str]]
    ) -> None:
        """Like `send_offsets_to_transaction` for each pair of offsets and a group, with fewer round trips. The groups must differ.

        >>> orders = TopicPartition("orders", 0)
        >>> async with producer.transaction():
        ...     await producer.send_groups_to_transaction([({orders: 3}, "stock"), ({orders: 2}, "shipping")])
        """
        self._check_open()
        by_group: dict[str, GroupOffsets] = {}
        for offsets, group in groups:
            if not isinstance(group, GroupMembership | str):
                raise Misuse(f"the group must be `consumer.membership` or a group id, not {type(group).__name__}")
            member = GroupMembership(group) if isinstance(group, str) else group
            if member.is_auto_committing:
                raise Misuse(
                    f"the consumer of {member.group_id} auto-commits, so it would skip the input of an aborted transaction: "
                    "use transaction_from, or create it with enable_auto_commit=False"
                )
            if member.group_id in by_group:
                raise Misuse(f"the group {member.group_id} is listed twice")
            by_group[member.group_id] = GroupOffsets(member, as_offsets(offsets))
        await self._identity.commit_offsets(by_group)
