"""Fast path for OffsetCommit: parses the frame in place, calls the coordinator, and encodes the response without message objects.

`handlers.offset_commit` serves the remaining cases with the same coordinator: a denied group or topic, unknown topics or partitions, and a
coordinator that is not on this node.

mypyc compiles this module.
"""

from __future__ import annotations

from typing import final

from mypy_extensions import i64

from odradek.broker.access.frame_checks import FrameChecks
from odradek.broker.access.permissions import GROUP, READ, TOPIC, Access
from odradek.broker.groups.commit_response import encode_commit_response
from odradek.broker.groups.coordinator import GroupCoordinator
from odradek.broker.quorum.metadata_publisher import MetadataPublisher
from odradek.broker.requests.frame_path import FramePath
from odradek.broker.requests.held_response import DeferredResponse
from odradek.coordinator.group.offsets.commit_request import CommitRequest, NotedOffsets, read_commit_request
from odradek.coordinator.shard import Response
from odradek.metadata.topics import TopicsImage
from odradek.net.frame_connection import FrameConnection
from odradek.protocol import api_keys
from odradek.protocol.field_versions import OFFSET_COMMIT_TOPIC_ID_SINCE


@final
class CommitPath(FramePath):
    """Serves the simple OffsetCommit requests of one node."""

    __slots__ = ("_access", "_groups", "_metadata")

    def __init__(self, groups: GroupCoordinator, metadata: MetadataPublisher, access: Access | None) -> None:
        self._access = access
        self._groups = groups
        self._metadata = metadata

    def handle(self, connection: FrameConnection, data: bytes, start: i64, end: i64) -> bool:
        """Serve the frame `data[start:end]`. Returns False, without side effects, if the general handler must serve it.

        Raises:
            ProtocolViolation: the frame is malformed.
        """
        request = read_commit_request(data, start, end)
        if request is None or not complete_topics(request, self._metadata.image.topics):
            return False
        checks = FrameChecks(self._access, connection)
        if not checks.allows(READ, GROUP, request.group_id):
            return False
        for topic in request.topics:
            if not checks.allows(READ, TOPIC, topic.name):
                return False
        response = DeferredResponse(connection, api_keys.OFFSET_COMMIT, lambda response: _encode(connection, request, response))
        is_taken = self._groups.decide(
            request.group_id, lambda shard, ticket, now: shard.commit_offsets(ticket, request, request.version, now), response.give
        )
        if is_taken:
            checks.audit(data, start, end)
        return response.wait_for(is_taken)


def complete_topics(request: CommitRequest, topics: TopicsImage) -> bool:
    """Fill in each topic's name or id. Returns False if a topic or partition does not exist."""
    has_topic_ids = request.version >= OFFSET_COMMIT_TOPIC_ID_SINCE
    for topic in request.topics:
        found = topics.by_id.get(topic.topic_id) if has_topic_ids else topics.by_name.get(topic.name)
        if found is None:
            return False
        topic.name = found.name
        topic.topic_id = found.id
        existing = found.partitions
        for partition in topic.partitions:
            if partition.partition_index not in existing:
                return False
    return True


def _encode(connection: FrameConnection, request: CommitRequest, response: Response) -> bytes:
    on_error = connection.on_error
    if on_error is not None and isinstance(response, NotedOffsets):
        for code in response.codes or ():
            if code != 0:
                on_error(api_keys.OFFSET_COMMIT, int(code), None)
    return encode_commit_response(request, response)
