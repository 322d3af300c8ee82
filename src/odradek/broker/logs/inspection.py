"""Reads a segment, or a part of it, and records its corrupt ranges in the log.

An inspection holds no lease, so it never delays retention, compaction or truncation. Instead, it stops if its segment was removed, replaced
or truncated during a step. It opens the file for each step, and so keeps no deleted file on the disk.
"""

from __future__ import annotations

import asyncio
import logging
import time
from concurrent.futures import Executor
from dataclasses import replace
from typing import Final, final

from odradek.storage.errors import CorruptIndex, is_shortage
from odradek.storage.files.filesystem import FileSystem
from odradek.storage.files.names import LOG_SUFFIX, offset_name
from odradek.storage.log.log import Log
from odradek.storage.segment.damage import Damage
from odradek.storage.segment.segment import Segment
from odradek.storage.segment.verification import STEP_BYTES, Progress, verify_step

log = logging.getLogger(__name__)

# Long enough for the event loop to take the GIL.
THREAD_PAUSE_S: Final = 0.0001
# The last of this many corrupt ranges extends to the end of the segment.
RANGES_MAX: Final = 16


class InspectionInterrupted(Exception):
    """The segment has changed, or could not be opened because of a shortage. Neither is a fault of the segment."""


@final
class Inspection:
    """One check of one segment. A `bytes_per_second` of 0 sets no limit. The public methods raise `InspectionInterrupted`."""

    def __init__(self, held: Log, segment: Segment, pool: Executor, bytes_per_second: int = 0) -> None:
        self._held = held
        self._segment = segment
        self._pool = pool
        self._bytes_per_second = bytes_per_second
        self._size = segment.size
        self._end_offset = held.segments.end_offset_of(segment, held.log_end_offset)
        self._revocations_count = held.owner.revocations_count
        self._ranges_count = 0

    async def verify_all(self) -> Progress:
        return await self._verify(Progress(next_offset=self._segment.base_offset), self._end_offset)

    async def verify_around(self, offset: int) -> None:
        """Verify the batch with `offset` and its neighbours."""
        position = self._indexed_position(offset - 1)
        for known in reversed(self._known_damage()):
            if known.position <= position < known.end_position:
                position = self._indexed_position(known.first_offset - 1)
        start = Progress(next_offset=self._segment.base_offset, position=position)
        first = await self._step(start)
        # The first offset of a corrupt range follows from the intact batch before it.
        if first.position == start.position or (first.suspect is not None and first.suspect.position == start.position):
            start = Progress(next_offset=self._segment.base_offset)
        await self._verify(start, offset)

    async def _verify(self, progress: Progress, last_offset: int) -> Progress:
        is_last_step = False
        intact_from = progress.position
        while progress.position < self._size and not is_last_step:
            # A corrupt base offset shows only at the following batch, so one step starts past `last_offset`.
            is_last_step = progress.next_offset > last_offset
            progress = await self._step(progress)
            if progress.corruption is None:
                self._forget_intact(intact_from, progress.position)
                continue
            damage = self._record(await self._delimit(progress, progress.corruption))
            intact_from = damage.end_position
            progress = Progress(damage.end_offset, damage.end_position, low_timestamp_offset=progress.low_timestamp_offset)
        return progress

    async def _delimit(self, failed: Progress, reason: str) -> Damage:
        """Find the next intact batch: after the corrupt one if its header fits, and otherwise through the offset index."""
        self._ranges_count += 1
        start = failed.suspect
        damage = Damage(
            segment=self._segment,
            first_offset=failed.next_offset if start is None else start.offset,
            position=failed.position if start is None else start.position,
            end_offset=self._end_offset,
            end_position=self._size,
            readable_offset=self._end_offset,
            reason=reason,
        )
        if self._ranges_count >= RANGES_MAX:
            return damage
        announced = failed.announced_end
        if announced is not None:
            end_offset = await self._intact_batch_at(announced.position, damage)
            if end_offset is not None and damage.first_offset < announced.offset <= end_offset:
                return replace(damage, end_offset=end_offset, end_position=announced.position, readable_offset=end_offset)
        distance = 1
        while (indexed_offset := self._indexed_offset(failed.position + distance)) is not None:
            position = self._indexed_position(indexed_offset)
            end_offset = await self._intact_batch_at(position, damage)
            if end_offset is not None:
                return replace(damage, end_offset=end_offset, end_position=position, readable_offset=max(indexed_offset, end_offset))
            distance = 2 * max(distance, position - failed.position)
        return damage

    async def _intact_batch_at(self, position: int, damage: Damage) -> int | None:
        """The base offset of the batch at `position`, if that batch is intact and follows the damage."""
        if not damage.position < position < self._size:
            return None
        return (await self._step(Progress(next_offset=damage.first_offset + 1, position=position))).first_offset

    def _indexed_position(self, offset: int) -> int:
        try:
            position = self._segment.offset_index.position_for(offset)
        except OSError, CorruptIndex:
            return 0
        return position if 0 <= position < self._size else 0

    def _indexed_offset(self, position: int) -> int | None:
        """The last offset of the first indexed batch from `position` on."""
        try:
            return self._segment.offset_index.offset_at_or_behind(position) if position < self._size else None
        except OSError, CorruptIndex:
            return None

    def _known_damage(self) -> list[Damage]:
        return [known for known in self._held.known_damage() if known.segment is self._segment]

    def _forget_intact(self, start: int, end: int) -> None:
        """Drop the earlier findings within an intact range, such as a read error that has not recurred."""
        for known in self._known_damage():
            if start <= known.position and known.end_position <= end:
                self._held.forget_damage(known)

    def _record(self, damage: Damage) -> Damage:
        """Record a range, or return the known one that contains it."""
        overlapping = [
            known for known in self._known_damage() if known.position < damage.end_position and damage.position < known.end_position
        ]
        for known in overlapping:
            if known.position <= damage.position and damage.end_position <= known.end_position:
                return known
            self._held.forget_damage(known)
        self._held.note_damage(damage)
        if not overlapping:
            fields = {"partition": str(self._held.topic_partition), "path": path_of(self._held, self._segment), "position": damage.position}
            log.error(
                "segment is corrupt; check the disk. The range is not served until another replica has supplied it",
                extra={**fields, "offset": damage.first_offset, "readable_offset": damage.readable_offset, "reason": damage.reason},
            )
        return damage

    async def _step(self, before: Progress) -> Progress:
        held = self._held
        while True:
            path = path_of(held, self._segment)
            arguments = (held.location.filesystem, path, self._size, self._end_offset, before)
            result = await asyncio.get_running_loop().run_in_executor(self._pool, _read_step, *arguments)
            if self._bytes_per_second and (result is None or result.corruption is None):
                # A step of small batches counts as a full one, which also limits the CPU time.
                step_bytes = STEP_BYTES if result is None else max(result.step_bytes, STEP_BYTES)
                await asyncio.sleep(step_bytes / self._bytes_per_second)
            if result is None or held.owner.revocations_count != self._revocations_count or not is_in_service(held, self._segment):
                raise InspectionInterrupted
            # Otherwise the log has moved to another directory.
            if path == path_of(held, self._segment):
                return result


def is_in_service(held: Log, segment: Segment) -> bool:
    return not held.is_offline and held.segments.floor(segment.base_offset) is segment


def path_of(held: Log, segment: Segment) -> str:
    # `segment.log` would load a resting segment's state, which then stays in memory.
    if segment.is_resting:
        return f"{held.directory}/{offset_name(segment.base_offset)}{LOG_SUFFIX}"
    return segment.log.path


def _read_step(filesystem: FileSystem, path: str, size: int, end_offset: int, before: Progress) -> Progress | None:
    """Runs in a thread. Returns None during a shortage."""
    try:
        return verify_step(filesystem.open(path), size, end_offset, before, lambda: time.sleep(THREAD_PAUSE_S))
    except OSError as error:
        if is_shortage(error):
            return None
        return replace(before, corruption=f"the file cannot be read: {error}")
