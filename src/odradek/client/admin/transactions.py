"""Admin operations on transactions: list, describe and abort them, and fence producers."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.client.admin.core.hanging_transactions import OpenTransaction, hanging, open_longer_than
from odradek.client.admin.core.transaction_calls import (
    OPEN_STATES,
    AbortTransaction,
    DescribeProducers,
    DescribeTransactions,
    FencedProducer,
    FenceProducer,
    ListTransactions,
    ProducerDescription,
    TransactionDescription,
    TransactionFilter,
    TransactionListing,
    named_as_wanted,
)
from odradek.client.admin.operations import Operations
from odradek.client.admin.requesting import from_every_broker
from odradek.client.admin.requests import Questions
from odradek.client.arguments import as_names, as_partition, as_partitions
from odradek.client.connection.core.keyed_call import Outcomes
from odradek.client.errors import BrokerError, UnknownBroker

# The transaction timeout that Kafka's admin client sends when it fences a producer (its `request.timeout.ms`).
FENCING_TRANSACTION_TIMEOUT_MS: Final = 30_000
EVERY_TRANSACTION: Final = TransactionFilter()


class TransactionOperations(Operations):
    """The transaction operations of `AdminClient`."""

    async def list_transactions(self, wanted: TransactionFilter = EVERY_TRANSACTION) -> list[TransactionListing]:
        """The transactional ids of the cluster that pass the filter, sorted.

        >>> found = await admin.list_transactions(TransactionFilter(pattern="till"))
        >>> [one.transactional_id for one in found]
        ['till']
        """
        call = ListTransactions(wanted)
        by_broker = await from_every_broker(Questions(self._requester, self._timeout_s, self._deadline()), call)
        listed = [found for node_id, some in by_broker.items() if node_id not in call.unfiltered for found in some]
        for node_id in call.unfiltered & by_broker.keys():
            listed += await self._passing(by_broker[node_id], wanted)
        if wanted.duration_ms >= 0:
            # Coordinators measure from the start of the last transaction, which may have ended long ago.
            listed = [found for found in listed if found.state in OPEN_STATES]
        return sorted(listed, key=lambda found: found.transactional_id)

    async def _passing(self, listed: Sequence[TransactionListing], wanted: TransactionFilter) -> list[TransactionListing]:
        """Filter by name and duration, for a broker that is too old to do it."""
        named = named_as_wanted(listed, wanted.pattern)
        if wanted.duration_ms < 0:
            return named
        described = (await self.describe_transactions([found.transactional_id for found in named])).done
        now_ms = self._now_ms()
        return [
            found
            for found in named
            if (one := described.get(found.transactional_id)) is not None
            and one.start_ms is not None
            and now_ms - one.start_ms > wanted.duration_ms
        ]

    async def describe_transactions(self, transactional_ids: Collection[str]) -> Outcomes[str, TransactionDescription]:
        """Describe transactional ids. An unknown id has the error TRANSACTIONAL_ID_NOT_FOUND.

        >>> found = (await admin.describe_transactions(["till"])).all()["till"]
        >>> found.transactional_id
        'till'
        """
        transactional_ids = as_names(transactional_ids)
        return await self._questions.each(DescribeTransactions(), transactional_ids)

    async def describe_producers(
        self, partitions: Collection[TopicPartition], *, broker_id: int | None = None
    ) -> Outcomes[TopicPartition, tuple[ProducerDescription, ...]]:
        """Describe the partitions' producers, as known to their leaders or to one broker. Raises UnknownBroker for an unknown id.

        >>> producers = (await admin.describe_producers([TopicPartition("orders", 0)])).all()
        """
        partitions = as_partitions(partitions)
        if broker_id is not None:
            # The address of the broker has to be known first.
            brokers = (await self._requester.cluster([], self._deadline())).brokers
            if broker_id not in brokers:
                raise UnknownBroker(broker_id, brokers)
        return await self._questions.each(DescribeProducers(broker_id), partitions)

    async def hanging_transactions(
        self, partitions: Collection[TopicPartition], *, older_than_ms: int, now_ms: int, broker_id: int | None = None
    ) -> list[OpenTransaction]:
        """The open transactions in these partitions that no coordinator will end.

        >>> await admin.hanging_transactions([TopicPartition("orders", 0)], older_than_ms=900_000, now_ms=wall_clock_ms())
        []
        """
        partitions = as_partitions(partitions)
        producers = (await self.describe_producers(partitions, broker_id=broker_id)).all()
        candidates = open_longer_than(producers, older_than_ms, now_ms)
        if not candidates:
            return []
        producer_ids = sorted({candidate.producer.producer_id for candidate in candidates})
        listed = await self.list_transactions(TransactionFilter(producer_ids=producer_ids))
        id_by_producer_id = {found.producer_id: found.transactional_id for found in listed}
        described = await self.describe_transactions(list(id_by_producer_id.values()))
        for error in described.refused.values():
            if not isinstance(error, BrokerError) or error.code != ErrorCode.TRANSACTIONAL_ID_NOT_FOUND:
                raise error
        return hanging(candidates, id_by_producer_id, described.done)

    async def abort_transaction(self, partition: TopicPartition, *, producer_id: int, producer_epoch: int, coordinator_epoch: int) -> None:
        """Abort a hanging transaction by writing an abort marker to the partition.

        >>> await admin.abort_transaction(TopicPartition("returns", 0), producer_id=7, producer_epoch=0, coordinator_epoch=0)
        """
        partition = as_partition(partition)
        call = AbortTransaction(producer_id=producer_id, producer_epoch=producer_epoch, coordinator_epoch=coordinator_epoch)
        await self._questions.one(call, partition)

    async def fence_producer(self, transactional_id: str) -> FencedProducer:
        """Fence the producer that has a transactional id, and abort its open transaction.

        >>> fenced = await admin.fence_producer("till")
        """
        return await self._questions.one(FenceProducer(FENCING_TRANSACTION_TIMEOUT_MS), transactional_id)
