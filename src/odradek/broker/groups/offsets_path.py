"""Fast path for OffsetFetch requests for all offsets of their groups, which every lag monitor sends.

`handlers.offset_fetch` defines the semantics and serves everything else: requests that list partitions, denied, rejected or repeated
groups, pending transactional offsets, a coordinator that is not on this node, and responses that are too large for one turn.

mypyc compiles this module.
"""

from __future__ import annotations

from typing import Final, final

from librt.strings import BytesWriter, write_i16_be, write_i32_be, write_i64_be
from mypy_extensions import i16, i32, i64

from odradek.base.compiled_constants import ZERO_UUID
from odradek.base.error_codes import ErrorCode
from odradek.broker.access.frame_checks import FrameChecks
from odradek.broker.access.permissions import Access
from odradek.broker.groups.coordinator import GroupCoordinator
from odradek.broker.quorum.metadata_publisher import MetadataPublisher
from odradek.broker.requests.frame_path import LARGE_REQUEST_SIZE_MIN, FramePath
from odradek.broker.requests.held_response import GatheredResponse
from odradek.coordinator.group.offsets.committed_offset import CommittedOffset
from odradek.coordinator.shard import ACCEPTED, Outcome, Response, code_of
from odradek.net.frame_connection import FrameConnection
from odradek.protocol.api_keys import OFFSET_FETCH
from odradek.protocol.field_versions import (
    OFFSET_FETCH_FLEXIBLE_SINCE,
    OFFSET_FETCH_GROUPS_SINCE,
    OFFSET_FETCH_MEMBER_ID_SINCE,
    OFFSET_FETCH_REQUEST_TOPICS_NULLABLE_SINCE,
    OFFSET_FETCH_REQUIRE_STABLE_SINCE,
    OFFSET_FETCH_RESPONSE_PARTITION_COMMITTED_LEADER_EPOCH_SINCE,
    OFFSET_FETCH_THROTTLE_TIME_MS_SINCE,
    OFFSET_FETCH_TOPIC_ID_SINCE,
)
from odradek.security.acl import AclOperation, ResourceKind
from odradek.wire.frame_cursor import FrameCursor
from odradek.wire.frame_writing import finished_frame, write_compact_string, write_length, write_string_size

# Either takes a few milliseconds. A topic counts as several offsets, because it has to be authorized.
OFFSETS_MAX: Final = 5_000
OFFSETS_PER_TOPIC: Final = 5
GROUPS_MAX: Final = 100
# The most characters of offset metadata in a response.
METADATA_LENGTH_MAX: Final = 256 << 10


@final
class _Group:
    """One requested group, and its encoded topics."""

    __slots__ = ("encoded_topics", "error_code", "group_id", "member_epoch", "member_id", "topics_count")

    def __init__(self, group_id: str) -> None:
        self.group_id = group_id
        self.member_id: str | None = None
        self.member_epoch = -1
        self.topics_count = 0
        self.encoded_topics = BytesWriter()
        self.error_code = 0


@final
class _Request:
    """A parsed request, and how much more its response may hold."""

    __slots__ = ("correlation_id", "groups", "is_flexible", "is_stable_required", "metadata_length_left", "offsets_left", "version")

    def __init__(self, version: i64, correlation_id: i64) -> None:
        self.version = version
        self.correlation_id = correlation_id
        self.is_flexible = version >= OFFSET_FETCH_FLEXIBLE_SINCE
        self.is_stable_required = False
        self.groups: list[_Group] = []
        self.offsets_left = OFFSETS_MAX
        self.metadata_length_left = METADATA_LENGTH_MAX


@final
class GroupOffsetsPath(FramePath):
    """Serves the simple OffsetFetch requests of one node."""

    __slots__ = ("_access", "_groups", "_metadata")

    def __init__(self, groups: GroupCoordinator, metadata: MetadataPublisher, access: Access | None) -> None:
        self._groups = groups
        self._metadata = metadata
        self._access = access

    def handle(self, connection: FrameConnection, data: bytes, start: i64, end: i64) -> bool:
        request = _read_request(FrameCursor(data, start, end)) if end - start < LARGE_REQUEST_SIZE_MIN else None
        if request is None:
            return False
        checks = FrameChecks(self._access, connection)
        for group in request.groups:
            if not checks.allows(AclOperation.DESCRIBE, ResourceKind.GROUP, group.group_id) or not self._encode(request, group, checks):
                return False
        checks.audit(data, start, end)
        response = GatheredResponse(connection, lambda: _encode_response(connection, request))
        for group in request.groups:
            self._await_commit(group, response)
        response.finish()
        return True

    def _encode(self, request: _Request, group: _Group, checks: FrameChecks) -> bool:
        """Encode the group's current offsets. Returns False if the handler must serve the request."""
        shard = self._groups.peek_or_none(group.group_id)
        if shard is None:
            return False
        by_topic = shard.all_offsets(group.group_id, group.member_id, group.member_epoch, is_stable_required=request.is_stable_required)
        if by_topic is None:
            return False
        topics = self._metadata.image.topics.by_name
        has_topic_ids = request.version >= OFFSET_FETCH_TOPIC_ID_SINCE
        for name, by_partition in by_topic.items():
            request.offsets_left -= OFFSETS_PER_TOPIC + len(by_partition)
            if request.offsets_left < 0:
                return False
            topic = topics.get(name)
            topic_id = ZERO_UUID if topic is None else topic.id
            # The others belong to a deleted topic of the same name.
            current = [index for index, committed in by_partition.items() if committed.topic_id in (topic_id, ZERO_UUID)]
            if not current or (has_topic_ids and topic is None) or not checks.can(AclOperation.DESCRIBE, ResourceKind.TOPIC, name):
                continue
            out = group.encoded_topics
            group.topics_count += 1
            if has_topic_ids:
                out.write(topic_id)
            else:
                _write_string(out, name, request.is_flexible)
            write_length(out, len(current), request.is_flexible)
            for index in current:
                committed = by_partition[index]
                request.metadata_length_left -= len(committed.metadata)
                if request.metadata_length_left < 0:
                    return False
                _write_partition(out, request, index, committed)
            _write_no_tags(out, request)
        return True

    def _await_commit(self, group: _Group, response: GatheredResponse) -> None:
        """The offsets may include uncommitted changes, so the response waits for them as every response of a shard does."""

        def on_committed(result: Response) -> None:
            group.error_code = int(offset_fetch_error(code_of(result)))
            response.finish_part()

        response.expect_part()
        is_taken = self._groups.decide(group.group_id, lambda shard, ticket, now: Outcome.respond(ticket, ACCEPTED), on_committed)
        assert is_taken, "the shard was active in this turn"


def offset_fetch_error(code: ErrorCode) -> ErrorCode:
    """Java consumers before 3.9 fail on COORDINATOR_NOT_AVAILABLE, so Kafka reports a commit timeout as NOT_COORDINATOR here."""
    return ErrorCode.NOT_COORDINATOR if code == ErrorCode.COORDINATOR_NOT_AVAILABLE else code


def _read_request(cursor: FrameCursor) -> _Request | None:
    # The API key.
    cursor.take(2)
    request = _Request(cursor.i16(), cursor.i32())
    version = request.version
    if version < OFFSET_FETCH_REQUEST_TOPICS_NULLABLE_SINCE:
        return None
    cursor.skip_client_id()
    if request.is_flexible:
        cursor.skip_tagged_fields()
    count = cursor.array_length(True) if version >= OFFSET_FETCH_GROUPS_SINCE else 1
    if count > GROUPS_MAX:
        return None
    for _ in range(count):
        group_id = cursor.name(request.is_flexible)
        if group_id is None:
            return None
        group = _Group(group_id)
        if version >= OFFSET_FETCH_MEMBER_ID_SINCE:
            group.member_id = cursor.nullable_string(True)
            group.member_epoch = int(cursor.i32())
        topics_count = cursor.unsigned_varint() - 1 if request.is_flexible else cursor.i32()
        if topics_count != -1:
            return None
        if version >= OFFSET_FETCH_GROUPS_SINCE:
            cursor.skip_tagged_fields()
        request.groups.append(group)
    request.is_stable_required = version >= OFFSET_FETCH_REQUIRE_STABLE_SINCE and cursor.i8() != 0
    if request.is_flexible:
        cursor.skip_tagged_fields()
    return request if len({group.group_id for group in request.groups}) == len(request.groups) else None


def _write_partition(out: BytesWriter, request: _Request, index: int, committed: CommittedOffset) -> None:
    write_i32_be(out, i32(index))
    write_i64_be(out, committed.offset)
    if request.version >= OFFSET_FETCH_RESPONSE_PARTITION_COMMITTED_LEADER_EPOCH_SINCE:
        write_i32_be(out, i32(committed.leader_epoch))
    _write_string(out, committed.metadata, request.is_flexible)
    # No error.
    write_i16_be(out, 0)
    _write_no_tags(out, request)


def _encode_response(connection: FrameConnection, request: _Request) -> bytes:
    out = BytesWriter()
    write_i32_be(out, 0)
    write_i32_be(out, i32(request.correlation_id))
    _write_no_tags(out, request)
    if request.version >= OFFSET_FETCH_THROTTLE_TIME_MS_SINCE:
        write_i32_be(out, 0)
    has_groups = request.version >= OFFSET_FETCH_GROUPS_SINCE
    if has_groups:
        write_length(out, len(request.groups), True)
    for group in request.groups:
        if has_groups:
            write_compact_string(out, group.group_id)
        if group.error_code == 0:
            write_length(out, group.topics_count, request.is_flexible)
            out.write(group.encoded_topics.getvalue())
        else:
            write_length(out, 0, request.is_flexible)
            if connection.on_error is not None:
                connection.on_error(OFFSET_FETCH, group.error_code, None)
        write_i16_be(out, i16(group.error_code))
        if has_groups:
            out.append(0)
    _write_no_tags(out, request)
    return finished_frame(out)


def _write_string(out: BytesWriter, text: str, is_flexible: bool) -> None:
    encoded = text.encode()
    write_string_size(out, len(encoded), is_flexible)
    out.write(encoded)


def _write_no_tags(out: BytesWriter, request: _Request) -> None:
    if request.is_flexible:
        out.append(0)
