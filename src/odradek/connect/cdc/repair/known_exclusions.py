"""Stores what an `ExclusionGuard` knows as source offsets, so that it also follows a migration while the task was stopped."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, final

import msgspec

from odradek.connect.cdc.common.capture import Capture
from odradek.connect.cdc.common.exclusion_guard import KnownTable
from odradek.connect.cdc.repair.turns import Output
from odradek.connect.cdc.repair.upgrades import adopt_excluded_names
from odradek.connect.core.offset_entries import entries, partition_of
from odradek.connect.core.source_offsets import Fields

_KIND: Final = "secrets"


@final
class KnownExclusions:
    def __init__(self, capture: Capture, output: Output, offsets: Sequence[tuple[Fields, Fields]]) -> None:
        self._guard, self._output = capture.selection.guard, output
        self._stored = {name: msgspec.json.decode(entry["table"], type=KnownTable) for name, entry in entries(offsets, _KIND).items()}
        self._guard.update(self._stored)
        if self._guard.is_enabled and not self._stored:
            adopt_excluded_names(capture, offsets)

    async def store(self) -> None:
        """It needs the turn."""
        known = self._guard.known
        if known is self._stored:
            return
        changed = [(identity, table) for identity, table in known.items() if table != self._stored.get(identity)]
        # After a kill in between, a table that is not yet stored as gone passes its secrets on again.
        for identity, table in sorted(changed, key=lambda item: (item[1].is_gone, not item[1].suspects)):
            await self._output.advance(partition_of(_KIND, identity), {"table": msgspec.json.encode(table).decode()})
        if changed:
            await self._output.flush()
        self._stored = known
