"""Stores what an `ExclusionGuard` knows as source offsets, so that it also follows a migration while the task was stopped."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Final, final

import msgspec

from odradek.connect.cdc.common.capture import Capture
from odradek.connect.cdc.common.exclusion_guard import KnownTable, Secret
from odradek.connect.cdc.repair.outlines import stored_sightings
from odradek.connect.cdc.repair.state import digests
from odradek.connect.cdc.repair.turns import Output
from odradek.connect.core.offset_entries import entries, partition_of
from odradek.connect.core.source_offsets import Fields
from odradek.connect.data.database_table import Table

_KIND: Final = "secrets"
# Release 0.5 stored only the column names of the tables with an exclusion.
_NAMES_KIND: Final = "exclusion"


@final
class KnownExclusions:
    def __init__(self, capture: Capture, output: Output, offsets: Sequence[tuple[Fields, Fields]]) -> None:
        self._guard, self._output = capture.selection.guard, output
        self._stored = {name: msgspec.json.decode(entry["table"], type=KnownTable) for name, entry in entries(offsets, _KIND).items()}
        self._guard.update(self._stored)
        if self._guard.is_enabled and not self._stored:
            _adopt_names(capture, offsets)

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


def _adopt_names(capture: Capture, offsets: Sequence[tuple[Fields, Fields]]) -> None:
    """The outlines have the identities that the tables had when release 0.5 last checked them."""
    selection = capture.selection
    (rules,) = digests([str(capture.settings.column_exclude_list)])
    tables = {}
    for name, entry in entries(offsets, _NAMES_KIND).items():
        if entry["rules"] == rules:
            names, excluded = json.loads(entry["columns"])
            secrets = {column: Secret.of(f"{name}.{column}") for column in excluded}
            tables[name.lower()] = KnownTable(name, names, excluded, secrets)
    versions = []
    for name, (outline, *_) in stored_sightings(offsets).items():
        schema, _, table_name = name.partition(".")
        table_id = next(iter(outline.storages), 0) if outline.column_numbers else 0
        version = selection.version([Table(table_id, schema, table_name)], outline.column_facts)
        versions.append(version._replace(numbers=outline.column_numbers))
    selection.guard.update(tables)
    # These tables are not new, so they do not replace those that have disappeared.
    selection.guard.survey(versions, uncaptured=tables)
    selection.guard.resolve_doubts()
