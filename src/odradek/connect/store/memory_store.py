"""The store of a standalone worker. Connectors are kept in memory, and source offsets optionally in a file."""

from __future__ import annotations

import json
import os
from collections.abc import Sequence
from pathlib import Path
from typing import final

from odradek.base.errors import StartRefused
from odradek.base.json_value import compact_json
from odradek.base.path_checks import path_exists
from odradek.connect.core.configs import Written
from odradek.connect.store.errors import StoreFailed
from odradek.connect.store.state import Kind, State


@final
class MemoryStore:
    """Each line of the offsets file is a JSON array of connector, partition and offset."""

    def __init__(self, state: State, offsets_file: Path | None = None, cluster_id: str = "") -> None:
        """Raises StartRefused if the offsets file exists but cannot be read."""
        self.state = state
        self.cluster_id = cluster_id
        self._offsets_file = offsets_file
        self._next_offset = 0
        try:
            if offsets_file is None or not path_exists(offsets_file):
                return
            for line in filter(None, offsets_file.read_text(encoding="utf-8").splitlines()):
                connector, partition, offset = json.loads(line)
                state.offsets.replay(*state.offsets.record(connector, partition, offset))
        except (OSError, ValueError, TypeError, AttributeError) as error:
            raise StartRefused(
                f"{offsets_file} is not an offsets file of this worker: {error}. A Java worker's offsets file has a different format; "
                "specify another file in offset.storage.file.filename"
            ) from error

    async def write(self, kind: Kind, records: Sequence[Written]) -> None:
        """Raises StoreFailed when the file cannot be written."""
        for key, value in records:
            self.state.replay(kind, self._next_offset, key, value)
            self._next_offset += 1
        if kind is Kind.OFFSET and self._offsets_file is not None:
            try:
                self._save(self._offsets_file)
            except OSError as error:
                raise StoreFailed(f"{self._offsets_file} cannot be written: {error.strerror}") from error

    async def catch_up(self) -> None:
        """Does nothing, because this worker is the only writer."""

    async def catch_up_offsets(self) -> None:
        """Does nothing, because there are no transactional writers."""

    def _save(self, path: Path) -> None:
        offsets = self.state.offsets
        lines = [compact_json([name, *one]) for name in offsets.by_connector for one in offsets.of(name)]
        beside = path.with_name(f"{path.name}.new")
        beside.write_bytes(b"".join(line + b"\n" for line in lines))
        os.replace(beside, path)
