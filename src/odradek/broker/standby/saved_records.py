"""Saves the records that a cluster is about to truncate because its primary, or the point of its promotion, does not have them.

Each range is one segment file, `divergent/TOPIC-PARTITION/END.EPOCH.TOPIC_ID/FIRST.log` in the replica's log directory. Nothing deletes it.
A segment that is only in the remote store is saved from its start, so its first records can be common to both clusters.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Iterator
from functools import partial
from typing import Final

from odradek.base.errors import CorruptRecords, StorageFailure
from odradek.base.identifiers import uuid_to_text
from odradek.broker.replicas.partition import Partition
from odradek.broker.standby.batch_lookup import READ_BYTES_MAX, find_remote_batch, remote_part_at
from odradek.broker.standby.parts import StandbyParts
from odradek.protocol.standby import SavedRecords
from odradek.storage.errors import MovedToRemote, NoRoom, OffsetOutOfRange
from odradek.storage.files.disk_steps import DiskSteps, run_in_place
from odradek.storage.files.filesystem import File, FileSystem
from odradek.storage.files.names import log_directory_name, offset_name, parse_log_directory_name
from odradek.storage.log.log import Log
from odradek.storage.segment.log_slice import LogSlice

log = logging.getLogger(__name__)

DIRECTORY: Final = "divergent"
SUFFIX: Final = ".log"
UNFINISHED_SUFFIX: Final = ".tmp"


async def save_from(parts: StandbyParts, partition: Partition, first_offset: int) -> None:
    """Durably copy the log's records from `first_offset` on, unless that was done before.

    Raises:
        OSError, StorageFailure, StoreError or CorruptRecords: the records were not saved.
    """
    held = partition.log
    held.write_staged()
    first_offset = max(first_offset, held.log_start_offset)
    while first_offset < held.local_log_start_offset:
        first_offset = await _save_remote_part(parts, partition, first_offset)
    end_offset = held.log_end_offset
    if first_offset < end_offset:
        await _save(parts, partition, first_offset, end_offset, _local_pieces(parts, held, first_offset, end_offset))


def save_offline(filesystem: FileSystem, partition: Partition, first_offset: int) -> None:
    """Like `save_from`, for a replica that has to truncate its local records before it serves again. The log is offline meanwhile.

    Raises:
        LogBusy: a thread is syncing the file.
        StorageFailure: the records were not saved.
    """
    held = partition.log
    held.write_staged()
    first_offset, end_offset = max(first_offset, held.local_log_start_offset), held.log_end_offset
    if first_offset >= end_offset:
        return
    path = _path_of(partition, first_offset, end_offset)
    try:
        file = _start(filesystem, path)
        if file is None:
            return
        for piece in _slices(held, first_offset, end_offset):
            _admit(partition, piece.size)
            file.append(piece.read())
    except (OSError, CorruptRecords) as error:
        raise StorageFailure(f"the records after the point of the promotion were not saved: {error}") from error

    def make_steps() -> DiskSteps:
        yield from _finish(filesystem, file, path)
        _log_saved(partition, first_offset, end_offset, path)

    held.run_offline(make_steps)
    held.require_idle()


async def _save_remote_part(parts: StandbyParts, partition: Partition, offset: int) -> int:
    """Save the remote segment that has `offset` as far as it belongs to the log, and return the offset at which to continue."""
    tiered, (segment, end_offset) = remote_part_at(parts, partition, offset)
    size = segment.size
    if end_offset <= segment.end_offset:
        _, size = await tiered.parts.in_thread(find_remote_batch, tiered.store, segment, end_offset)

    def read(start: int) -> bytes:
        return b"".join(tiered.store.stream(segment, start, min(size, start + READ_BYTES_MAX)))

    pieces = (await tiered.parts.in_thread(read, start) for start in range(0, size, READ_BYTES_MAX))
    await _save(parts, partition, segment.start_offset, end_offset, pieces)
    return end_offset


async def _local_pieces(parts: StandbyParts, held: Log, offset: int, end_offset: int) -> AsyncIterator[bytes]:
    for piece in _slices(held, offset, end_offset):
        yield await asyncio.get_running_loop().run_in_executor(parts.pool, piece.read)


def _slices(held: Log, offset: int, end_offset: int) -> Iterator[LogSlice]:
    while offset < end_offset:
        try:
            piece = held.read(offset, READ_BYTES_MAX, upper_bound=end_offset)
        except (OffsetOutOfRange, MovedToRemote) as error:
            raise StorageFailure("the log has changed") from error
        if piece.size == 0:
            return
        yield piece
        offset = piece.next_offset


async def _save(parts: StandbyParts, partition: Partition, first_offset: int, end_offset: int, pieces: AsyncIterator[bytes]) -> None:
    filesystem, loop = parts.logs.filesystem, asyncio.get_running_loop()
    path = _path_of(partition, first_offset, end_offset)
    file = await loop.run_in_executor(parts.pool, _start, filesystem, path)
    if file is None:
        return
    async for piece in pieces:
        _admit(partition, len(piece))
        await loop.run_in_executor(parts.pool, file.append, piece)
    await loop.run_in_executor(parts.pool, run_in_place, _finish(filesystem, file, path))
    _log_saved(partition, first_offset, end_offset, path)


def _path_of(partition: Partition, first_offset: int, end_offset: int) -> str:
    held = partition.log
    name = f"{end_offset}.{held.leader_epochs.epoch_for_offset(end_offset - 1)}.{uuid_to_text(partition.topic_id)}"
    directory = f"{held.directory.rpartition('/')[0]}/{DIRECTORY}/{log_directory_name(partition.topic_partition)}/{name}"
    return f"{directory}/{offset_name(first_offset)}{SUFFIX}"


def _admit(partition: Partition, size: int) -> None:
    if not partition.admit_write(size):
        raise NoRoom("the disk has no space for the divergent records")


def _log_saved(partition: Partition, first_offset: int, end_offset: int, path: str) -> None:
    extra = {"partition": str(partition.topic_partition), "first_offset": first_offset, "end_offset": end_offset, "path": path}
    log.warning(
        "saved records that the primary does not have; they are removed from the log",
        extra={**extra, "help": "inspect the file with `odradek log dump`, produce the records again if you need them, and delete it"},
    )


def _start(filesystem: FileSystem, path: str) -> File | None:
    if filesystem.exists(path):
        return None
    filesystem.make_directories(path.rpartition("/")[0])
    file = filesystem.open(path + UNFINISHED_SUFFIX, create=True)
    file.truncate(0)
    return file


def _finish(filesystem: FileSystem, file: File, path: str) -> DiskSteps:
    yield file.fsync
    if not filesystem.exists(path):
        filesystem.rename(path + UNFINISHED_SUFFIX, path)
    # The file's directory, the partition's, `divergent` and the log directory.
    for _ in range(4):
        path = path.rpartition("/")[0]
        yield partial(filesystem.fsync_directory, path)


def list_saved(filesystem: FileSystem, log_directories: list[str]) -> list[SavedRecords]:
    """Find the saved files. Blocks on the disk, and raises OSError if it fails."""
    found = []
    for root in (f"{directory}/{DIRECTORY}" for directory in log_directories):
        for name in filesystem.list_directories(root) if filesystem.exists(root) else ():
            partition = parse_log_directory_name(name)
            if partition is not None:
                found += _list_partition(filesystem, f"{root}/{name}", partition.topic, partition.partition)
    return sorted(found, key=lambda saved: (saved.topic, saved.partition, saved.first_offset))


def _list_partition(filesystem: FileSystem, directory: str, topic: str, index: int) -> list[SavedRecords]:
    found = []
    for range_name in filesystem.list_directories(directory):
        end_text = range_name.partition(".")[0]
        for file_name in filesystem.list_names(f"{directory}/{range_name}"):
            path, first_text = f"{directory}/{range_name}/{file_name}", file_name.removesuffix(SUFFIX)
            if first_text.isdecimal() and end_text.isdecimal():
                first_offset, end_offset, size = int(first_text), int(end_text), filesystem.size(path)
                found.append(
                    SavedRecords(topic=topic, partition=index, first_offset=first_offset, end_offset=end_offset, path=path, size_bytes=size)
                )
    return found
