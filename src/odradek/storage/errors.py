"""Storage errors beyond those of `base.errors`. Each is either caught in this package or mapped to one Kafka error by the broker."""

from __future__ import annotations

import errno
from collections.abc import Iterator
from contextlib import contextmanager

from odradek.base.errors import OdradekError, StorageFailure
from odradek.storage.files.descriptors import is_descriptor_shortage
from odradek.storage.files.page_cache import ColdPages

# Temporary resource shortages: disk space, quota, file descriptors and memory. The operation failed or was partial, but nothing is broken.
SHORTAGE_ERRNOS = frozenset({errno.ENOSPC, errno.EDQUOT, errno.EFBIG, errno.EMFILE, errno.ENFILE, errno.ENOMEM})


class DiskStalled(OSError):
    """A disk does not respond. Like a shortage, this breaks nothing, and the operation can be retried."""

    def __init__(self, path: str) -> None:
        super().__init__(errno.EBUSY, "the disk does not respond", path)


def is_shortage(error: OSError) -> bool:
    """Whether `error` is a temporary shortage. Never apply this to a failed fsync, after which written data may be lost."""
    return error.errno in SHORTAGE_ERRNOS or isinstance(error, DiskStalled)


@contextmanager
def room_can_wait() -> Iterator[None]:
    """Suppress shortage errors around a write that can be repeated later. Other errors propagate."""
    try:
        yield
    except OSError as error:
        if not is_shortage(error):
            raise


class NoRoom(StorageFailure):
    """A write did not fit on the disk. It was rolled back, and the log still accepts writes that fit."""


class NoDescriptors(NoRoom):
    """A file could not be opened because too many are open. The operation had no effect and can be retried."""


class EpochsUnwritten(NoRoom):
    """A flush has made the batches durable, but could not write the leader epochs. So the recovery point stays."""


class LogBusy(OdradekError):
    """A thread is working on the log, which is offline until then. Repeat the operation after `DiskListener.on_steps_ended`."""


def shortage(topic_partition: object, directory: str, error: OSError) -> NoRoom:
    """Return the exception for a partition's log that hit the shortage in `error`."""
    if isinstance(error, DiskStalled):
        return NoRoom(f"the disk with the log of {topic_partition} in {directory} does not respond")
    if is_descriptor_shortage(error):
        return NoDescriptors(f"too many files are open to use the log of {topic_partition} in {directory}: {error}")
    return NoRoom(f"there is no disk space for the log of {topic_partition} in {directory}: {error}")


class OffsetOutOfRange(OdradekError):
    """A read below the log start or above the log end (error code 1)."""

    def __init__(self, offset: int, *, log_start_offset: int, log_end_offset: int) -> None:
        super().__init__(f"offset {offset} is outside the log's range of {log_start_offset} to {log_end_offset}")
        self.offset = offset
        self.log_start_offset = log_start_offset
        self.log_end_offset = log_end_offset


class MovedToRemote(OdradekError):
    """A read of records that are only in the remote store."""

    def __init__(self, offset: int, *, local_log_start_offset: int) -> None:
        super().__init__(f"offset {offset} is only in the remote store: the local log starts at {local_log_start_offset}")


class NotInMemory(OdradekError):
    """A non-blocking read would have to wait for the disk. Load `pages` into memory, then retry."""

    def __init__(self, pages: ColdPages) -> None:
        super().__init__(f"{pages.size} bytes at position {pages.position} of a file are not in the page cache")
        self.pages = pages


class KnownCorruption(StorageFailure):
    """A read of a range that is known to be corrupt. It succeeds once the range has been repaired from another replica."""


class CorruptIndex(OdradekError):
    """An index file is inconsistent. Recovery scans the segment and rebuilds its indexes."""


class CorruptSnapshot(OdradekError):
    """A producer snapshot fails its checksum or its structure; an older one, or the log itself, is used instead."""


class CorruptCheckpoint(OdradekError):
    """A checkpoint file does not match the format of its version."""


class LostTopicId(CorruptCheckpoint, OSError):
    """A durable topic id cannot be read. The disk has lost synced data, so the directory goes offline, as in Apache Kafka."""


class NameTaken(StorageFailure):
    """A log cannot be created because another topic's log has the same directory name."""


class LegacyBatches(StorageFailure):
    """A log has batches of magic 0 or 1, which Kafka has not written by default since 0.11.

    Its partition stays offline and the log is left untouched. Apache Kafka still serves such batches; this release does not, and recovery
    would treat them as corrupt.
    """


class UnexpectedOffset(OdradekError):
    """A batch from the leader starts before the log end offset, or its offsets decrease."""
