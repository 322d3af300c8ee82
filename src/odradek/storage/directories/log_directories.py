"""Manages all logs of one node across its log directories (`LogManager.scala`).

New logs go to the directory with the fewest logs. When a disk fails, its directory and logs go offline and the others keep serving. A full
directory stays online: operations that need space fail or are retried later, and the condition is logged once. The caller schedules
checkpoints, flushes and deletions by calling `checkpoints.begin`, `logs_to_flush` and `deletions.remove_due`.

Invariant: a partition has at most one live log.
"""

from __future__ import annotations

import logging
import random
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial

from odradek.base.clock import Clock
from odradek.base.errors import StorageFailure
from odradek.base.identifiers import TopicPartition, Uuid
from odradek.config.topic.log_configuration import LogConfiguration
from odradek.storage.directories.checkpoints import Checkpoint, Checkpoints
from odradek.storage.directories.clean_shutdown import NO_BROKER_EPOCH
from odradek.storage.directories.closing import LogClosing
from odradek.storage.directories.directory_set import DirectorySet
from odradek.storage.directories.discovery import find_logs
from odradek.storage.directories.log_copy import LogCopy
from odradek.storage.directories.log_directory import LogDirectory
from odradek.storage.directories.log_removal import deleted_topic_in
from odradek.storage.directories.opening import OpenedDirectories, open_directories
from odradek.storage.errors import NameTaken, NoRoom, is_shortage, shortage
from odradek.storage.files.delayed_deletions import DelayedDeletions
from odradek.storage.files.disk_health import DiskHealth
from odradek.storage.files.disk_steps import DiskSteps, run_in_place
from odradek.storage.files.filesystem import FileSystem
from odradek.storage.files.names import (
    DELETE_DIRECTORY_SUFFIX,
    FUTURE_DIRECTORY_SUFFIX,
    STRAY_DIRECTORY_SUFFIX,
    leaving_directory_name,
    log_directory_name,
)
from odradek.storage.files.open_files import OPEN_FILES_MAX, OpenFiles
from odradek.storage.files.truncated_file import TruncatedFile
from odradek.storage.journal.journal import Journal
from odradek.storage.log.creation import make_log
from odradek.storage.log.location import DiskListener, LogLocation
from odradek.storage.log.log import Log
from odradek.storage.producers.states import PRODUCER_ID_EXPIRATION_MS_DEFAULT
from odradek.storage.recovery.found_logs import Copy, find_strays, settle_doubles
from odradek.storage.recovery.tasks import DirectoryOpening, LogToOpen, OpeningControl, look_at
from odradek.storage.recovery.unopened_logs import UnopenedLogs

log = logging.getLogger(__name__)


class LogDirectories:
    """The log directories of a node and every log in them."""

    __slots__ = (
        "_clock",
        "_directory_of",
        "_filesystem",
        "_is_in_use",
        "_listeners",
        "_logs",
        "_may_have_unflushed",
        "_open_files",
        "_rng",
        "_unopened",
        "_with_lowered_recovery_points",
        "checkpoints",
        "cluster_id",
        "deletions",
        "directories",
        "is_repairable",
        "is_wanted",
        "journals",
        "on_damage",
        "on_directory_failure",
        "on_flushed",
        "on_shortage",
        "on_steps_ended",
        "on_suspect",
        "on_truncated_files",
        "producer_id_expiration_ms",
        "topic_id_of",
        "truncated_files",
        "was_topic_deleted",
    )

    def __init__(
        self,
        filesystem: FileSystem,
        opened: OpenedDirectories,
        clock: Clock,
        rng: random.Random,
        *,
        open_files_max: int,
    ) -> None:
        self._filesystem = filesystem
        self._clock = clock
        self._rng = rng
        self._open_files = OpenFiles(filesystem, open_files_max)
        self._logs: dict[TopicPartition, Log] = {}
        self._directory_of: dict[TopicPartition, LogDirectory] = {}
        self._is_in_use = False
        self._with_lowered_recovery_points: set[LogDirectory] = set()
        # False while no log has an unflushed rolled segment, which spares an idle node the scan of its logs.
        self._may_have_unflushed = False
        self._unopened = UnopenedLogs()
        self.cluster_id = opened.cluster_id
        self.directories = DirectorySet(opened, clock)
        self._listeners = {directory: self._listener_of(directory) for directory in self.directories}
        self.journals = {directory: Journal(filesystem, directory, partial(self.fail, directory)) for directory in self.directories}
        self.checkpoints = Checkpoints(self.directories, self.logs_in, self.fail)
        self.deletions = DelayedDeletions(filesystem)
        self.producer_id_expiration_ms = PRODUCER_ID_EXPIRATION_MS_DEFAULT
        # Returns the current id of a topic name, or None. Called when logs are opened.
        self.topic_id_of: Callable[[str], Uuid | None] = _no_topic
        # Whether a partition is assigned to this node. Other logs are not opened, because recovery could truncate them.
        self.is_wanted: Callable[[TopicPartition], bool] = _everything
        # Whether the metadata log records the deletion of this topic id. Only then may its logs be removed.
        self.was_topic_deleted: Callable[[Uuid], bool] = _nothing_deleted
        # Called after a directory and its logs have gone offline.
        self.on_directory_failure: Callable[[LogDirectory], None] = _ignore
        # Called with the duration of each flush, in milliseconds.
        self.on_flushed: Callable[[int], None] = _ignore
        # Called when a log may be corrupt, and when it is (`DiskListener`).
        self.on_suspect: Callable[[TopicPartition, int | None], None] = _ignore
        self.on_damage: Callable[[TopicPartition], None] = _ignore
        # Called when threads have finished a log's truncation (`DiskListener`).
        self.on_steps_ended: Callable[[TopicPartition, StorageFailure | None], None] = _ignore
        # Whether the broker repairs corrupt batches. Set this before logs are opened.
        self.is_repairable = False
        # The files with intact batches that recovery has removed from each log, and a callback for new entries.
        self.truncated_files: dict[TopicPartition, set[TruncatedFile]] = {}
        self.on_truncated_files: Callable[[], None] = _ignore
        # Called for every write that ran out of disk space (`DiskListener.on_shortage`).
        self.on_shortage: Callable[[Callable[[], None]], bool] = _never_refuse

    @property
    def filesystem(self) -> FileSystem:
        return self._filesystem

    @classmethod
    def open(
        cls,
        filesystem: FileSystem,
        paths: Sequence[str],
        clock: Clock,
        rng: random.Random,
        *,
        node_id: int,
        cluster_id: str | None = None,
        open_files_max: int = OPEN_FILES_MAX,
        metadata_path: str | None = None,
        disks: Sequence[DiskHealth] = (),
    ) -> LogDirectories:
        """Lock the directories and verify that they belong to this node. No log is opened yet.

        `metadata_path` is the metadata log directory, which may be one of `paths` or a separate directory.

        Raises:
            StartRefused: a directory is unformatted, belongs to another cluster or node, or is in use; no directory is readable;
                or the metadata log is in another directory.
        """
        opened = open_directories(filesystem, paths, clock, rng, node_id=node_id, cluster_id=cluster_id, metadata_path=metadata_path)
        for directory in opened.directories:
            directory.health = next((disk for disk in disks if disk.path == directory.path), None)
        return cls(filesystem, opened, clock, rng, open_files_max=open_files_max)

    def take_into_use(self) -> None:
        """Remove the clean shutdown markers. Call this before opening any log, including the metadata log."""
        if not self._is_in_use:
            self._is_in_use = True
            for directory in self.directories.online_with_metadata():
                try:
                    if directory.was_clean and directory in self.journals:
                        self.journals[directory].discard_superseded()
                    directory.take_into_use()
                except OSError as error:
                    # This includes a full disk: if the marker remains, the next start would skip recovery after a crash.
                    self.fail(directory, error)

    def open_existing(self, configuration_of: Callable[[str], LogConfiguration]) -> None:
        """Open every existing log with its topic's configuration. Logs that are pending deletion stay pending.

        This blocks until all logs are open. A node runs the same steps in threads (`broker.logs.opener`).

        Raises:
            StartRefused: two directories hold the same partition.
        """
        control = OpeningControl()
        run_in_place(self.read_journals())
        for opening in self.begin_opening(configuration_of):
            try:
                for portion in opening.portions():
                    look_at(portion, control)
                for waiting in opening.plan():
                    waiting.open_alone(control)
            except OSError as error:
                self.opening_failed(opening, error)
            self.take_in(opening, opening.logs)
        self.end_opening()

    def read_journals(self) -> DiskSteps:
        """Read the journals that a crash has left."""
        self.take_into_use()
        for directory in self.directories.online():
            try:
                if not directory.was_clean:
                    yield from self.journals[directory].read()
            except OSError as error:
                self.fail(directory, error)

    def begin_opening(self, configuration_of: Callable[[str], LogConfiguration]) -> list[DirectoryOpening]:
        """List the logs to open, by directory. Logs that are pending deletion stay pending. Pass the opened logs to `take_in`.

        `read_journals` must have run.

        Raises:
            StartRefused: two directories hold the same partition.
        """
        self.take_into_use()
        openings: list[DirectoryOpening] = []
        for directory in self.directories.online():
            try:
                directory.note_use()
                self.journals[directory].restore_folders(self._is_current)
                opening = find_logs(self._filesystem, directory, self.checkpoints, configuration_of, self._location, self._rng)
                for found in opening.logs:
                    found.journaled = self.journals[directory].unreplayed.get(found.topic_partition)
                for name, topic in directory.deleted_names():
                    self._delete_later(f"{directory.path}/{name}", configuration_of(topic))
                for stray in find_strays(self._filesystem, opening, self.is_wanted):
                    self._set_copy_aside(stray)
                    self.checkpoints.note_gone(stray.found.topic_partition)
            except OSError as error:
                self.fail(directory, error)
                continue
            openings.append(opening)
        settle_doubles(self._filesystem, openings, self.topic_id_of, self._set_copy_aside)
        return openings

    def _is_current(self, partition: TopicPartition, topic_id: Uuid) -> bool:
        """Whether the metadata may still have the partition of this topic."""
        return self.is_wanted(partition) and self.topic_id_of(partition.topic) in (None, topic_id)

    def _set_copy_aside(self, copy: Copy) -> None:
        name = leaving_directory_name(copy.found.topic_partition, self._suffix_for(copy.topic_id), self._rng)
        path = f"{copy.opening.directory.path}/{name}"
        log.warning(
            "log belongs to no partition of the cluster and is set aside",
            extra={"directory": copy.directory, "renamed_to": path, "help": "delete the renamed directory if you do not need it"},
        )
        self._filesystem.rename(copy.directory, path)
        self._delete_later(path, copy.found.configuration)
        copy.opening.logs.remove(copy.found)
        self.journals[copy.opening.directory].drop_unreplayed(copy.found.topic_partition)

    def take_in(self, opening: DirectoryOpening, logs: Sequence[LogToOpen]) -> int:
        """Register those of `logs` that have been opened, and return how many of `logs` have been handled.

        A log that could not be opened is remembered, so that no new log replaces it.
        """
        directory = opening.directory
        settled_count = 0
        for found in logs:
            if found.log is not None:
                self._adopt(directory, found.log)
                if found.log.recovery_point < found.recovery_point:
                    self._with_lowered_recovery_points.add(directory)
            elif found.obstacle is not None:
                self._unopened.add(directory, found)
                log.error("log cannot be opened", extra={"directory": found.location.directory, "reason": str(found.obstacle)})
            elif found.is_foreign:
                log.warning(
                    "ignoring a directory that is named like a log but holds none",
                    extra={"directory": found.location.directory, "help": "move it out of the log directory"},
                )
            else:
                continue
            settled_count += 1
        return settled_count

    def end_opening(self) -> None:
        """Call this before anything is appended. A log can end below its checkpointed recovery point, as after a truncation into a gap.

        The next recovery would not scan the records that are appended below that point.
        """
        for directory in self.directories.online():
            if directory in self._with_lowered_recovery_points:
                run_in_place(self.checkpoints.write_lowered(directory, Checkpoint.RECOVERY_POINTS))
        self._with_lowered_recovery_points.clear()

    def _adopt(self, directory: LogDirectory, held: Log) -> None:
        held.settle_in(self._open_files, self._rng, self.deletions)
        self._may_have_unflushed = True
        self._logs[held.topic_partition] = held
        self._directory_of[held.topic_partition] = directory
        directory.logs_count += 1
        self.journals[directory].attach(held)
        if not directory.is_online:
            held.go_offline()
        salvaged, held.location.salvaged = held.location.salvaged, None
        if salvaged is not None and salvaged.files:
            self.truncated_files[held.topic_partition] = salvaged.files
            self.on_truncated_files()
        if held.damage:
            self.on_damage(held.topic_partition)

    def open_again(self, partition: TopicPartition) -> Log | None:
        """Retry opening a log that could not be opened at startup. Return None if there is no such log.

        Raises:
            StorageFailure: the log still cannot be opened, for lack of disk space or descriptors (`NoRoom`) or permanently.
        """
        if partition not in self._unopened:
            return None
        directory, found = self._unopened.get(partition)
        try:
            held = self._unopened.open(partition)
        except OSError as error:
            self.fail(directory, error)
            raise StorageFailure(f"the log of {partition} could not be opened: {error}") from error
        except NoRoom:
            if isinstance(found.obstacle, OSError):
                self.directories.note_shortage(directory, found.obstacle)
            raise
        self._unopened.forget(partition)
        if held is not None:
            self._adopt(directory, held)
            if held.recovery_point < found.recovery_point:
                run_in_place(self.checkpoints.write_lowered(directory, Checkpoint.RECOVERY_POINTS))
        return held

    def opening_failed(self, opening: DirectoryOpening, error: OSError) -> None:
        """Take the directory offline after a disk error while opening one of its logs."""
        self.fail(opening.directory, error)

    def get(self, partition: TopicPartition) -> Log | None:
        return self._logs.get(partition)

    @property
    def by_partition(self) -> Mapping[TopicPartition, Log]:
        return self._logs

    def __iter__(self) -> Iterator[Log]:
        return iter(list(self._logs.values()))

    def __len__(self) -> int:
        return len(self._logs)

    def directory_of(self, partition: TopicPartition) -> LogDirectory | None:
        return self._directory_of.get(partition)

    def logs_in(self, directory: LogDirectory) -> list[Log]:
        if directory.logs_count == len(self._logs):
            return list(self._logs.values())
        return [self._logs[partition] for partition, holder in self._directory_of.items() if holder is directory]

    def is_online(self, directory_id: Uuid) -> bool:
        """Whether the directory with this id belongs to this node and is online."""
        return self.directories.is_online(directory_id)

    @property
    def has_failed_directory(self) -> bool:
        """Whether any log directory is offline or unreadable, so that the node may have logs that it cannot see."""
        return self.directories.has_failed

    def create(self, partition: TopicPartition, topic_id: Uuid, configuration: LogConfiguration, directory_id: Uuid | None = None) -> Log:
        """Create an empty log in the directory with this id if it is online, otherwise in the uncordoned one with the fewest logs.

        If the partition `has_former_log`, this waits for the disk.

        Raises:
            StorageFailure: no directory is online, or the disk failed.
            NameTaken: another topic's log has this name in every candidate directory.
            NoRoom: no directory has space for the log; the call can be retried.
        """
        assert not self.holds(partition), f"a log of {partition} already exists"
        self.take_into_use()
        if self.has_former_log(partition):
            run_in_place(self.forget_former_logs())
        if self.has_former_log(partition):
            raise NoRoom(f"a former log of {partition} was just removed, and there is no disk space to record that")
        refusal = StorageFailure("every log directory is offline")
        for directory in self.directories.candidates(directory_id):
            try:
                created = self._create_in(directory, partition, topic_id, configuration)
            except (NoRoom, NameTaken) as error:
                refusal = error
                continue
            self._logs[partition] = created
            self._directory_of[partition] = directory
            directory.logs_count += 1
            self.journals[directory].attach(created)
            return created
        raise refusal

    def has_former_log(self, partition: TopicPartition) -> bool:
        """Whether a recovery could still bring back a removed log of the partition, or apply its offsets to a new one."""
        has_departure = any(self.journals[directory].has_departure(partition) for directory in self.directories.online())
        return has_departure or self.checkpoints.lists_former(partition)

    def forget_former_logs(self) -> DiskSteps:
        """Make the removal of all logs durable, unless the disk is full."""
        yield from self.checkpoints.forget_gone()
        for directory in self.directories.online():
            try:
                yield from self.journals[directory].sync_departures()
            except OSError as error:
                (self.directories.note_shortage if is_shortage(error) else self.fail)(directory, error)

    def _create_in(self, directory: LogDirectory, partition: TopicPartition, topic_id: Uuid, configuration: LogConfiguration) -> Log:
        location = self._location(directory, log_directory_name(partition), partition)
        try:
            return make_log(location, topic_id, configuration)
        except OSError as error:
            if is_shortage(error):
                self.directories.note_shortage(directory, error)
                raise shortage(partition, directory.path, error) from error
            self.fail(directory, error)
            raise StorageFailure(f"the log of {partition} could not be created in {directory.path}: {error}") from error

    def delete_async(self, partition: TopicPartition) -> None:
        """Delete a log. Its directory is renamed now and removed after `file.delete.delay.ms`.

        Raises:
            StorageFailure: the rename failed.
        """
        self._dismiss(partition, DELETE_DIRECTORY_SUFFIX)

    def set_aside(self, partition: TopicPartition) -> None:
        """Remove a stray log from service. Its directory is renamed, and kept unless the metadata log has deleted the topic.

        Raises:
            StorageFailure: the rename failed.
        """
        self._dismiss(partition, self._suffix_for(self._logs[partition].topic_id))

    def copy_to(self, directory: LogDirectory, partition: TopicPartition) -> LogCopy:
        """Start an empty copy of the log in another log directory."""
        name = leaving_directory_name(partition, FUTURE_DIRECTORY_SUFFIX, self._rng)
        return LogCopy(self._filesystem, self._logs[partition].directory, f"{directory.path}/{name}")

    def go_on_in(self, directory: LogDirectory, partition: TopicPartition, copy: LogCopy) -> None:
        """Finish the nearly complete `copy` and switch the log to it. This blocks on the disks.

        A crash between the two renames leaves two logs for the partition. As in Apache Kafka, the next start then fails and reports both.

        Raises:
            StorageFailure: the log is not accepting writes, and is not moved.
            OSError: a disk failed, and the log is not moved.
        """
        held, former = self._logs[partition], self._directory_of[partition]
        # A write that a thread has started goes to the old file, so it must finish before the last bytes are copied.
        held.write_staged()
        held.leader_epochs.write_changes()
        flush = held.begin_flush()
        copy.catch_up(held.size_by_segment())
        self.checkpoints.write_before_move(directory, held)
        path = f"{directory.path}/{log_directory_name(partition)}"
        self._filesystem.rename(copy.target, path)
        self._filesystem.fsync_directory(directory.path)
        left_behind = held.directory
        held.release_files()
        held.moved_to(path)
        held.location.disk = self._listeners[directory]
        if flush is not None:
            held.end_flush(flush)
        self._directory_of[partition] = directory
        directory.logs_count += 1
        former.logs_count -= 1
        self.journals[former].detach(held)
        self.journals[directory].attach(held)
        leaving = f"{former.path}/{leaving_directory_name(partition, DELETE_DIRECTORY_SUFFIX, self._rng)}"
        try:
            # Otherwise recovery could recreate the log in its former directory.
            run_in_place(self.journals[former].sync_departures())
            self._filesystem.rename(left_behind, leaving)
            self._filesystem.fsync_directory(former.path)
        except OSError as error:
            self.fail(former, error)
            return
        self._delete_later(leaving, held.configuration)

    def _suffix_for(self, topic_id: Uuid | None) -> str:
        """The suffix for a stray log's directory."""
        is_deleted = topic_id is not None and self.was_topic_deleted(topic_id)
        return DELETE_DIRECTORY_SUFFIX if is_deleted else STRAY_DIRECTORY_SUFFIX

    def _delete_later(self, path: str, configuration: LogConfiguration) -> None:
        if deleted_topic_in(path.rpartition("/")[2]) is not None:
            self.deletions.add_directory(path, self._clock.monotonic_ms() + configuration.file_delete_delay_ms)

    def logs_to_flush(self) -> list[Log]:
        """The logs that have rolled a segment which is not durable yet (`Log.begin_flush(log.segments.active.base_offset)`)."""
        if not self._may_have_unflushed:
            return []
        unflushed = [held for held in self._logs.values() if held.has_unflushed_segments]
        self._may_have_unflushed = bool(unflushed)
        return [held for held in unflushed if not held.is_offline]

    def _note_new_segment(self) -> None:
        self._may_have_unflushed = True

    def _write_did_not_fit(self, directory: LogDirectory, error: OSError, accept_again: Callable[[], None]) -> bool:
        self.directories.note_shortage(directory, error)
        return self.on_shortage(accept_again)

    def remove_expired_producers(self, now_ms: int) -> None:
        for held in self._logs.values():
            # The setting may have changed since the log was opened.
            held.producers.expiration_ms = self.producer_id_expiration_ms
            held.producers.remove_expired(now_ms)

    def close(self, broker_epoch: int = NO_BROKER_EPOCH) -> None:
        """Flush and close every log, write the checkpoints, mark the directories clean and release their locks.

        A directory that was never taken into use is left unchanged. A directory with an error is not marked clean.
        """
        closing = self.begin_closing()
        for directory, held in closing.logs.items():
            closing.close_some(directory, held)
        closing.finish(broker_epoch)

    def begin_closing(self) -> LogClosing:
        """Start a shutdown whose steps the caller runs."""
        # The node has stopped serving, so there are no listeners to notify.
        self.on_directory_failure = _ignore
        self.on_shortage = _never_refuse
        logs = {directory: self.logs_in(directory) for directory in self.directories.online()} if self._is_in_use else {}
        return LogClosing(self._filesystem, self.directories, self.checkpoints, logs, self.journals, self.fail)

    def release(self) -> None:
        """Release the directory locks."""
        self.directories.release()

    def _dismiss(self, partition: TopicPartition, suffix: str) -> None:
        name = leaving_directory_name(partition, suffix, self._rng)
        if partition in self._unopened:
            directory, found = self._unopened.get(partition)
            try:
                if self._unopened.rename(partition, name):
                    self._delete_later(f"{directory.path}/{name}", found.configuration)
                    self.journals[directory].drop_unreplayed(partition)
            except OSError as error:
                self.fail(directory, error)
                raise StorageFailure(f"the log of {partition} could not be renamed: {error}") from error
            return
        held = self._logs[partition]
        directory = self._directory_of[partition]
        if not directory.is_online:
            # An offline directory cannot be modified. The log becomes a stray when the directory comes back.
            self._forget(partition)
            return
        try:
            held.rename_directory(f"{directory.path}/{name}")
        except OSError as error:
            message = f"the log of {partition} could not be renamed: {error}"
            if is_shortage(error):
                self.directories.note_shortage(directory, error)
                raise NoRoom(message) from error
            self.fail(directory, error)
            raise StorageFailure(message) from error
        finally:
            held.go_offline()
        held.release_files()
        self.journals[directory].detach(held)
        self._forget(partition)
        self._delete_later(held.directory, held.configuration)

    def holds(self, partition: TopicPartition) -> bool:
        """Whether the partition has a log, including one that could not be opened."""
        return partition in self._logs or partition in self._unopened

    def _forget(self, partition: TopicPartition) -> None:
        del self._logs[partition]
        self._directory_of.pop(partition).logs_count -= 1
        self.checkpoints.note_gone(partition)

    def _location(self, directory: LogDirectory, name: str, partition: TopicPartition) -> LogLocation:
        path = f"{directory.path}/{name}"
        listener = self._listeners[directory]
        return LogLocation(
            self._open_files,
            path,
            partition,
            self._clock,
            self._rng,
            self.deletions,
            self.producer_id_expiration_ms,
            listener,
            self.is_repairable,
        )

    def _listener_of(self, directory: LogDirectory) -> DiskListener:
        return DiskListener(
            on_failure=partial(self.fail, directory),
            on_shortage=partial(self._write_did_not_fit, directory),
            on_room=directory.note_write,
            on_flushed_cut=partial(self._write_points_in_logs, directory),
            on_start_lowered=lambda: self.checkpoints.write_lowered(directory, Checkpoint.LOG_STARTS),
            require_checkpoints=lambda: self.checkpoints.require_current(directory),
            on_new_segment=self._note_new_segment,
            on_flushed=lambda time_ms: self.on_flushed(time_ms),
            on_suspect=lambda partition, offset: self.on_suspect(partition, offset),
            on_damage=lambda partition: self.on_damage(partition),
            on_steps_ended=lambda partition, failure: self.on_steps_ended(partition, failure),
            health=directory.health,
            space=directory.space,
        )

    def _write_points_in_logs(self, directory: LogDirectory) -> DiskSteps:
        self._may_have_unflushed = True
        return self.checkpoints.write_lowered(directory, Checkpoint.RECOVERY_POINTS, Checkpoint.FIRST_DIRTY_OFFSETS)

    def fail(self, directory: LogDirectory, error: OSError) -> None:
        """Take the directory and all its logs offline after a disk error."""
        if directory.failure is not None:
            return
        directory.failure = error
        log.error("log directory is offline", extra={"directory": directory.path, "reason": str(error)})
        for held in self.logs_in(directory):
            held.go_offline()
        self.on_directory_failure(directory)


def _no_topic(name: str) -> Uuid | None:
    return None


def _everything(partition: TopicPartition) -> bool:
    return True


def _nothing_deleted(topic_id: Uuid) -> bool:
    return False


def _ignore(*_: object) -> None:
    return


def _never_refuse(accept_again: Callable[[], None]) -> bool:
    return False
