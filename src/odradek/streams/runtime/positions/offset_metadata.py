"""The metadata that a task commits with each offset: the partition time and the operators' values (`TopicPartitionMetadata.java`)."""

from __future__ import annotations

import base64
import struct
import zlib
from collections.abc import Mapping
from typing import Final

from odradek.client import OffsetAndMetadata
from odradek.client.processing.core import finished_offsets
from odradek.client.processing.core.finished_offsets import FinishedOffsets
from odradek.services.core.offset_values import HEAD, VERSION, decode_values
from odradek.services.core.offset_values import UNKNOWN_TIME as UNKNOWN_TIME
from odradek.services.upstream.table_watch import CAUGHT_UP
from odradek.streams.stores.signatures import GAP_PREFIX, MANIFEST_PREFIX, SIGNATURE_PREFIX

CHANGELOG_END_PREFIX: Final = "end:"
# The kind of value that holds a topic's partition count at the application's first start.
FIRST_COUNT: Final = "parts"
# The number of input offsets that were deleted before the task could read them.
SKIPPED: Final = "skipped"
# 1 once the task has started from an offset without metadata. A tool sets such an offset, whereas a restore keeps the metadata.
RESET: Final = "offset:reset"
# The offset from `Environment.start_offsets` at which a task has started. An operator that acts on it removes it.
GIVEN_START: Final = "offset:given"
# The default of the broker's `offset.metadata.max.bytes`, before Base64.
_BYTES_MAX: Final = 4_096 // 4 * 3


def changelog_end_name(topic_id: str) -> str:
    """The name of the value that holds the offset after the task's last record in a changelog. Java keeps and ignores such values.

    It is short because brokers limit the metadata, and it follows from the topic's id so that it does not apply to a recreated topic.
    """
    return f"{CHANGELOG_END_PREFIX}{zlib.crc32(topic_id.encode()):08x}"


def encode_offset_metadata(partition_time_ms: int, values: Mapping[str, int]) -> str:
    """Version 2, which Kafka Streams writes since 3.3. Values that are only safeguards are omitted if they do not fit."""
    entries = {name: struct.pack(f">i{len(name.encode())}sq", len(name.encode()), name.encode(), value) for name, value in values.items()}
    size = HEAD.size + 4 + sum(map(len, entries.values()))
    for prefix in (MANIFEST_PREFIX, GAP_PREFIX, f"{FIRST_COUNT}:", f"{CAUGHT_UP}:", SIGNATURE_PREFIX, CHANGELOG_END_PREFIX):
        for name in reversed(list(entries)):
            if size > _BYTES_MAX and name.startswith(prefix):
                size -= len(entries.pop(name))
    parts = [HEAD.pack(VERSION, partition_time_ms)]
    if entries:
        parts += [struct.pack(">i", len(entries)), *entries.values()]
    return base64.b64encode(b"".join(parts)).decode()


def with_finished_offsets(metadata: str, finished: FinishedOffsets) -> str:
    """Append the records past the offset that async operators have finished. Java and earlier releases ignore what follows the values."""
    data = base64.b64decode(metadata)
    if len(data) == HEAD.size:
        data += struct.pack(">i", 0)
    encoded = finished_offsets.encode(finished, _BYTES_MAX - len(data))
    if not encoded:
        return metadata
    return base64.b64encode(data + encoded).decode()


def decode_finished_offsets(committed: OffsetAndMetadata) -> FinishedOffsets | None:
    """What `with_finished_offsets` has appended."""
    _, _, rest = decode_values(committed.metadata)
    return finished_offsets.decode(rest, committed.offset)


def decode_offset_metadata(text: str) -> tuple[int, dict[str, int]]:
    """The partition time and the values. Text of any other origin, such as a tool that reset the offset, gives neither."""
    partition_time_ms, values, _ = decode_values(text)
    return partition_time_ms, values
