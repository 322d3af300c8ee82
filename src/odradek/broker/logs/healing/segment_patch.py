"""Replaces the corrupt ranges of one segment with the same batches from other replicas, while the replica keeps serving.

The new file has the local bytes outside those ranges, so replicas that are corrupt at different offsets repair each other. Each range keeps
its size, so the indexes stay valid. One rename replaces the damaged file once the new one is durable. A start removes an unfinished one.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from concurrent.futures import Executor
from contextlib import suppress
from functools import partial
from typing import Final, final

from odradek.broker.logs.healing.peer_batches import PeerBatches, RepairFailed
from odradek.broker.logs.inspection import is_in_service
from odradek.broker.logs.leases import wait_for_grant
from odradek.storage.files.filesystem import File
from odradek.storage.files.names import CLEANED_SUFFIX
from odradek.storage.log.log import Log
from odradek.storage.log.owner import Lease, Work
from odradek.storage.segment.damage import Damage
from odradek.storage.segment.segment import Segment

COPY_BYTES: Final = 4 << 20

# The corrupt ranges in the order of their positions, each with its replacement.
Patches = Sequence[tuple[Damage, PeerBatches]]


def require_space(held: Log, size: int) -> None:
    """Raises RepairFailed if a copy of `size` bytes would take the disk's reserve."""
    space = held.location.disk.space
    if space is not None and space.reserve_bytes > 0 and space.usable_bytes - size < space.reserve_bytes:
        raise RepairFailed(f"the disk has no space for a copy of {size} bytes")


async def patch_segment(held: Log, segment: Segment, patches: Patches, pool: Executor) -> None:
    """Raises RepairFailed, OSError or StorageFailure. The ranges then still count as corrupt."""
    require_space(held, segment.size)
    with held.owner.request(Work.CLEANING) as lease:
        await wait_for_grant(lease)
        await _Patching(held, segment, patches, lease, pool).run()


@final
class _Patching:
    def __init__(self, held: Log, segment: Segment, patches: Patches, lease: Lease, pool: Executor) -> None:
        self._held = held
        self._segment = segment
        self._patches = patches
        self._lease = lease
        self._pool = pool

    async def run(self) -> None:
        held, segment = self._held, self._segment
        self._require_unchanged()
        if segment is held.segments.active:
            held.roll()
        filesystem = held.location.filesystem
        path = segment.log.path + CLEANED_SUFFIX
        filesystem.unlink(path)
        try:
            await self._write(filesystem.open(path, create=True))
            filesystem.set_modified_ms(path, segment.modified_ms())
            filesystem.rename(path, segment.log.path)
        except BaseException:
            # The paths of an offline log may already belong to another log.
            if not held.is_offline:
                with suppress(OSError):
                    filesystem.unlink(path)
            raise
        segment.reopen()
        await self._in_thread(partial(filesystem.fsync_directory, held.directory))
        for damage, _ in self._patches:
            held.forget_damage(damage)

    async def _write(self, target: File) -> None:
        position = 0
        for damage, batches in self._patches:
            await self._copy(target, position, damage.position)
            async for data in batches:
                await self._in_thread(partial(target.append, data))
            position = damage.end_position
            if target.size() != position or not batches.is_aligned:
                raise RepairFailed("the other replica has changed during the repair")
        await self._copy(target, position, self._segment.size)
        await self._in_thread(target.fsync)

    async def _copy(self, target: File, start: int, end: int) -> None:
        for position in range(start, end, COPY_BYTES):
            await self._in_thread(partial(_copy_block, self._segment.log.file(), target, position, min(COPY_BYTES, end - position)))

    async def _in_thread(self, work: Callable[[], None]) -> None:
        await asyncio.get_running_loop().run_in_executor(self._pool, work)
        self._require_unchanged()

    def _require_unchanged(self) -> None:
        known = self._held.known_damage()
        is_current = all(damage in known for damage, _ in self._patches)
        if self._lease.is_revoked or not is_current or not is_in_service(self._held, self._segment):
            raise RepairFailed("the log has changed during the repair")


def _copy_block(source: File, target: File, position: int, size: int) -> None:
    data = source.pread(size, position)
    if len(data) != size:
        raise RepairFailed("the segment's file is too short")
    target.append(data)
