"""The record formats of the mirror's internal topics.

`OffsetSync`, `Checkpoint`, `Heartbeat` and Connect's source offsets use MirrorMaker 2's formats, so either mirror can resume from the
other. Offset runs (`copied_offsets`) are specific to Odradek. Their key is the topic, partition and first source offset, and their value is
the version, target offset and length.
"""

from __future__ import annotations

import json
import re
from struct import Struct
from struct import error as StructError
from typing import Final, final

from odradek.base.errors import CorruptRecords
from odradek.base.identifiers import TopicPartition
from odradek.mirror.core.copied_offsets import Run
from odradek.mirror.core.copy_state import CopyState
from odradek.mirror.core.progress import Progress

# The connector name under which a dedicated MirrorMaker 2 cluster stores its offsets.
SOURCE_CONNECTOR: Final = "MirrorSourceConnector"
_VERSION: Final = 0
_LENGTH: Final = Struct(">h")
_PARTITION: Final = Struct(">i")
_PAIR: Final = Struct(">qq")
_TIME: Final = Struct(">hq")
_RUN_KEY: Final = Struct(">iq")
_RUN: Final = Struct(">hqi")
_RANGE: Final = re.compile(r"(\d+)-(\d+)")


def text(value: str) -> bytes:
    """Encode as Kafka's `Type.STRING`: the length, then UTF-8."""
    encoded = value.encode()
    return _LENGTH.pack(len(encoded)) + encoded


@final
class _Reading:
    """Reads consecutive values from a buffer."""

    def __init__(self, data: bytes) -> None:
        self._data = data
        self._position = 0

    def text(self) -> str:
        (length,) = self.numbers(_LENGTH)
        end = self._position + length
        if length < 0 or end > len(self._data):
            raise CorruptRecords("a string in an internal mirror record is longer than the record")
        value, self._position = self._data[self._position : end].decode(), end
        return value

    def numbers(self, form: Struct) -> tuple[int, ...]:
        try:
            values: tuple[int, ...] = form.unpack_from(self._data, self._position)
        except StructError as error:
            raise CorruptRecords("an internal mirror record is too short") from error
        self._position += form.size
        return values


# A partition's progress, stored as a Connect source offset


def place_key(source: str, partition: TopicPartition) -> bytes:
    """The key must match MirrorMaker 2's byte for byte, or compaction would keep both records."""
    where = {"cluster": source, "partition": partition.partition, "topic": partition.topic}
    return json.dumps([SOURCE_CONNECTOR, where], separators=(",", ":"), ensure_ascii=False).encode()


def place_value(last_copied: int, **fields: str | int | None) -> bytes:
    """MirrorMaker 2 reads `offset` and ignores the other fields, but Connect requires that they are not nested."""
    value = {name: field for name, field in {"offset": last_copied, **fields}.items() if field is not None}
    return json.dumps(value, separators=(",", ":")).encode()


def progress_value(progress: Progress) -> bytes:
    fields: dict[str, str | int | None] = {"topic_id": progress.topic_id, "history": progress.history, "lag": progress.lag}
    fields["empty_to"] = progress.empty_to
    if (copy := progress.copy) is not None:
        fields |= {
            "copy_id": copy.topic_id,
            "copy_end": copy.end,
            "others": " ".join(f"{other.start}-{other.stop}" for other in copy.others) or None,
            "mixed_until": copy.mixed_until or None,
            "shared_from": copy.shared_from,
            "adopted": copy.is_adopted or None,
            "checked_to": copy.checked_to or None,
        }
    return place_value(progress.offset - 1, **fields)


def read_progress(key: bytes, value: bytes | None, source: str, timestamp_ms: int) -> tuple[TopicPartition, Progress | None] | None:
    """Return a partition and its progress, which is None if it was reset. Returns None for unrelated records."""
    if (found := read_place(key, value, source)) is None:
        return None
    partition, last_copied = found
    if last_copied is None:
        return partition, None
    fields = json.loads(value or b"")
    texts = {name: field for name, field in fields.items() if isinstance(field, str)}
    numbers = {name: field for name, field in fields.items() if isinstance(field, int)}
    copy = None
    if "copy_end" in numbers:
        others = tuple(range(int(start), int(stop)) for start, stop in _RANGE.findall(texts.get("others", "")))
        copy = CopyState(
            topic_id=texts.get("copy_id"),
            end=numbers["copy_end"],
            others=others,
            mixed_until=numbers.get("mixed_until", 0),
            shared_from=numbers.get("shared_from"),
            is_adopted="adopted" in numbers,
            checked_to=numbers.get("checked_to", 0),
        )
    progress = Progress(last_copied + 1, texts.get("topic_id"), texts.get("history"), copy, numbers.get("lag"), timestamp_ms)
    return partition, progress._replace(empty_to=numbers.get("empty_to"))


def read_place(key: bytes, value: bytes | None, source: str) -> tuple[TopicPartition, int | None] | None:
    """Return a partition and its last copied offset, which is None if it was reset. Returns None for unrelated records."""
    try:
        match json.loads(key):
            case [_, {"cluster": cluster, "partition": int(partition), "topic": str(topic)}] if cluster == source:
                found = None if value is None else json.loads(value)
                last = found.get("offset") if isinstance(found, dict) else None
                return TopicPartition(topic, partition), last if isinstance(last, int) else None
    except ValueError:
        pass
    return None


# Runs of copied offsets


def run_key(partition: TopicPartition, run: Run) -> bytes:
    return text(partition.topic) + _RUN_KEY.pack(partition.partition, run.source)


def run_value(run: Run) -> bytes:
    return _RUN.pack(_VERSION, run.copy, run.length)


def read_run(source: int, value: bytes) -> Run:
    """Decode the run that starts at offset `source`. Raises CorruptRecords."""
    _, copy, length = _Reading(value).numbers(_RUN)
    return Run(source, copy, length)


def read_run_key(key: bytes) -> tuple[TopicPartition, int]:
    """Decode a run's partition and first source offset. Raises CorruptRecords."""
    reading = _Reading(key)
    topic = reading.text()
    partition, source = reading.numbers(_RUN_KEY)
    return TopicPartition(topic, partition), source


# Records for MirrorMaker 2 and `RemoteClusterUtils`


def offset_sync(partition: TopicPartition, source: int, copy: int) -> tuple[bytes, bytes]:
    """Encode a pair of corresponding source and target offsets."""
    return text(partition.topic) + _PARTITION.pack(partition.partition), _PAIR.pack(source, copy)


def checkpoint(group: str, copy: TopicPartition, source_offset: int, copy_offset: int, metadata: str) -> tuple[bytes, bytes]:
    """Encode a group's source offset and its translation."""
    key = text(group) + text(copy.topic) + _PARTITION.pack(copy.partition)
    return key, _LENGTH.pack(_VERSION) + _PAIR.pack(source_offset, copy_offset) + text(metadata)


def read_checkpoint(key: bytes, value: bytes) -> tuple[str, TopicPartition, int, int, str]:
    """Decode the group, target partition, source offset, target offset and metadata. Raises CorruptRecords."""
    reading = _Reading(key)
    group, topic = reading.text(), reading.text()
    (partition,) = reading.numbers(_PARTITION)
    content = _Reading(value)
    content.numbers(_LENGTH)
    source_offset, copy_offset = content.numbers(_PAIR)
    return group, TopicPartition(topic, partition), source_offset, copy_offset, content.text()


def heartbeat(source: str, target: str, timestamp_ms: int) -> tuple[bytes, bytes]:
    """Encode a heartbeat, which shows that the source cluster and the mirror are alive."""
    return text(source) + text(target), _TIME.pack(_VERSION, timestamp_ms)
