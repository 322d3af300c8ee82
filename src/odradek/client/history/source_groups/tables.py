"""Lets a source with `topic.repair` describe a table to the readers of its topic, because change events lack some of its types.

A description is the metadata of an offset in a group without members. Topics share a group as they do for heartbeats. The offset expires
after `offsets.retention.minutes` unless it is committed again. The functions raise ClientError.
"""

from __future__ import annotations

import zlib
from base64 import b85decode, b85encode
from collections.abc import Mapping
from typing import Final

import msgspec

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.offset_calls import CommitOffsets
from odradek.client.connection.requester import Deadline
from odradek.client.consumer.core.offsets import OffsetAndMetadata
from odradek.client.history.source_groups.status import has_offsets_topic

GROUP_SUFFIX: Final = ".source-tables"
# The default of offset.metadata.max.bytes.
DESCRIPTION_BYTES_MAX: Final = 4_096
_EXPANDED_BYTES_MAX: Final = 1 << 20
_TIMEOUT_S: Final = 15.0
# Past the end of any topic, so that lag monitors report no backlog.
_OFFSET: Final = 1 << 53


class SourceTable(msgspec.Struct, frozen=True):
    """`types` has the columns whose events hide how they compare or print, such as `char(5)`. None if they exceed the size limit."""

    types: dict[str, str] | None = None


def tables_group(topic: str) -> str:
    return topic.partition(".")[0] + GROUP_SUFFIX


async def read_source_table(admin: AdminClient, topic: str) -> SourceTable | None:
    """None unless a source repairs the topic."""
    if not await has_offsets_topic(admin):
        return None
    offset = (await admin.committed_offsets([tables_group(topic)])).single().get(TopicPartition(topic, 0))
    text = (offset and offset.metadata) or ""
    try:
        data = zlib.decompressobj().decompress(b85decode(text[1:]), _EXPANDED_BYTES_MAX) if text.startswith(" ") else text.encode()
        return msgspec.json.decode(data, type=SourceTable)
    except (ValueError, zlib.error, msgspec.DecodeError):
        return None


async def write_source_tables(admin: AdminClient, tables: Mapping[str, SourceTable | None]) -> None:
    """`tables` is by topic, and None withdraws a description. A topic that does not exist has no readers, and is skipped."""
    for group in sorted(set(map(tables_group, tables))):
        topics = [topic for topic in tables if tables_group(topic) == group]
        commit = CommitOffsets({TopicPartition(topic, 0): OffsetAndMetadata(_OFFSET, _encoded(tables[topic])) for topic in topics})
        errors = (await admin.requester.ask(commit, [group], Deadline.after(_TIMEOUT_S))).single()
        for error in errors.values():
            if error is not None and error.code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                raise error


def _encoded(table: SourceTable | None) -> str:
    if table is None:
        return ""
    data = msgspec.json.encode(table)
    if len(data) > DESCRIPTION_BYTES_MAX:
        # Each text column repeats its collation. The space tells this form from JSON.
        data = b" " + b85encode(zlib.compress(data))
    return (data if len(data) <= DESCRIPTION_BYTES_MAX else msgspec.json.encode(SourceTable())).decode()
