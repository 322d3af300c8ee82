"""Finds, reads and removes the journal of a log directory. Reading groups the entries by log, and leaves their batches on the disk."""

from __future__ import annotations

import logging
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import field
from functools import partial

from odradek.base.identifiers import TopicPartition, Uuid
from odradek.base.quick_dataclass import dataclass
from odradek.base.quick_tuple import NamedTuple
from odradek.records.header import batch_size_at, parse_header
from odradek.storage.errors import room_can_wait
from odradek.storage.files.filesystem import FileSystem
from odradek.storage.journal.layout import CORRUPT_SUFFIX, Cut, file_name, parse_cut_name, parse_file_name, read_entries

log = logging.getLogger(__name__)


class JournaledWrite(NamedTuple):
    """Batches that continued a log from `start_offset`. They are in the `size` bytes at `position`, and count only up to `end_offset`."""

    start_offset: int
    end_offset: int
    path: str
    position: int
    size: int


@dataclass(slots=True)
class JournaledLog:
    """The writes of one log that no cut has voided, oldest first. Ranges whose segments were synced instead are missing."""

    topic_id: Uuid
    writes: list[JournaledWrite] = field(default_factory=list)

    def add(self, write: JournaledWrite) -> None:
        """Add the next write. It overlaps an earlier one if a recovery has ended the log at the start of a gap that a cut was in."""
        writes = self.writes
        while writes and writes[-1].start_offset >= write.start_offset:
            writes.pop()
        if writes and writes[-1].end_offset > write.start_offset:
            writes[-1] = writes[-1]._replace(end_offset=write.start_offset)
        writes.append(write)

    def run_from(self, offset: int) -> list[JournaledWrite]:
        """The consecutive writes that continue a log which ends at `offset`."""
        run: list[JournaledWrite] = []
        for write in self.writes:
            if write.start_offset <= offset < write.end_offset:
                run.append(write)
                offset = write.end_offset
        return run

    def restored_end(self, offset: int) -> int:
        """Where a log that is truncated at `offset` ends after a replay."""
        run = self.run_from(offset)
        return run[-1].end_offset if run else offset

    def batches_from(self, filesystem: FileSystem, offset: int, end_offset: int) -> Iterator[bytes]:
        """The batches that continue a log from `offset` up to `end_offset`, one write at a time.

        Raises:
            OSError: the disk failed.
        """
        needed = [write for write in self.run_from(offset) if write.start_offset < end_offset]
        files = {path: filesystem.open(path) for path in sorted({write.path for write in needed})}
        for write in needed:
            batches = _between(files[write.path].pread(write.size, write.position), offset, min(write.end_offset, end_offset))
            if batches:
                yield batches


@dataclass(slots=True)
class JournalContents:
    """A directory's journal files by their first rounds, its cuts, and the highest round number among them."""

    first_rounds: list[int]
    cuts: list[Cut]
    last_round: int
    logs: dict[TopicPartition, JournaledLog] = field(default_factory=dict)

    @property
    def is_empty(self) -> bool:
        return not self.first_rounds and not self.cuts


def list_journal(filesystem: FileSystem, directory: str) -> JournalContents:
    """Find the journal's files, without reading them. Raises OSError if the disk has failed."""
    names = filesystem.list_names(directory)
    first_rounds = sorted(number for name in names if (number := parse_file_name(name)) is not None)
    cuts = sorted(cut for name in names if (cut := parse_cut_name(name)) is not None)
    last_round = max([0, *first_rounds, *(cut.last_round for cut in cuts)])
    return JournalContents(first_rounds, cuts, last_round)


def read_journal(filesystem: FileSystem, directory: str, contents: JournalContents) -> None:
    """Add the logs in the listed files to `contents`, in any thread. Raises OSError if the disk has failed."""
    cuts_by_log: defaultdict[tuple[Uuid, int], list[Cut]] = defaultdict(list)
    for cut in contents.cuts:
        cuts_by_log[cut.topic_id, cut.partition].append(cut)
    for first_round in contents.first_rounds:
        path = f"{directory}/{file_name(first_round)}"
        for entry in read_entries(filesystem.open(path), first_round, partial(_keep_corrupt_file, filesystem, path)):
            contents.last_round = max(contents.last_round, entry.round_number)
            cuts = cuts_by_log.get((entry.topic_id, entry.topic_partition.partition), [])
            end_offset = min([entry.end_offset, *(cut.offset for cut in cuts if cut.last_round >= entry.round_number)])
            if end_offset <= entry.start_offset:
                continue
            journaled = contents.logs.get(entry.topic_partition)
            if journaled is None or journaled.topic_id != entry.topic_id:
                journaled = contents.logs[entry.topic_partition] = JournaledLog(entry.topic_id)
            journaled.add(JournaledWrite(entry.start_offset, end_offset, path, entry.position, entry.size))


def _keep_corrupt_file(filesystem: FileSystem, path: str) -> None:
    copy_path = path + CORRUPT_SUFFIX
    fields = {"path": path, "copy": copy_path, "help": "check the disk; a partition without another replica may have lost records"}
    log.error("journal has a corrupt round, whose acknowledged records cannot be restored", extra=fields)
    if not filesystem.exists(copy_path):
        with room_can_wait():
            filesystem.replace(copy_path, filesystem.read_bytes(path), sync=True)


def remove_journal(filesystem: FileSystem, directory: str, contents: JournalContents) -> None:
    """Remove the files and cuts of `contents`, in any thread. Raises OSError if the disk has failed."""
    for first_round in contents.first_rounds:
        filesystem.unlink(f"{directory}/{file_name(first_round)}")
    # A power loss must not bring back a file without its cuts.
    filesystem.fsync_directory(directory)
    for cut in contents.cuts:
        filesystem.unlink(f"{directory}/{cut.name}")


def _between(batches: bytes, offset: int, end_offset: int) -> bytes:
    """Those of `batches` whose last offsets are from `offset` up to `end_offset`."""
    start = position = 0
    while (size := int(batch_size_at(batches, position, len(batches)))) > 0:
        last_offset = parse_header(batches, position).last_offset()
        if last_offset >= end_offset:
            break
        position += size
        if last_offset < offset:
            start = position
    return batches[start:position]
