"""Transactions as the user of a producer opens and ends them; `client.producer.transactions` knows what the cluster has to hear."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager

from odradek.base.identifiers import TopicPartition
from odradek.client.consumer.core.group_membership import GroupMembership
from odradek.client.errors import ClientError
from odradek.client.producer.placement import RecordPlacement
from odradek.client.producer.transactions import Fenced, ProducerIdentity


class TransactionalSending(ABC):
    """What `Producer` is to those who have records count together."""

    _identity: ProducerIdentity
    _placement: RecordPlacement

    @abstractmethod
    async def flush(self) -> None:
        """Wait until every record that was sent before is written or given up."""

    @asynccontextmanager
    async def transaction(self) -> AsyncIterator[None]:
        """Everything that is sent inside counts together, or not at all if the block fails.

        Raises:
            Fenced: another producer has this `transactional.id` now; this one has to end.
            ClientError: the transaction was aborted, or got no response to its commit and may count all the same; the next one can begin.

        >>> async with Producer("127.0.0.1:9092", {"transactional.id": "till"}) as producer:
        ...     async with producer.transaction():
        ...         delivery = producer.send("drinks", "tea")
        """
        await self._begin_next()
        try:
            yield
            await self.commit_transaction()
        except BaseException:
            await self._take_back()
            raise

    async def _begin_next(self) -> None:
        if self._identity.is_failed:
            # The cluster could not be told before.
            await self.abort_transaction()
        self.begin_transaction()

    async def _take_back(self) -> None:
        """Abort what has failed; an error of that, unless this producer is fenced, counts less than the one before."""
        try:
            await self.abort_transaction()
        except Fenced:
            raise
        except ClientError:
            # It is tried again before the next one begins.
            pass

    def begin_transaction(self) -> None:
        """From now on records belong to a transaction.

        >>> producer.begin_transaction()
        >>> delivery = producer.send("drinks", "tea")
        >>> await producer.commit_transaction()
        """
        self._identity.begin()

    async def commit_transaction(self) -> None:
        """Write what waits, and make it count.

        >>> producer.begin_transaction()
        >>> delivery = producer.send("drinks", "tea")
        >>> await producer.commit_transaction()
        >>> delivery.is_done
        True
        """
        await self.flush()
        await self._identity.end(is_committed=True)

    async def abort_transaction(self) -> None:
        """Take back what was sent.

        >>> producer.begin_transaction()
        >>> delivery = producer.send("drinks", "tea")
        >>> await producer.abort_transaction()
        """
        # Also what waits for its topic, or it would leave as part of a transaction that nobody ends.
        self._placement.give_up_all(ClientError("the transaction was aborted"))
        await self._identity.end(is_committed=False)

    async def send_offsets_to_transaction(self, offsets: Mapping[TopicPartition, int], group: GroupMembership | str) -> None:
        """Commit the offsets of a group with the transaction: `consumer.positions()` and `consumer.membership`.

        >>> async with producer.transaction():
        ...     await producer.send_offsets_to_transaction({TopicPartition("orders", 0): 3}, "stock")
        """
        await self._identity.commit_offsets(offsets, GroupMembership(group) if isinstance(group, str) else group)
