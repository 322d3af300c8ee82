"""Lets all reads of one statement see the same commit of a view with whole transactions."""

from __future__ import annotations

import asyncio
import uuid
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import final

import pyarrow as pa

from odradek.streams.backends.snapshots import SnapshotUse
from odradek.streams.query.model import Page, Query, StoreUnavailable

# The event loop keeps only weak references to tasks.
_releases: set[asyncio.Task[None]] = set()


@final
class ViewSnapshots:
    def __init__(self) -> None:
        self._id = ""
        # By application id, the read that ends the snapshot.
        self._last_reads: dict[str, Callable[[], Awaitable[Page]]] = {}
        # By the name of a view, the rows that the statement has taken from its copy instead.
        self.copied: dict[str, list[pa.RecordBatch]] = {}

    def has_read(self, application_id: str) -> bool:
        return application_id in self._last_reads

    async def read(self, application_id: str, query: Query, send: Callable[[Query], Awaitable[Page]]) -> Page:
        self._id = self._id or uuid.uuid4().hex
        use = SnapshotUse(self._id, must_exist=application_id in self._last_reads, is_kept=True)
        page = await send(replace(query, snapshot=use))
        self._last_reads[application_id] = partial(send, Query(store=query.store, key=b"", snapshot=SnapshotUse(self._id)))
        return page

    def close(self) -> None:
        """Release the snapshots in the background. One that cannot be reached expires."""
        self.copied.clear()
        if self._last_reads:
            _releases.add(task := asyncio.create_task(self._release(), name="sql release of snapshots"))
            task.add_done_callback(_releases.discard)

    async def _release(self) -> None:
        for read in list(self._last_reads.values()):
            with suppress(StoreUnavailable):
                await read()
