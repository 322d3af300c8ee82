"""OffsetCommit, TxnOffsetCommit, OffsetFetch and OffsetDelete (`OffsetMetadataManager.java`).

Members may commit in their current generation. Admin clients and consumers without group management may commit while the group is empty.
The first commit for an unknown group creates a simple group. The caller has already checked that the topics and partitions exist.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Final, final

from odradek.base.compiled_constants import NO_ERROR, ZERO_UUID
from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import Uuid
from odradek.base.steps import Steps, complete
from odradek.coordinator.group.caller import Caller
from odradek.coordinator.group.classic.group import ClassicGroup, ClassicState
from odradek.coordinator.group.classic.rebalance import ClassicRebalance
from odradek.coordinator.group.group import Group, Groups
from odradek.coordinator.group.offsets.commit_records import CommitRecord, GroupTopic
from odradek.coordinator.group.offsets.commit_request import CommitPartition, CommitRequest, NotedOffsets
from odradek.coordinator.group.offsets.committed_offset import CommittedOffset
from odradek.coordinator.group.offsets.store import OffsetsByTopic, OffsetStore
from odradek.coordinator.group.records import offset_commit, offset_tombstone
from odradek.coordinator.group.settings import GroupSettings
from odradek.coordinator.record import CoordinatorRecord
from odradek.coordinator.shard import INLINE_ENTRIES_MAX, Moment, Outcome, Refusal, Ticket, Unfinished
from odradek.metadata.image import MetadataImage
from odradek.protocol.field_versions import TXN_OFFSET_COMMIT_TOPIC_ID_SINCE
from odradek.protocol.messages.offset_commit import OffsetCommitRequest, OffsetCommitRequestPartition
from odradek.protocol.messages.offset_delete import (
    OffsetDeleteRequest,
    OffsetDeleteResponse,
    OffsetDeleteResponsePartition,
    OffsetDeleteResponseTopic,
)
from odradek.protocol.messages.offset_fetch import (
    OffsetFetchRequestGroup,
    OffsetFetchResponse,
    OffsetFetchResponseGroup,
    OffsetFetchResponsePartitions,
    OffsetFetchResponseTopics,
)
from odradek.protocol.messages.txn_offset_commit import TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition

# The first version that returns GROUP_ID_NOT_FOUND for an unknown group. Older versions get ILLEGAL_GENERATION.
GROUP_ID_NOT_FOUND_SINCE_VERSION: Final = 9
NO_RETENTION: Final = -1
# The expiry time of an offset that follows its group's normal retention.
NO_EXPIRY: Final = -1
INVALID_OFFSET: Final = -1
# The states in which a commit counts as a heartbeat.
_KEPT_ALIVE_STATES: Final = (ClassicState.STABLE, ClassicState.PREPARING_REBALANCE)


@final
class OffsetRequests:
    """Handles offset requests for a shard."""

    def __init__(
        self,
        groups: Groups,
        offsets: OffsetStore,
        rebalance: ClassicRebalance,
        settings: Callable[[], GroupSettings],
        image: Callable[[], MetadataImage],
    ) -> None:
        self._groups = groups
        self._offsets = offsets
        self._rebalance = rebalance
        self._settings = settings
        self._image = image

    # Commit

    def commit(self, ticket: Ticket, request: OffsetCommitRequest | CommitRequest, version: int, now: Moment) -> Outcome:
        """Commit the offsets, or reject the whole request."""
        code = self._refusal_of_commit(request, version, now)
        if code is not NO_ERROR:
            return Outcome.refusal(ticket, code)
        retention_ms = request.retention_time_ms
        expire_timestamp_ms = NO_EXPIRY if retention_ms == NO_RETENTION else now.wall_ms + retention_ms
        outcome = Outcome()
        codes: list[ErrorCode] = []
        metadata_max = self._settings().offset_metadata_bytes_max
        for topic in request.topics:
            of = GroupTopic(request.group_id, topic.name, topic.topic_id)
            codes += [self._note(outcome, of, partition, now.wall_ms, expire_timestamp_ms, metadata_max) for partition in topic.partitions]
        outcome.responses.append((ticket, NotedOffsets(codes)))
        return outcome

    def _refusal_of_commit(self, request: OffsetCommitRequest | CommitRequest, version: int, now: Moment) -> ErrorCode:
        epoch = request.generation_id_or_member_epoch
        group = self._groups.get(request.group_id)
        if group is None:
            if epoch < 0:
                # The group is created when its first offset is replayed.
                return self._refusal_of_new_group()
            is_known_error = version >= GROUP_ID_NOT_FOUND_SINCE_VERSION
            return ErrorCode.GROUP_ID_NOT_FOUND if is_known_error else ErrorCode.ILLEGAL_GENERATION
        code = group.refusal_of_commit(request.member_id, request.group_instance_id, epoch, is_transactional=False, version=version)
        if code is not NO_ERROR:
            return code
        if isinstance(group, ClassicGroup) and group.state in _KEPT_ALIVE_STATES:
            self._rebalance.keep_alive(group, group.members[request.member_id], now)
        return self._refusal_of_partitions(group, request)

    def _refusal_of_new_group(self) -> ErrorCode:
        return ErrorCode.GROUP_MAX_SIZE_REACHED if len(self._groups) >= self._settings().groups_max else NO_ERROR

    def commit_in_transaction(self, ticket: Ticket, request: TxnOffsetCommitRequest, caller: Caller, now: Moment) -> Outcome:
        """Write offsets that take effect when the producer's transaction commits. The caller adds the group to the transaction."""
        code = self._refusal_of_transactional_commit(request, caller)
        if code is not NO_ERROR:
            return Outcome.refusal(ticket, code)
        outcome = Outcome(producer=(request.producer_id, request.producer_epoch))
        codes: list[ErrorCode] = []
        metadata_max = self._settings().offset_metadata_bytes_max
        for topic in request.topics:
            of = GroupTopic(request.group_id, topic.name, topic.topic_id)
            codes += [self._note(outcome, of, partition, now.wall_ms, NO_EXPIRY, metadata_max) for partition in topic.partitions]
        outcome.responses.append((ticket, NotedOffsets(codes)))
        return outcome

    def _note(
        self,
        outcome: Outcome,
        of: GroupTopic,
        partition: CommitPartition | OffsetCommitRequestPartition | TxnOffsetCommitRequestPartition,
        now_ms: int,
        expire_timestamp_ms: int,
        metadata_max: int,
    ) -> ErrorCode:
        """Append the record for one offset to `outcome`, unless its metadata is too large."""
        metadata = partition.committed_metadata or ""
        if _is_longer_than(metadata, metadata_max):
            return ErrorCode.OFFSET_METADATA_TOO_LARGE
        index, offset, leader_epoch = partition.partition_index, partition.committed_offset, partition.committed_leader_epoch
        if expire_timestamp_ms == NO_EXPIRY:
            outcome.records.append(CommitRecord(of, index, offset, leader_epoch, metadata, now_ms))
            return NO_ERROR
        outcome.records.append(
            offset_commit(
                of.group_id,
                of.topic,
                index,
                offset=offset,
                leader_epoch=leader_epoch,
                metadata=metadata,
                commit_timestamp_ms=now_ms,
                expire_timestamp_ms=expire_timestamp_ms,
                topic_id=of.topic_id,
            )
        )
        return NO_ERROR

    def _refusal_of_transactional_commit(self, request: TxnOffsetCommitRequest, caller: Caller) -> ErrorCode:
        group = self._groups.get(request.group_id)
        epoch = request.generation_id_or_member_epoch
        version = caller.api_version
        if group is None:
            code = self._refusal_of_new_group() if epoch < 0 else ErrorCode.GROUP_ID_NOT_FOUND
        else:
            code = group.refusal_of_commit(request.member_id, request.group_instance_id, epoch, is_transactional=True, version=version)
            if code is NO_ERROR:
                code = self._refusal_of_partitions(group, request)
        # Older producers know neither error (KIP-1319).
        if version < TXN_OFFSET_COMMIT_TOPIC_ID_SINCE and code in (ErrorCode.GROUP_ID_NOT_FOUND, ErrorCode.STALE_MEMBER_EPOCH):
            return ErrorCode.ILLEGAL_GENERATION
        return code

    def _refusal_of_partitions(self, group: Group, request: OffsetCommitRequest | CommitRequest | TxnOffsetCommitRequest) -> ErrorCode:
        if isinstance(group, ClassicGroup):
            # Its generation covers all partitions.
            return NO_ERROR
        epoch = request.generation_id_or_member_epoch
        for topic in request.topics:
            for partition in topic.partitions:
                code = group.refusal_of_partition_commit(request.member_id, epoch, topic.name, topic.topic_id, partition.partition_index)
                if code is not NO_ERROR:
                    return code
        return NO_ERROR

    # Fetch

    def fetch(self, ticket: Ticket, request: OffsetFetchRequestGroup, *, is_stable_required: bool) -> Outcome:
        """Return a group's committed offsets for the requested partitions, or for all partitions if `topics` is None."""
        group = self._groups.get(request.group_id)
        code = ErrorCode.GROUP_ID_NOT_FOUND if group is None else group.refusal_of_fetch(request.member_id, request.member_epoch)
        if code not in (NO_ERROR, ErrorCode.GROUP_ID_NOT_FOUND):
            return Outcome(responses=[(ticket, Refusal(code))])
        by_topic = self._offsets.of_group(request.group_id) if code is NO_ERROR else {}
        group_id = request.group_id
        checks_pending = is_stable_required and code is NO_ERROR
        if request.topics is None:
            count = sum([len(by_partition) for by_partition in by_topic.values()])
        else:
            count = sum([len(topic.partition_indexes) for topic in request.topics])
        if count <= INLINE_ENTRIES_MAX:
            steps = _fetch(
                request, by_topic, lambda name, index: checks_pending and self._offsets.is_pending(group_id, name, index), self._image()
            )
            return Outcome.respond(ticket, complete(steps))
        snapshot = {name: dict(by_partition) for name, by_partition in by_topic.items()}
        pending = set(self._offsets.pending_partitions(group_id))
        steps = _fetch(request, snapshot, lambda name, index: checks_pending and (name, index) in pending, self._image())
        return Outcome.respond(ticket, Unfinished(steps))

    def all_offsets(self, group_id: str, member_id: str | None, member_epoch: int, *, is_stable_required: bool) -> OffsetsByTopic | None:
        """Return a group's stored offsets, which the caller must not modify. Returns None if `fetch` could report an error."""
        group = self._groups.get(group_id)
        if group is None:
            return {}
        if group.refusal_of_fetch(member_id, member_epoch) is not NO_ERROR:
            return None
        return None if is_stable_required and self._offsets.has_pending(group_id) else self._offsets.of_group(group_id)

    # Delete

    def delete(self, ticket: Ticket, request: OffsetDeleteRequest) -> Outcome:
        """Delete offsets of topics that the group does not subscribe to."""
        group = self._groups.get(request.group_id)
        code = ErrorCode.GROUP_ID_NOT_FOUND if group is None else group.refusal_of_offset_deletion()
        if not request.group_id:
            code = ErrorCode.INVALID_GROUP_ID
        if group is None or code is not NO_ERROR:
            return Outcome.respond(ticket, OffsetDeleteResponse(error_code=code))
        outcome = Outcome()
        response = OffsetDeleteResponse()
        for topic in request.topics:
            is_subscribed = group.is_subscribed_to(topic.name)
            result = OffsetDeleteResponseTopic(name=topic.name)
            response.topics.append(result)
            for partition in topic.partitions:
                index = partition.partition_index
                code = ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC if is_subscribed else NO_ERROR
                result.partitions.append(OffsetDeleteResponsePartition(partition_index=index, error_code=code))
                if not is_subscribed and self._is_known(request.group_id, topic.name, index):
                    outcome.records.append(offset_tombstone(request.group_id, topic.name, index))
        outcome.responses.append((ticket, response))
        return outcome

    def tombstones_of_all(self, group_id: str) -> list[CoordinatorRecord]:
        """Return tombstones for all committed and pending offsets of a group."""
        partitions = {(topic, index): None for topic, by_partition in self._offsets.of_group(group_id).items() for index in by_partition}
        partitions.update(dict.fromkeys(self._offsets.pending_partitions(group_id)))
        return [offset_tombstone(group_id, topic, index) for topic, index in partitions]

    def _is_known(self, group_id: str, topic: str, partition: int) -> bool:
        return self._offsets.get(group_id, topic, partition) is not None or self._offsets.is_pending(group_id, topic, partition)


def _fetch(
    request: OffsetFetchRequestGroup, by_topic: OffsetsByTopic, is_unstable: Callable[[str, int], bool], image: MetadataImage
) -> Steps[OffsetFetchResponse]:
    fetched = OffsetFetchResponseGroup(group_id=request.group_id)
    if request.topics is None:
        wanted: Iterable[tuple[str, Uuid, Iterable[int]]] = _all_partitions(by_topic, image)
    else:
        wanted = [(topic.name, topic.topic_id, topic.partition_indexes) for topic in request.topics]
    for name, topic_id, partitions in wanted:
        by_partition = by_topic.get(name, {})
        fetched_topic = OffsetFetchResponseTopics(name=name, topic_id=topic_id)
        for index in partitions:
            committed = _of_living_topic(name, by_partition.get(index), image)
            fetched_topic.partitions.append(_fetched(index, committed, topic_id, is_unstable=is_unstable(name, index)))
        fetched.topics.append(fetched_topic)
        yield None
    # A shard returns a complete response; the handler merges the responses of several groups.
    return OffsetFetchResponse(groups=[fetched])


def _all_partitions(by_topic: OffsetsByTopic, image: MetadataImage) -> Iterator[tuple[str, Uuid, Iterable[int]]]:
    for topic, by_partition in by_topic.items():
        indexes = [index for index, committed in by_partition.items() if _of_living_topic(topic, committed, image) is not None]
        if indexes:
            yield topic, ZERO_UUID, indexes


def _of_living_topic(topic: str, committed: CommittedOffset | None, image: MetadataImage) -> CommittedOffset | None:
    """Return `committed`, or None if it belongs to a deleted topic of the same name and is awaiting cleanup."""
    if committed is None or committed.topic_id == ZERO_UUID:
        return committed
    found = image.topics.by_name.get(topic)
    return committed if found is not None and found.id == committed.topic_id else None


def _fetched(index: int, committed: CommittedOffset | None, topic_id: Uuid, *, is_unstable: bool) -> OffsetFetchResponsePartitions:
    if is_unstable:
        return OffsetFetchResponsePartitions(
            partition_index=index,
            committed_offset=INVALID_OFFSET,
            committed_leader_epoch=-1,
            metadata="",
            error_code=ErrorCode.UNSTABLE_OFFSET_COMMIT,
        )
    if committed is None or not committed.is_of_topic(topic_id):
        return OffsetFetchResponsePartitions(partition_index=index, committed_offset=INVALID_OFFSET, committed_leader_epoch=-1, metadata="")
    return OffsetFetchResponsePartitions(
        partition_index=index,
        committed_offset=committed.offset,
        committed_leader_epoch=committed.leader_epoch,
        metadata=committed.metadata,
    )


def _is_longer_than(text: str, length_max: int) -> bool:
    """Whether `text` exceeds `length_max` UTF-16 code units, which is how Kafka applies `offset.metadata.max.bytes`."""
    length = len(text)
    return 2 * length > length_max and length + sum(character > "\uffff" for character in text) > length_max
