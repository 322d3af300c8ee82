"""Decodes keys and values with a schema registry, so that their fields become columns.

A typed column takes its types from the schemas. Otherwise values are rendered as JSON, from which the layout infers its columns. Data
without a schema id, or with an unknown one, is kept as bytes.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial, reduce
from typing import Any, Final, TypeAlias, TypeVar, final
from uuid import UUID

import pyarrow as pa
import pyarrow.compute as pc

from odradek.base.errors import OdradekError
from odradek.records.record import Header
from odradek.serde.errors import RegistryRefused, RegistryUnreachable, SerdeError
from odradek.serde.formats.codec import Codec
from odradek.serde.frame import find_frame
from odradek.serde.reader import RecordReader
from odradek.serde.registry_client import RegistryClient
from odradek.tables.column_names import without_clashes
from odradek.tables.layout import Form, Layout
from odradek.tables.typed_columns import column_type, fitter, merged, typed_array
from odradek.values.conversion import conversion
from odradek.values.model import CONNECT_NAMES, Type, TypeTooLarge
from odradek.values.text import COLUMNS

KEY: Final = "key"
VALUE: Final = "value"
ORIGINALS: Final = "value_bytes"
# The number of records that are held as Python objects at a time.
CHUNK_RECORDS: Final = 10_000

T = TypeVar("T")
Typed: TypeAlias = tuple[Type, Any]


@final
class RegisteredValues:
    """Its methods raise RegistryError if the registry is unreachable or denies access, and OdradekError if a library is missing."""

    def __init__(self, registry: RegistryClient) -> None:
        # Whether JSON was rendered for a schema with decimals, times, UUIDs or bytes.
        self.has_rendered_types = False
        self._json = RecordReader(registry, self._json_decoder, is_key=False)
        self._typed = {part: RecordReader(registry, _typed_decoder, is_key=part == KEY) for part in (KEY, VALUE)}

    def layout(self, topic: str, sample: Sequence[pa.Table], *, keys: Form, values: Form, is_iceberg: bool = False) -> Layout:
        """Choose the columns. SCHEMA falls back to AUTO unless at least half of the sample has a schema. Raises NoObjects."""
        typed = {}
        for part in (part for part, form in ((KEY, keys), (VALUE, values)) if form is Form.SCHEMA):
            types = [one[0] for raw in sample for one in _decoded(self._typed[part], topic, raw, part) if one]
            if types and 2 * len(types) >= sum(len(raw) - raw.column(part).null_count for raw in sample):
                columns = (column_type(one, has_nanos=not is_iceberg) for one in dict.fromkeys(types))
                typed[part] = without_clashes(reduce(partial(merged, may_widen=True), columns), ignores_case=is_iceberg)
        plain = sample if VALUE in typed else [self.as_json(topic, raw) for raw in sample]
        keys, values = (Form.AUTO if form is Form.SCHEMA else form for form in (keys, values))
        layout = Layout.chosen(keys=keys, values=values, sample=plain)
        return replace(layout.without_case_clashes(plain) if is_iceberg else layout, typed=frozenset(typed), **typed)

    def arranged(self, topic: str, layout: Layout, raw: pa.Table, *, may_grow: bool = False) -> pa.Table:
        """Convert a table of raw columns. With `may_grow`, new fields become new columns."""
        typed = {part: self._typed_column(topic, raw, part, getattr(layout, part), may_grow) for part in layout.typed}
        layout = replace(layout, **{part: column.type for part, (column, _) in typed.items()})
        if VALUE in typed:
            return layout.arranged(raw, typed)
        return with_originals(layout.arranged(self.as_json(topic, raw), typed, may_grow=may_grow), raw)

    def as_json(self, topic: str, raw: pa.Table) -> pa.Table:
        """Return the raw table with each registry-encoded value replaced by JSON."""
        rendered = pa.chunked_array([list(_decoded(self._json, topic, raw, VALUE))], pa.binary())
        index = raw.schema.get_field_index(VALUE)
        return raw.set_column(index, raw.schema.field(index), pc.coalesce(rendered, raw.column(VALUE)))

    def _json_decoder(self, codec: Codec) -> Callable[[bytes], bytes]:
        with suppress(TypeTooLarge):
            if conversion(codec.type, lambda one: str if one.kind in ("bytes", "uuid", *CONNECT_NAMES) else None):
                self.has_rendered_types = True
        render, encode = codec.renderer(COLUMNS), json.JSONEncoder(default=str).encode
        return lambda payload: encode(render(payload)).encode()

    def _typed_column(self, topic: str, raw: pa.Table, part: str, column: pa.DataType, may_grow: bool) -> tuple[Any, Any]:
        """Return the column, and the bytes of its misfits and of the values whose times it truncates."""
        chunks = []
        keeps_bytes: list[bool] = []

        def keep_bytes() -> None:
            keeps_bytes[-1] = True

        for start in range(0, len(raw), CHUNK_RECORDS):
            decoded = list(_decoded(self._typed[part], topic, raw.slice(start, CHUNK_RECORDS), part))
            types = dict.fromkeys(one[0] for one in decoded if one)
            if may_grow:
                wanted = reduce(partial(merged, may_widen=False), (column_type(one, has_nanos=False) for one in types), column)
                if (grown := without_clashes(wanted, column, ignores_case=True)) != column:
                    return self._typed_column(topic, raw, part, grown, may_grow)
            fits, fitted = {one: fitter(one, column, keep_bytes) for one in types}, []
            for one in decoded:
                keeps_bytes.append(one is None)
                try:
                    fitted.append(one and fits[one[0]](one[1]))
                except (ValueError, ArithmeticError, RecursionError):
                    fitted.append(None)
                    keep_bytes()
            chunks.append(typed_array(fitted, column))
        return pa.chunked_array(chunks, column), pc.if_else(pa.array(keeps_bytes, pa.bool_()), raw.column(part), None)


def _typed_decoder(codec: Codec) -> Callable[[bytes], Typed]:
    type_, decode = codec.type, codec.decoder()
    return lambda payload: (type_, decode(payload))


def _decoded(reader: RecordReader[T], topic: str, raw: pa.Table, part: str) -> Iterator[T | None]:
    """Yield None for each key or value that is null or cannot be decoded."""
    # Any data that starts with a zero byte, such as a Java long, appears to have a schema id.
    unknown: set[int | UUID] = set()
    for batch in raw.to_batches(CHUNK_RECORDS):
        for data, pairs in zip(batch.column(part).to_pylist(), batch.column("headers").to_pylist(), strict=True):
            headers = [Header(one["key"], one["value"]) for one in pairs] if pairs else ()
            frame, result = find_frame(data, headers, is_key=part == KEY), None
            if frame is not None and frame.schema_id not in unknown:
                try:
                    result = reader.read(topic, data, headers)
                except RegistryRefused as error:
                    if error.refusal.status not in (400, 404, 422):
                        raise
                    unknown.add(frame.schema_id)
                except ImportError as error:
                    raise OdradekError(str(error)) from error
                except SerdeError as error:
                    if isinstance(error, RegistryUnreachable):
                        raise
            yield result


def with_originals(arranged: pa.Table, raw: pa.Table) -> pa.Table:
    """Restore the original bytes in place of JSON: for values that do not fit their column, or for all if the column is binary."""
    index = arranged.schema.get_field_index(ORIGINALS)
    if index < 0:
        index = arranged.schema.get_field_index(VALUE)
        return arranged.set_column(index, arranged.schema.field(index), raw.column(VALUE))
    originals = pc.if_else(pc.is_valid(arranged.column(index)), raw.column(VALUE), pa.scalar(None, pa.binary()))
    return arranged.set_column(index, arranged.schema.field(index), originals)
