"""Passes the columns of a materialized view to its sinks, without a record in its topic.

Like the view's heartbeat, the description is the metadata of an offset in a group without members, so it is deleted with the topic. A long
one continues in further groups. A replacement commits the new description in the transaction that writes its rows. So a description that
is read after a record is never older than that record, and a record that does not fit it is superseded by a later one.

The functions raise ClientError.
"""

from __future__ import annotations

import zlib
from base64 import b64decode, b64encode
from typing import Final, NamedTuple

import msgspec

from odradek.base.identifiers import TopicPartition
from odradek.changes.view_description import ViewDescription
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.group_lag import VIEW_HEARTBEAT_GROUP_SUFFIX
from odradek.client.admin.core.offset_calls import CommitOffsets, Committed, FetchOffsets
from odradek.client.connection.requester import Deadline
from odradek.client.consumer.core.offsets import OffsetAndMetadata

# The brokers' offset.metadata.max.bytes is 4,096 by default.
_PART_CHARACTERS: Final = 4_000
PARTS_MAX: Final = 64
_DECODED_BYTES_MAX: Final = 16 << 20
_TIMEOUT_S: Final = 15.0
# A replacement can commit between the requests for the first part and for the others.
_READ_ATTEMPTS: Final = 3


class StoredDescription(NamedTuple):
    description: ViewDescription
    written_ms: int


def description_group(topic: str, part: int = 0) -> str:
    return f"{topic}.columns-{part}{VIEW_HEARTBEAT_GROUP_SUFFIX}"


def description_offsets(topic: str, description: ViewDescription, now_ms: int) -> dict[str, dict[TopicPartition, OffsetAndMetadata]]:
    """By group, what to commit. Raises ValueError if the description is too long."""
    text = b64encode(zlib.compress(msgspec.json.encode(description))).decode()
    parts = [text[start : start + _PART_CHARACTERS] for start in range(0, len(text), _PART_CHARACTERS)]
    if len(parts) > PARTS_MAX:
        raise ValueError(f"the description of its columns has more than {PARTS_MAX * _PART_CHARACTERS:,} characters")
    partition = TopicPartition(topic, 0)
    return {
        description_group(topic, index): {partition: OffsetAndMetadata(now_ms, f"{len(parts)} {part}")} for index, part in enumerate(parts)
    }


async def write_view_description(admin: AdminClient, topic: str, description: ViewDescription, now_ms: int) -> None:
    for group, offsets in reversed(description_offsets(topic, description, now_ms).items()):
        errors = (await admin.requester.ask(CommitOffsets(offsets), [group], Deadline.after(_TIMEOUT_S))).single()
        for error in errors.values():
            if error is not None:
                raise error


async def read_view_description(admin: AdminClient, topic: str) -> ViewDescription | None:
    """None if there is no complete one. The SQL server then writes it again within seconds, if the topic is a view's with a sink."""
    stored = await read_stored_description(admin, topic)
    return None if stored is None else stored.description


async def read_stored_description(admin: AdminClient, topic: str) -> StoredDescription | None:
    for _ in range(_READ_ATTEMPTS):
        (first,) = await _read_parts(admin, topic, range(1))
        count = "" if first is None else (first.metadata or "").partition(" ")[0]
        if first is None or not count.isdecimal() or int(count) > PARTS_MAX:
            return None
        parts = [first, *await _read_parts(admin, topic, range(1, int(count)))]
        texts = [(part.metadata or "").partition(" ")[2] for part in parts if part is not None]
        if (description := _decoded("".join(texts))) is not None:
            return StoredDescription(description, first.offset)
    return None


async def _read_parts(admin: AdminClient, topic: str, indexes: range) -> list[Committed | None]:
    """This waits for the transaction of a replacement, whose marker can reach the topic before it reaches the group."""
    if not indexes:
        return []
    partition, groups = TopicPartition(topic, 0), [description_group(topic, index) for index in indexes]
    call = FetchOffsets(is_stable=True, partitions=[partition])
    found = (await admin.requester.ask(call, groups, Deadline.after(_TIMEOUT_S))).all()
    return [found[group].get(partition) for group in groups]


def _decoded(text: str) -> ViewDescription | None:
    """The checksum reveals a missing part, and the parts of two descriptions."""
    stream = zlib.decompressobj()
    try:
        data = stream.decompress(b64decode(text, validate=True), _DECODED_BYTES_MAX)
        return msgspec.json.decode(data, type=ViewDescription) if stream.eof else None
    except ValueError, zlib.error, msgspec.DecodeError:
        return None
