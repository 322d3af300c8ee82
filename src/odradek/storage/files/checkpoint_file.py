"""Kafka's text checkpoint format: a version, a count, and one entry per line (`CheckpointFile.java`).

Files are replaced atomically. A missing file is treated as empty. An unreadable file raises an error, and the caller decides whether to
ignore it (a lost recovery point only costs a longer scan).
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from odradek.base.identifiers import TopicPartition
from odradek.storage.errors import CorruptCheckpoint
from odradek.storage.files.filesystem import FileSystem

CHECKPOINT_VERSION = 0

RECOVERY_POINT_CHECKPOINT = "recovery-point-offset-checkpoint"
LOG_START_OFFSET_CHECKPOINT = "log-start-offset-checkpoint"
REPLICATION_OFFSET_CHECKPOINT = "replication-offset-checkpoint"
CLEANER_OFFSET_CHECKPOINT = "cleaner-offset-checkpoint"
# Apache Kafka has neither of these files, and ignores them.
TIMESTAMP_CHECKPOINT = "odradek-timestamp-checkpoint"
FIRST_SEGMENT_CHECKPOINT = "odradek-first-segment-checkpoint"


class EpochStart(NamedTuple):
    """A leader epoch and the offset of its first record."""

    epoch: int
    start_offset: int


def read_offset_checkpoint(filesystem: FileSystem, path: str) -> dict[TopicPartition, int]:
    """The offset of each partition in a checkpoint of a log directory, empty when there is no file.

    Raises:
        CorruptCheckpoint: the file is not of this form.
    """
    offsets: dict[TopicPartition, int] = {}
    for fields in _read_entries(filesystem, path, fields_count=3):
        topic, partition, offset = fields
        offsets[TopicPartition(topic, _number(partition, path))] = _number(offset, path)
    return offsets


def write_offset_checkpoint(filesystem: FileSystem, path: str, offsets: Mapping[TopicPartition, int]) -> None:
    """Replace the checkpoint durably."""
    lines = [f"{partition.topic} {partition.partition} {offset}" for partition, offset in offsets.items()]
    filesystem.replace(path, _text(lines), sync=True)


def read_epoch_checkpoint(filesystem: FileSystem, path: str) -> list[EpochStart]:
    """The entries of a `leader-epoch-checkpoint`, empty when there is no file.

    Raises:
        CorruptCheckpoint: the file is not of this form.
    """
    try:
        return parse_epoch_checkpoint(filesystem.read_bytes(path), path)
    except FileNotFoundError:
        return []


def parse_epoch_checkpoint(data: bytes, path: str) -> list[EpochStart]:
    """Parse the content of a `leader-epoch-checkpoint` that was read from `path`.

    Raises:
        CorruptCheckpoint: the content is malformed.
    """
    return [EpochStart(_number(epoch, path), _number(start_offset, path)) for epoch, start_offset in _entries(data, path, fields_count=2)]


def write_epoch_checkpoint(filesystem: FileSystem, path: str, epochs: Iterable[EpochStart], *, sync: bool) -> None:
    """Replace a `leader-epoch-checkpoint`."""
    filesystem.replace(path, epoch_checkpoint_text(epochs), sync=sync)


def epoch_checkpoint_text(epochs: Iterable[EpochStart]) -> bytes:
    """The content of a `leader-epoch-checkpoint`."""
    return _text([f"{entry.epoch} {entry.start_offset}" for entry in epochs])


def _read_entries(filesystem: FileSystem, path: str, *, fields_count: int) -> list[list[str]]:
    try:
        return _entries(filesystem.read_bytes(path), path, fields_count=fields_count)
    except FileNotFoundError:
        return []


def _entries(data: bytes, path: str, *, fields_count: int) -> list[list[str]]:
    try:
        text = data.decode("utf-8")
    except UnicodeDecodeError:
        raise CorruptCheckpoint(f"{path} is not text") from None
    if not text:
        # Kafka creates checkpoint files empty and writes them later.
        return []
    lines = text.split("\n")
    if len(lines) < 3 or lines[-1] or _number(lines[0], path) != CHECKPOINT_VERSION:
        raise CorruptCheckpoint(f"{path} is not a checkpoint of version {CHECKPOINT_VERSION}")
    entries = [line.split() for line in lines[2:-1]]
    if len(entries) != _number(lines[1], path):
        raise CorruptCheckpoint(f"{path} declares {lines[1]} entries but has {len(entries)}")
    if any(len(fields) != fields_count for fields in entries):
        raise CorruptCheckpoint(f"{path} has an entry that does not have {fields_count} fields")
    return entries


def _text(lines: list[str]) -> bytes:
    return "".join(f"{line}\n" for line in [str(CHECKPOINT_VERSION), str(len(lines)), *lines]).encode("utf-8")


def _number(text: str, path: str) -> int:
    try:
        return int(text)
    except ValueError:
        raise CorruptCheckpoint(f"{path} has {text!r} where a number is expected") from None
