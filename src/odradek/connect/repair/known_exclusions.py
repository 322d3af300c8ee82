"""Stores what an `ExclusionGuard` knows as source offsets, so that it also notices a rename while the task was stopped."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Final, final

from odradek.connect.connectors.cdc.capture import Capture
from odradek.connect.connectors.cdc.exclusion_guard import KnownColumns
from odradek.connect.core.source_offsets import Fields
from odradek.connect.repair.state import digests, entries, partition_of
from odradek.connect.repair.turns import Output

_KIND: Final = "exclusion"


@final
class KnownExclusions:
    def __init__(self, capture: Capture, output: Output, offsets: Sequence[tuple[Fields, Fields]]) -> None:
        self._guard, self._output = capture.exclusion_guard, output
        (self._rules,) = digests([str(capture.settings.column_exclude_list)])
        current = {name: entry for name, entry in entries(offsets, _KIND).items() if entry["rules"] == self._rules}
        self._stored = {name: KnownColumns(*json.loads(entry["columns"])) for name, entry in current.items()}
        self._guard.known = self._stored

    async def store(self) -> None:
        """It needs the turn."""
        known = self._guard.known
        if known is self._stored:
            return
        for name, columns in known.items():
            if columns != self._stored.get(name):
                await self._output.advance(partition_of(_KIND, name), {"rules": self._rules, "columns": json.dumps(columns)})
        await self._output.flush()
        self._stored = known
