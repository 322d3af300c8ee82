"""Widens a table's columns when a commit has values that they cannot hold. Text is the widest type."""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Iterator
from dataclasses import replace
from typing import Final, final

import pyarrow as pa

from odradek.tables.iceberg_table import IcebergTable
from odradek.tables.layout import Layout
from odradek.tables.wider_arrays import NumberChanges
from odradek.tables.wider_types import USUAL_SCALE
from odradek.values.decimal_header import PRECISION

log = logging.getLogger("odradek.tables")

# A double from 1e-11 on has at most this many digits after the point.
_FINE_SCALE: Final = 28


@final
class WiderColumns:
    def __init__(self, table: IcebergTable, on_progress: Callable[[], None]) -> None:
        self._table, self._on_progress = table, on_progress
        # The fields that the stored rows do not fit. Each costs a read of the table.
        self._rejected: set[pa.Field] = set()

    def widened(self, layout: Layout, wider: Layout, kept: Collection[str]) -> Layout:
        """Return the layout for a commit that needs `wider`, after giving the table's existing fields its types.

        The `kept` fields do not change. Raises OdradekError if the table cannot be rewritten.
        """
        if wider == layout:
            return layout
        stored = self._table.layout
        existing = {field.name: field for field in stored.value} if stored is not None and pa.types.is_struct(stored.value) else {}
        fields = []
        for before, wanted in zip(layout.value, wider.value, strict=True):
            if wanted == before or before.name in kept:
                fields.append(before)
            else:
                fields.append(self._replaced(existing[before.name], before, wanted) if before.name in existing else wanted)
        return replace(layout, value=pa.struct(fields))

    def _replaced(self, stored: pa.Field, before: pa.Field, wanted: pa.Field) -> pa.Field:
        """Return the field for the commit. Unlike `stored`, `before` has the members that this commit adds."""
        for candidate in _candidates(before, wanted):
            field = candidate.with_type(_stored_part(candidate.type, stored.type))
            if field == stored:
                return candidate
            if field in self._rejected:
                continue
            try:
                self._table.widen([field], self._on_progress)
            except NumberChanges:
                self._rejected.add(field)
            else:
                log.info("a column was widened", extra={"column": field.name, "type": str(field.type)})
                return candidate
        raise AssertionError("the last candidate is text, which holds every value")


def _candidates(before: pa.Field, wanted: pa.Field) -> Iterator[pa.Field]:
    """A stored integer can be too large for a double, and a stored double can need a larger scale, or more digits than a decimal has."""
    yield wanted
    for number_type in (pa.decimal128(PRECISION, USUAL_SCALE), pa.decimal128(PRECISION, _FINE_SCALE), pa.string()):
        yield wanted.with_type(_at_least(number_type, before.type, wanted.type))


def _at_least(least: pa.DataType, before: pa.DataType, wanted: pa.DataType) -> pa.DataType:
    """Give each number that changes its type at least this decimal or text type."""
    if before == wanted or pa.types.is_string(wanted) or pa.types.is_map(wanted):
        return wanted
    if pa.types.is_struct(wanted):
        return pa.struct([field.with_type(_at_least(least, before.field(field.name).type, field.type)) for field in wanted])
    if pa.types.is_list(wanted):
        return pa.list_(_at_least(least, before.value_type, wanted.value_type))
    has_scale = pa.types.is_decimal(wanted) and pa.types.is_decimal(least) and wanted.scale >= least.scale
    return wanted if has_scale else least


def _stored_part(column: pa.DataType, stored: pa.DataType) -> pa.DataType:
    """Remove the members that the table does not have yet."""
    if pa.types.is_struct(column):
        return pa.struct([field.with_type(_stored_part(column.field(field.name).type, field.type)) for field in stored])
    if pa.types.is_map(column):
        return pa.map_(stored.key_type, _stored_part(column.item_type, stored.item_type))
    return pa.list_(_stored_part(column.value_type, stored.value_type)) if pa.types.is_list(column) else column
