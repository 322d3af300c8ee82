"""Inspects all local segments slowly in the background, for corrupt batches and maximum timestamps that are too low.

The scrubber changes no segment; `healing` repairs what it finds. A pass continues after a restart.
"""

from __future__ import annotations

import asyncio
import logging
from concurrent.futures import Executor
from typing import Final, final

from odradek.base.clock import Clock
from odradek.base.identifiers import TopicPartition
from odradek.broker.logs.inspection import Inspection, InspectionInterrupted, is_in_service, path_of
from odradek.broker.logs.scrub_state import LogOffset, ScrubState
from odradek.storage.directories.log_directories import LogDirectories
from odradek.storage.log.log import Log

log = logging.getLogger(__name__)

# The pause between two passes.
REST_S: Final = 24 * 3600
# The position is saved after the first segment that ends this long after the previous save.
SAVE_INTERVAL_MS: Final = 10_000


@final
class Scrubber:
    """Reads the segments in the order of their topics, partitions and offsets. An active segment is read up to its current size."""

    def __init__(self, logs: LogDirectories, pool: Executor, state: ScrubState, clock: Clock, bytes_per_second: int) -> None:
        self._logs = logs
        self._pool = pool
        self._state = state
        self._clock = clock
        self._bytes_per_second = bytes_per_second
        self._saved_ms = clock.monotonic_ms()
        self.passes_count = 0

    def corrupt_partitions(self) -> list[TopicPartition]:
        """The partition of each corrupt segment."""
        damaged = (held for held in self._logs if held.damage)
        segments = {(held.topic_partition, damage.segment.base_offset) for held in damaged for damage in held.known_damage()}
        return sorted(partition for partition, _ in segments)

    def truncated_files_count(self) -> int:
        """The number of files with records that recovery has removed from a log, and that no replica has restored."""
        return sum(len(files) for files in self._logs.truncated_files.values())

    def low_timestamp_partitions(self) -> list[TopicPartition]:
        """The partition of each segment in which a timestamp lookup can miss records."""
        self._forget_removed()
        return sorted(TopicPartition(topic, index) for topic, index, _ in self._state.low_timestamps)

    async def run(self) -> None:
        while True:
            if self._state.position is None:
                rested_s = max(self._clock.now_ms() - self._state.finished_ms, 0) / 1000
                await asyncio.sleep(max(REST_S - rested_s, 0))
            await self.verify_all()

    async def verify_all(self) -> None:
        """Make one pass, or the rest of an interrupted one."""
        state = self._state
        self._forget_removed()
        for partition in sorted(held.topic_partition for held in self._logs if len(held.segments) > 1 or held.segments.active.size):
            held = self._logs.get(partition)
            if held is not None:
                await self._verify_log(held)
        state.position = None
        state.finished_ms = self._clock.now_ms()
        await state.save()
        self.passes_count += 1

    async def _verify_log(self, held: Log) -> None:
        state = self._state
        for base_offset in list(held.segments.base_offsets):
            key = (held.topic_partition.topic, held.topic_partition.partition, base_offset)
            if state.position is not None and key <= state.position:
                continue
            await self._verify_segment(held, base_offset, key)
            state.position = key
            if self._clock.monotonic_ms() - self._saved_ms >= SAVE_INTERVAL_MS:
                self._saved_ms = self._clock.monotonic_ms()
                await state.save()

    async def _verify_segment(self, held: Log, base_offset: int, key: LogOffset) -> None:
        segment = held.segments.floor(base_offset)
        if segment is None or segment.size == 0 or not is_in_service(held, segment):
            return
        try:
            progress = await Inspection(held, segment, self._pool, self._bytes_per_second).verify_all()
        except InspectionInterrupted:
            return
        was_known = self._state.low_timestamps.pop(key, None) is not None
        if progress.low_timestamp_offset is None:
            return
        self._state.low_timestamps[key] = segment.size
        if not was_known:
            log.warning(
                "a batch's maximum timestamp is too low, so lookups by time can miss its records; seek by offset instead",
                extra={"partition": str(held.topic_partition), "path": path_of(held, segment), "offset": progress.low_timestamp_offset},
            )

    def _forget_removed(self) -> None:
        for (topic, index, base_offset), size in list(self._state.low_timestamps.items()):
            held = self._logs.get(TopicPartition(topic, index))
            segment = None if held is None else held.segments.floor(base_offset)
            if segment is None or segment.base_offset != base_offset or segment.size < size:
                del self._state.low_timestamps[topic, index, base_offset]
