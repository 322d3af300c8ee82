"""The store of a standalone worker. Connectors are kept in memory, and source offsets optionally in a topic or a file."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import final

from odradek.connect.core.configs import Written
from odradek.connect.store.errors import StoreFailed
from odradek.connect.store.offsets_file import load_offsets, save_offsets
from odradek.connect.store.state import Kind, State
from odradek.connect.store.topic_store import TopicStore


@final
class MemoryStore:
    """`offset_store` has the same state, and replaces `offsets_file`."""

    def __init__(
        self, state: State, offsets_file: Path | None = None, cluster_id: str = "", offset_store: TopicStore | None = None
    ) -> None:
        """Raises StartRefused if the offsets file exists but cannot be read."""
        self.state = state
        self.cluster_id = cluster_id
        self.offset_store = offset_store
        self._offsets_file = offsets_file
        self._next_offset = 0
        if offsets_file is not None:
            load_offsets(offsets_file, state.offsets)

    async def write(self, kind: Kind, records: Sequence[Written]) -> None:
        """Raises StoreFailed when the offsets cannot be written."""
        if kind is Kind.OFFSET and self.offset_store is not None:
            await self.offset_store.write(kind, records)
            return
        for key, value in records:
            self.state.replay(kind, self._next_offset, key, value)
            self._next_offset += 1
        if kind is Kind.OFFSET and self._offsets_file is not None:
            try:
                save_offsets(self._offsets_file, self.state.offsets, self.state.configs.new_defaults_revision)
            except OSError as error:
                raise StoreFailed(f"{self._offsets_file} cannot be written: {error.strerror}") from error

    async def catch_up(self) -> None:
        """Only the transactions of this worker's tasks write elsewhere."""
        if self.offset_store is not None:
            await self.offset_store.catch_up()

    async def catch_up_offsets(self) -> None:
        if self.offset_store is not None:
            await self.offset_store.catch_up_offsets()
