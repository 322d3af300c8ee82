"""Collects fetched batches into few objects, so that the number of requests does not follow the number of partitions.

A thousand partitions with 1 kB each share one object. A partition with megabytes gets an object to itself, which later bases can reuse.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final, final

from odradek.backup.format import Extent
from odradek.backup.names import ObjectName
from odradek.backup.passwords import PasswordProtection
from odradek.backup.store import Store
from odradek.standby.snapshot import PartitionKey
from odradek.wire.checksum import crc32c


@dataclass(frozen=True, slots=True, kw_only=True)
class Sizes:
    """In bytes. Tests use small ones."""

    # Of a fetch response and of an object, unless one batch is larger. A larger upload would take several requests.
    object_max: int = 8 << 20
    reusable_min: int = 2 << 20
    # After this much of a backlog, an entry stores the progress.
    part: int = 256 << 20


UPLOADS_MAX: Final = 4
# The part of an entry's object that its batches may take. The rest is for the header.
INLINE_RATIO: Final = 0.875


@dataclass(slots=True)
class _Range:
    """Consecutive offsets of one partition."""

    key: PartitionKey
    first: int
    end: int
    is_compacted: bool
    size: int = 0
    chunks: list[bytes] = field(default_factory=list)


@final
class Packer:
    """Uploads run as tasks of `tasks`. `next_name` returns an unused name for a data object."""

    def __init__(
        self, store: Store, tasks: asyncio.TaskGroup, sizes: Sizes, next_name: Callable[[], ObjectName], protection: PasswordProtection
    ) -> None:
        self._protection = protection
        self._store = store
        self._tasks = tasks
        self._sizes = sizes
        self._next_name = next_name
        self._waiting: list[_Range] = []
        self._last: dict[PartitionKey, _Range] = {}
        self._waiting_bytes = 0
        self._extents: list[Extent] = []
        self._uploads: set[asyncio.Task[None]] = set()
        # Since the last `take`.
        self.added_bytes = 0

    @property
    def is_empty(self) -> bool:
        return not self._waiting and not self._extents

    def add(self, key: PartitionKey, first: int, end: int, batches: bytes, *, is_compacted: bool) -> None:
        if self._waiting and self._waiting_bytes + len(batches) > self._sizes.object_max:
            self._upload_waiting()
        found = self._last.get(key)
        if found is None or (found.end, found.is_compacted) != (first, is_compacted):
            found = self._last[key] = _Range(key, first, first, is_compacted)
            self._waiting.append(found)
        found.end = end
        found.size += len(batches)
        found.chunks.append(batches)
        self._waiting_bytes += len(batches)
        self.added_bytes += len(batches)

    async def wait_for_space(self) -> None:
        while len(self._uploads) >= UPLOADS_MAX:
            await asyncio.wait(self._uploads, return_when=asyncio.FIRST_COMPLETED)

    async def take(self, *, may_inline: bool) -> tuple[list[Extent], list[bytes]]:
        """All extents since the last call, once their objects are stored, and the batches that are left for the entry itself."""
        if not may_inline or self._waiting_bytes > INLINE_RATIO * self._sizes.object_max:
            self._upload_waiting()
        inline = self._lay_out(self._take_waiting(), "", is_reusable=False)
        extents, self._extents = self._extents, []
        self.added_bytes = 0
        while self._uploads:
            await asyncio.wait(self._uploads)
        return sorted(extents), inline

    def _take_waiting(self) -> list[_Range]:
        waiting = sorted(self._waiting, key=lambda found: (found.key, found.first))
        self._waiting, self._last, self._waiting_bytes = [], {}, 0
        return waiting

    def _upload_waiting(self) -> None:
        shared = []
        for found in self._take_waiting():
            if found.size >= self._sizes.reusable_min and not found.is_compacted:
                self._upload([found], is_reusable=True)
            else:
                shared.append(found)
        if shared:
            self._upload(shared, is_reusable=False)

    def _upload(self, ranges: list[_Range], *, is_reusable: bool) -> None:
        name = str(self._next_name())
        chunks = self._lay_out(ranges, name.rpartition("/")[2], is_reusable=is_reusable)
        upload = self._tasks.create_task(self._store.put(name, chunks), name="backup upload")
        self._uploads.add(upload)
        upload.add_done_callback(self._uploads.discard)

    def _lay_out(self, ranges: list[_Range], name: str, *, is_reusable: bool) -> list[bytes]:
        position, chunks = 0, []
        for found in ranges:
            content = b"".join(found.chunks)
            if found.is_compacted:
                content = self._protection.protected(found.key, content)
            self._extents.append(Extent(*found.key, found.first, found.end, name, position, len(content), crc32c(content), is_reusable))
            position += len(content)
            chunks.append(content)
        return chunks
