"""Lets the readers of a topic distinguish an idle source from one that has stopped or lost its database.

A heartbeat is an offset in a group without members. The offset is the time of the source's last successful poll, which is past the end of
the topic, so lag monitors report no backlog. Topics whose names agree up to the first dot share a group, so one request covers a database
and a team's prefixed ACLs cover the group. The functions raise ClientError.
"""

from __future__ import annotations

from collections.abc import Collection
from contextlib import suppress
from typing import Final

import msgspec

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.changes.readability import SourceReport
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.group_lag import HEARTBEAT_GROUP_SUFFIX
from odradek.client.admin.core.offset_calls import CommitOffsets
from odradek.client.connection.requester import Deadline
from odradek.client.consumer.core.offsets import OffsetAndMetadata
from odradek.client.history.source_groups.status import has_offsets_topic

INTERVAL_S: Final = 5.0
_TIMEOUT_S: Final = 15.0


class Heartbeat(msgspec.Struct, frozen=True):
    connector: str
    polled_ms: int
    # When the source started the snapshot that it is still reading.
    snapshot_since_ms: int | None = None
    # As in `CatalogProgress`. Release 0.4 did not measure it.
    complete_ms: int | None = None

    def report(self) -> SourceReport:
        complete_ms = self.polled_ms if self.complete_ms is None else self.complete_ms
        return SourceReport(self.connector, self.polled_ms, complete_ms, snapshot_since_ms=self.snapshot_since_ms)


def report_of_earlier_release(of_catalog: SourceReport | None, heartbeats: Collection[Heartbeat]) -> SourceReport | None:
    """For a source with a catalog: its report if a worker of release 0.4 has run it last, as can happen during a rolling upgrade.

    Any heartbeat of its group counts, because a new or returning table has none yet. The catalog reports snapshots more exactly.
    """
    latest = max(heartbeats, key=lambda heartbeat: heartbeat.polled_ms, default=None)
    if latest is None or latest.complete_ms is not None or (of_catalog is not None and of_catalog.polled_ms >= latest.polled_ms):
        return None
    return SourceReport(latest.connector, latest.polled_ms, latest.polled_ms)


def heartbeat_group(topic: str) -> str:
    return topic.partition(".")[0] + HEARTBEAT_GROUP_SUFFIX


async def read_heartbeats(admin: AdminClient, group: str) -> dict[str, Heartbeat]:
    """Return the last heartbeat of each topic in a group."""
    if not await has_offsets_topic(admin):
        return {}
    heartbeats = {}
    for partition, offset in (await admin.committed_offsets([group])).single().items():
        # A tool that resets the group's offsets drops their metadata.
        with suppress(msgspec.DecodeError):
            heartbeats[partition.topic] = msgspec.json.decode(offset.metadata or "", type=Heartbeat)
    return heartbeats


async def write_heartbeat(admin: AdminClient, topics: Collection[str], heartbeat: Heartbeat) -> None:
    """A topic that does not exist has no readers, and is skipped."""
    offset = OffsetAndMetadata(heartbeat.polled_ms, msgspec.json.encode(heartbeat).decode())
    for group in sorted(set(map(heartbeat_group, topics))):
        commit = CommitOffsets({TopicPartition(topic, 0): offset for topic in topics if heartbeat_group(topic) == group})
        errors = (await admin.requester.ask(commit, [group], Deadline.after(_TIMEOUT_S))).single()
        for error in errors.values():
            if error is not None and error.code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                raise error
