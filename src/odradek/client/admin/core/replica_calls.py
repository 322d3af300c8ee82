"""Requests for the end offsets, sizes, reassignments and leaders of replicas (`Admin.describeLogDirs`,
`Admin.alterPartitionReassignments`).
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from functools import partial
from itertools import groupby
from typing import Final, NamedTuple, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import DEBUGGING_REPLICA_ID, LATEST_TIMESTAMP, TopicPartition
from odradek.base.quick_dataclass import dataclass
from odradek.client.admin.core.cluster_calls import AT_CONTROLLER, WHOLE_CLUSTER
from odradek.client.admin.core.offset_calls import AT_LEADER
from odradek.client.admin.core.topic_calls import CHANGE_TIMEOUT_MS
from odradek.client.connection.core.keyed_call import ApiResult, Ask, RetryRule, in_parts
from odradek.client.connection.core.lookups import ControllerLookup, KnownBroker, LeaderLookup, each_broker
from odradek.protocol.field_versions import (
    ALTER_PARTITION_REASSIGNMENTS_ALLOW_REPLICATION_FACTOR_CHANGE_SINCE,
    ELECT_LEADERS_ELECTION_TYPE_SINCE,
    FETCH_TOPIC_TOPIC_UNTIL,
)
from odradek.protocol.message import Message
from odradek.protocol.messages.alter_partition_reassignments import (
    AlterPartitionReassignmentsRequest,
    AlterPartitionReassignmentsResponse,
    ReassignablePartition,
    ReassignableTopic,
)
from odradek.protocol.messages.describe_log_dirs import DescribableLogDirTopic, DescribeLogDirsRequest, DescribeLogDirsResponse
from odradek.protocol.messages.elect_leaders import ElectLeadersRequest, ElectLeadersResponse, TopicPartitions
from odradek.protocol.messages.fetch import FetchPartition, FetchRequest, FetchResponse, FetchTopic
from odradek.protocol.messages.list_offsets import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic
from odradek.protocol.messages.list_partition_reassignments import ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse
from odradek.records.header import HEADER_SIZE, parse_header

_NEVER_AGAIN: Final = RetryRule()


class Replica(NamedTuple):
    """One copy of a partition."""

    partition: TopicPartition
    broker_id: int


@final
class ListReplicaEnds:
    """The log end offset of each replica, as its own broker has it. Another special `timestamp` selects its log start offset."""

    def __init__(self, timestamp: int = LATEST_TIMESTAMP) -> None:
        self._timestamp = timestamp
        self.lookup: KnownBroker[Replica] = KnownBroker(lambda replica: replica.broker_id)

    def asks(self, keys: Collection[Replica]) -> Iterator[Ask[Replica]]:
        for part in in_parts(sorted(keys)):
            topics = [
                ListOffsetsTopic(
                    name=name,
                    partitions=[
                        ListOffsetsPartition(partition_index=one.partition.partition, timestamp=self._timestamp) for one in replicas
                    ],
                )
                for name, replicas in groupby(part, key=lambda replica: replica.partition.topic)
            ]
            yield Ask(ListOffsetsRequest(replica_id=DEBUGGING_REPLICA_ID, topics=topics), ListOffsetsResponse, part)

    def read(self, node_id: int, ask: Ask[Replica], response: Message) -> ApiResult[Replica, int]:
        assert isinstance(response, ListOffsetsResponse)
        api_result: ApiResult[Replica, int] = ApiResult()
        for topic in response.topics:
            for found in topic.partitions:
                replica = Replica(TopicPartition(topic.name, found.partition_index), node_id)
                if found.error_code == ErrorCode.NONE:
                    api_result.done[replica] = found.offset
                else:
                    api_result.add_error(replica, found.error_code, None, _NEVER_AGAIN)
        return api_result


@final
class ReadTimestamps:
    """The time of the record at an offset of each partition, read from its leader; None where nothing is there (yet)."""

    def __init__(self, offsets: Mapping[TopicPartition, int]) -> None:
        self.lookup = LeaderLookup()
        self._offsets = offsets

    def asks(self, keys: Collection[TopicPartition]) -> Iterator[Ask[TopicPartition]]:
        for partition in keys:
            # A limit of one byte returns only the first batch.
            asked = FetchPartition(partition=partition.partition, fetch_offset=self._offsets[partition], partition_max_bytes=1)
            request = FetchRequest(max_bytes=1, topics=[FetchTopic(topic=partition.topic, partitions=[asked])])
            yield Ask(request, FetchResponse, [partition], version_max=FETCH_TOPIC_TOPIC_UNTIL)

    def read(self, node_id: int, ask: Ask[TopicPartition], response: Message) -> ApiResult[TopicPartition, int | None]:
        assert isinstance(response, FetchResponse)
        (partition,) = ask.keys
        api_result: ApiResult[TopicPartition, int | None] = ApiResult()
        found = [one for topic in response.responses for one in topic.partitions]
        code = response.error_code or (found[0].error_code if found else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
        if code != ErrorCode.NONE:
            api_result.add_error(partition, code, None, AT_LEADER)
        else:
            records = bytes(found[0].records or b"")
            api_result.done[partition] = parse_header(records, 0).max_timestamp if len(records) >= HEADER_SIZE else None
        return api_result


@final
class DescribeReplicaSizes:
    """The size in bytes of these partitions on each broker. Partitions that a broker does not have are omitted."""

    def __init__(self, partitions: Collection[TopicPartition]) -> None:
        self.lookup = each_broker()
        self._partitions = sorted(partitions)

    def asks(self, keys: Collection[int]) -> Iterator[Ask[int]]:
        topics = [
            DescribableLogDirTopic(topic=name, partitions=[one.partition for one in partitions])
            for name, partitions in groupby(self._partitions, key=lambda partition: partition.topic)
        ]
        yield Ask(DescribeLogDirsRequest(topics=topics), DescribeLogDirsResponse, list(keys))

    def read(self, node_id: int, ask: Ask[int], response: Message) -> ApiResult[int, dict[TopicPartition, int]]:
        assert isinstance(response, DescribeLogDirsResponse)
        api_result: ApiResult[int, dict[TopicPartition, int]] = ApiResult()
        if response.error_code != ErrorCode.NONE:
            api_result.add_error(node_id, response.error_code, None, _NEVER_AGAIN)
            return api_result
        api_result.done[node_id] = {
            TopicPartition(topic.name, found.partition_index): found.partition_size
            for directory in response.results
            for topic in directory.topics
            for found in topic.partitions
            # A future replica in another directory does not count yet.
            if not found.is_future_key
        }
        return api_result


@final
class ReassignReplicas:
    """Reassigns partitions (KIP-455). The first replica is the preferred leader. The copy continues after the response.

    None cancels a partition's ongoing reassignment.
    """

    def __init__(self, replica_ids: Mapping[TopicPartition, Sequence[int] | None], *, keeps_replication_factor: bool = False) -> None:
        self.lookup: ControllerLookup[TopicPartition] = ControllerLookup()
        self._keeps_replication_factor = keeps_replication_factor
        self._replica_ids = replica_ids

    def asks(self, keys: Collection[TopicPartition]) -> Iterator[Ask[TopicPartition]]:
        for part in in_parts(sorted(keys)):
            topics = [
                ReassignableTopic(
                    name=name,
                    partitions=[ReassignablePartition(one.partition, self._replicas_of(one)) for one in partitions],
                )
                for name, partitions in groupby(part, key=lambda partition: partition.topic)
            ]
            request = AlterPartitionReassignmentsRequest(timeout_ms=CHANGE_TIMEOUT_MS, topics=topics)
            unguarded: Ask[TopicPartition] = Ask(request, AlterPartitionReassignmentsResponse, part)
            if not self._keeps_replication_factor:
                yield unguarded
                continue
            guarded = AlterPartitionReassignmentsRequest(CHANGE_TIMEOUT_MS, allow_replication_factor_change=False, topics=topics)
            since = ALTER_PARTITION_REASSIGNMENTS_ALLOW_REPLICATION_FACTOR_CHANGE_SINCE
            yield Ask(guarded, AlterPartitionReassignmentsResponse, part, version_min=since, instead=partial(list, [unguarded]))

    def _replicas_of(self, partition: TopicPartition) -> list[int] | None:
        replica_ids = self._replica_ids[partition]
        return None if replica_ids is None else list(replica_ids)

    def read(self, node_id: int, ask: Ask[TopicPartition], response: Message) -> ApiResult[TopicPartition, None]:
        assert isinstance(response, AlterPartitionReassignmentsResponse)
        api_result: ApiResult[TopicPartition, None] = ApiResult()
        if response.error_code != ErrorCode.NONE:
            for partition in ask.keys:
                api_result.add_error(partition, response.error_code, response.error_message, AT_CONTROLLER)
            return api_result
        for topic in response.responses:
            for found in topic.partitions:
                partition = TopicPartition(topic.name, found.partition_index)
                api_result.add_outcome(partition, found.error_code, found.error_message, AT_CONTROLLER)
        return api_result


@final
class ElectPreferredLeaders:
    """Runs preferred leader elections (`Admin.electLeaders`) and ignores their results."""

    def __init__(self) -> None:
        self.lookup: ControllerLookup[TopicPartition] = ControllerLookup()

    def asks(self, keys: Collection[TopicPartition]) -> Iterator[Ask[TopicPartition]]:
        for part in in_parts(sorted(keys)):
            request = ElectLeadersRequest(topic_partitions=_by_topic(part), timeout_ms=CHANGE_TIMEOUT_MS)
            yield Ask(request, ElectLeadersResponse, part)

    def read(self, node_id: int, ask: Ask[TopicPartition], response: Message) -> ApiResult[TopicPartition, None]:
        assert isinstance(response, ElectLeadersResponse)
        return ApiResult(done=dict.fromkeys(ask.keys))


@final
class ElectLeaders:
    """Runs leader elections and returns each result, which is ELECTION_NOT_NEEDED if the right replica already leads.

    If no replica is in sync, an unclean election picks any live replica, and records may be lost.
    """

    def __init__(self, *, is_unclean: bool) -> None:
        self.lookup: ControllerLookup[TopicPartition] = ControllerLookup()
        self._is_unclean = is_unclean

    def asks(self, keys: Collection[TopicPartition]) -> Iterator[Ask[TopicPartition]]:
        for part in in_parts(sorted(keys)):
            request = ElectLeadersRequest(
                election_type=int(self._is_unclean), topic_partitions=_by_topic(part), timeout_ms=CHANGE_TIMEOUT_MS
            )
            yield Ask(request, ElectLeadersResponse, part, version_min=ELECT_LEADERS_ELECTION_TYPE_SINCE if self._is_unclean else 0)

    def read(self, node_id: int, ask: Ask[TopicPartition], response: Message) -> ApiResult[TopicPartition, None]:
        assert isinstance(response, ElectLeadersResponse)
        api_result: ApiResult[TopicPartition, None] = ApiResult()
        if response.error_code != ErrorCode.NONE:
            for partition in ask.keys:
                api_result.add_error(partition, response.error_code, None, AT_CONTROLLER)
            return api_result
        for topic in response.replica_election_results:
            for found in topic.partition_result:
                partition = TopicPartition(topic.topic, found.partition_id)
                api_result.add_outcome(partition, found.error_code, found.error_message, AT_CONTROLLER)
        return api_result


def _by_topic(partitions: Sequence[TopicPartition]) -> list[TopicPartitions]:
    return [TopicPartitions(name, [one.partition for one in found]) for name, found in groupby(partitions, key=lambda one: one.topic)]


@final
@dataclass(frozen=True, slots=True)
class Reassignment:
    """An ongoing reassignment. `replica_ids` are the current replicas, including those being added and removed."""

    adding_ids: tuple[int, ...]
    removing_ids: tuple[int, ...]
    replica_ids: tuple[int, ...] = ()


@final
class ListReassignments:
    """Lists the ongoing reassignments."""

    def __init__(self) -> None:
        self.lookup: ControllerLookup[str] = ControllerLookup()

    def asks(self, keys: Collection[str]) -> Iterator[Ask[str]]:
        yield Ask(ListPartitionReassignmentsRequest(timeout_ms=CHANGE_TIMEOUT_MS), ListPartitionReassignmentsResponse, [WHOLE_CLUSTER])

    def read(self, node_id: int, ask: Ask[str], response: Message) -> ApiResult[str, dict[TopicPartition, Reassignment]]:
        assert isinstance(response, ListPartitionReassignmentsResponse)
        api_result: ApiResult[str, dict[TopicPartition, Reassignment]] = ApiResult()
        if response.error_code != ErrorCode.NONE:
            api_result.add_error(WHOLE_CLUSTER, response.error_code, response.error_message, AT_CONTROLLER)
            return api_result
        api_result.done[WHOLE_CLUSTER] = {
            TopicPartition(topic.name, found.partition_index): Reassignment(
                tuple(found.adding_replicas), tuple(found.removing_replicas), tuple(found.replicas)
            )
            for topic in response.topics
            for found in topic.partitions
        }
        return api_result
