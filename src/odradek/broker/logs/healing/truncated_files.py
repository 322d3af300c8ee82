"""Tracks the `.truncated` files of `storage.recovery.salvage`, and removes those whose records are back in the log or have expired."""

from __future__ import annotations

import asyncio
import logging
from concurrent.futures import Executor
from contextlib import suppress
from typing import Final

from odradek.base.errors import CorruptRecords
from odradek.storage.directories.log_directories import LogDirectories
from odradek.storage.errors import CorruptIndex
from odradek.storage.files.truncated_file import TruncatedFile
from odradek.storage.log.log import Log

log = logging.getLogger(__name__)

POLL_S: Final = 2.0


async def watch_truncated_files(logs: LogDirectories, pool: Executor) -> None:
    """Keep `logs.truncated_files` current, until cancelled."""
    has_files = asyncio.Event()
    logs.on_truncated_files = has_files.set
    while True:
        if not logs.truncated_files:
            has_files.clear()
            await has_files.wait()
        for partition, files in list(logs.truncated_files.items()):
            for file in sorted(files):
                # The next round retries.
                with suppress(OSError, CorruptRecords, CorruptIndex):
                    held = logs.get(partition)
                    if held is None or await _is_resolved(held, file, pool):
                        files.remove(file)
            if not files:
                del logs.truncated_files[partition]
        await asyncio.sleep(POLL_S)


async def _is_resolved(held: Log, file: TruncatedFile, pool: Executor) -> bool:
    """Remove the file if it is obsolete. Returns whether it is gone, which an operator can also have caused."""
    if held.is_offline:
        return False
    loop = asyncio.get_running_loop()
    filesystem, directory = held.location.filesystem, held.directory
    path = f"{directory}/{file.name}"
    if _has_expired(held, file) or _is_restored(held, file):
        await loop.run_in_executor(pool, filesystem.unlink, path)
        log.info("removed a file of truncated records, which are back in the log or have expired", extra={"path": path})
    exists = await loop.run_in_executor(pool, filesystem.exists, path)
    # The log may have moved to another directory meanwhile.
    return not exists and held.directory == directory


def _has_expired(held: Log, file: TruncatedFile) -> bool:
    if file.last_offset < held.log_start_offset:
        return True
    age_ms = held.location.clock.now_ms() - file.max_timestamp
    return held.configuration.is_deleted_by_retention and 0 <= held.configuration.retention_ms < age_ms


def _is_restored(held: Log, file: TruncatedFile) -> bool:
    """Whether the file's last batch is committed in the log. Replication has then restored the earlier ones too."""
    segment = held.segments.floor(file.last_offset)
    if segment is None or held.high_watermark <= file.last_offset or held.known_damage():
        return False
    batches = segment.batches(file.last_offset, file.last_offset + 1)
    return any(batch.header.crc == file.last_crc and batch.header.last_offset() == file.last_offset for batch in batches)
