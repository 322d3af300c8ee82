"""The released formats. Each report is the metadata of an offset in a group without members. The functions raise ClientError.

A group's name starts with the topic's, so a team's prefixed ACLs cover it. Each offset is past the end of any topic, so that lag monitors
report no backlog, and expires after `offsets.retention.minutes` unless it is committed again.
"""

from __future__ import annotations

import zlib
from base64 import b85decode, b85encode
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from typing import Final

import msgspec

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.changes.catalog import CatalogTable, TableStatus
from odradek.changes.readability import Condition, SourceReport
from odradek.changes.source_types import SourceTable
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.group_lag import HEARTBEAT_GROUP_SUFFIX
from odradek.client.admin.core.offset_calls import CommitOffsets, Committed
from odradek.client.connection.requester import Deadline
from odradek.client.consumer.core.offsets import OffsetAndMetadata
from odradek.client.errors import BrokerError

# The time between two heartbeats.
INTERVAL_S: Final = 5.0
TIMEOUT_S: Final = 15.0
REASON_CHARACTERS_MAX: Final = 500
# The default of offset.metadata.max.bytes.
DESCRIPTION_BYTES_MAX: Final = 4_096
_EXPANDED_BYTES_MAX: Final = 1 << 20
_OFFSETS_TOPIC: Final = "__consumer_offsets"
_STATUS_OFFSETS: Final = {Condition.DOUBTFUL: (1 << 52) + 1, Condition.DIFFERENT: (1 << 52) + 2}
_DESCRIPTION_OFFSET: Final = 1 << 53
# In data formats up to 7, a status is at offset 0, and encodes DOUBTFUL only in these first words.
DOUBT_PREFIX: Final = "the connector "


class Heartbeat(msgspec.Struct, frozen=True):
    """Its offset is `polled_ms`. The times are as in `CatalogProgress`. `complete_ms` is absent in data format 7."""

    connector: str
    polled_ms: int
    # When the source started the snapshot that it is still reading.
    snapshot_since_ms: int | None = None
    complete_ms: int | None = None

    def report(self) -> SourceReport:
        complete_ms = self.polled_ms if self.complete_ms is None else self.complete_ms
        return SourceReport(self.connector, self.polled_ms, complete_ms, snapshot_since_ms=self.snapshot_since_ms)


def heartbeat_group(topic: str) -> str:
    """Topics whose names agree up to the first dot share it, so one request covers a database."""
    return topic.partition(".")[0] + HEARTBEAT_GROUP_SUFFIX


def _tables_group(topic: str) -> str:
    return topic.partition(".")[0] + ".source-tables"


def _status_group(topic: str) -> str:
    return topic + ".source-status"


async def read_heartbeats(admin: AdminClient, group: str) -> dict[str, Heartbeat]:
    """The last heartbeat of each topic in a group."""
    heartbeats = {}
    for topic, offset in (await _read(admin, [group])).items():
        with suppress(msgspec.DecodeError):
            heartbeats[topic] = msgspec.json.decode(offset.metadata or "", type=Heartbeat)
    return heartbeats


async def write_heartbeat(admin: AdminClient, topics: Collection[str], heartbeat: Heartbeat) -> None:
    offset = OffsetAndMetadata(heartbeat.polled_ms, msgspec.json.encode(heartbeat).decode())
    await _commit(admin, heartbeat_group, dict.fromkeys(topics, offset))


async def read_reasons(admin: AdminClient, topics: Collection[str]) -> dict[str, str]:
    """The topics that may differ from their tables, with the reason."""
    return {topic: status.metadata or "" for topic, status in (await _read(admin, list(map(_status_group, topics)))).items()}


async def read_status(admin: AdminClient, topic: str) -> CatalogTable:
    return status_record(topic, (await _read(admin, [_status_group(topic)])).get(topic))


def status_record(topic: str, status: Committed | None) -> CatalogTable:
    if status is None or not status.metadata:
        return CatalogTable("", "", topic, TableStatus.READY)
    if status.offset in _STATUS_OFFSETS.values():
        is_doubtful = status.offset == _STATUS_OFFSETS[Condition.DOUBTFUL]
    else:
        is_doubtful = status.metadata.startswith(DOUBT_PREFIX)
    return CatalogTable("", "", topic, TableStatus.READY if is_doubtful else TableStatus.BLOCKED, status.metadata)


async def write_reason(admin: AdminClient, topic: str, reason: str, condition: Condition = Condition.DIFFERENT) -> None:
    """An empty reason ends the warning."""
    if reason:
        await _commit(admin, _status_group, {topic: OffsetAndMetadata(_STATUS_OFFSETS[condition], reason[:REASON_CHARACTERS_MAX])})
        return
    try:
        (await admin.delete_groups([_status_group(topic)])).single()
    except BrokerError as error:
        if error.code != ErrorCode.GROUP_ID_NOT_FOUND:
            raise


async def read_source_table(admin: AdminClient, topic: str) -> SourceTable | None:
    """None unless a source repairs the topic."""
    offset = (await _read(admin, [_tables_group(topic)])).get(topic)
    text = (offset and offset.metadata) or ""
    try:
        data = zlib.decompressobj().decompress(b85decode(text[1:]), _EXPANDED_BYTES_MAX) if text.startswith(" ") else text.encode()
        return msgspec.json.decode(data, type=SourceTable)
    except ValueError, zlib.error, msgspec.DecodeError:
        return None


async def write_source_tables(admin: AdminClient, tables: Mapping[str, SourceTable | None]) -> None:
    """`tables` is by topic, and None withdraws a description."""
    await _commit(admin, _tables_group, {topic: OffsetAndMetadata(_DESCRIPTION_OFFSET, _encoded(table)) for topic, table in tables.items()})


def _encoded(table: SourceTable | None) -> str:
    if table is None:
        return ""
    data = msgspec.json.encode(table)
    if len(data) > DESCRIPTION_BYTES_MAX:
        # Each text column repeats its collation. The space tells this form from JSON.
        data = b" " + b85encode(zlib.compress(data))
    return (data if len(data) <= DESCRIPTION_BYTES_MAX else msgspec.json.encode(SourceTable())).decode()


async def _read(admin: AdminClient, groups: Collection[str]) -> dict[str, Committed]:
    """By topic. A tool that resets a group's offsets drops their metadata, and such offsets are omitted."""
    if not groups:
        return {}
    # Looking up a coordinator would create that topic.
    if (await admin.describe_topics([_OFFSETS_TOPIC])).topics[_OFFSETS_TOPIC].error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
        return {}
    found = (await admin.committed_offsets(groups)).all().values()
    return {partition.topic: offset for offsets in found for partition, offset in offsets.items() if offset.metadata}


async def _commit(admin: AdminClient, group_of: Callable[[str], str], offsets: Mapping[str, OffsetAndMetadata]) -> None:
    """A topic that does not exist has no readers, and is skipped."""
    for group in sorted(set(map(group_of, offsets))):
        commit = CommitOffsets({TopicPartition(topic, 0): offset for topic, offset in offsets.items() if group_of(topic) == group})
        for error in (await admin.requester.ask(commit, [group], Deadline.after(TIMEOUT_S))).single().values():
            if error is not None and error.code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                raise error
