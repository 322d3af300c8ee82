"""Stores a source's `Renames` as one source offset, before the offsets of their statements and before the catalog shows their ids."""

from __future__ import annotations

import uuid
from collections.abc import Sequence
from typing import Final, final

import msgspec

from odradek.connect.cdc.common.capture import Capture
from odradek.connect.cdc.common.renames import Renames
from odradek.connect.cdc.repair.turns import Output
from odradek.connect.core.offset_entries import entries, partition_of
from odradek.connect.core.source_offsets import Fields

# That is about 5,000 renamed or dropped names. Beyond it, a new epoch starts.
STORED_BYTES_MAX: Final = 256 << 10
_KIND: Final = "renames"
_NAME: Final = "all"
_EPOCH_LENGTH: Final = 12


@final
class KnownRenames:
    def __init__(self, capture: Capture, output: Output, offsets: Sequence[tuple[Fields, Fields]]) -> None:
        self._capture, self._output = capture, output
        entry = entries(offsets, _KIND).get(_NAME)
        self._stored = capture.renames if entry is None else msgspec.json.decode(entry["renames"], type=Renames)
        if capture.follows_renames:
            capture.renames = self._stored if self._stored.epoch else _new_epoch()

    async def store(self) -> None:
        """It needs the turn."""
        capture = self._capture
        if not capture.follows_renames or capture.renames is self._stored:
            return
        if len(msgspec.json.encode(capture.renames)) > STORED_BYTES_MAX:
            capture.renames = _new_epoch()
        renames = capture.renames
        await self._output.advance(partition_of(_KIND, _NAME), {"renames": msgspec.json.encode(renames).decode()})
        await self._output.flush()
        self._stored = renames


def _new_epoch() -> Renames:
    return Renames(uuid.uuid4().hex[:_EPOCH_LENGTH])
