"""Finds the broker for a request: a group or transaction coordinator, a partition leader, the controller, or a known broker.

These correspond to Kafka's `CoordinatorStrategy`, `PartitionLeaderStrategy` and `AllBrokersStrategy`.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Iterator
from enum import IntEnum
from functools import partial
from typing import Final, Generic, NamedTuple, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.client.connection.core.address import Address
from odradek.client.connection.core.cluster import NO_LEADER, Broker, cluster_of
from odradek.client.connection.core.keyed_call import AT_COORDINATOR, Ask, Findings, K, RetryDecision, RetryRule, in_parts
from odradek.client.errors import BrokerError
from odradek.protocol.field_versions import FIND_COORDINATOR_COORDINATOR_KEYS_SINCE, METADATA_CONTROLLER_ID_SINCE
from odradek.protocol.message import Message
from odradek.protocol.messages.find_coordinator import Coordinator, FindCoordinatorRequest, FindCoordinatorResponse
from odradek.protocol.messages.metadata import MetadataRequest, MetadataRequestTopic, MetadataResponse

# A former leader that is cut off from the controller still responds, so a leader is reused only about as long as metadata can lag anyway.
RECENT_S: Final = 0.5
_KNOWN_COORDINATORS_MAX: Final = 1_000

_TOPIC_RULE: Final = RetryRule(again=frozenset({ErrorCode.LEADER_NOT_AVAILABLE, ErrorCode.BROKER_NOT_AVAILABLE}))
_PARTITION_RULE: Final = RetryRule(
    again=frozenset(
        {
            ErrorCode.NOT_LEADER_OR_FOLLOWER,
            ErrorCode.REPLICA_NOT_AVAILABLE,
            ErrorCode.LEADER_NOT_AVAILABLE,
            ErrorCode.BROKER_NOT_AVAILABLE,
            ErrorCode.KAFKA_STORAGE_ERROR,
        }
    )
)


class CoordinatorKind(IntEnum):
    """`key_type` of FindCoordinator."""

    GROUP = 0
    TRANSACTION = 1


@final
class CoordinatorLookup:
    """Finds the coordinator of a group or a transactional id."""

    def __init__(self, kind: CoordinatorKind, known: dict[str, int] | None = None) -> None:
        """It tries each `known` coordinator once before a lookup, and keeps that dictionary up to date."""
        self._kind = kind
        self._known = known
        self._tried: set[str] = set()

    def fixed(self, key: str) -> int | None:
        if self._known is None:
            return None
        if key in self._tried:
            self._known.pop(key, None)
        self._tried.add(key)
        return self._known.get(key)

    def asks(self, keys: Collection[str]) -> Iterator[Ask[str]]:
        for part in in_parts(keys):
            request = FindCoordinatorRequest(key_type=self._kind, coordinator_keys=list(part))
            yield Ask(
                request,
                FindCoordinatorResponse,
                part,
                version_min=FIND_COORDINATOR_COORDINATOR_KEYS_SINCE,
                instead=partial(self._one_at_a_time, part),
            )

    def _one_at_a_time(self, keys: Collection[str]) -> Iterator[Ask[str]]:
        for key in keys:
            request = FindCoordinatorRequest(key_type=self._kind, key=key)
            yield Ask(request, FindCoordinatorResponse, [key], version_max=FIND_COORDINATOR_COORDINATOR_KEYS_SINCE - 1)

    def read(self, ask: Ask[str], response: Message) -> Findings[str]:
        assert isinstance(response, FindCoordinatorResponse)
        findings: Findings[str] = Findings()
        assert isinstance(ask.request, FindCoordinatorRequest)
        coordinators = response.coordinators
        if not ask.request.coordinator_keys:
            (key,) = ask.keys
            coordinators = [Coordinator(key, response.node_id, response.host, response.port, response.error_code, response.error_message)]
        for found in coordinators:
            if found.error_code == ErrorCode.NONE:
                findings.node_by_key[found.key] = found.node_id
                findings.brokers.append(Broker(found.node_id, Address(found.host, found.port)))
            elif AT_COORDINATOR.of(found.error_code) is RetryDecision.REFUSED:
                findings.refused[found.key] = BrokerError(found.error_code, found.error_message)
            else:
                findings.pending[found.key] = found.error_code
        if self._known is not None:
            self._known.update(findings.node_by_key)
        return findings


@final
class KnownCoordinators:
    """Caches coordinators across calls. Use it only for writes: a replaced coordinator cannot complete one, but can still answer a read."""

    def __init__(self, kind: CoordinatorKind) -> None:
        self._kind = kind
        self._known: dict[str, int] = {}

    def lookup(self) -> CoordinatorLookup:
        """Return the lookup for one call."""
        if len(self._known) > _KNOWN_COORDINATORS_MAX:
            self._known = {}
        return CoordinatorLookup(self._kind, self._known)


class Leader(NamedTuple):
    node_id: int
    epoch: int


@final
class LeaderLookup:
    """Finds a partition's leader. An unknown partition fails immediately, because no caller has just created it."""

    def __init__(self, known: dict[TopicPartition, Leader] | None = None) -> None:
        """It tries each `known` leader once before a lookup, and keeps that dictionary up to date."""
        # The leader epochs of the located partitions, for requests that carry the current leader epoch (KIP-320).
        self.leader_epochs: dict[TopicPartition, int] = {}
        self._known = known

    def fixed(self, key: TopicPartition) -> int | None:
        leader = None if self._known is None or key in self.leader_epochs else self._known.get(key)
        if leader is None:
            return None
        self.leader_epochs[key] = leader.epoch
        return leader.node_id

    def asks(self, keys: Collection[TopicPartition]) -> Iterator[Ask[TopicPartition]]:
        for part in in_parts(keys):
            topics = [MetadataRequestTopic(name=name) for name in dict.fromkeys(key.topic for key in part)]
            yield Ask(MetadataRequest(topics=topics, allow_auto_topic_creation=False), MetadataResponse, part, version_min=4)

    def read(self, ask: Ask[TopicPartition], response: Message) -> Findings[TopicPartition]:
        assert isinstance(response, MetadataResponse)
        cluster = cluster_of(response)
        findings: Findings[TopicPartition] = Findings(brokers=list(cluster.brokers.values()))
        for key in ask.keys:
            topic, partition = cluster.topics.get(key.topic), cluster.partition(key)
            if topic is not None and topic.error_code != ErrorCode.NONE:
                code, rule = topic.error_code, _TOPIC_RULE
            elif partition is None:
                code, rule = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, _TOPIC_RULE
            else:
                code, rule = partition.error_code, _PARTITION_RULE
            if partition is not None and code == ErrorCode.NONE and partition.leader_id != NO_LEADER:
                findings.node_by_key[key] = partition.leader_id
                self.leader_epochs[key] = partition.leader_epoch
            elif code != ErrorCode.NONE and rule.of(code) is RetryDecision.REFUSED:
                findings.refused[key] = BrokerError(code)
            else:
                findings.pending[key] = code or ErrorCode.LEADER_NOT_AVAILABLE
        if self._known is not None:
            for key in ask.keys:
                self._known.pop(key, None)
            self._known.update({key: Leader(node_id, self.leader_epochs[key]) for key, node_id in findings.node_by_key.items()})
        return findings


@final
class RecentLeaders:
    """Spares a caller that polls some partitions most of its Metadata requests."""

    def __init__(self) -> None:
        self._known: dict[TopicPartition, Leader] = {}
        self._since_s = -math.inf

    def lookup(self, now_s: float) -> LeaderLookup:
        """Return the lookup for one call."""
        if now_s - self._since_s > RECENT_S:
            self._known, self._since_s = {}, now_s
        return LeaderLookup(self._known)


@final
class ControllerLookup(Generic[K]):
    """Finds the controller that Metadata reports. With KRaft this is an arbitrary broker, which forwards requests to the controller.

    That broker answers queries from its own metadata, which can be older than the previous broker's. With `is_monotonic`, the live broker
    with the lowest id is used instead.
    """

    def __init__(self, *, is_monotonic: bool = False) -> None:
        self._is_monotonic = is_monotonic

    def fixed(self, key: K) -> int | None:
        return None

    def asks(self, keys: Collection[K]) -> Iterator[Ask[K]]:
        yield Ask(MetadataRequest(topics=[]), MetadataResponse, list(keys), version_min=METADATA_CONTROLLER_ID_SINCE)

    def read(self, ask: Ask[K], response: Message) -> Findings[K]:
        assert isinstance(response, MetadataResponse)
        brokers = cluster_of(response).brokers
        findings: Findings[K] = Findings(brokers=list(brokers.values()))
        if response.controller_id in brokers:
            findings.node_by_key = dict.fromkeys(ask.keys, min(brokers) if self._is_monotonic else response.controller_id)
        else:
            findings.pending = dict.fromkeys(ask.keys, ErrorCode.NOT_CONTROLLER)
        return findings


@final
class KnownBroker(Generic[K]):
    """Derives the broker from the key, without a request."""

    def __init__(self, node_id_of: Callable[[K], int]) -> None:
        self._node_id_of = node_id_of

    def fixed(self, key: K) -> int | None:
        return self._node_id_of(key)

    def asks(self, keys: Collection[K]) -> Iterator[Ask[K]]:
        raise AssertionError("the broker is known")

    def read(self, ask: Ask[K], response: Message) -> Findings[K]:
        raise AssertionError("the broker is known")


def each_broker() -> KnownBroker[int]:
    """Return a lookup whose keys are broker ids, for requests about a broker's local state."""
    return KnownBroker(lambda node_id: node_id)
