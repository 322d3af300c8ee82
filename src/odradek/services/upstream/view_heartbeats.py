"""Passes the status of a materialized view to the readers of its topic, without a record in that topic.

As for a source without a catalog, a heartbeat is an offset in a group without members. The offset is its time, and the metadata has the
status. The group's name starts with the topic's, so a team's prefixed ACLs cover it. The functions raise ClientError.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Final, NamedTuple

import msgspec

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.changes.view_status import ViewStatus
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.group_lag import VIEW_HEARTBEAT_GROUP_SUFFIX
from odradek.client.admin.core.offset_calls import CommitOffsets, Committed
from odradek.client.connection.requester import Deadline
from odradek.client.consumer.core.offsets import OffsetAndMetadata

_TIMEOUT_S: Final = 15.0


class ViewHeartbeat(NamedTuple):
    status: ViewStatus
    time_ms: int


def view_heartbeat_group(topic: str) -> str:
    return topic + VIEW_HEARTBEAT_GROUP_SUFFIX


async def write_view_heartbeat(admin: AdminClient, topic: str, heartbeat: ViewHeartbeat) -> None:
    """A topic that does not exist has no readers, and is skipped."""
    partition = TopicPartition(topic, 0)
    commit = CommitOffsets({partition: OffsetAndMetadata(heartbeat.time_ms, msgspec.json.encode(heartbeat.status).decode())})
    error = (await admin.requester.ask(commit, [view_heartbeat_group(topic)], Deadline.after(_TIMEOUT_S))).single()[partition]
    if error is not None and error.code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
        raise error


async def read_view_heartbeat(admin: AdminClient, topic: str) -> ViewHeartbeat | None:
    """None unless a view writes the topic."""
    return heartbeat_in((await admin.committed_offsets([view_heartbeat_group(topic)])).single().get(TopicPartition(topic, 0)))


def heartbeat_in(offset: Committed | None) -> ViewHeartbeat | None:
    if offset is not None:
        # A tool that resets the group's offsets drops their metadata.
        with suppress(msgspec.DecodeError):
            return ViewHeartbeat(msgspec.json.decode(offset.metadata or "", type=ViewStatus), offset.offset)
    return None
