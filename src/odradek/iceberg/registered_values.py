"""Decodes keys and values with a schema registry, so that their fields become columns.

A typed column takes its types from the schemas. Otherwise values are rendered as JSON, from which the layout infers its columns. Data
without a schema id, or with an unknown one, is kept as bytes.
"""

from __future__ import annotations

import json
import logging
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cached_property, partial, reduce
from typing import Any, Final, TypeAlias, TypeVar, final
from uuid import UUID

import pyarrow as pa
import pyarrow.compute as pc

from odradek.base.cache_eviction import memoized
from odradek.base.dependency_errors import DependencyUnavailable, dependency_failure
from odradek.changes.envelopes import row_type
from odradek.iceberg.event_columns import stored_row, text_columns_of
from odradek.iceberg.registered_keys import DecodedKey, key_decoder
from odradek.records.record import Header
from odradek.schema.parsed_schema import SchemaType
from odradek.serde.errors import RegistryRefused, SerdeError
from odradek.serde.evolution import Evolution, RegistrySubjects
from odradek.serde.formats.codec import Codec, Decoding
from odradek.serde.frame import find_frame
from odradek.serde.projection import Columns, has_value_when_absent
from odradek.serde.reader import RecordReader
from odradek.serde.registry_client import RegistryClient
from odradek.tables.column_names import without_clashes
from odradek.tables.layout import Form, Layout
from odradek.tables.typed_columns import column_type, fitter, merged, outline_of, typed_array
from odradek.values.conversion import Convert, conversion
from odradek.values.model import ANY, CONNECT_NAMES, Type, TypeTooLarge
from odradek.values.text import COLUMNS, renderer
from odradek.values.typed_text import marked_type

log = logging.getLogger(__name__)

READERS_MAX: Final = 1_000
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

    def __init__(self, registry: RegistryClient, *, unwraps_events: bool = False, is_exact: bool = False) -> None:
        """With `unwraps_events`, a Debezium change event is decoded as its `after` row. `is_exact` applies `stored_row` to its rows."""
        self._unwraps_events, self._is_exact = unwraps_events, is_exact
        self._written = RecordReader(registry, _written_decoder, is_key=False)
        # Whether JSON was rendered for a schema with decimals, times, UUIDs or bytes.
        self.has_rendered_types = False
        self._registry, self._subjects = registry, RegistrySubjects(registry)
        self._reader = memoized(self._new_reader, READERS_MAX)

    @cached_property
    def exact(self) -> RegisteredValues:
        return RegisteredValues(self._registry, unwraps_events=self._unwraps_events, is_exact=True)

    def _new_reader(self, topic: str, part: str, column: pa.DataType, is_typed: bool, may_grow: bool) -> RecordReader[Any]:
        """Return the reader that resolves all schema versions for a column. The null type stands for a column that does not exist yet."""
        columns = Columns(outline_of(column, is_typed=is_typed), may_grow=may_grow)
        evolution = Evolution(self._subjects, topic, is_key=part == KEY, columns=columns)

        def row_of(codec: Decoding) -> Type | None:
            with suppress(TypeTooLarge):
                return row_type(codec.type) if (self._unwraps_events or self._is_exact) and part == VALUE else None
            return None

        def resolve(codec: Codec) -> Decoding:
            # An event has the columns that the source table had at the time, and Debezium declares no aliases.
            return codec if row_of(codec) else evolution.resolved(codec)

        def decoder_of(codec: Decoding) -> Convert:
            row = row_of(codec)
            if may_grow and (paths := list(_new_defaults(codec, row if self._unwraps_events else None, columns.outline, part))):
                log.warning(
                    "earlier rows have null instead of a new column's default",
                    extra={
                        "topic": topic,
                        "columns": ", ".join(paths),
                        "help": "Iceberg v2 has no column defaults; use COALESCE in queries, or update the rows with any engine",
                    },
                )
            if row is not None and not self._unwraps_events:
                return _exact_event_decoder(codec, column, is_typed=is_typed)
            if row is not None and self._is_exact:
                return _exact_row_decoder(codec, row, text_columns_of(column), is_typed=is_typed)
            if row is not None:
                return _row_decoder(codec, row, is_typed=is_typed)
            return _typed_decoder(codec) if is_typed else self._json_decoder(codec)

        return RecordReader(self._registry, decoder_of, is_key=part == KEY, resolve=resolve)

    def layout(self, topic: str, sample: Sequence[pa.Table], *, keys: Form, values: Form, is_iceberg: bool = False) -> Layout:
        """Choose the columns. SCHEMA falls back to AUTO unless at least half of the sample has a schema. Raises NoObjects."""
        typed = {}
        for part in (part for part, form in ((KEY, keys), (VALUE, values)) if form is Form.SCHEMA):
            reader = self._new_reader(topic, part, pa.null(), True, False)
            types = [one[0] for raw in sample for one in _decoded(reader, topic, raw, part) if one]
            if types and 2 * len(types) >= sum(len(raw) - raw.column(part).null_count for raw in sample):
                columns = (column_type(one, has_nanos=not is_iceberg) for one in _marked_first(types))
                typed[part] = without_clashes(reduce(partial(merged, may_widen=True), columns), ignores_case=is_iceberg)
        plain = sample if VALUE in typed or not sample else [self.as_json(topic, pa.concat_tables(sample))]
        keys, values = (Form.AUTO if form is Form.SCHEMA else form for form in (keys, values))
        layout = Layout.chosen(keys=keys, values=values, sample=plain, may_grow=is_iceberg)
        if not is_iceberg and VALUE not in typed and sample and plain[0].column(VALUE).equals(pa.concat_tables(sample).column(VALUE)):
            layout = layout.with_text_types(sample)
        return replace(layout.without_case_clashes(plain) if is_iceberg else layout, typed=frozenset(typed), **typed)

    def arranged(
        self, topic: str, layout: Layout, raw: pa.Table, *, may_grow: bool = False, misfits: Counter[str] | None = None
    ) -> pa.Table:
        """Convert a table of raw columns. With `may_grow`, new fields become new columns. `misfits` counts by path."""
        misfits = Counter() if misfits is None else misfits
        typed = {part: self._typed_column(topic, raw, part, getattr(layout, part), may_grow, misfits) for part in layout.typed}
        layout = replace(layout, **{part: column.type for part, (column, _) in typed.items()})
        if VALUE in typed:
            return layout.arranged(raw, typed, misfits=misfits)
        if pa.types.is_integer(layout.value) or pa.types.is_floating(layout.value):
            return layout.arranged(raw, typed, misfits=misfits)
        found: Counter[str] = Counter()
        rows = layout.arranged(self.as_json(topic, raw, layout.value, may_grow=may_grow), typed, may_grow=may_grow, misfits=found)
        if (grown := Layout.of_schema(rows.schema)) != layout:
            # The records of older versions now get the defaults of the new columns.
            return self.arranged(topic, grown, raw, misfits=misfits)
        misfits += found
        return with_originals(rows, raw)

    def misfit_values(self, topic: str, layout: Layout, raw: pa.Table, arranged: pa.Table) -> list[bytes]:
        """Like `layout.misfit_values`, with JSON in place of the registry's formats."""
        if not layout.has_json_fields or not len(misfits := raw.filter(arranged.column(ORIGINALS).is_valid())):
            return []
        values: list[bytes] = self.as_json(topic, misfits, layout.value).column(VALUE).to_pylist()
        return values

    def as_json(self, topic: str, raw: pa.Table, column: pa.DataType | None = None, *, may_grow: bool = False) -> pa.Table:
        """Return the raw table with each registry-encoded value replaced by JSON."""
        # A new table needs a new reader, which finds the latest version.
        reader = (
            self._new_reader(topic, VALUE, pa.null(), False, False)
            if column is None
            else self._reader(topic, VALUE, column, False, may_grow)
        )
        rendered = pa.chunked_array([list(_decoded(reader, topic, raw, VALUE))], pa.binary())
        index = raw.schema.get_field_index(VALUE)
        return raw.set_column(index, raw.schema.field(index), pc.coalesce(rendered, raw.column(VALUE)))

    def written_values(self, topic: str, raw: pa.Table) -> Iterator[Typed | None]:
        """Yield each value in its writer's schema, or None if it is not registry-encoded."""
        return _decoded(self._written, topic, raw, VALUE)

    def written_keys(self, topic: str, raw: pa.Table) -> Iterator[DecodedKey | None]:
        """Like `written_values`. Each call has a new reader, which finds the current versions of the schema."""
        return _decoded(
            RecordReader(self._registry, partial(key_decoder, self._registry, self._subjects, topic), is_key=True), topic, raw, KEY
        )

    def _json_decoder(self, codec: Decoding) -> Callable[[bytes], bytes]:
        with suppress(TypeTooLarge):
            if conversion(codec.type, lambda one: str if one.kind in ("bytes", "uuid", *CONNECT_NAMES) or marked_type(one) else None):
                self.has_rendered_types = True
        render, encode = codec.renderer(COLUMNS), json.JSONEncoder(default=str).encode
        return lambda payload: encode(render(payload)).encode()

    def _typed_column(
        self, topic: str, raw: pa.Table, part: str, column: pa.DataType, may_grow: bool, misfits: Counter[str]
    ) -> tuple[Any, Any]:
        """Return the column, and the bytes of its misfits."""
        chunks = []
        keeps_bytes: list[bool] = []

        paths: set[str] = set()
        reader, found = self._reader(topic, part, column, True, may_grow), Counter[str]()
        for start in range(0, len(raw), CHUNK_RECORDS):
            decoded = list(_decoded(reader, topic, raw.slice(start, CHUNK_RECORDS), part))
            types = dict.fromkeys(one[0] for one in decoded if one)
            if may_grow:
                wanted = reduce(partial(merged, may_widen=False), (column_type(one, has_nanos=False) for one in types), column)
                if (grown := without_clashes(wanted, column, ignores_case=True)) != column:
                    return self._typed_column(topic, raw, part, grown, may_grow, misfits)
            fits, fitted = {one: fitter(one, column, paths.add, part) for one in types}, []
            for one in decoded:
                fitted.append(one and fits[one[0]](one[1]))
                keeps_bytes.append(one is None or bool(paths))
                if paths:
                    found.update(paths)
                    paths.clear()
            found[part] += decoded.count(None)
            chunks.append(typed_array(fitted, column))
        found[part] -= raw.column(part).null_count
        misfits += found
        return pa.chunked_array(chunks, column), pc.if_else(pa.array(keeps_bytes, pa.bool_()), raw.column(part), None)


def _new_defaults(codec: Decoding, row: Type | None, outline: Type, part: str) -> Iterator[str]:
    """Yield the paths of the fields that have a default but no column. Iceberg's format version 2 has no defaults for existing rows."""

    def below(type_: Type, column: Type, path: str) -> Iterator[str]:
        if type_.parts and column.parts:
            yield from below(type_.item, column.item, path)
        columns = {one.name: one.type for one in column.fields}
        for one in type_.fields if columns else ():
            if one.name in columns:
                yield from below(one.type, columns[one.name], f"{path}.{one.name}")
            elif has_value_when_absent(one):
                yield f"{path}.{one.name}"

    with suppress(TypeTooLarge):
        yield from below(row or codec.type, outline, part)


def _marked_first(types: Sequence[Type]) -> list[Type]:
    """The first type decides a column's kind. A JSON Schema that marks its decimals and times also reads the versions that do not."""
    return sorted(dict.fromkeys(types), key=lambda type_: not _has_marks(type_))


def _has_marks(type_: Type) -> bool:
    return conversion(type_, lambda part: str if marked_type(part) else None) is not None


def _typed_decoder(codec: Decoding) -> Callable[[bytes], Typed]:
    type_, decode = codec.type, codec.decoder()
    return lambda payload: (type_, decode(payload))


def _written_decoder(codec: Decoding) -> Callable[[bytes], Typed]:
    written, decode = ANY, codec.decoder() if codec.schema.schema_type is SchemaType.AVRO else codec.renderer(COLUMNS)
    with suppress(TypeTooLarge):
        written = codec.type
    # An encoded null is not a tombstone.
    return lambda payload: (written, payload if (value := decode(payload)) is None else value)


def _exact_event_decoder(codec: Decoding, column: pa.DataType, *, is_typed: bool) -> Convert:
    """Decode a whole event, with the `stored_row` of each row image."""
    fields = codec.type.fields
    text_columns = {image.name: text_columns_of(image.type) for image in column} if pa.types.is_struct(column) else {}
    images = {
        field.name: stored_row(field.type, is_typed, text_columns.get(field.name, frozenset()))
        for field in fields
        if field.name in ("before", "after") and field.type.kind == "struct"
    }
    stored = replace(codec.type, fields=[field._replace(type=images[field.name][0]) if field.name in images else field for field in fields])
    decode, render, encode = codec.decoder(), renderer(stored, COLUMNS), json.JSONEncoder(default=str).encode

    def decode_event(payload: bytes) -> Typed | bytes:
        event = decode(payload)
        for name, (_, convert) in images.items():
            if event.get(name) is not None:
                convert(event[name])
        return (stored, event) if is_typed else encode(render(event)).encode()

    return decode_event


def _exact_row_decoder(codec: Decoding, row: Type, text_columns: frozenset[str], *, is_typed: bool) -> Convert:
    stored, convert = stored_row(row, is_typed, text_columns)
    decode, render, encode = codec.decoder(), renderer(stored, COLUMNS), json.JSONEncoder(default=str).encode

    def decode_row(payload: bytes) -> Typed | bytes | None:
        if (after := decode(payload).get("after")) is None:
            return None
        return (stored, convert(after)) if is_typed else encode(render(convert(after))).encode()

    return decode_row


def _row_decoder(codec: Decoding, row: Type, *, is_typed: bool) -> Convert:
    decode, encode = codec.decoder() if is_typed else codec.renderer(COLUMNS), json.JSONEncoder(default=str).encode

    def decode_row(payload: bytes) -> Typed | bytes | None:
        if (after := decode(payload).get("after")) is None:
            return None
        return (row, after) if is_typed else encode(after).encode()

    return decode_row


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
                except ImportError as error:
                    raise DependencyUnavailable(str(error)) from error
                except SerdeError as error:
                    if dependency_failure(error):
                        raise
                    if isinstance(error, RegistryRefused):
                        unknown.add(frame.schema_id)
            yield result


def with_originals(arranged: pa.Table, raw: pa.Table) -> pa.Table:
    """Restore the original bytes in place of JSON: for values that do not fit their column, or for all if the column is binary."""
    index = arranged.schema.get_field_index(ORIGINALS)
    if index < 0:
        index = arranged.schema.get_field_index(VALUE)
        return arranged.set_column(index, arranged.schema.field(index), raw.column(VALUE))
    originals = pc.if_else(pc.is_valid(arranged.column(index)), raw.column(VALUE), pa.scalar(None, pa.binary()))
    return arranged.set_column(index, arranged.schema.field(index), originals)
