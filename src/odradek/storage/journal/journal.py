"""The redo journal of one log directory, which makes the writes of all its logs durable with one sync (docs/internals/journal.md).

Segments are written as in Kafka, without a sync. A *round* then appends a copy of all new batches to the journal, syncs it, and raises each
log's durable end offset. One round runs at a time, and the writes that arrive meanwhile share the next one. A *retirement* later flushes
the logs and removes the journal's files. After a crash, `replay` restores what the segments lack.

Invariants: everything below a log's durable end offset is in a synced segment, or in a synced entry that no cut voids. A journal file is
removed only after its logs were flushed, and a cut only after the files that it applies to.

The driver (`broker.logs.group_commit`) decides when rounds and retirements run.

mypyc compiles this module.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final, final

from odradek.base.errors import StorageFailure
from odradek.base.identifiers import TopicPartition, Uuid
from odradek.storage.directories.log_directory import LogDirectory
from odradek.storage.errors import is_shortage
from odradek.storage.files.disk_steps import DiskSteps
from odradek.storage.files.filesystem import FileSystem
from odradek.storage.files.names import PARTITION_METADATA
from odradek.storage.journal.backlog import DirectoryBacklog, LogBacklog
from odradek.storage.journal.contents import JournalContents, JournaledLog, list_journal, read_journal, remove_journal
from odradek.storage.journal.journal_file import JournalFile
from odradek.storage.journal.layout import ENTRY_RANGE, Cut, encode_log
from odradek.storage.journal.log_flushes import LogFlushes
from odradek.storage.journal.replay import restore_folder
from odradek.storage.journal.retirement import Retirement
from odradek.storage.journal.round import Round
from odradek.storage.log.log import Log

# From this size on, rounds sync the segments, until a retirement has finished.
JOURNAL_BYTES_MAX: Final = 256 << 20


@final
class Journal:
    """The journal of `directory`. `fail` takes the directory offline after a disk error."""

    def __init__(self, filesystem: FileSystem, directory: LogDirectory, fail: Callable[[OSError], None]) -> None:
        self._filesystem = filesystem
        self._fail = fail
        self.directory = directory
        self.backlog = DirectoryBacklog(self._cut)
        # The bytes of the rounds in all files.
        self.size = 0
        self._last_round = 0
        self._round: Round | None = None
        # All files, oldest first, and the one that takes the next round.
        self._files: list[JournalFile] = []
        self._active_file: JournalFile | None = None
        self._cuts: list[Cut] = []
        # The logs that have left the directory, each with the last round at that time and a serial number, and their cuts.
        self._departures: dict[TopicPartition, tuple[int, int]] = {}
        self._departures_count = 0
        self._unwritten_cuts: list[Cut] = []
        # Set when a round did not fit on the disk, and cleared by a retirement.
        self._is_short_of_space = False
        # The logs that have entries or cuts, each with the last round that had started when it got one.
        self._dependent_logs: dict[LogBacklog[Log], int] = {}
        # What an earlier process has left for the logs that are not open yet.
        self.unreplayed: dict[TopicPartition, JournaledLog] = {}
        self._found_cuts: set[tuple[Uuid | None, int]] = set()

    # The start and the end

    def read(self) -> DiskSteps:
        """Take over the files that a crash has left. They stay until their logs are open and have been flushed.

        Raises:
            OSError: the disk failed.
        """
        found = list_journal(self._filesystem, self.directory.path)
        if found.is_empty:
            return
        yield partial(read_journal, self._filesystem, self.directory.path, found)
        self._files = [JournalFile(self._filesystem, self.directory.path, first_round) for first_round in found.first_rounds]
        self._cuts = found.cuts
        self._found_cuts = {(cut.topic_id, cut.partition) for cut in found.cuts}
        self._last_round = found.last_round
        self.unreplayed = found.logs

    def restore_folders(self, is_current: Callable[[TopicPartition, Uuid], bool]) -> None:
        """Recreate the folders that a power loss has taken from new logs, and void the entries of the logs that are gone.

        Raises:
            OSError: the disk failed or is full.
        """
        for partition, journaled in list(self.unreplayed.items()):
            is_wanted = is_current(partition, journaled.topic_id)
            if not is_wanted or not restore_folder(self._filesystem, self.directory.path, partition, journaled):
                self.drop_unreplayed(partition)

    def discard_superseded(self) -> None:
        """Remove a journal that is next to a clean shutdown marker. Another program has run since the crash, and the logs have moved on.

        That program has synced only what it wrote, and so not the topic ids of the logs that were new at the crash.

        Raises:
            OSError: the disk failed.
        """
        contents = list_journal(self._filesystem, self.directory.path)
        if contents.is_empty:
            return
        for name, _ in self.directory.log_names():
            path = f"{self.directory.path}/{name}"
            with suppress(FileNotFoundError):
                self._filesystem.fsync(f"{path}/{PARTITION_METADATA}")
            self._filesystem.fsync_directory(path)
        remove_journal(self._filesystem, self.directory.path, contents)

    def remove_files(self) -> None:
        """Remove the whole journal, which no log may need any more. Raises OSError if the disk has failed."""
        self._active_file = None
        self._files = []
        contents = list_journal(self._filesystem, self.directory.path)
        if not contents.is_empty:
            remove_journal(self._filesystem, self.directory.path, contents)

    # Logs

    def attach(self, held: Log) -> None:
        """Make the log's writes part of this journal's rounds. The next round syncs what the log has that may not be durable."""
        backlog = LogBacklog(self.backlog, held)
        held.use_journal(backlog)
        has_entries = self.unreplayed.pop(held.topic_partition, None) is not None
        has_cut = (held.topic_id, held.topic_partition.partition) in self._found_cuts
        if has_entries or has_cut:
            self._dependent_logs[backlog] = self._last_round
            backlog.request_segment_sync()

    def detach(self, held: Log) -> None:
        """Forget a log whose folder has been renamed."""
        backlog = held.tail.backlog
        assert backlog is not None
        held.use_journal(None)
        backlog.clear()
        backlog.round_end_offset = -1
        has_entries = self._dependent_logs.pop(backlog, None) is not None
        self._depart(held.topic_partition, held.topic_id if has_entries else None)

    def drop_unreplayed(self, partition: TopicPartition) -> None:
        """Forget a log that will not be opened."""
        journaled = self.unreplayed.pop(partition, None)
        self._depart(partition, None if journaled is None else journaled.topic_id)

    def _depart(self, partition: TopicPartition, journaled_topic_id: Uuid | None) -> None:
        self._departures_count += 1
        self._departures[partition] = (self._last_round, self._departures_count)
        if journaled_topic_id is not None:
            self._unwritten_cuts.append(Cut(self._last_round, journaled_topic_id, partition.partition, 0))

    def has_departure(self, partition: TopicPartition) -> bool:
        """Whether a log has just left this directory. The partition must not get another in any directory before `sync_departures`.

        Recovery could otherwise bring that log back, from its folder's former name or from its entries. Without a successor that does no
        harm, because the metadata shows it to be a stray.
        """
        return partition in self._departures

    def sync_departures(self) -> DiskSteps:
        """Make the present departures durable.

        Raises:
            OSError: the disk failed or is full.
        """
        if not self._departures:
            return
        count = self._departures_count
        self._write_cuts(self._unwritten_cuts)
        self._unwritten_cuts = []
        yield partial(self._filesystem.fsync_directory, self.directory.path)
        self._departures = {partition: departure for partition, departure in self._departures.items() if departure[1] > count}

    def _cut(self, backlog: LogBacklog[Log], offset: int) -> DiskSteps:
        """Even without entries, the log needs the cut: it makes the next start sync the truncation after a crash."""
        held = backlog.log
        if held.topic_id is None:
            return
        self._dependent_logs[backlog] = self._last_round
        self._write_cuts([Cut(self._last_round, held.topic_id, held.topic_partition.partition, offset)])
        yield partial(self._filesystem.fsync_directory, self.directory.path)

    def _write_cuts(self, cuts: list[Cut]) -> None:
        for cut in cuts:
            self._cuts.append(cut)
            self._filesystem.write_bytes(f"{self.directory.path}/{cut.name}", b"", sync=False)

    # Rounds

    @property
    def is_round_due(self) -> bool:
        """Whether no round is in progress, and something waits for one."""
        return self._round is None and len(self.backlog.logs) > 0

    def begin_round(self) -> Round:
        """Collect the waiting writes. `Round.run` and `end_round` must follow."""
        assert self._round is None
        self._last_round += 1
        begun = self._round = Round(self._filesystem, self.directory.path, self._last_round, self.backlog.take())
        # The disk's reserve is not for copies.
        can_journal = self.size < JOURNAL_BYTES_MAX and not self._is_short_of_space and not self.directory.space.is_full
        for backlog in begun.logs:
            held = backlog.log
            if held.tail.backlog is backlog and not held.is_offline:
                backlog.round_end_offset = held.tail.log_end_offset
                if not (can_journal and self._add_entry(begun, backlog)):
                    self._add_segment_sync(begun, backlog)
            backlog.clear()
        if begun.journaled:
            begun.file = self._file_for(begun.number)
        return begun

    def _add_entry(self, begun: Round, backlog: LogBacklog[Log]) -> bool:
        parts = backlog.parts
        topic_id = backlog.log.topic_id
        if parts is None or topic_id is None:
            return False
        if not backlog.encoded_log:
            backlog.encoded_log = encode_log(topic_id, backlog.log.topic_partition)
        header: bytes = ENTRY_RANGE.pack(backlog.start_offset, backlog.round_end_offset, backlog.size) + backlog.encoded_log
        begun.parts.append(header)
        begun.parts.extend(parts)
        begun.size += len(header) + int(backlog.size)
        begun.journaled.append(backlog)
        self._dependent_logs[backlog] = begun.number
        return True

    def _add_segment_sync(self, begun: Round, backlog: LogBacklog[Log]) -> None:
        flushes = begun.flushes
        if flushes is None:
            flushes = begun.flushes = LogFlushes(self.directory)
        try:
            flushes.add(backlog.log, backlog.log.begin_flush_of_batches(holds_files=flushes.can_hold_files))
        except StorageFailure:
            backlog.round_end_offset = -1
            begun.unstarted.append(backlog)

    def _file_for(self, round_number: int) -> JournalFile:
        file = self._active_file
        if file is None:
            file = self._active_file = JournalFile(self._filesystem, self.directory.path, round_number)
            self._files.append(file)
        return file

    def end_round(self, ended: Round) -> bool:
        """Raise the durable end offsets of the round's logs. Returns False if a shortage has left work for a later round."""
        self._round = None
        self.size += ended.size
        unsynced = list(ended.unstarted)
        if ended.flushes is not None:
            failed = set(ended.flushes.end())
            unsynced += [backlog for backlog in ended.logs if backlog.log in failed]
        error = ended.error
        if error is not None:
            unsynced += ended.journaled
            self._note_failure(ended, error)
        for backlog in unsynced:
            backlog.round_end_offset = -1
            if not backlog.log.is_offline and backlog.log.tail.backlog is backlog:
                backlog.request_segment_sync()
        for backlog in ended.logs:
            if not backlog.log.is_offline:
                backlog.log.tail.advance_durable_end(backlog.round_end_offset)
            backlog.round_end_offset = -1
        return error is None and not unsynced

    def _note_failure(self, ended: Round, error: OSError) -> None:
        if ended.is_disk_failed:
            self._fail(error)
            return
        self._active_file = None
        self._is_short_of_space = True

    # Retirements

    @property
    def is_empty(self) -> bool:
        return not self._files and not self._cuts and not self._departures and not self._is_short_of_space

    @property
    def needs_space(self) -> bool:
        """Whether the disk is full, so that the files should go without delay."""
        return self._is_short_of_space or self.directory.space.is_full

    def begin_retirement(self) -> Retirement:
        """Select all present files for removal. Later rounds start a new file."""
        assert not self.unreplayed, "an unopened log needs the files"
        self._active_file = None
        # Later cuts must differ from those that are being removed.
        last_round = self._last_round
        self._last_round += 1
        contents = JournalContents([file.first_round for file in self._files], list(self._cuts), last_round)
        return Retirement(self._filesystem, self.directory, contents, list(self._dependent_logs))

    def release_files(self, retirement: Retirement) -> bool:
        """Close the retirement's files. Returns False if a round still writes them."""
        last_round = retirement.contents.last_round
        if self._round is not None and self._round.number <= last_round:
            return False
        for file in self._files:
            if file.first_round <= last_round:
                file.close()
        return True

    def note_failed_removal(self, error: OSError) -> None:
        if not is_shortage(error):
            self._fail(error)

    def end_retirement(self, ended: Retirement) -> None:
        """Forget the files and cuts that have been removed."""
        last_round = ended.contents.last_round
        self._files = [file for file in self._files if file.first_round > last_round]
        self._cuts = [cut for cut in self._cuts if cut.last_round > last_round]
        self._unwritten_cuts = [cut for cut in self._unwritten_cuts if cut.last_round > last_round]
        self._departures = {partition: departure for partition, departure in self._departures.items() if departure[0] > last_round}
        self._dependent_logs = {backlog: number for backlog, number in self._dependent_logs.items() if number > last_round}
        self._found_cuts = set()
        self.size = sum([file.size for file in self._files])
        self._is_short_of_space = False
