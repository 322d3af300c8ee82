"""The columns of a keyed table of change events. They follow the source table, and their values do not depend on a unit or a scale.

Iceberg cannot change a column to another kind of type. Such a column is renamed and replaced, and dropped once no row needs it.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from functools import lru_cache
from typing import Any, Final

import pyarrow as pa
from pyiceberg.table import Table

from odradek.changes.column_types import connect_name, exact_decimal, logical_type
from odradek.changes.envelopes import SCHEMAS_CACHED
from odradek.changes.versions import Versions
from odradek.tables.copy_audit import REPLACED_INFIX, VERSIONS_PROPERTY
from odradek.tables.json_values import arrow_type
from odradek.tables.layout import Layout
from odradek.tables.snapshots import write_version_hint
from odradek.tables.typed_columns import column_type, outline_of
from odradek.values.conversion import Convert, nullable
from odradek.values.model import INT64, PER_SECOND, STRING, Type
from odradek.values.text import COLUMNS, renderer

# A topic of several tables can switch between two types forever.
REPLACEMENTS_MAX: Final = 8
_ZONED_TIMESTAMP: Final = "io.debezium.time.ZonedTimestamp"
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
# No timestamp column holds this, so the column is widened to text.
_OUT_OF_RANGE_US: Final = 2**63 - 1


@lru_cache(SCHEMAS_CACHED)
def stored_row(row: Type, is_typed: bool, text_columns: frozenset[str] = frozenset()) -> tuple[Type, Convert]:
    """Return the type with which an event's row is stored, and the conversion, which changes the row in place.

    A timestamp with a time zone stays text in `text_columns`: those that were widened, or that a release up to 0.5 created.
    """
    stored = {one.name: _stored(logical_type(one.type), is_typed) for one in row.fields}
    for field in row.fields:
        if is_typed and connect_name(field.type) == _ZONED_TIMESTAMP and field.name not in text_columns:
            stored[field.name] = Type("timestamp", unit="us", is_nullable=field.type.is_nullable), _microseconds
    converts = [(name, convert) for name, (_, convert) in stored.items() if convert]

    def convert_row(values: dict[str, Any]) -> dict[str, Any]:
        for name, convert in converts:
            if (value := values.get(name)) is not None:
                try:
                    values[name] = convert(value)
                except ValueError, TypeError:
                    continue  # JSON that contradicts its schema is stored as it is
        return values

    return replace(row, fields=[one._replace(type=stored[one.name][0]) for one in row.fields]), convert_row


def text_columns_of(value: pa.DataType) -> frozenset[str]:
    fields = value if pa.types.is_struct(value) else ()
    return frozenset(field.name for field in fields if pa.types.is_string(field.type))


def _microseconds(text: str) -> int:
    try:
        return (datetime.fromisoformat(text) - _EPOCH) // timedelta(microseconds=1)
    except ValueError, TypeError:
        # PostgreSQL also has `infinity`, and years outside 1 to 9999.
        return _OUT_OF_RANGE_US


def _stored(logical: Type, is_typed: bool) -> tuple[Type, Convert | None]:
    match logical.kind:
        case "list":
            item, convert = _stored(logical.item, is_typed)
            return replace(logical, parts=(item,)), convert and (lambda items: list(map(nullable(convert), items)))
        case "decimal" if logical.scale is None or not is_typed:
            return STRING, lambda value: f"{exact_decimal(value, logical.scale):f}"
        case "time":
            # MySQL's TIME is a duration, which Iceberg's time of day cannot hold.
            return INT64, lambda count: int(count) * PER_SECOND["us"] // PER_SECOND[logical.unit]
        case "date" | "timestamp" if not is_typed:
            render = renderer(replace(logical, properties={}), COLUMNS)
            return STRING, lambda count: str(render(int(count)))
    return logical, None


def follow_types(table: Table | None, layout: Layout, row: Type, versions: Versions) -> Layout:
    """Return the layout in which each retyped column suits `row`, the type of the source's newest version. It renames replaced columns."""
    if not pa.types.is_struct(layout.value):
        return layout
    layout = _follow_case(table, layout, row, versions)
    is_typed, columns = "value" in layout.typed, {one.name: one.type for one in layout.value}
    field_ids = _field_ids(table)
    stored, _ = stored_row(row, is_typed, text_columns_of(layout.value))
    committed = Versions("" if table is None else table.properties.get(VERSIONS_PROPERTY, ""))
    followed, current = (known.latest.by_name if known.latest else {} for known in (committed, versions))
    for field in (column for column in stored.fields if len(versions.labels(column.name)) > 1):
        name, wanted = field.name, column_type(field.type, has_nanos=False) if is_typed else arrow_type(field.type)
        is_exhausted = sum(one.startswith(name + REPLACED_INFIX) for one in columns) >= REPLACEMENTS_MAX
        # A column that has followed this type can have another kind because it was widened since.
        has_followed = name in followed and followed[name].label == current[name].label
        if is_exhausted or (name in columns and (has_followed or _is_same_kind(columns[name], wanted))):
            continue
        if table is not None and name in field_ids:
            former = f"{name}{REPLACED_INFIX}{field_ids[name]}"
            table.update_schema().rename_column(("value", name), former).commit()
            columns = {former if one == name else one: kind for one, kind in columns.items()}
        columns[name] = wanted
    return replace(layout, value=pa.struct(columns.items()))


def _follow_case(table: Table | None, layout: Layout, row: Type, versions: Versions) -> Layout:
    """A table cannot have two names that differ only in case, so such a column is renamed instead of added."""
    current = {one.name for one in row.fields}
    spellings = {name.lower(): name for name in sorted(current)}
    former = [one.name for one in layout.value if one.name not in current and one.name.lower() in spellings]
    for name in former if len(versions.periods) > 1 else ():
        if table is not None and name in _field_ids(table):
            table.update_schema().rename_column(("value", name), spellings[name.lower()]).commit()
        layout = replace(
            layout, value=pa.struct([one.with_name(spellings[name.lower()]) if one.name == name else one for one in layout.value])
        )
    return layout


def _field_ids(table: Table | None) -> dict[str, int]:
    if table is None or "value" not in table.schema().column_names:
        return {}
    return {one.name: one.field_id for one in table.schema().find_type("value").fields}


def _is_same_kind(column: pa.DataType, wanted: pa.DataType) -> bool:
    if pa.types.is_list(column) and pa.types.is_list(wanted):
        return _is_same_kind(column.value_type, wanted.value_type)
    if pa.types.is_decimal(column) and pa.types.is_decimal(wanted):
        return bool(column.scale == wanted.scale)
    if pa.types.is_timestamp(column) and pa.types.is_timestamp(wanted):
        return bool(column.tz) == bool(wanted.tz)
    return outline_of(column, is_typed=True).kind == outline_of(wanted, is_typed=True).kind


def drop_columns(table: Table, names: Collection[str]) -> None:
    with table.update_schema() as update:
        for name in names:
            update.delete_column(("value", name))
    write_version_hint(table)
