"""Maps keys and values to columns: as bytes, as text, or (for values) as the fields of JSON objects.

A part that does not fit its column is null there, and the original is stored in `key_bytes` or `value_bytes`. No record is therefore
dropped or altered, whatever the topic contains. Binary columns hold everything and need no such fallback.
"""

from __future__ import annotations

import sys
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Final, Self, final

import pyarrow as pa
import pyarrow.compute as pc

from odradek.tables.column_names import without_clashes
from odradek.tables.json_values import grown_type, json_objects, struct_column, struct_type
from odradek.tables.record_columns import RAW_SCHEMA
from odradek.tables.text_columns import with_text_types
from odradek.tables.wider_types import wider_struct, with_text_scalars
from odradek.values.decimal_header import DECIMALS_HEADER, parse_headers
from odradek.values.inference import integer_format

# A sample still counts as JSON or text with up to this share of other values.
MISFIT_RATIO_MAX: Final = 0.1
_BYTES_SUFFIX: Final = "_bytes"
# The file metadata and the table property that store `Layout.typed`.
TYPED_PROPERTY: Final = "odradek.schema-typed"


class Form(StrEnum):
    """What a column of keys or values holds. AUTO is the narrowest that the sample allows."""

    AUTO = "auto"
    SCHEMA = "schema"
    JSON = "json"
    TEXT = "text"
    BYTES = "bytes"
    # The formats of Java's number serializers.
    SHORT = "short"
    INT = "int"
    LONG = "long"
    FLOAT = "float"
    DOUBLE = "double"


_NUMBERS: Final = {Form.SHORT: pa.int16(), Form.INT: pa.int32(), Form.LONG: pa.int64(), Form.FLOAT: pa.float32(), Form.DOUBLE: pa.float64()}


class NoObjects(Exception):
    """JSON was requested, but no value in the sample is an object with fields."""


@final
@dataclass(frozen=True, slots=True)
class Layout:
    """The columns of a table. `key` and `value` are Arrow types: binary, string, a number, or (values) a struct.

    `value` is the null type while an Iceberg table waits for its first value, and has no such column.
    """

    key: pa.DataType
    value: pa.DataType
    # The columns, of `key` and `value`, that have the types of registered schemas instead.
    typed: frozenset[str] = frozenset()

    @classmethod
    def chosen(cls, *, keys: Form, values: Form, sample: Sequence[pa.Table], may_grow: bool = False) -> Self:
        """Choose the layout for records like those in `sample`, which are tables of raw columns.

        Raises:
            NoObjects: JSON values were requested, but the sample has none.
        """
        return cls(_text_or_bytes(keys, _present(sample, "key")), _value_type(values, _present(sample, "value"), may_grow))

    @classmethod
    def of_schema(cls, schema: pa.Schema) -> Self:
        """The layout of an existing table."""
        typed = (schema.metadata or {}).get(TYPED_PROPERTY.encode(), b"").decode().split()
        return cls(schema.field("key").type, schema.field("value").type if "value" in schema.names else pa.null(), frozenset(typed))

    @property
    def schema(self) -> pa.Schema:
        """The columns in order. The fallback columns come last."""
        types = {"key": self.key, "value": self.value}
        fields = [pa.field(one.name, types.get(one.name, one.type), one.nullable) for one in RAW_SCHEMA if types.get(one.name) != pa.null()]
        fields += [pa.field(name + _BYTES_SUFFIX, pa.binary()) for name, kind in types.items() if kind != pa.binary() or name in self.typed]
        return pa.schema(fields, {TYPED_PROPERTY: " ".join(sorted(self.typed))} if self.typed else None)

    def arranged(
        self,
        raw: pa.Table,
        typed: Mapping[str, tuple[pa.Array, pa.Array]] | None = None,
        *,
        may_grow: bool = False,
        misfits: Counter[str] | None = None,
    ) -> pa.Table:
        """Convert a table of raw columns. `typed` has each typed column with its misfits. `may_grow` adds columns for new JSON fields.

        `misfits` counts the parts that do not fit, by path.
        """
        found: Counter[str] = Counter()
        columns = {name: raw.column(name) for name in raw.column_names}
        for name, column_type in (("key", self.key), ("value", self.value)):
            if name in self.typed:
                assert typed is not None, "typed columns are decoded with a registry"
                columns[name], columns[name + _BYTES_SUFFIX] = typed[name]
                continue
            if column_type == pa.binary():
                continue
            fitted = [_fitted(chunk, column_type, found) for chunk in raw.column(name).chunks]
            columns[name] = pa.chunked_array([fitting for fitting, _ in fitted], column_type)
            columns[name + _BYTES_SUFFIX] = pa.chunked_array([others for _, others in fitted], pa.binary())
            if not pa.types.is_struct(column_type) and not pa.types.is_null(column_type):
                found[name] += len(raw) - columns[name + _BYTES_SUFFIX].null_count
        rows = pa.Table.from_arrays([columns[name] for name in self.schema.names], schema=self.schema)
        if may_grow and (grown := self.grown(rows)) != self:
            return grown.arranged(raw, typed, misfits=misfits)
        if misfits is not None:
            misfits += found
        return rows

    def with_text_types(self, sample: Sequence[pa.Table]) -> Self:
        """This layout for an export of plain JSON, whose strings may be dates, timestamps and decimals."""
        if not pa.types.is_struct(self.value):
            return self
        headers = (header for table in sample for pairs in table.column("headers").to_pylist() for header in pairs or ())
        decimal_headers = parse_headers(header["value"] for header in headers if header["key"] == DECIMALS_HEADER)
        return replace(self, value=with_text_types(self.value, list(json_objects(_present(sample, "value"))), decimal_headers))

    def without_case_clashes(self, sample: Sequence[pa.Table]) -> Self:
        """This layout for engines that ignore case. Values become text if too many in `sample` have a field that loses its column."""
        value = without_clashes(self.value, ignores_case=True)
        if value == self.value:
            return self
        values = pa.array(_present(sample, "value"), pa.binary())
        fitting_count = _fitted(values, value, Counter())[1].null_count
        return replace(self, value=value if _are_nearly_all(fitting_count, len(values)) else pa.string())

    def grown(self, arranged: pa.Table) -> Self:
        """Return this layout with added columns for the new fields of the JSON objects among the misfits of `arranged`."""
        if not pa.types.is_struct(self.value):
            return self
        misfits = arranged.column("value" + _BYTES_SUFFIX).drop_null()
        return replace(self, value=grown_type(self.value, json_objects(one.as_py() for one in misfits)))

    @property
    def has_json_fields(self) -> bool:
        return pa.types.is_struct(self.value) and "value" not in self.typed

    def misfit_values(self, arranged: pa.Table) -> list[bytes]:
        """The values that do not fit columns which were inferred from JSON."""
        return _present([arranged], "value" + _BYTES_SUFFIX) if self.has_json_fields else []

    def widened(self, misfits: Sequence[bytes], misfit_paths: Collection[str], *, adds_fields: bool = False) -> Self:
        """Return this layout with the types that its `misfit_values` need. The types of schemas follow `misfit_paths` instead."""
        if "value" in self.typed and pa.types.is_struct(self.value):
            return replace(self, value=with_text_scalars(self.value, misfit_paths))
        if not misfits:
            return self
        objects = list(json_objects(misfits))
        value = grown_type(self.value, objects, ignores_case=False) if adds_fields else self.value
        return replace(self, value=wider_struct(value, objects))


def misfit_count(table: pa.Table) -> int:
    """How many keys and values of a table did not fit their columns."""
    names = [name for name in table.column_names if name.endswith(_BYTES_SUFFIX)]
    return sum(len(table) - table.column(name).null_count for name in names)


def misfits_text(misfits: Counter[str]) -> str:
    """List the most frequent paths with their counts."""
    return ", ".join(f"{path[:100]!r} ({count:,})" for path, count in misfits.most_common(5))


def _present(sample: Sequence[pa.Table], name: str) -> list[bytes]:
    return [one for table in sample for one in table.column(name).to_pylist() if one is not None]


def _value_type(form: Form, values: Sequence[bytes], may_grow: bool) -> pa.DataType:
    if may_grow and not values:
        return pa.null()
    if form in (Form.AUTO, Form.JSON):
        objects = list(json_objects(values))
        found = struct_type(objects, may_grow=may_grow)
        if found is not None and (form is Form.JSON or _are_nearly_all(len(objects), len(values))):
            return found
        if form is Form.JSON:
            raise NoObjects
    return _text_or_bytes(form, values)


def _text_or_bytes(form: Form, parts: Sequence[bytes]) -> pa.DataType:
    if form is Form.AUTO:
        # A small binary number is valid UTF-8.
        is_text = _are_nearly_all(sum(map(_is_text, parts)), len(parts)) and integer_format(parts) is None
        form = Form.TEXT if is_text else Form.BYTES
    return pa.string() if form is Form.TEXT else _NUMBERS.get(form, pa.binary())


def _are_nearly_all(count: int, total: int) -> bool:
    return total - count <= total * MISFIT_RATIO_MAX


def _is_text(encoded: bytes) -> bool:
    try:
        encoded.decode()
    except UnicodeDecodeError:
        return False
    return True


def _numbers(parts: pa.Array, column_type: pa.DataType) -> tuple[pa.Array, pa.Array]:
    fits = pc.equal(pc.binary_length(parts), column_type.byte_width)
    native = pc.binary_reverse(parts) if sys.byteorder == "little" else parts
    return pc.if_else(fits, native, None).cast(pa.binary(column_type.byte_width)).view(column_type), pc.if_else(fits, None, parts)


def _fitted(parts: pa.Array, column_type: pa.DataType, misfits: Counter[str]) -> tuple[pa.Array, pa.Array]:
    if pa.types.is_struct(column_type):
        return struct_column(parts, column_type, misfits)
    if pa.types.is_null(column_type):
        return pa.nulls(len(parts)), parts
    if column_type in _NUMBERS.values():
        return _numbers(parts, column_type)
    try:
        return parts.cast(pa.string()), pa.nulls(len(parts), pa.binary())
    except pa.ArrowInvalid:
        are_text = [one is None or _is_text(one) for one in parts.to_pylist()]
        fitting = [one if is_text else None for one, is_text in zip(parts.to_pylist(), are_text, strict=True)]
        others = [None if is_text else one for one, is_text in zip(parts.to_pylist(), are_text, strict=True)]
        return pa.array(fitting, pa.binary()).cast(pa.string()), pa.array(others, pa.binary())
