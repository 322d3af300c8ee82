"""Requests about offsets: the committed ones of groups, and the first and last ones of partitions
(`ListConsumerGroupOffsetsHandler`, `AlterConsumerGroupOffsetsHandler`, `DeleteConsumerGroupOffsetsHandler`, `ListOffsetsHandler`).
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from functools import partial
from itertools import groupby
from typing import Final, final

from odradek.base.error_codes import ERROR_TABLE, ErrorCode
from odradek.base.identifiers import CONSUMER_REPLICA_ID, ZERO_UUID, TopicPartition, Uuid
from odradek.base.quick_dataclass import dataclass
from odradek.client.connection.core.cluster import NO_LEADER_EPOCH
from odradek.client.connection.core.keyed_call import AT_COORDINATOR, ApiResult, Ask, RetryDecision, RetryRule, in_parts
from odradek.client.connection.core.lookups import CoordinatorKind, CoordinatorLookup, LeaderLookup
from odradek.client.consumer.core.group_membership import GroupMembership
from odradek.client.consumer.core.offsets import OffsetAndMetadata
from odradek.client.errors import BrokerError, OffsetsOfDeletedTopic
from odradek.protocol.field_versions import (
    OFFSET_COMMIT_NAME_UNTIL,
    OFFSET_COMMIT_RETENTION_TIME_MS_UNTIL,
    OFFSET_FETCH_GROUPS_SINCE,
    OFFSET_FETCH_REQUEST_TOPICS_NAME_UNTIL,
    OFFSET_FETCH_REQUEST_TOPICS_NULLABLE_SINCE,
    OFFSET_FETCH_REQUIRE_STABLE_SINCE,
)
from odradek.protocol.message import Message
from odradek.protocol.messages.list_offsets import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic
from odradek.protocol.messages.offset_commit import (
    OffsetCommitRequest,
    OffsetCommitRequestPartition,
    OffsetCommitRequestTopic,
    OffsetCommitResponse,
)
from odradek.protocol.messages.offset_delete import (
    OffsetDeleteRequest,
    OffsetDeleteRequestPartition,
    OffsetDeleteRequestTopic,
    OffsetDeleteResponse,
)
from odradek.protocol.messages.offset_fetch import (
    OffsetFetchRequest,
    OffsetFetchRequestGroup,
    OffsetFetchRequestTopic,
    OffsetFetchRequestTopics,
    OffsetFetchResponse,
    OffsetFetchResponseTopic,
    OffsetFetchResponseTopics,
)

UNKNOWN_OFFSET: Final = -1
# How long a leader may search remote storage for an offset (KIP-1075). It equals the client's request timeout.
LOOKING_MS_MAX: Final = 30_000

# Every retry looks the leader up again. A request with an outdated leader or leader epoch would otherwise fail until its deadline.
# The lookup also finds out that a partition was deleted.
AT_LEADER: Final = RetryRule(elsewhere=frozenset(code for code, entry in ERROR_TABLE.items() if entry.retriable))


@final
@dataclass(frozen=True, slots=True)
class Committed:
    """A committed offset; `leader_epoch` is None where none was committed with it."""

    offset: int
    leader_epoch: int | None
    metadata: str


CommittedByPartition = dict[TopicPartition, Committed]
# The error of each partition, None where there was none.
ErrorByPartition = dict[TopicPartition, BrokerError | None]


@final
class FetchOffsets:
    """The committed offsets of groups; none for a group that does not exist."""

    def __init__(self, *, is_stable: bool = False, partitions: Collection[TopicPartition] | None = None) -> None:
        """With `is_stable`, the call waits for offsets that an open transaction is committing (KIP-447). `partitions` defaults to all."""
        self.lookup = CoordinatorLookup(CoordinatorKind.GROUP)
        self._is_stable = is_stable
        self._indexes = None
        if partitions is not None:
            by_topic = groupby(sorted(partitions), key=lambda partition: partition.topic)
            self._indexes = {name: [one.partition for one in found] for name, found in by_topic}
        self._rule = AT_COORDINATOR.also_again(ErrorCode.UNSTABLE_OFFSET_COMMIT)

    def asks(self, keys: Collection[str]) -> Iterator[Ask[str]]:
        topics = None
        if self._indexes is not None:
            topics = [OffsetFetchRequestTopics(name=name, partition_indexes=indexes) for name, indexes in self._indexes.items()]
        for part in in_parts(keys):
            groups = [OffsetFetchRequestGroup(group_id=group_id, topics=topics) for group_id in part]
            yield Ask(
                OffsetFetchRequest(groups=groups, require_stable=self._is_stable),
                OffsetFetchResponse,
                part,
                version_min=OFFSET_FETCH_GROUPS_SINCE,
                version_max=OFFSET_FETCH_REQUEST_TOPICS_NAME_UNTIL,
                instead=partial(self._one_at_a_time, part, is_stable=self._is_stable),
            )

    def _one_at_a_time(self, group_ids: Collection[str], *, is_stable: bool) -> Iterator[Ask[str]]:
        topics = None
        if self._indexes is not None:
            topics = [OffsetFetchRequestTopic(name=name, partition_indexes=indexes) for name, indexes in self._indexes.items()]
        for group_id in group_ids:
            yield Ask(
                OffsetFetchRequest(group_id=group_id, topics=topics, require_stable=is_stable),
                OffsetFetchResponse,
                [group_id],
                version_min=OFFSET_FETCH_REQUIRE_STABLE_SINCE if is_stable else OFFSET_FETCH_REQUEST_TOPICS_NULLABLE_SINCE,
                version_max=OFFSET_FETCH_GROUPS_SINCE - 1,
                # Apache Kafka before 2.5 cannot wait for stable offsets.
                instead=partial(self._one_at_a_time, [group_id], is_stable=False) if is_stable else None,
            )

    def read(self, node_id: int, ask: Ask[str], response: Message) -> ApiResult[str, CommittedByPartition]:
        assert isinstance(ask.request, OffsetFetchRequest)
        assert isinstance(response, OffsetFetchResponse)
        api_result: ApiResult[str, CommittedByPartition] = ApiResult()
        if ask.request.groups:
            for group in response.groups:
                self._take(api_result, group.group_id, group.error_code, group.topics)
        else:
            (group_id,) = ask.keys
            self._take(api_result, group_id, response.error_code, response.topics)
        return api_result

    def _take(
        self,
        api_result: ApiResult[str, CommittedByPartition],
        group_id: str,
        error_code: int,
        topics: Sequence[OffsetFetchResponseTopics] | Sequence[OffsetFetchResponseTopic],
    ) -> None:
        # Brokers report a pending transactional offset for each partition, not for the group.
        if any(found.error_code == ErrorCode.UNSTABLE_OFFSET_COMMIT for topic in topics for found in topic.partitions):
            error_code = ErrorCode.UNSTABLE_OFFSET_COMMIT
        if error_code != ErrorCode.NONE:
            api_result.add_error(group_id, error_code, None, self._rule)
            return
        # An omitted partition would count as never committed, and a consumer would reset its position.
        for topic in topics:
            for found in topic.partitions:
                if found.error_code != ErrorCode.NONE:
                    message = f"cannot fetch the committed offset of {TopicPartition(topic.name, found.partition_index)}"
                    api_result.add_error(group_id, found.error_code, message, self._rule)
                    return
        api_result.done[group_id] = {
            TopicPartition(topic.name, found.partition_index): Committed(
                found.committed_offset,
                found.committed_leader_epoch if found.committed_leader_epoch >= 0 else None,
                found.metadata or "",
            )
            for topic in topics
            for found in topic.partitions
            if found.committed_offset != UNKNOWN_OFFSET
        }


@final
class CommitOffsets:
    """Commits a group's offsets, either as a member or for a group without members."""

    def __init__(
        self,
        offsets: Mapping[TopicPartition, int | OffsetAndMetadata],
        member: GroupMembership | None = None,
        topic_ids: Mapping[str, Uuid] | None = None,
        *,
        retention_ms: int | None = None,
    ) -> None:
        """With the ids of all topics, a broker that supports them rejects the offsets of a topic that was recreated.

        `retention_ms` replaces `offsets.retention.minutes`. It needs an old version of the request, which has no ids or leader epochs.
        """
        self._retention_ms = retention_ms
        self._topic_ids = topic_ids if topic_ids and all(one.topic in topic_ids for one in offsets) else {}
        self.lookup = CoordinatorLookup(CoordinatorKind.GROUP)
        self._offsets = {
            partition: offset if isinstance(offset, OffsetAndMetadata) else OffsetAndMetadata(offset)
            for partition, offset in sorted(offsets.items())
        }
        self._member = member
        # A member has to take part in the rebalance before it can commit again.
        self._rule = AT_COORDINATOR.also_again(ErrorCode.REBALANCE_IN_PROGRESS) if member is None else AT_COORDINATOR

    def asks(self, keys: Collection[str]) -> Iterator[Ask[str]]:
        for group_id in keys:
            topics = [
                OffsetCommitRequestTopic(
                    name=name,
                    topic_id=self._topic_ids.get(name, ZERO_UUID),
                    partitions=[
                        OffsetCommitRequestPartition(
                            partition_index=partition.partition,
                            committed_offset=offset.offset,
                            committed_leader_epoch=NO_LEADER_EPOCH if offset.leader_epoch is None else offset.leader_epoch,
                            committed_metadata=offset.metadata,
                        )
                        for partition, offset in offsets
                    ],
                )
                for name, offsets in groupby(self._offsets.items(), key=lambda item: item[0].topic)
            ]
            request = OffsetCommitRequest(group_id=group_id, topics=topics)
            if self._member is not None:
                request.generation_id_or_member_epoch = self._member.generation
                request.member_id = self._member.member_id
                request.group_instance_id = self._member.instance_id
            ask = Ask(request, OffsetCommitResponse, [group_id], version_max=None if self._topic_ids else OFFSET_COMMIT_NAME_UNTIL)
            if self._retention_ms is not None:
                request.retention_time_ms = self._retention_ms
                # A broker that no longer has these versions gets an ordinary commit.
                ask = Ask(request, OffsetCommitResponse, [group_id], version_max=OFFSET_COMMIT_RETENTION_TIME_MS_UNTIL, instead=[ask].copy)
            yield ask

    def read(self, node_id: int, ask: Ask[str], response: Message) -> ApiResult[str, ErrorByPartition]:
        assert isinstance(response, OffsetCommitResponse)
        (group_id,) = ask.keys
        api_result: ApiResult[str, ErrorByPartition] = ApiResult()
        errors: ErrorByPartition = {}
        names = {topic_id: name for name, topic_id in self._topic_ids.items()}
        for topic in response.topics:
            name = names.get(topic.topic_id, topic.name)
            for partition in topic.partitions:
                code = partition.error_code
                if code != ErrorCode.NONE and self._rule.of(code) is not RetryDecision.REFUSED:
                    # A retriable coordinator error on one partition applies to all.
                    api_result.add_error(group_id, code, None, self._rule)
                    return api_result
                error = None if code == ErrorCode.NONE else BrokerError(code)
                if code == ErrorCode.UNKNOWN_TOPIC_ID:
                    error = OffsetsOfDeletedTopic(name)
                errors[TopicPartition(name, partition.partition_index)] = error
        api_result.done[group_id] = errors
        return api_result


@final
class DeleteOffsets:
    """Deletes committed offsets of a group."""

    def __init__(self, partitions: Collection[TopicPartition]) -> None:
        self.lookup = CoordinatorLookup(CoordinatorKind.GROUP)
        self._partitions = sorted(partitions)

    def asks(self, keys: Collection[str]) -> Iterator[Ask[str]]:
        topics = [
            OffsetDeleteRequestTopic(
                name=name, partitions=[OffsetDeleteRequestPartition(partition_index=partition.partition) for partition in partitions]
            )
            for name, partitions in groupby(self._partitions, key=lambda partition: partition.topic)
        ]
        for group_id in keys:
            yield Ask(OffsetDeleteRequest(group_id=group_id, topics=topics), OffsetDeleteResponse, [group_id])

    def read(self, node_id: int, ask: Ask[str], response: Message) -> ApiResult[str, ErrorByPartition]:
        assert isinstance(response, OffsetDeleteResponse)
        (group_id,) = ask.keys
        api_result: ApiResult[str, ErrorByPartition] = ApiResult()
        if response.error_code != ErrorCode.NONE:
            api_result.add_error(group_id, response.error_code, None, AT_COORDINATOR)
            return api_result
        api_result.done[group_id] = {
            TopicPartition(topic.name, partition.partition_index): BrokerError(partition.error_code) if partition.error_code else None
            for topic in response.topics
            for partition in topic.partitions
        }
        return api_result


@final
class ListOffsets:
    """Lists each partition's log start offset, high watermark, or first offset at or after a timestamp.

    The result is -1 if no record is that recent. With an `isolation_level` of 1 (READ_COMMITTED), the last stable offset replaces the high
    watermark.
    """

    def __init__(self, timestamp_ms: int, *, isolation_level: int = 0, lookup: LeaderLookup | None = None) -> None:
        """`LATEST_TIMESTAMP`, `EARLIEST_TIMESTAMP`, or milliseconds since 1970."""
        self.lookup = lookup or LeaderLookup()
        self._timestamp_ms = timestamp_ms
        self._isolation_level = isolation_level

    def asks(self, keys: Collection[TopicPartition]) -> Iterator[Ask[TopicPartition]]:
        for part in in_parts(sorted(keys)):
            topics = [
                ListOffsetsTopic(
                    name=name,
                    partitions=[
                        ListOffsetsPartition(
                            partition_index=partition.partition,
                            current_leader_epoch=self.lookup.leader_epochs.get(partition, NO_LEADER_EPOCH),
                            timestamp=self._timestamp_ms,
                        )
                        for partition in partitions
                    ],
                )
                for name, partitions in groupby(part, key=lambda partition: partition.topic)
            ]
            request = ListOffsetsRequest(
                replica_id=CONSUMER_REPLICA_ID, isolation_level=self._isolation_level, topics=topics, timeout_ms=LOOKING_MS_MAX
            )
            yield Ask(request, ListOffsetsResponse, part)

    def read(self, node_id: int, ask: Ask[TopicPartition], response: Message) -> ApiResult[TopicPartition, int]:
        assert isinstance(response, ListOffsetsResponse)
        api_result: ApiResult[TopicPartition, int] = ApiResult()
        for topic in response.topics:
            for found in topic.partitions:
                partition = TopicPartition(topic.name, found.partition_index)
                if found.error_code == ErrorCode.NONE:
                    api_result.done[partition] = found.offset
                else:
                    api_result.add_error(partition, found.error_code, None, AT_LEADER)
        return api_result
