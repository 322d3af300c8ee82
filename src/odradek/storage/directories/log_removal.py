"""The one rule of what is removed from a log directory for good: the log of a topic that the metadata log has deleted, or of a replica that
it has moved elsewhere, and nothing else.

Such a log is given a name that ends in `-delete` (`LogDirectories.delete_async`), and only under such a name a directory is ever removed,
also after a restart. Of what lies in it only the files of a log go: what a person has put there stays, and the directory with it. A log
that no metadata names, but none has deleted either, is renamed to `-stray` and kept, as Apache Kafka keeps it: whose it is a person
decides.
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

# As `leaving_directory_name` makes them, and Kafka: what is left of the topic's name, the partition, 32 hexadecimal digits.
_DELETED_NAME = re.compile(rf"(.+)\.[0-9a-f]{{32}}{DELETE_DIRECTORY_SUFFIX}", re.ASCII | re.DOTALL)
_NAMED_FILES = frozenset({LEADER_EPOCH_CHECKPOINT, PARTIAL_EPOCHS_MARKER, PARTITION_METADATA, RESTART_OFFSET})


def deleted_topic_in(name: str) -> str | None:
    """What is left of the topic's name in that of a deleted log's directory; None if `name` is no such name."""
    match = _DELETED_NAME.fullmatch(name) if name.endswith(DELETE_DIRECTORY_SUFFIX) else None
    partition = None if match is None else parse_log_directory_name(match[1])
    return None if partition is None else partition.topic


def is_file_of_log(name: str) -> bool:
    """Whether a log gives such names to its files: an offset of twenty digits comes first in all but four."""
    return offset_of(name) is not None or name.removesuffix(TEMPORARY_SUFFIX) in _NAMED_FILES


def remove_deleted_log(filesystem: FileSystem, path: str) -> list[str]:
    """Remove the log in the directory `path`, and the directory unless it holds something else; the names that stay.

    Raises:
        OSError: the disk failed; it can be done again.
    """
    assert deleted_topic_in(path.rpartition("/")[2]) is not None, f"{path} does not bear the name of a deleted log"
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
