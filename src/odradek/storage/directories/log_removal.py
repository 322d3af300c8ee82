"""Permanently removes logs. Only logs whose topic the metadata log has deleted, or whose replica it has reassigned, are removed.

Such a log is renamed with the suffix `-delete` (`LogDirectories.delete_async`), and only directories with that suffix are ever removed,
also after a restart. Only the log's own files are deleted: any other file is kept, along with the directory. A log that the metadata
neither lists nor has deleted is renamed to `-stray` and kept for an operator to inspect, as in Apache Kafka.
"""

from __future__ import annotations

import re

from odradek.storage.files.filesystem import TEMPORARY_SUFFIX, FileSystem
from odradek.storage.files.names import (
    DELETE_DIRECTORY_SUFFIX,
    LEADER_EPOCH_CHECKPOINT,
    PARTIAL_EPOCHS_MARKER,
    PARTITION_METADATA,
    RESTART_OFFSET,
    offset_of,
    parse_log_directory_name,
)

# The format of `leaving_directory_name` and Kafka: the possibly truncated topic name, the partition, and 32 hex digits.
_DELETED_NAME = re.compile(rf"(.+)\.[0-9a-f]{{32}}{DELETE_DIRECTORY_SUFFIX}", re.ASCII | re.DOTALL)
_NAMED_FILES = frozenset({LEADER_EPOCH_CHECKPOINT, PARTIAL_EPOCHS_MARKER, PARTITION_METADATA, RESTART_OFFSET})


def deleted_topic_in(name: str) -> str | None:
    """The possibly truncated topic name in the name of a deleted log's directory, or None for any other name."""
    match = _DELETED_NAME.fullmatch(name) if name.endswith(DELETE_DIRECTORY_SUFFIX) else None
    partition = None if match is None else parse_log_directory_name(match[1])
    return None if partition is None else partition.topic


def is_file_of_log(name: str) -> bool:
    """Whether `name` is a log's file name. All but four of those start with a 20-digit offset."""
    return offset_of(name) is not None or name.removesuffix(TEMPORARY_SUFFIX) in _NAMED_FILES


def remove_deleted_log(filesystem: FileSystem, path: str) -> list[str]:
    """Remove the log's files in `path`, and the directory if it holds nothing else. Return the names that remain.

    Raises:
        OSError: the disk failed; the call can be retried.
    """
    assert deleted_topic_in(path.rpartition("/")[2]) is not None, f"{path} is not named like a deleted log"
    try:
        names, directories = filesystem.list_names(path), set(filesystem.list_directories(path))
    except FileNotFoundError:
        return []
    foreign = [name for name in names if name in directories or not is_file_of_log(name)]
    if not foreign:
        filesystem.remove_tree(path)
        return []
    for name in names:
        if name not in foreign:
            filesystem.unlink(f"{path}/{name}")
    return sorted(foreign)
