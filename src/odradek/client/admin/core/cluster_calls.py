"""Requests that describe the brokers and the KRaft quorum (`Admin.describeCluster`, `Admin.describeMetadataQuorum`).

Any broker can respond. They are sent to the controller that Metadata names, because only it is authoritative in a ZooKeeper cluster.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import METADATA_TOPIC_NAME, Uuid
from odradek.base.quick_dataclass import dataclass
from odradek.client.connection.core.address import Address
from odradek.client.connection.core.keyed_call import ApiResult, Ask, RetryRule
from odradek.client.connection.core.lookups import ControllerLookup
from odradek.client.errors import ClientError
from odradek.protocol.field_versions import DESCRIBE_CLUSTER_INCLUDE_FENCED_BROKERS_SINCE
from odradek.protocol.message import Message
from odradek.protocol.messages.describe_cluster import DescribeClusterRequest, DescribeClusterResponse
from odradek.protocol.messages.describe_quorum import (
    DescribeQuorumRequest,
    DescribeQuorumRequestPartitionData,
    DescribeQuorumRequestTopicData,
    DescribeQuorumResponse,
    ReplicaState,
)
from odradek.protocol.messages.metadata import MetadataRequest, MetadataResponse

# The only key of a call about the cluster as a whole.
WHOLE_CLUSTER: Final = "cluster"
AT_CONTROLLER: Final = RetryRule(elsewhere=frozenset({ErrorCode.NOT_CONTROLLER}))


@final
@dataclass(frozen=True, slots=True)
class BrokerListing:
    """A registered broker. A fenced one sends no heartbeats to the controller and is not advertised to clients."""

    node_id: int
    address: Address
    rack: str | None
    is_fenced: bool


@final
@dataclass(frozen=True, slots=True)
class ClusterListing:
    """The brokers by id. Before Kafka 4.0, fenced brokers are omitted."""

    cluster_id: str
    brokers: Mapping[int, BrokerListing]


@final
class DescribeCluster:
    """Lists the brokers. Before Kafka 2.8 this falls back to Metadata."""

    def __init__(self) -> None:
        self.lookup: ControllerLookup[str] = ControllerLookup()

    def asks(self, keys: Collection[str]) -> Iterator[Ask[str]]:
        metadata: Ask[str] = Ask(MetadataRequest(topics=[]), MetadataResponse, list(keys), version_min=2)
        without_fenced = Ask(DescribeClusterRequest(), DescribeClusterResponse, list(keys), instead=lambda: [metadata])
        yield Ask(
            DescribeClusterRequest(include_fenced_brokers=True),
            DescribeClusterResponse,
            list(keys),
            version_min=DESCRIBE_CLUSTER_INCLUDE_FENCED_BROKERS_SINCE,
            instead=lambda: [without_fenced],
        )

    def read(self, node_id: int, ask: Ask[str], response: Message) -> ApiResult[str, ClusterListing]:
        (key,) = ask.keys
        api_result: ApiResult[str, ClusterListing] = ApiResult()
        if isinstance(response, MetadataResponse):
            found = [BrokerListing(one.node_id, Address(one.host, one.port), one.rack, is_fenced=False) for one in response.brokers]
        else:
            assert isinstance(response, DescribeClusterResponse)
            if response.error_code != ErrorCode.NONE:
                api_result.add_error(key, response.error_code, response.error_message, AT_CONTROLLER)
                return api_result
            found = [BrokerListing(one.broker_id, Address(one.host, one.port), one.rack, one.is_fenced) for one in response.brokers]
        brokers = {one.node_id: one for one in sorted(found, key=lambda one: one.node_id)}
        api_result.done[key] = ClusterListing(response.cluster_id or "", brokers)
        return api_result


@final
@dataclass(frozen=True, slots=True)
class QuorumReplica:
    """A replica of the metadata log as the leader sees it. Times use the leader's clock, and are None if it does not report them."""

    node_id: int
    directory_id: Uuid
    log_end_offset: int
    last_fetch_ms: int | None
    last_caught_up_ms: int | None


@final
@dataclass(frozen=True, slots=True)
class QuorumDescription:
    """The KRaft quorum. Observers are nodes without a vote; the leader drops those that have not fetched for minutes.

    `endpoints` has the voters' addresses, if the leader reports them.
    """

    leader_id: int
    leader_epoch: int
    high_watermark: int
    voters: Mapping[int, QuorumReplica]
    observers: Mapping[int, QuorumReplica]
    endpoints: Mapping[int, Address]
    # The name of the listener between the voters, or None if the leader does not report it.
    listener_name: str | None = None

    def replica(self, node_id: int) -> QuorumReplica | None:
        return self.voters.get(node_id) or self.observers.get(node_id)

    def silent_ms(self, node_id: int) -> int | None:
        """The time since a node last fetched from the leader, or None if it is unknown."""
        replica, leader = self.replica(node_id), self.voters.get(self.leader_id)
        if replica is None or leader is None or replica.last_fetch_ms is None or leader.last_fetch_ms is None:
            return None
        # The leader reports the time of the response as its own fetch time.
        return max(leader.last_fetch_ms - replica.last_fetch_ms, 0)

    def lag(self, node_id: int) -> int | None:
        """The number of metadata records by which a node lags behind the leader."""
        replica, leader = self.replica(node_id), self.voters.get(self.leader_id)
        return None if replica is None or leader is None else max(leader.log_end_offset - replica.log_end_offset, 0)


@final
class DescribeQuorum:
    """Describes the KRaft quorum (Kafka 3.3 and later)."""

    def __init__(self) -> None:
        self.lookup: ControllerLookup[str] = ControllerLookup()

    def asks(self, keys: Collection[str]) -> Iterator[Ask[str]]:
        topic = DescribeQuorumRequestTopicData(topic_name=METADATA_TOPIC_NAME, partitions=[DescribeQuorumRequestPartitionData(0)])
        yield Ask(DescribeQuorumRequest(topics=[topic]), DescribeQuorumResponse, list(keys))

    def read(self, node_id: int, ask: Ask[str], response: Message) -> ApiResult[str, QuorumDescription]:
        assert isinstance(response, DescribeQuorumResponse)
        (key,) = ask.keys
        api_result: ApiResult[str, QuorumDescription] = ApiResult()
        found = [partition for topic in response.topics for partition in topic.partitions]
        code, message = response.error_code, response.error_message
        if code == ErrorCode.NONE and found:
            code, message = found[0].error_code, found[0].error_message
        if code != ErrorCode.NONE:
            api_result.add_error(key, code, message or None, _QUORUM_RULE)
        elif not found:
            api_result.refused[key] = ClientError(f"broker {node_id} did not describe the quorum")
        else:
            api_result.done[key] = QuorumDescription(
                leader_id=found[0].leader_id,
                leader_epoch=found[0].leader_epoch,
                high_watermark=found[0].high_watermark,
                voters=_replicas(found[0].current_voters),
                observers=_replicas(found[0].observers),
                endpoints={
                    node.node_id: Address(node.listeners[0].host, node.listeners[0].port) for node in response.nodes if node.listeners
                },
                listener_name=next((node.listeners[0].name for node in response.nodes if node.listeners), None),
            )
        return api_result


# No node can respond during an election.
_QUORUM_RULE: Final = RetryRule(
    again=frozenset({ErrorCode.NOT_LEADER_OR_FOLLOWER, ErrorCode.LEADER_NOT_AVAILABLE}), elsewhere=frozenset({ErrorCode.NOT_CONTROLLER})
)


def _replicas(states: Collection[ReplicaState]) -> dict[int, QuorumReplica]:
    return {
        state.replica_id: QuorumReplica(
            node_id=state.replica_id,
            directory_id=state.replica_directory_id,
            log_end_offset=state.log_end_offset,
            last_fetch_ms=state.last_fetch_timestamp if state.last_fetch_timestamp >= 0 else None,
            last_caught_up_ms=state.last_caught_up_timestamp if state.last_caught_up_timestamp >= 0 else None,
        )
        for state in sorted(states, key=lambda state: state.replica_id)
    }
