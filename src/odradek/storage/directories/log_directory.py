"""One entry of `log.dirs`: its identity, lock, clean shutdown marker and checkpoints.

Opening a directory only takes the lock and reads the identity. `take_into_use` removes the clean shutdown marker, after which a crash
triggers recovery at the next start.

As in Kafka, an unreadable checkpoint is treated as empty. A lost recovery point costs a scan, a lost log start offset exposes deleted
records again, a lost high watermark is recomputed, and a lost first dirty offset costs a compaction.
"""

from __future__ import annotations

import logging
import threading
from array import array
from collections.abc import Mapping, Sequence
from operator import itemgetter
from typing import NamedTuple, final

from odradek.base.errors import StartRefused
from odradek.base.identifiers import METADATA_TOPIC_NAME, TopicPartition, Uuid
from odradek.storage.directories.clean_shutdown import has_clean_shutdown, read_broker_epoch, remove_clean_shutdown, write_clean_shutdown
from odradek.storage.directories.log_removal import deleted_topic_in
from odradek.storage.directories.meta_properties import META_PROPERTIES, MetaProperties, read_meta_properties
from odradek.storage.errors import CorruptCheckpoint, room_can_wait
from odradek.storage.files.checkpoint_file import (
    CLEANER_OFFSET_CHECKPOINT,
    FIRST_SEGMENT_CHECKPOINT,
    LOG_START_OFFSET_CHECKPOINT,
    RECOVERY_POINT_CHECKPOINT,
    REPLICATION_OFFSET_CHECKPOINT,
    TIMESTAMP_CHECKPOINT,
    read_offset_checkpoint,
    write_offset_checkpoint,
)
from odradek.storage.files.disk_health import DiskHealth
from odradek.storage.files.disk_space import DiskSpace
from odradek.storage.files.failure_streak import FailureStreak
from odradek.storage.files.filesystem import FileLock, FileSystem
from odradek.storage.files.names import parse_log_directory_name

LOCK_FILE = ".lock"
# Earlier releases left this marker to skip checksums during recovery. It is ignored and removed.
OBSOLETE_BOOT_MARKER = "odradek-checked-boot"
# A disk is no longer full after accepting writes for this long without a failure. A full disk can still accept small writes.
SHORTAGE_OVER_AFTER_MS = 5_000
# An unchanged checkpoint is only synced, which still reveals a failed disk. After this many times it is written again.
UNCHANGED_CHECKPOINTS_MAX = 60

log = logging.getLogger(__name__)
LOCK_POLL_S = 0.05


class _Written(NamedTuple):
    """The content of a durable checkpoint, and how often it has not been written since."""

    partitions: list[TopicPartition]
    offsets: array[int]
    skipped_count: int


@final
class LogDirectory:
    """One log directory. `failure` is the disk error that took it offline."""

    __slots__ = (
        "_filesystem",
        "_has_shortage",
        "_has_written_since",
        "_lock",
        "_shortage_ms",
        "_writing",
        "_written",
        "_written_numbers",
        "failure",
        "health",
        "is_in_order",
        "logs_count",
        "meta",
        "path",
        "previous_broker_epoch",
        "space",
        "was_clean",
        "write_failures",
    )

    def __init__(self, filesystem: FileSystem, path: str, lock: FileLock, meta: MetaProperties) -> None:
        self._filesystem = filesystem
        self._lock = lock
        self._writing = threading.Lock()
        self._written_numbers: dict[str, int] = {}
        self._written: dict[str, _Written] = {}
        self.path = path
        self.meta = meta
        self.failure: OSError | None = None
        # Whether the disk is out of space, the time of the latest error, and whether a write has succeeded since.
        # The error itself is not kept: its traceback would keep the segment open, so deleting the segment would free no space.
        self._has_shortage = False
        self._shortage_ms = 0
        self._has_written_since = False
        # False once something prevents the directory from being marked clean at shutdown.
        self.is_in_order = True
        self.health: DiskHealth | None = None
        self.space = DiskSpace(filesystem, path)
        self.write_failures = FailureStreak()
        self.logs_count = 0
        self.was_clean = has_clean_shutdown(filesystem, path)
        self.previous_broker_epoch = read_broker_epoch(filesystem, path)

    @classmethod
    def open(cls, filesystem: FileSystem, path: str) -> LogDirectory:
        """Lock a formatted directory and read its identity.

        Raises:
            StartRefused: the directory is not formatted, its identity cannot be read, or another node holds the lock.
            OSError: the disk failed.
        """
        try:
            meta = read_meta_properties(filesystem, path)
        except OSError as error:
            error.filename = f"{path}/{META_PROPERTIES}"
            raise
        if meta is None:
            raise StartRefused(
                f"{path} has no {META_PROPERTIES}: format it first (odradek storage format). "
                "If it had data, do not format it: its disk is not mounted, or log.dirs is wrong"
            )
        lock = filesystem.lock(f"{path}/{LOCK_FILE}")
        if lock is None:
            raise StartRefused(f"{path} is in use by another node: its {LOCK_FILE} is held; stop that node, or use another directory")
        return cls(filesystem, path, lock, meta)

    def note_shortage(self, error: OSError, now_ms: int) -> None:
        """Record an out-of-space error. It is logged once per shortage."""
        self.write_failures.note(now_ms)
        self._shortage_ms = now_ms
        self._has_written_since = False
        if not self._has_shortage:
            self._has_shortage = True
            log.error(
                "log directory is out of disk space: writes that do not fit are rejected",
                extra={"directory": self.path, "reason": str(error)},
            )

    def note_write(self) -> None:
        """Record the first successful write after an out-of-space error."""
        self._has_written_since = True

    def has_room(self, now_ms: int) -> bool:
        """Whether the reserve is free, and no write has run out of disk space recently."""
        if self._has_shortage and self._has_written_since and now_ms - self._shortage_ms >= SHORTAGE_OVER_AFTER_MS:
            self._has_shortage = False
            log.info("log directory has disk space again", extra={"directory": self.path})
        return not self._has_shortage and not self.space.is_full

    @property
    def is_online(self) -> bool:
        return self.failure is None

    @property
    def is_crawling(self) -> bool:
        return self.health is not None and self.health.is_crawling

    @property
    def directory_id(self) -> Uuid | None:
        return self.meta.directory_id

    def take_into_use(self) -> None:
        """Remove the clean shutdown marker, so that stopping without `close` counts as a crash."""
        remove_clean_shutdown(self._filesystem, self.path)
        marker = f"{self.path}/{OBSOLETE_BOOT_MARKER}"
        if self._filesystem.exists(marker):
            self._filesystem.unlink(marker)

    def note_use(self) -> None:
        """Create the recovery point checkpoint if it is missing, as Apache Kafka does.

        Later starts treat it as evidence that a metadata log exists (`metadata_location`), so the metadata log must already be on disk.
        """
        path = f"{self.path}/{RECOVERY_POINT_CHECKPOINT}"
        if not self._filesystem.exists(path):
            with room_can_wait():
                self._filesystem.open(path, create=True)

    def release(self) -> None:
        """Release the directory lock."""
        self._lock.release()

    def coverable(self, directories: Sequence[str]) -> set[str]:
        """Those of the logs' `directories` that `sync_all` makes durable."""
        return self._lock.coverable(directories)

    def sync_all(self) -> None:
        """Make the directory's whole file system durable.

        Raises:
            OSError: a write to the file system has failed since this directory was opened.
        """
        self._lock.sync_all()

    def mark_clean(self, broker_epoch: int) -> None:
        """Write the clean shutdown marker. Everything in the directory must be closed and durable."""
        write_clean_shutdown(self._filesystem, self.path, broker_epoch)

    def log_names(self) -> list[tuple[str, TopicPartition]]:
        """The directories of live logs, except the metadata log, sorted by topic and partition."""
        found = []
        for name in self._filesystem.list_directories(self.path):
            partition = parse_log_directory_name(name)
            if partition is not None and partition.topic != METADATA_TOPIC_NAME:
                found.append((name, partition))
        return sorted(found, key=itemgetter(1))

    def deleted_names(self) -> list[tuple[str, str]]:
        """The directories of logs that are pending deletion, each with its possibly truncated topic name."""
        names = self._filesystem.list_directories(self.path)
        return [(name, topic) for name in names if (topic := deleted_topic_in(name)) is not None]

    def recovery_points(self) -> dict[TopicPartition, int]:
        return self._read(RECOVERY_POINT_CHECKPOINT)

    def log_start_offsets(self) -> dict[TopicPartition, int]:
        return self._read(LOG_START_OFFSET_CHECKPOINT)

    def first_segment_offsets(self) -> dict[TopicPartition, int]:
        return self._read(FIRST_SEGMENT_CHECKPOINT)

    def high_watermarks(self) -> dict[TopicPartition, int]:
        return self._read(REPLICATION_OFFSET_CHECKPOINT)

    def first_dirty_offsets(self) -> dict[TopicPartition, int]:
        return self._read(CLEANER_OFFSET_CHECKPOINT)

    def unchecked_offsets(self) -> dict[TopicPartition, int]:
        return self._read(TIMESTAMP_CHECKPOINT)

    def write_checkpoint(self, name: str, number: int, offsets: Mapping[TopicPartition, int]) -> None:
        """Replace the checkpoint `name` durably, unless one with a greater `number` has been written. May be called in any thread.

        Raises:
            OSError: the disk failed.
        """
        # The only lock in this package. The pool and the loop write the same temporary file, and the newer offsets must win.
        self._lock_checkpoints()
        try:
            if number > self._written_numbers.get(name, 0):
                self._write_if_changed(name, offsets)
                self._written_numbers[name] = number
        finally:
            self._writing.release()

    def _write_if_changed(self, name: str, offsets: Mapping[TopicPartition, int]) -> None:
        path = f"{self.path}/{name}"
        if name == FIRST_SEGMENT_CHECKPOINT and not offsets and not self._filesystem.exists(path):
            # A directory whose logs have never lost a segment does not need the file.
            return
        content = _Written(list(offsets), array("q", offsets.values()), skipped_count=0)
        # The file's content is unknown if this call fails.
        written = self._written.pop(name, None)
        is_unchanged = written is not None and (written.partitions, written.offsets) == (content.partitions, content.offsets)
        if written is not None and is_unchanged and written.skipped_count < UNCHANGED_CHECKPOINTS_MAX and self._is_writable(path):
            content = content._replace(skipped_count=written.skipped_count + 1)
        else:
            write_offset_checkpoint(self._filesystem, path, offsets)
        self._written[name] = content

    def _is_writable(self, path: str) -> bool:
        """False if the file is missing. Raises OSError if the disk has failed, or the file system has become read-only."""
        try:
            self._filesystem.open(path).fsync()
        except FileNotFoundError:
            return False
        return True

    def _lock_checkpoints(self) -> None:
        """Acquire the checkpoint lock. On the event loop, this raises `DiskStalled` if the disk stops responding."""
        waited_s = 0.0
        while not self._writing.acquire(timeout=LOCK_POLL_S):
            waited_s += LOCK_POLL_S
            if self.health is not None:
                self.health.admit(waited_s)

    def usable_bytes(self) -> int:
        return self._filesystem.usable_bytes(self.path)

    def total_bytes(self) -> int:
        return self._filesystem.total_bytes(self.path)

    def _read(self, name: str) -> dict[TopicPartition, int]:
        try:
            return read_offset_checkpoint(self._filesystem, f"{self.path}/{name}")
        except CorruptCheckpoint as error:
            log.warning(
                "checkpoint is unreadable and is treated as empty",
                extra={
                    "directory": self.path,
                    "reason": str(error),
                    "help": "a power loss can cause this; the start takes longer, and deleted records may reappear until retention runs",
                },
            )
            return {}
