"""Converts the records of one commit to rows. A column that cannot hold a value is widened first."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping
from dataclasses import replace
from functools import partial
from typing import Final, NamedTuple, final

import pyarrow as pa
import pyarrow.compute as pc

from odradek.iceberg.registered_values import RegisteredValues
from odradek.iceberg.wider_columns import WiderColumns
from odradek.tables.copy_audit import REPLACED_INFIX
from odradek.tables.iceberg_table import with_storable_timestamps
from odradek.tables.layout import Layout
from odradek.tables.misfit_records import describe_misfits

# No field has the id 0, so this is not the name of a replaced column.
FORMER_VALUES_SUFFIX: Final = f"{REPLACED_INFIX}0"
ORIGINAL_TIMESTAMP: Final = "timestamp_ms"


class Arranged(NamedTuple):
    """`misfits` counts the parts that are null although their records have values. They do not fit `layout`."""

    rows: pa.Table
    layout: Layout
    misfits: Counter[str]


@final
class CommitRows:
    def __init__(self, topic: str, values: RegisteredValues | None, wider_columns: WiderColumns) -> None:
        self._topic, self._values, self._wider_columns = topic, values, wider_columns

    def arranged(self, layout: Layout, raw: pa.Table, outdated: Mapping[str, pa.Array]) -> Arranged:
        """`outdated` marks, for each column that the source table has retyped, the change events that have a former type.

        Those never widen the column. If they do not fit, a separate text column holds them until the source has replaced their rows.
        """
        for name, is_outdated in outdated.items():
            layout = self._widened(layout, raw.filter(pc.invert(is_outdated)), outdated.keys() - {name}).layout
        result = self._widened(layout, raw, outdated)
        unfit = {name: flags for name, flags in outdated.items() if _has_misfits(name, result.misfits)}
        if not unfit:
            return result
        fields = [field.with_type(pa.string()) if field.name in unfit else field for field in result.layout.value]
        as_text = self._converted(replace(result.layout, value=pa.struct(fields)), raw)
        return as_text._replace(rows=_with_former_values(result.rows, as_text.rows, unfit))

    def describe_misfits(self, layout: Layout, raw: pa.Table) -> str:
        return describe_misfits(raw, lambda part: self._converted(layout, part).misfits)

    def _widened(self, layout: Layout, raw: pa.Table, kept: Collection[str]) -> Arranged:
        """Widen the columns that need it, except the `kept` ones."""
        result = self._converted(layout, raw)
        if not result.misfits:
            return result
        rows, grown, misfits = result
        unfit = grown.misfit_values(rows) if self._values is None else self._values.misfit_values(self._topic, grown, raw, rows)
        wider = self._wider_columns.widened(grown, grown.widened(unfit, misfits), kept)
        return result if wider == grown else self._widened(wider, raw, kept)

    def _converted(self, layout: Layout, raw: pa.Table) -> Arranged:
        misfits = Counter[str]()
        arrange = layout.arranged if self._values is None else partial(self._values.arranged, self._topic, layout)
        rows = with_storable_timestamps(arrange(raw, may_grow=True, misfits=misfits))
        grown = Layout.of_schema(rows.schema)
        if count := rows["timestamp"].null_count - raw["timestamp"].null_count:
            misfits["timestamp"] = count
            rows = rows.append_column(ORIGINAL_TIMESTAMP, pc.if_else(rows["timestamp"].is_null(), raw["timestamp"].cast(pa.int64()), None))
        return Arranged(rows, grown, misfits)


def _has_misfits(name: str, paths: Collection[str]) -> bool:
    return any(f"{path}.".startswith(f"value.{name}.") for path in paths)


def _with_former_values(rows: pa.Table, as_text: pa.Table, outdated: Mapping[str, pa.Array]) -> pa.Table:
    values, texts = rows["value"].combine_chunks(), as_text["value"].combine_chunks()
    members = {field.name: values.field(field.name) for field in values.type}
    for name, is_outdated in outdated.items():
        members[name + FORMER_VALUES_SUFFIX] = pc.if_else(is_outdated, texts.field(name), None)
    column = pa.StructArray.from_arrays(list(members.values()), list(members), mask=values.is_null())
    return rows.set_column(rows.schema.get_field_index("value"), "value", column)
