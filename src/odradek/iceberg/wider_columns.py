"""Widens a table's number columns when a commit has numbers that they cannot hold. A value of another kind never changes a column."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from typing import Final, final

import pyarrow as pa

from odradek.tables.column_rewrite import CannotRewrite
from odradek.tables.iceberg_table import IcebergTable
from odradek.tables.layout import Layout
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

    def widened(self, layout: Layout, misfits: Sequence[bytes]) -> Layout:
        """Return the layout for a commit with these misfits, after giving the table's existing fields its types."""
        wider, stored = layout.widened(misfits, allows_text=False), self._table.layout
        if wider == layout:
            return layout
        existing = {field.name: field for field in stored.value} if stored is not None and stored.has_json_fields else {}
        fields = []
        for before, wanted in zip(layout.value, wider.value, strict=True):
            fields.append(self._replaced(existing[before.name], before, wanted) if wanted != before and before.name in existing else wanted)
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
            except CannotRewrite as error:
                self._rejected.add(field)
                log.warning("a column cannot be widened", extra={"column": field.name, "type": str(field.type), "reason": str(error)})
            else:
                log.info("a column was widened", extra={"column": field.name, "type": str(field.type)})
                return candidate
        return before


def _candidates(before: pa.Field, wanted: pa.Field) -> Iterator[pa.Field]:
    """A stored integer can be too large for a double, and a stored double can need a larger scale."""
    yield wanted
    for scale in (USUAL_SCALE, _FINE_SCALE):
        yield wanted.with_type(_with_decimals(before.type, wanted.type, scale))


def _with_decimals(before: pa.DataType, wanted: pa.DataType, scale: int) -> pa.DataType:
    """Give each number that changes its type at least this scale."""
    if pa.types.is_struct(wanted):
        return pa.struct([field.with_type(_with_decimals(before.field(field.name).type, field.type, scale)) for field in wanted])
    if pa.types.is_list(wanted):
        return pa.list_(_with_decimals(before.value_type, wanted.value_type, scale))
    if before == wanted or (pa.types.is_decimal(wanted) and wanted.scale >= scale):
        return wanted
    return pa.decimal128(PRECISION, scale)


def _stored_part(column: pa.DataType, stored: pa.DataType) -> pa.DataType:
    """Remove the members that the table does not have yet."""
    if pa.types.is_struct(stored):
        return pa.struct([field.with_type(_stored_part(column.field(field.name).type, field.type)) for field in stored])
    return pa.list_(_stored_part(column.value_type, stored.value_type)) if pa.types.is_list(stored) else column
