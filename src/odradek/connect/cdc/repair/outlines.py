"""The part of each table's last shape that narrows a repair. It is stored, so that it also serves for DDL while the task is stopped."""

from __future__ import annotations

import zlib
from base64 import b64decode, b64encode
from collections.abc import Sequence
from contextlib import suppress
from typing import Final, NamedTuple, final

import msgspec

from odradek.connect.cdc.common.capture import Shape, Storage
from odradek.connect.cdc.common.declarations import Declaration
from odradek.connect.cdc.repair.state import digests
from odradek.connect.cdc.repair.turns import Output
from odradek.connect.core.offset_entries import entries, partition_of
from odradek.connect.core.source_offsets import Fields

# After compression, a partition takes about 40 bytes.
STORED_BYTES_MAX: Final = 256 << 10
_KIND: Final = "outline"


class Outline(msgspec.Struct, frozen=True):
    """See `Shape`."""

    key: list[str]
    problem: str
    facts: set[str]
    additions: set[str]
    column_facts: dict[str, list[str]]
    storages: dict[int, Storage]
    declarations: dict[str, Declaration]
    column_count: int
    column_numbers: list[int] = []

    @classmethod
    def of(cls, shape: Shape) -> Outline:
        return cls(
            list(shape.key),
            shape.problem,
            set(shape.facts),
            set(shape.additions),
            {name: list(facts) for name, facts in shape.column_facts.items()},
            dict(shape.storages),
            dict(shape.declarations),
            shape.column_count,
            list(shape.column_numbers),
        )


class Sighting(NamedTuple):
    """The table still had the outline at `time_ms`, which is 0 after a restart. `version` ties it to a state and a record format."""

    outline: Outline
    version: str
    time_ms: int = 0


def stored_sightings(offsets: Sequence[tuple[Fields, Fields]]) -> dict[str, Sighting]:
    sightings = {}
    for name, entry in entries(offsets, _KIND).items():
        # Without an outline, a migration takes a whole repair.
        with suppress(ValueError, zlib.error):
            outline = msgspec.json.decode(zlib.decompress(b64decode(entry["outline"])), type=Outline)
            sightings[name] = Sighting(outline, entry["version"])
    return sightings


@final
class Outlines:
    def __init__(self, output: Output, offsets: Sequence[tuple[Fields, Fields]], record_format: str) -> None:
        self._output, self._record_format = output, record_format
        self._tables = stored_sightings(offsets)

    def last(self, name: str, definition: str) -> Sighting | None:
        """The one behind the `definition` of the table's state."""
        sighting = self._tables.get(name)
        return sighting if sighting is not None and sighting.version == self._version(definition) else None

    async def store(self, name: str, outline: Outline, definition: str, time_ms: int) -> None:
        """It needs the turn."""
        last, version = self.last(name, definition), self._version(definition)
        self._tables[name] = Sighting(outline, version, time_ms)
        if last is None or last.outline != outline:
            text = b64encode(zlib.compress(msgspec.json.encode(outline))).decode()
            entry = {"outline": text if len(text) <= STORED_BYTES_MAX else "", "version": version}
            await self._output.advance(partition_of(_KIND, name), entry)

    async def forget(self, name: str) -> None:
        if self._tables.pop(name, None) is not None:
            await self._output.advance(partition_of(_KIND, name), {"outline": "", "version": ""})

    def _version(self, definition: str) -> str:
        (digest,) = digests([f"{self._record_format} {definition}"])
        return digest
