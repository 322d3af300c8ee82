"""Decides which logs found at startup belong to the node: one for each assigned partition, and none for any other.

Two log directories can hold the same partition if one was missing while the topic was deleted and recreated, or while the node recreated
its partitions elsewhere. The metadata has the current topic id, and a copy with another id is set aside. If both copies have that id, an
operator must choose, and the error describes each.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence

from odradek.base.errors import StartRefused
from odradek.base.identifiers import ZERO_UUID, TopicPartition, Uuid
from odradek.base.quick_dataclass import dataclass
from odradek.storage.directories.log_removal import is_file_of_log
from odradek.storage.errors import CorruptCheckpoint
from odradek.storage.files.filesystem import FileSystem
from odradek.storage.log.partition_metadata import read_partition_metadata
from odradek.storage.log.summary import account_of, summary_text
from odradek.storage.recovery.tasks import DirectoryOpening, LogToOpen, holds_something_else

log = logging.getLogger(__name__)

# Marks an unreadable topic id. No topic has this id.
UNREADABLE_ID = ZERO_UUID


@dataclass(frozen=True, slots=True)
class Copy:
    """One of several logs of a partition. `topic_id` is None if the log has none."""

    opening: DirectoryOpening
    found: LogToOpen
    topic_id: Uuid | None

    @property
    def directory(self) -> str:
        return self.found.location.directory


def topic_id_in(filesystem: FileSystem, directory: str) -> Uuid | None:
    """The topic id of the log in `directory`, `UNREADABLE_ID` if there is a torn one, None if there is none."""
    try:
        return read_partition_metadata(filesystem, directory)
    except CorruptCheckpoint:
        return UNREADABLE_ID


def find_strays(filesystem: FileSystem, opening: DirectoryOpening, is_wanted: Callable[[TopicPartition], bool]) -> list[Copy]:
    """The logs of partitions that are not assigned to this node. Directories that are only named like a log are ignored and left untouched.

    Raises:
        OSError: the disk failed.
    """
    strays: list[Copy] = []
    for found in [found for found in opening.logs if not is_wanted(found.topic_partition)]:
        directory = found.location.directory
        if any(is_file_of_log(name) for name in filesystem.list_names(directory)):
            strays.append(Copy(opening, found, topic_id_in(filesystem, directory)))
        else:
            log.warning(
                "ignoring a directory that is named like a log but holds none",
                extra={"directory": directory, "help": "move it out of the log directory"},
            )
            opening.logs.remove(found)
    return strays


def settle_doubles(
    filesystem: FileSystem,
    openings: Sequence[DirectoryOpening],
    topic_id_of: Callable[[str], Uuid | None],
    set_aside: Callable[[Copy], None],
) -> None:
    """Keep one copy of each partition in `openings`, and pass the others to `set_aside`.

    Raises:
        StartRefused: two copies belong to the same topic.
    """
    copies_by_partition: dict[TopicPartition, list[tuple[DirectoryOpening, LogToOpen]]] = {}
    for opening in openings:
        for found in opening.logs:
            copies_by_partition.setdefault(found.topic_partition, []).append((opening, found))
    for partition, held in copies_by_partition.items():
        if len(held) > 1:
            held = [
                (opening, found) for opening, found in held if not holds_something_else(filesystem.list_names(found.location.directory))
            ]
        if len(held) <= 1:
            continue
        copies = [Copy(opening, found, topic_id_in(filesystem, found.location.directory)) for opening, found in held]
        superfluous = _superfluous(copies, topic_id_of(partition.topic))
        left = [copy for copy in copies if copy not in superfluous]
        if len(left) > 1:
            superfluous += _blank(filesystem, left)
        for copy in superfluous:
            set_aside(copy)
        accounts = [account_of(filesystem, copy.directory) for copy in left if copy not in superfluous]
        if len(accounts) > 1:
            raise StartRefused(
                f"there are {len(accounts)} logs of {partition}: {summary_text(accounts)}. "
                "Move away the one whose records you do not need, and start again"
            )


def _blank(filesystem: FileSystem, copies: Sequence[Copy]) -> list[Copy]:
    """The copies with neither an id nor records, which a power loss leaves of a new log. If all are blank, one is kept."""
    blank = [
        copy
        for copy in copies
        if copy.topic_id is None and not copy.found.holds_durable and not account_of(filesystem, copy.directory).size_bytes
    ]
    return blank if len(blank) < len(copies) else blank[1:]


def _superfluous(copies: Sequence[Copy], topic_id: Uuid | None) -> list[Copy]:
    """The copies that do not belong to the current topic of this name; none if there is no such topic."""
    if topic_id is None:
        return []
    ids = [copy.topic_id for copy in copies]
    if topic_id in ids:
        # Next to the right copy, one without an id is the remainder of a failed creation.
        return [copy for copy in copies if copy.topic_id != topic_id]
    superfluous = [copy for copy in copies if copy.topic_id not in (None, UNREADABLE_ID)]
    if set(ids) <= {UNREADABLE_ID, None}:
        # A power loss tore the newest files in several copies. Nothing in them was durable, so keeping one is enough.
        unreadable = [copy for copy in copies if copy.topic_id == UNREADABLE_ID]
        superfluous += [copy for copy in (unreadable if None in ids else unreadable[1:]) if not copy.found.holds_durable]
    return superfluous
