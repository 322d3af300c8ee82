"""Stores a document about a topic as the metadata of an offset in a group without members, so that it is deleted with the topic.

A long document continues in further groups. The offset is the time of the write. The methods raise ClientError.
"""

from __future__ import annotations

import zlib
from base64 import b64decode, b64encode
from typing import Final, NamedTuple, final

import msgspec

from odradek.base.identifiers import TopicPartition
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.group_lag import VIEW_HEARTBEAT_GROUP_SUFFIX
from odradek.client.admin.core.offset_calls import CommitOffsets, Committed, FetchOffsets
from odradek.client.connection.requester import Deadline
from odradek.client.consumer.core.offsets import OffsetAndMetadata

# The brokers' offset.metadata.max.bytes is 4,096 by default.
_PART_CHARACTERS: Final = 4_000
PARTS_MAX: Final = 64
# The brokers delete an offset after offsets.retention.minutes, which is a week on Apache Kafka.
_REWRITE_MS: Final = 600_000
_DECODED_BYTES_MAX: Final = 16 << 20
_TIMEOUT_S: Final = 15.0
# A writer can commit between the requests for the first part and for the others.
_READ_ATTEMPTS: Final = 3


class Stored[T](NamedTuple):
    document: T
    written_ms: int

    def is_recent(self, now_ms: int) -> bool:
        """A writer must renew a document that is not."""
        return 0 <= now_ms - self.written_ms < _REWRITE_MS


@final
class OffsetDocuments[T]:
    """The documents of one type. `name` is a part of their groups' ids."""

    def __init__(self, name: str, document_type: type[T]) -> None:
        self._name, self._type = name, document_type

    def group(self, topic: str, part: int = 0) -> str:
        return f"{topic}.{self._name}-{part}{VIEW_HEARTBEAT_GROUP_SUFFIX}"

    def offsets(self, topic: str, document: T, now_ms: int) -> dict[str, dict[TopicPartition, OffsetAndMetadata]]:
        """By group, what to commit. Raises ValueError if the document is too long."""
        text = b64encode(zlib.compress(msgspec.json.encode(document))).decode()
        parts = [text[start : start + _PART_CHARACTERS] for start in range(0, len(text), _PART_CHARACTERS)]
        if len(parts) > PARTS_MAX:
            raise ValueError(f"the description of its {self._name} has more than {PARTS_MAX * _PART_CHARACTERS:,} characters")
        partition = TopicPartition(topic, 0)
        return {
            self.group(topic, index): {partition: OffsetAndMetadata(now_ms, f"{len(parts)} {part}")} for index, part in enumerate(parts)
        }

    async def write(self, admin: AdminClient, topic: str, document: T, now_ms: int) -> None:
        for group, offsets in reversed(self.offsets(topic, document, now_ms).items()):
            errors = (await admin.requester.ask(CommitOffsets(offsets), [group], Deadline.after(_TIMEOUT_S))).single()
            for error in errors.values():
                if error is not None:
                    raise error

    async def read(self, admin: AdminClient, topic: str) -> Stored[T] | None:
        """None if there is no complete document."""
        for _ in range(_READ_ATTEMPTS):
            (first,) = await self._read_parts(admin, topic, range(1))
            count = "" if first is None else (first.metadata or "").partition(" ")[0]
            if first is None or not count.isdecimal() or int(count) > PARTS_MAX:
                return None
            parts = [first, *await self._read_parts(admin, topic, range(1, int(count)))]
            texts = [(part.metadata or "").partition(" ")[2] for part in parts if part is not None]
            if (document := self._decoded("".join(texts))) is not None:
                return Stored(document, first.offset)
        return None

    async def _read_parts(self, admin: AdminClient, topic: str, indexes: range) -> list[Committed | None]:
        """This waits for a writer's transaction, whose marker can reach the topic before it reaches the group."""
        if not indexes:
            return []
        partition, groups = TopicPartition(topic, 0), [self.group(topic, index) for index in indexes]
        call = FetchOffsets(is_stable=True, partitions=[partition])
        found = (await admin.requester.ask(call, groups, Deadline.after(_TIMEOUT_S))).all()
        return [found[group].get(partition) for group in groups]

    def _decoded(self, text: str) -> T | None:
        """The checksum reveals a missing part, and the parts of two documents."""
        stream = zlib.decompressobj()
        try:
            data = stream.decompress(b64decode(text, validate=True), _DECODED_BYTES_MAX)
            return msgspec.json.decode(data, type=self._type) if stream.eof else None
        except ValueError, zlib.error, msgspec.DecodeError:
            return None
