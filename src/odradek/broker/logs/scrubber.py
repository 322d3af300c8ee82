"""Reads all closed local segments slowly in the background, and reports corrupt batches and maximum timestamps that are too low.

The scrubber changes nothing and holds no lease, so it never delays retention, compaction or truncation. Instead, it discards the result of
a step during which the segment was removed, replaced, truncated or renamed. It opens the file for each step, and so keeps no deleted file
on the disk.
"""

from __future__ import annotations

import asyncio
import logging
import random
import time
from collections.abc import Callable
from concurrent.futures import Executor
from dataclasses import dataclass, replace
from typing import Final, final

from odradek.base.identifiers import TopicPartition
from odradek.storage.directories.log_directories import LogDirectories
from odradek.storage.errors import is_shortage
from odradek.storage.files.filesystem import FileSystem
from odradek.storage.files.names import LOG_SUFFIX, offset_name
from odradek.storage.log.log import Log
from odradek.storage.log.owner import LogOwner
from odradek.storage.segment.segment import Segment
from odradek.storage.segment.verification import STEP_BYTES, Progress, verify_step

log = logging.getLogger("odradek.broker.scrubber")

# The pause between two passes.
REST_S: Final = 24 * 3600
# Long enough for the event loop to take the GIL.
THREAD_PAUSE_S: Final = 0.0001


@dataclass(frozen=True, slots=True)
class Finding:
    """A faulty segment. `owner` identifies its log without keeping the log's files open."""

    owner: LogOwner
    size: int
    progress: Progress


@final
class Scrubber:
    """Keeps at most one finding for each segment."""

    def __init__(self, logs: LogDirectories, pool: Executor, rng: random.Random, bytes_per_second: int) -> None:
        self._logs = logs
        self._pool = pool
        self._rng = rng
        self._bytes_per_second = bytes_per_second
        self._findings: dict[tuple[TopicPartition, int], Finding] = {}
        self.passes_count = 0

    def corrupt_partitions(self) -> list[TopicPartition]:
        """The partition of each corrupt segment."""
        return self._partitions_with(lambda progress: progress.corruption is not None)

    def low_timestamp_partitions(self) -> list[TopicPartition]:
        """The partition of each segment in which a timestamp lookup can miss records."""
        return self._partitions_with(lambda progress: progress.low_timestamp_offset is not None)

    async def run(self) -> None:
        while True:
            await self.verify_all()
            await asyncio.sleep(REST_S)

    async def verify_all(self) -> None:
        """Make one pass. Its order is random, so that frequent restarts do not always skip the same logs."""
        self._forget_removed()
        partitions = [held.topic_partition for held in self._logs if len(held.segments) > 1]
        self._rng.shuffle(partitions)
        for partition in partitions:
            held = self._logs.get(partition)
            if held is not None:
                for base_offset in held.segments.base_offsets[:-1]:
                    await self._verify_segment(held, base_offset)
        self.passes_count += 1

    async def _verify_segment(self, held: Log, base_offset: int) -> None:
        segment = held.segments.floor(base_offset)
        if segment is None or not _is_closed(held, segment):
            return
        loop = asyncio.get_running_loop()
        size = segment.size
        end_offset = held.segments.end_offset_of(segment, held.log_end_offset)
        revocations_count = held.owner.revocations_count
        progress = Progress(next_offset=segment.base_offset)
        while progress.position < size and progress.corruption is None:
            path = _path_of(held, segment)
            result = await loop.run_in_executor(self._pool, _read_step, held.location.filesystem, path, size, end_offset, progress)
            # A step of small batches counts as a full one, which also limits the CPU time.
            step_bytes = STEP_BYTES if result is None else max(result.step_bytes, STEP_BYTES)
            await asyncio.sleep(step_bytes / self._bytes_per_second)
            if result is None or held.owner.revocations_count != revocations_count or not _is_closed(held, segment):
                return
            if path == _path_of(held, segment):
                progress = result
        self._report(held, segment, progress)

    def _report(self, held: Log, segment: Segment, progress: Progress) -> None:
        key = (held.topic_partition, segment.base_offset)
        earlier = self._findings.pop(key, None)
        if progress.corruption is None and progress.low_timestamp_offset is None:
            return
        self._findings[key] = Finding(held.owner, segment.size, progress)
        fields = {"partition": str(held.topic_partition), "path": _path_of(held, segment)}
        if progress.corruption is not None:
            log.error(
                "segment is corrupt; check the disk, and replace this replica from an intact one or from a backup",
                extra={**fields, "offset": progress.next_offset, "position": progress.position, "reason": progress.corruption},
            )
        if progress.low_timestamp_offset is not None and earlier is None:
            log.warning(
                "a batch's maximum timestamp is too low, so lookups by time can miss its records; seek by offset instead",
                extra={**fields, "offset": progress.low_timestamp_offset},
            )

    def _partitions_with(self, has_fault: Callable[[Progress], bool]) -> list[TopicPartition]:
        self._forget_removed()
        return sorted(partition for (partition, _), finding in self._findings.items() if has_fault(finding.progress))

    def _forget_removed(self) -> None:
        for (partition, base_offset), finding in list(self._findings.items()):
            held = self._logs.get(partition)
            segment = None
            if held is not None and held.owner is finding.owner:
                segment = held.segments.floor(base_offset)
            if segment is None or segment.base_offset != base_offset or segment.size != finding.size:
                del self._findings[partition, base_offset]


def _is_closed(held: Log, segment: Segment) -> bool:
    """Whether the segment is a closed one of a log that is in service."""
    if held.is_offline or held.is_half_cut:
        return False
    return held.segments.floor(segment.base_offset) is segment and segment is not held.segments.active


def _path_of(held: Log, segment: Segment) -> str:
    # `segment.log` would load a resting segment's state, which then stays in memory.
    if segment.is_resting:
        return f"{held.directory}/{offset_name(segment.base_offset)}{LOG_SUFFIX}"
    return segment.log.path


def _read_step(filesystem: FileSystem, path: str, size: int, end_offset: int, before: Progress) -> Progress | None:
    """Runs in a thread. Returns None during a shortage, such as of file descriptors, which is no fault of the segment."""
    try:
        return verify_step(filesystem.open(path), size, end_offset, before, lambda: time.sleep(THREAD_PAUSE_S))
    except OSError as error:
        if is_shortage(error):
            return None
        return replace(before, corruption=f"the file cannot be read: {error}")
