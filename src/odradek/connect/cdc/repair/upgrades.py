"""Reads the topics and the offsets that a CDC source has in earlier data formats."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Sequence
from typing import Final

from odradek.connect.cdc.common.capture import Capture
from odradek.connect.cdc.common.exclusion_guard import KnownTable, Secret
from odradek.connect.cdc.common.incremental import UnreadableTable
from odradek.connect.cdc.repair.outlines import stored_sightings
from odradek.connect.cdc.repair.state import digests
from odradek.connect.converters.registry_converter import RegistryConverter
from odradek.connect.core.offset_entries import entries
from odradek.connect.core.source_offsets import Fields
from odradek.connect.data.database_table import Table
from odradek.connect.data.errors import DataError
from odradek.connect.plugin.errors import ConnectError, RetriableError
from odradek.connect.tasks.conversion import SourceOutlet

# The offsets of data format 8 have only the column names of the tables with an exclusion.
_NAMES_KIND: Final = "exclusion"


async def may_have_kept_types(capture: Capture, outlet: SourceOutlet, table: Table) -> bool:
    """Whether a topic of data format 9 or earlier may have other types than its catalog has published, so that it needs one full repair.

    After `ALTER TABLE items ALTER id TYPE int`, its keys still have the registered `long`. The source now writes `int`, which gives each
    row other key bytes, although the table's definition is the same as at the last check.

    The result is also true if the table or its subjects cannot be read. Raises RetriableError during an outage.
    """
    try:
        builder = await capture.in_thread(lambda: capture.builder(table))
        for converter, schema in zip(outlet.converters, (builder.key_schema, builder.schema), strict=True):
            if schema is None or not isinstance(converter, RegistryConverter):
                continue
            if await asyncio.to_thread(converter.may_have_kept_types, builder.topic, schema):
                return True
    except RetriableError:
        raise
    except ConnectError, DataError, UnreadableTable:
        return True
    return False


def adopt_excluded_names(capture: Capture, offsets: Sequence[tuple[Fields, Fields]]) -> None:
    """The outlines in those offsets have the identities that the tables had at their last check."""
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
