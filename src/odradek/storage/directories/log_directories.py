"""All logs of one node, over all of its log directories (`LogManager.scala`).

New logs go to the directory with the fewest. A directory whose disk fails goes offline with all its logs; the others serve on. One whose
disk is full stays: what needs room is refused or tried again later, everything else goes on, and that is said once. The cadence of
checkpoints, flushes and removals is the driver's: it calls `checkpoints.begin`, `logs_to_flush` and `deletions.remove_due` when their time
has come.

Invariants: a partition has at most one live log; a directory is marked clean only after every log in it has been closed and made durable.
"""

from __future__ import annotations

import logging
import random
from collections.abc import Callable, Iterator, Sequence
from functools import partial

from odradek.base.clock import Clock
from odradek.base.errors import StorageFailure
from odradek.base.identifiers import TopicPartition, Uuid
from odradek.config.topic.log_configuration import LogConfiguration
from odradek.storage.directories.checkpoints import Checkpoint, Checkpoints
from odradek.storage.directories.clean_shutdown import NO_BROKER_EPOCH
from odradek.storage.directories.directory_set import DirectorySet
from odradek.storage.directories.log_copy import LogCopy
from odradek.storage.directories.log_directory import LogDirectory
from odradek.storage.directories.log_removal import deleted_topic_in
from odradek.storage.directories.opening import OpenedDirectories, open_directories
from odradek.storage.errors import NameTaken, NoRoom, is_shortage, shortage
from odradek.storage.files.delayed_deletions import DelayedDeletions
from odradek.storage.files.filesystem import FileSystem
from odradek.storage.files.names import (
    DELETE_DIRECTORY_SUFFIX,
    FUTURE_DIRECTORY_SUFFIX,
    STRAY_DIRECTORY_SUFFIX,
    leaving_directory_name,
    log_directory_name,
)
from odradek.storage.files.open_files import OPEN_FILES_MAX, OpenFiles
from odradek.storage.log.creation import make_log
from odradek.storage.log.location import DiskListener, LogLocation
from odradek.storage.log.log import Log
from odradek.storage.producers.states import PRODUCER_ID_EXPIRATION_MS_DEFAULT
from odradek.storage.recovery.closed_logs import line_of, read_closed_logs, write_closed_logs
from odradek.storage.recovery.found_logs import Copy, find_strays, settle_doubles
from odradek.storage.recovery.tasks import DirectoryOpening, LogToOpen, OpeningControl, look_at
from odradek.storage.recovery.unopened_logs import UnopenedLogs

log = logging.getLogger("odradek.storage.log_directories")


class LogDirectories:
    """The log directories of a node and every log in them."""

    __slots__ = (
        "_clock",
        "_closed",
        "_directory_of",
        "_filesystem",
        "_is_in_use",
        "_listeners",
        "_logs",
        "_open_files",
        "_rng",
        "_unopened",
        "checkpoints",
        "cluster_id",
        "deletions",
        "directories",
        "is_wanted",
        "on_directory_failure",
        "on_shortage",
        "producer_id_expiration_ms",
        "topic_id_of",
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
        # Lines for the next start, by directory.
        self._closed: dict[str, list[bytes]] = {}
        self._unopened = UnopenedLogs()
        self.cluster_id = opened.cluster_id
        self.directories = DirectorySet(opened, clock)
        self._listeners = {directory: self._listener_of(directory) for directory in self.directories}
        self.checkpoints = Checkpoints(self.directories, self.logs_in, self._fail)
        self.deletions = DelayedDeletions(filesystem)
        self.producer_id_expiration_ms = PRODUCER_ID_EXPIRATION_MS_DEFAULT
        # The id of the topic that has a name now, None if none has; asked when logs are opened.
        self.topic_id_of: Callable[[str], Uuid | None] = _no_topic
        # Whether the cluster has a partition here. The log of another one is not opened, which could cut off what looks damaged.
        self.is_wanted: Callable[[TopicPartition], bool] = _everything
        # Whether the metadata log has deleted the topic with an id: only then its logs may be removed.
        self.was_topic_deleted: Callable[[Uuid], bool] = _nothing_deleted
        # Hears when a directory goes offline, its logs already being so.
        self.on_directory_failure: Callable[[LogDirectory], None] = _ignore
        # Hears of every write that did not fit (`DiskListener.on_shortage`).
        self.on_shortage: Callable[[Callable[[], None]], bool] = _never_refuse

    @property
    def filesystem(self) -> FileSystem:
        """The disks on which the directories lie."""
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
    ) -> LogDirectories:
        """Lock the directories and make sure that they are this node's. No log is opened yet.

        `metadata_path` is the directory of the node's metadata log, which may be one of `paths` or lie apart.

        Raises:
            StartRefused: one is not formatted, belongs to another cluster or node, is in use, or none can be read; or the metadata log
                lies elsewhere.
        """
        opened = open_directories(filesystem, paths, clock, rng, node_id=node_id, cluster_id=cluster_id, metadata_path=metadata_path)
        return cls(filesystem, opened, clock, rng, open_files_max=open_files_max)

    def take_into_use(self) -> None:
        """Before any log is opened, the quorum's too: from now on a stop without `close` is a crash."""
        if not self._is_in_use:
            self._is_in_use = True
            for directory in self.directories.online_with_metadata():
                try:
                    directory.take_into_use()
                except OSError as error:
                    # Full or broken: with the mark of a clean stop still in it, the next start would not look for what a crash has torn.
                    self._fail(directory, error)

    def open_existing(self, configuration_of: Callable[[str], LogConfiguration]) -> None:
        """Open every log that is there, with the settings of its topic; what waits for its removal goes on waiting.

        Waits until all is done. A node opens them in threads (`broker.logs.opener`), in the same pieces.

        Raises:
            StartRefused: two directories hold the same partition.
        """
        control = OpeningControl()
        for opening in self.begin_opening(configuration_of):
            try:
                for portion in opening.portions():
                    look_at(portion, control)
                for waiting in opening.plan():
                    waiting.open_alone(control)
            except OSError as error:
                self.opening_failed(opening, error)
            self.take_in(opening, opening.logs)

    def begin_opening(self, configuration_of: Callable[[str], LogConfiguration]) -> list[DirectoryOpening]:
        """What is to be opened, by directory; what waits for its removal goes on waiting. `take_in` is due for what was opened then.

        Raises:
            StartRefused: two directories hold the same partition.
        """
        self.take_into_use()
        openings: list[DirectoryOpening] = []
        for directory in self.directories.online():
            opening = DirectoryOpening(directory)
            try:
                directory.note_use()
                self._find_logs_in(opening, configuration_of)
                for stray in find_strays(self._filesystem, opening, self.is_wanted):
                    self._set_copy_aside(stray)
                    self.checkpoints.note_gone(stray.found.topic_partition)
            except OSError as error:
                self._fail(directory, error)
                continue
            openings.append(opening)
        settle_doubles(self._filesystem, openings, self.topic_id_of, self._set_copy_aside)
        return openings

    def _set_copy_aside(self, copy: Copy) -> None:
        name = leaving_directory_name(copy.found.topic_partition, self._suffix_for(copy.topic_id), self._rng)
        path = f"{copy.opening.directory.path}/{name}"
        log.warning("log belongs to no partition of the cluster and is set aside", extra={"directory": copy.directory, "renamed_to": path})
        self._filesystem.rename(copy.directory, path)
        self._delete_later(path, copy.found.configuration)
        copy.opening.logs.remove(copy.found)

    def take_in(self, opening: DirectoryOpening, logs: Sequence[LogToOpen]) -> int:
        """Whichever of these logs of the opening are open belong to the node now; how many have been dealt with.

        One that could not be opened is remembered, so that none is made in its place.
        """
        directory = opening.directory
        settled_count = 0
        for found in logs:
            if found.log is not None:
                self._adopt(directory, found.log)
            elif found.obstacle is not None:
                self._unopened.add(directory, found)
                log.error("log cannot be opened", extra={"directory": found.location.directory, "reason": str(found.obstacle)})
            elif found.is_foreign:
                log.warning(
                    "directory has the name of a log and holds none: it is left alone", extra={"directory": found.location.directory}
                )
            else:
                continue
            settled_count += 1
        return settled_count

    def _adopt(self, directory: LogDirectory, held: Log) -> None:
        held.settle_in(self._open_files, self._rng, self.deletions)
        self._logs[held.topic_partition] = held
        self._directory_of[held.topic_partition] = directory
        directory.logs_count += 1
        if not directory.is_online:
            held.go_offline()

    def open_again(self, partition: TopicPartition) -> Log | None:
        """The log that is there but could not be opened when the node started: try again. None if there is no such log.

        Raises:
            StorageFailure: it still cannot be opened; for want of room or descriptors (`NoRoom`), or for good.
        """
        if partition not in self._unopened:
            return None
        directory, found = self._unopened.get(partition)
        try:
            held = self._unopened.open(partition)
        except OSError as error:
            self._fail(directory, error)
            raise StorageFailure(f"the log of {partition} could not be opened: {error}") from error
        except NoRoom:
            if isinstance(found.obstacle, OSError):
                self.directories.note_shortage(directory, found.obstacle)
            raise
        self._unopened.forget(partition)
        if held is not None:
            self._adopt(directory, held)
        return held

    def opening_failed(self, opening: DirectoryOpening, error: OSError) -> None:
        """The disk failed while a log of the opening was opened."""
        self._fail(opening.directory, error)

    def get(self, partition: TopicPartition) -> Log | None:
        return self._logs.get(partition)

    def __iter__(self) -> Iterator[Log]:
        return iter(list(self._logs.values()))

    def __len__(self) -> int:
        return len(self._logs)

    def directory_of(self, partition: TopicPartition) -> LogDirectory | None:
        return self._directory_of.get(partition)

    def logs_in(self, directory: LogDirectory) -> list[Log]:
        return [self._logs[partition] for partition, holder in self._directory_of.items() if holder is directory]

    def is_online(self, directory_id: Uuid) -> bool:
        """Whether the directory with this id is one of the node's and works."""
        return self.directories.is_online(directory_id)

    @property
    def has_failed_directory(self) -> bool:
        """Whether logs of this node may lie where it cannot look."""
        return self.directories.has_failed

    def create(self, partition: TopicPartition, topic_id: Uuid, configuration: LogConfiguration, directory_id: Uuid | None = None) -> Log:
        """A new, empty log: in the directory with this id if it works, else in the one with the fewest that is not cordoned.

        Raises:
            StorageFailure: no directory is left, or the disk refused.
            NameTaken: the log of another topic lies under that name wherever it may go.
            NoRoom: there is no room for it in any directory; it can be tried again.
        """
        assert not self.holds(partition), f"there is a log of {partition} already"
        self.take_into_use()
        self.checkpoints.forget_former(partition)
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
            return created
        raise refusal

    def _create_in(self, directory: LogDirectory, partition: TopicPartition, topic_id: Uuid, configuration: LogConfiguration) -> Log:
        location = self._location(directory, log_directory_name(partition), partition)
        try:
            return make_log(location, topic_id, configuration)
        except OSError as error:
            if is_shortage(error):
                self.directories.note_shortage(directory, error)
                raise shortage(partition, directory.path, error) from error
            self._fail(directory, error)
            raise StorageFailure(f"the log of {partition} could not be made in {directory.path}: {error}") from error

    def delete_async(self, partition: TopicPartition) -> None:
        """Take a log away; its directory gets another name now and is removed after `file.delete.delay.ms`.

        Raises:
            StorageFailure: the disk refused.
        """
        self._dismiss(partition, DELETE_DIRECTORY_SUFFIX)

    def set_aside(self, partition: TopicPartition) -> None:
        """Take away a log that the metadata do not name: its directory is renamed and kept, unless they have deleted its topic.

        Raises:
            StorageFailure: the disk refused.
        """
        self._dismiss(partition, self._suffix_for(self._logs[partition].topic_id))

    def copy_to(self, directory: LogDirectory, partition: TopicPartition) -> LogCopy:
        """A copy of the log in another directory of the node, with nothing in it yet."""
        name = leaving_directory_name(partition, FUTURE_DIRECTORY_SUFFIX, self._rng)
        return LogCopy(self._filesystem, self._logs[partition].directory, f"{directory.path}/{name}")

    def go_on_in(self, directory: LogDirectory, partition: TopicPartition, copy: LogCopy) -> None:
        """Let the log live in another directory of the node from now on, where `copy` has nearly all of it; waits for the disks.

        A crash between the two new names leaves two logs of the partition; the next start refuses and names both, as with Apache Kafka.

        Raises:
            StorageFailure: the log takes nothing now, and stays where it is.
            OSError: a disk refused, and the log stays where it is.
        """
        held, former = self._logs[partition], self._directory_of[partition]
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
        leaving = f"{former.path}/{leaving_directory_name(partition, DELETE_DIRECTORY_SUFFIX, self._rng)}"
        try:
            self._filesystem.rename(left_behind, leaving)
            self._filesystem.fsync_directory(former.path)
        except OSError as error:
            self._fail(former, error)
            return
        self._delete_later(leaving, held.configuration)

    def _suffix_for(self, topic_id: Uuid | None) -> str:
        """How the name of a stray log's directory ends from now on."""
        is_deleted = topic_id is not None and self.was_topic_deleted(topic_id)
        return DELETE_DIRECTORY_SUFFIX if is_deleted else STRAY_DIRECTORY_SUFFIX

    def _delete_later(self, path: str, configuration: LogConfiguration) -> None:
        if deleted_topic_in(path.rpartition("/")[2]) is not None:
            self.deletions.add_directory(path, self._clock.monotonic_ms() + configuration.file_delete_delay_ms)

    def logs_to_flush(self) -> list[Log]:
        """The logs that have rolled a segment which is not durable yet (`Log.begin_flush(log.segments.active.base_offset)`)."""
        return [held for held in self._logs.values() if held.has_unflushed_segments and not held.is_offline]

    def _write_did_not_fit(self, directory: LogDirectory, error: OSError, accept_again: Callable[[], None]) -> bool:
        self.directories.note_shortage(directory, error)
        return self.on_shortage(accept_again)

    def remove_expired_producers(self, now_ms: int) -> None:
        for held in self._logs.values():
            # It may have changed since the log was opened.
            held.producers.expiration_ms = self.producer_id_expiration_ms
            held.producers.remove_expired(now_ms)

    def close(self, broker_epoch: int = NO_BROKER_EPOCH) -> None:
        """Flush and close every log, write the checkpoints, mark the directories clean and let go of them.

        A directory that was never taken into use stays as it was found. One with an error stays unmarked.
        """
        for directory, held in self.begin_closing():
            self.close_some(directory, held)
        self.end_closing(broker_epoch)

    def begin_closing(self) -> list[tuple[LogDirectory, list[Log]]]:
        """What `close` closes. It may be closed in portions, and several of them at once in threads (`close_some`); then `end_closing`."""
        if not self._is_in_use:
            return []
        # Nobody serves any more who would have to hear of it.
        self.on_directory_failure = _ignore
        self.on_shortage = _never_refuse
        return [(directory, self.logs_in(directory)) for directory in self.directories.online()]

    def close_some(self, directory: LogDirectory, logs: Sequence[Log]) -> None:
        """Close some of the logs in `directory`, until one cannot be closed; then the next start has to look at all of them."""
        for held in logs:
            if not directory.is_in_order or not directory.is_online:
                return
            try:
                held.close()
                line = line_of(held.location, held.parts()) if held.hole_offset is None else None
                if line is not None:
                    self._closed.setdefault(directory.path, []).append(line)
            except (OSError, StorageFailure) as error:
                directory.is_in_order = False
                log.error("log could not be closed", extra={"partition": str(held.topic_partition), "reason": str(error)})

    def end_closing(self, broker_epoch: int) -> None:
        """All that could be closed is closed: write the checkpoints, mark what is in order, and let go of the directories."""
        if self._is_in_use:
            for checkpoint in Checkpoint:
                self.checkpoints.write(checkpoint)
            for directory in self.directories.online():
                try:
                    write_closed_logs(self._filesystem, directory.path, self._closed.get(directory.path, ()))
                    # Only recovery finds a gap again, so a directory with an unresolved one is not marked clean.
                    if directory.is_in_order and all(held.hole_offset is None for held in self.logs_in(directory)):
                        directory.mark_clean(broker_epoch)
                except OSError as error:
                    (self.directories.note_shortage if is_shortage(error) else self._fail)(directory, error)
        self.release()

    def release(self) -> None:
        """Let others have the directories."""
        self.directories.release()

    def _find_logs_in(self, opening: DirectoryOpening, configuration_of: Callable[[str], LogConfiguration]) -> None:
        directory = opening.directory
        recovery_points = directory.recovery_points()
        log_start_offsets = directory.log_start_offsets()
        high_watermarks = directory.high_watermarks()
        first_dirty_offsets = directory.first_dirty_offsets()
        closed = read_closed_logs(self._filesystem, directory.path)
        configuration_by_topic: dict[str, LogConfiguration] = {}
        found: set[TopicPartition] = set()
        for name, partition in directory.log_names():
            configuration = configuration_by_topic.get(partition.topic)
            if configuration is None:
                configuration = configuration_by_topic[partition.topic] = configuration_of(partition.topic)
            found.add(partition)
            opening.logs.append(
                LogToOpen(
                    location=self._location(directory, name, partition),
                    configuration=configuration,
                    recovery_point=recovery_points.get(partition, 0),
                    log_start_offset=log_start_offsets.get(partition, 0),
                    high_watermark=high_watermarks.get(partition, 0),
                    first_dirty_offset=first_dirty_offsets.get(partition),
                    was_clean=directory.was_clean,
                    rng_seed=self._rng.getrandbits(32) if configuration.segment_jitter_ms > 0 else 0,
                    closed=closed.get(name),
                )
            )
        self.checkpoints.note_found(Checkpoint.RECOVERY_POINTS, recovery_points, found)
        self.checkpoints.note_found(Checkpoint.LOG_STARTS, log_start_offsets, found)
        self.checkpoints.note_found(Checkpoint.HIGH_WATERMARKS, high_watermarks, found)
        self.checkpoints.note_found(Checkpoint.FIRST_DIRTY_OFFSETS, first_dirty_offsets, found)
        for name, topic in directory.deleted_names():
            self._delete_later(f"{directory.path}/{name}", configuration_of(topic))

    def _dismiss(self, partition: TopicPartition, suffix: str) -> None:
        name = leaving_directory_name(partition, suffix, self._rng)
        if partition in self._unopened:
            directory, found = self._unopened.get(partition)
            try:
                if self._unopened.rename(partition, name):
                    self._delete_later(f"{directory.path}/{name}", found.configuration)
            except OSError as error:
                self._fail(directory, error)
                raise StorageFailure(f"the log of {partition} could not be renamed: {error}") from error
            return
        held = self._logs[partition]
        directory = self._directory_of[partition]
        if not directory.is_online:
            # It cannot be touched now; when the directory comes back, the log in it is a stray.
            self._forget(partition)
            return
        try:
            held.rename_directory(f"{directory.path}/{name}")
        except OSError as error:
            message = f"the log of {partition} could not be renamed: {error}"
            if is_shortage(error):
                self.directories.note_shortage(directory, error)
                raise NoRoom(message) from error
            self._fail(directory, error)
            raise StorageFailure(message) from error
        finally:
            held.go_offline()
        held.release_files()
        self._forget(partition)
        self._delete_later(held.directory, held.configuration)

    def holds(self, partition: TopicPartition) -> bool:
        """Whether there is a log of it, be it one that cannot be opened."""
        return partition in self._logs or partition in self._unopened

    def _forget(self, partition: TopicPartition) -> None:
        del self._logs[partition]
        self._directory_of.pop(partition).logs_count -= 1
        self.checkpoints.note_gone(partition)

    def _location(self, directory: LogDirectory, name: str, partition: TopicPartition) -> LogLocation:
        path = f"{directory.path}/{name}"
        listener = self._listeners[directory]
        return LogLocation(
            self._open_files, path, partition, self._clock, self._rng, self.deletions, self.producer_id_expiration_ms, listener
        )

    def _listener_of(self, directory: LogDirectory) -> DiskListener:
        return DiskListener(
            on_failure=partial(self._fail, directory),
            on_shortage=partial(self._write_did_not_fit, directory),
            on_room=directory.note_write,
            on_flushed_cut=self._write_points_in_logs,
        )

    def _write_points_in_logs(self) -> None:
        self.checkpoints.write(Checkpoint.RECOVERY_POINTS)
        self.checkpoints.write(Checkpoint.FIRST_DIRTY_OFFSETS)

    def _fail(self, directory: LogDirectory, error: OSError) -> None:
        """An error of the disk: the directory and all its logs are offline."""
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


def _ignore(directory: LogDirectory) -> None:
    return


def _never_refuse(accept_again: Callable[[], None]) -> bool:
    return False
