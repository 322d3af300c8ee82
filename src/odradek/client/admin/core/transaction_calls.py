"""Requests about transactions: list and describe them, describe the producers of a partition, and end a transaction
(`ListTransactionsHandler`, `DescribeTransactionsHandler`, `DescribeProducersHandler`, `AbortTransactionHandler`, `FenceProducersHandler`).
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from itertools import groupby
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.base.quick_dataclass import dataclass
from odradek.client.connection.core.keyed_call import AT_COORDINATOR, ApiResult, Ask, Lookup, RetryRule, in_parts
from odradek.client.connection.core.lookups import CoordinatorKind, CoordinatorLookup, KnownBroker, LeaderLookup, each_broker
from odradek.client.errors import BrokerError, ClientError
from odradek.protocol.message import Message
from odradek.protocol.messages.describe_producers import DescribeProducersRequest, DescribeProducersResponse, TopicRequest
from odradek.protocol.messages.describe_transactions import DescribeTransactionsRequest, DescribeTransactionsResponse
from odradek.protocol.messages.init_producer_id import InitProducerIdRequest, InitProducerIdResponse
from odradek.protocol.messages.list_transactions import ListTransactionsRequest, ListTransactionsResponse
from odradek.protocol.messages.write_txn_markers import (
    WritableTxnMarker,
    WritableTxnMarkerTopic,
    WriteTxnMarkersRequest,
    WriteTxnMarkersResponse,
)

ANY_DURATION: Final = -1
_LISTING_RULE: Final = RetryRule(again=frozenset({ErrorCode.COORDINATOR_LOAD_IN_PROGRESS}))
_PRODUCERS_RULE: Final = RetryRule(elsewhere=frozenset({ErrorCode.NOT_LEADER_OR_FOLLOWER, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION}))
_MARKERS_RULE: Final = RetryRule(
    elsewhere=frozenset(
        {
            ErrorCode.NOT_LEADER_OR_FOLLOWER,
            ErrorCode.REPLICA_NOT_AVAILABLE,
            ErrorCode.BROKER_NOT_AVAILABLE,
            ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
        }
    )
)


@final
@dataclass(frozen=True, slots=True)
class TransactionListing:
    """A transactional id as its coordinator lists it."""

    transactional_id: str
    producer_id: int
    state: str
    coordinator_id: int


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class TransactionDescription:
    """A transactional id. `start_ms` is that of the last transaction, None before the first; `partitions` still wait for its end."""

    transactional_id: str
    coordinator_id: int
    state: str
    producer_id: int
    producer_epoch: int
    timeout_ms: int
    start_ms: int | None
    partitions: tuple[TopicPartition, ...]


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class ProducerDescription:
    """A producer that has written to a partition. None where it is unknown."""

    producer_id: int
    producer_epoch: int
    coordinator_epoch: int | None
    last_sequence: int
    last_timestamp_ms: int
    transaction_start_offset: int | None


@final
@dataclass(frozen=True, slots=True)
class TransactionFilter:
    """Which transactional ids are listed; empty means any. `pattern` is a regular expression of RE2 for the id.

    With a `duration_ms` that is not negative, those with a transaction that is open for longer.
    """

    states: Sequence[str] = ()
    producer_ids: Sequence[int] = ()
    duration_ms: int = ANY_DURATION
    pattern: str | None = None


# `TransactionState.java`, as coordinators name them.
TRANSACTION_STATES: Final = (
    "Empty",
    "Ongoing",
    "PrepareCommit",
    "PrepareAbort",
    "CompleteCommit",
    "CompleteAbort",
    "PrepareEpochFence",
    "Dead",
)
# In these, the end of the transaction has not been written to all partitions.
OPEN_STATES: Final = frozenset({"Ongoing", "PrepareCommit", "PrepareAbort", "PrepareEpochFence"})


@final
class UnknownStates(ClientError):
    """The coordinator does not recognize some states in the filter."""

    def __init__(self, states: Sequence[str]) -> None:
        super().__init__(f"unknown transaction state {', '.join(states)}")


@final
class ListTransactions:
    """Lists the transactional ids that each broker coordinates.

    `unfiltered` has the brokers that are too old to filter by duration (before Kafka 3.8) or by pattern (before 4.1). The caller must
    filter their results.
    """

    def __init__(self, wanted: TransactionFilter) -> None:
        self.lookup = each_broker()
        self.unfiltered: set[int] = set()
        self._wanted = wanted

    def asks(self, keys: Collection[int]) -> Iterator[Ask[int]]:
        wanted = self._wanted
        request = ListTransactionsRequest(
            state_filters=list(wanted.states),
            producer_id_filters=list(wanted.producer_ids),
            duration_filter=wanted.duration_ms,
            transactional_id_pattern=wanted.pattern,
        )
        plain = ListTransactionsRequest(state_filters=list(wanted.states), producer_id_filters=list(wanted.producer_ids))
        everything: Ask[int] = Ask(plain, ListTransactionsResponse, list(keys))
        yield Ask(request, ListTransactionsResponse, list(keys), instead=lambda: [everything])

    def read(self, node_id: int, ask: Ask[int], response: Message) -> ApiResult[int, list[TransactionListing]]:
        assert isinstance(ask.request, ListTransactionsRequest)
        assert isinstance(response, ListTransactionsResponse)
        wanted = self._wanted
        if (ask.request.duration_filter, ask.request.transactional_id_pattern) != (wanted.duration_ms, wanted.pattern):
            self.unfiltered.add(node_id)
        api_result: ApiResult[int, list[TransactionListing]] = ApiResult()
        # A coordinator that does not know a state of Kafka's has no transaction in it.
        unknown = [state for state in response.unknown_state_filters if state not in TRANSACTION_STATES]
        if response.error_code != ErrorCode.NONE:
            api_result.add_error(node_id, response.error_code, None, _LISTING_RULE)
        elif unknown:
            api_result.refused[node_id] = UnknownStates(unknown)
        else:
            api_result.done[node_id] = [
                TransactionListing(found.transactional_id, found.producer_id, found.transaction_state, node_id)
                for found in response.transaction_states
            ]
        return api_result


def named_as_wanted(listed: Iterable[TransactionListing], pattern: str | None) -> list[TransactionListing]:
    """The listings whose whole id matches `pattern`, or all if it is None.

    Raises:
        BrokerError: INVALID_REGULAR_EXPRESSION, as a coordinator would return.
    """
    if not pattern:
        return list(listed)
    # Loads an extension that only this needs.
    from odradek.coordinator.group.consumer import topic_regex

    if topic_regex.complaint_about(pattern) is not None:
        raise BrokerError(ErrorCode.INVALID_REGULAR_EXPRESSION)
    listed = list(listed)
    names = topic_regex.matching(pattern, {found.transactional_id for found in listed})
    return [found for found in listed if found.transactional_id in names]


@final
class DescribeTransactions:
    """The states of transactional ids."""

    def __init__(self) -> None:
        self.lookup = CoordinatorLookup(CoordinatorKind.TRANSACTION)

    def asks(self, keys: Collection[str]) -> Iterator[Ask[str]]:
        for part in in_parts(keys):
            yield Ask(DescribeTransactionsRequest(transactional_ids=list(part)), DescribeTransactionsResponse, part)

    def read(self, node_id: int, ask: Ask[str], response: Message) -> ApiResult[str, TransactionDescription]:
        assert isinstance(response, DescribeTransactionsResponse)
        api_result: ApiResult[str, TransactionDescription] = ApiResult()
        for found in response.transaction_states:
            if found.error_code != ErrorCode.NONE:
                api_result.add_error(found.transactional_id, found.error_code, None, AT_COORDINATOR)
                continue
            api_result.done[found.transactional_id] = TransactionDescription(
                transactional_id=found.transactional_id,
                coordinator_id=node_id,
                state=found.transaction_state,
                producer_id=found.producer_id,
                producer_epoch=found.producer_epoch,
                timeout_ms=found.transaction_timeout_ms,
                start_ms=found.transaction_start_time_ms if found.transaction_start_time_ms >= 0 else None,
                partitions=tuple(sorted(TopicPartition(topic.topic, index) for topic in found.topics for index in topic.partitions)),
            )
        return api_result


@final
class DescribeProducers:
    """The producers of partitions, as known to their leaders or to one broker that has replicas."""

    def __init__(self, broker_id: int | None = None) -> None:
        self.lookup: Lookup[TopicPartition] = LeaderLookup() if broker_id is None else KnownBroker(lambda _: broker_id)
        # When the user names the broker, its error that it has no such partition is the result.
        self._rule = _PRODUCERS_RULE if broker_id is None else RetryRule()

    def asks(self, keys: Collection[TopicPartition]) -> Iterator[Ask[TopicPartition]]:
        for part in in_parts(sorted(keys)):
            topics = [
                TopicRequest(name=name, partition_indexes=[partition.partition for partition in partitions])
                for name, partitions in groupby(part, key=lambda partition: partition.topic)
            ]
            yield Ask(DescribeProducersRequest(topics=topics), DescribeProducersResponse, part)

    def read(self, node_id: int, ask: Ask[TopicPartition], response: Message) -> ApiResult[TopicPartition, tuple[ProducerDescription, ...]]:
        assert isinstance(response, DescribeProducersResponse)
        api_result: ApiResult[TopicPartition, tuple[ProducerDescription, ...]] = ApiResult()
        for topic in response.topics:
            for found in topic.partitions:
                partition = TopicPartition(topic.name, found.partition_index)
                if found.error_code != ErrorCode.NONE:
                    api_result.add_error(partition, found.error_code, found.error_message, self._rule)
                    continue
                api_result.done[partition] = tuple(
                    ProducerDescription(
                        producer_id=producer.producer_id,
                        producer_epoch=producer.producer_epoch,
                        coordinator_epoch=producer.coordinator_epoch if producer.coordinator_epoch >= 0 else None,
                        last_sequence=producer.last_sequence,
                        last_timestamp_ms=producer.last_timestamp,
                        transaction_start_offset=producer.current_txn_start_offset if producer.current_txn_start_offset >= 0 else None,
                    )
                    for producer in found.active_producers
                )
        return api_result


@final
class AbortTransaction:
    """Aborts a hanging transaction by sending an abort marker to the partition's leader."""

    def __init__(self, *, producer_id: int, producer_epoch: int, coordinator_epoch: int) -> None:
        self.lookup = LeaderLookup()
        self._producer_id = producer_id
        self._producer_epoch = producer_epoch
        self._coordinator_epoch = coordinator_epoch

    def asks(self, keys: Collection[TopicPartition]) -> Iterator[Ask[TopicPartition]]:
        for partition in keys:
            marker = WritableTxnMarker(
                producer_id=self._producer_id,
                producer_epoch=self._producer_epoch,
                transaction_result=False,
                topics=[WritableTxnMarkerTopic(name=partition.topic, partition_indexes=[partition.partition])],
                coordinator_epoch=self._coordinator_epoch,
            )
            yield Ask(WriteTxnMarkersRequest(markers=[marker]), WriteTxnMarkersResponse, [partition])

    def read(self, node_id: int, ask: Ask[TopicPartition], response: Message) -> ApiResult[TopicPartition, None]:
        assert isinstance(response, WriteTxnMarkersResponse)
        (partition,) = ask.keys
        api_result: ApiResult[TopicPartition, None] = ApiResult()
        codes = [
            found.error_code
            for marker in response.markers
            for topic in marker.topics
            for found in topic.partitions
            if TopicPartition(topic.name, found.partition_index) == partition
        ]
        if codes == [ErrorCode.NONE]:
            api_result.done[partition] = None
        elif len(codes) == 1:
            api_result.add_error(partition, codes[0], None, _MARKERS_RULE)
        else:
            api_result.refused[partition] = ClientError(f"broker {node_id} returned no result for the marker")
        return api_result


@final
@dataclass(frozen=True, slots=True)
class FencedProducer:
    """The producer that now has the transactional id; the one before is fenced, and its transaction aborted."""

    producer_id: int
    producer_epoch: int


@final
class FenceProducer:
    """Fences the producer of a transactional id, which aborts its open transaction (`Admin.fenceProducers`, KIP-588, KIP-939)."""

    def __init__(self, timeout_ms: int) -> None:
        """`timeout_ms` becomes the id's transaction timeout. The coordinator rejects a value above `transaction.max.timeout.ms`."""
        self.lookup = CoordinatorLookup(CoordinatorKind.TRANSACTION)
        self._timeout_ms = timeout_ms

    def asks(self, keys: Collection[str]) -> Iterator[Ask[str]]:
        for transactional_id in keys:
            request = InitProducerIdRequest(transactional_id=transactional_id, transaction_timeout_ms=self._timeout_ms)
            yield Ask(request, InitProducerIdResponse, [transactional_id])

    def read(self, node_id: int, ask: Ask[str], response: Message) -> ApiResult[str, FencedProducer]:
        assert isinstance(response, InitProducerIdResponse)
        (transactional_id,) = ask.keys
        api_result: ApiResult[str, FencedProducer] = ApiResult()
        if response.error_code == ErrorCode.NONE:
            api_result.done[transactional_id] = FencedProducer(response.producer_id, response.producer_epoch)
        else:
            # The transaction is being aborted; once it is, the id is free.
            rule = AT_COORDINATOR.also_again(ErrorCode.CONCURRENT_TRANSACTIONS)
            api_result.add_error(transactional_id, response.error_code, None, rule)
        return api_result
