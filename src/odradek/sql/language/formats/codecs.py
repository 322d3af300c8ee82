"""Validation, inference, registration, readers and writers for every format."""

from __future__ import annotations

import copy
import struct
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace
from functools import lru_cache, partial
from typing import Any, Protocol, TypeAlias
from uuid import UUID

from odradek.base.dependency_errors import dependency_failure
from odradek.changes.envelopes import JsonParts, Part
from odradek.records.record import Header
from odradek.serde.errors import RegistryError, SerdeError
from odradek.serde.formats.codec import Codec, open_codec
from odradek.serde.frame import find_frame, payload_of
from odradek.serde.reader import SCHEMAS_MAX
from odradek.serde.registered_schema import Schema
from odradek.sql.errors import FormatError, SqlError
from odradek.sql.language.dialect import Dialect
from odradek.sql.language.formats.adaptation import EMBEDDED, MICROSECOND_TIMES, adapter
from odradek.sql.language.formats.double_range import DOUBLE_RANGE, checking_range, has_doubles_as_text
from odradek.sql.language.formats.generated_schemas import generated_schema
from odradek.sql.language.formats.json_coercion import JSON_TEXT, CoercionError, JsonRules
from odradek.sql.language.formats.json_format import bare_json_reader, decode_json, json_reader, json_writer
from odradek.sql.language.formats.key_ambiguity import KeyAmbiguity
from odradek.sql.language.formats.key_checks import FRAME_BYTES, NUMBER_SIZES, check_bare_key, check_json_fields, check_raw_key
from odradek.sql.language.formats.marked_text import DURATION_TEXT, has_marked_duration
from odradek.sql.language.formats.plain_formats import (
    delimited_reader,
    delimited_writer,
    kafka_reader,
    kafka_writer,
    text_reader,
    text_writer,
)
from odradek.sql.language.formats.protobuf_nulls import PROTOBUF_NULLS
from odradek.sql.language.formats.registered_formats import RegisteredFormat, subject_of
from odradek.sql.language.formats.registry import SchemaRegistry
from odradek.sql.language.formats.schema_types import decoder_of, encoder_of
from odradek.sql.language.formats.spec import AS_WRITTEN, CONTAINER_TYPES, KAFKA_TYPES, FormatSpec
from odradek.sql.language.formats.standard_values import with_leaves
from odradek.sql.language.formats.time_counts import with_parts
from odradek.sql.language.formats.time_ranges import time_check
from odradek.sql.language.formats.view_encoding import exact_field, plain_format, record_columns, record_conversion, row_conversion
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import (
    BIGINT,
    INTERVAL,
    JSON,
    JSONB,
    NUMERIC,
    STANDARD_TYPES,
    STRING,
    Field,
    MapType,
    Row,
    SqlType,
    StructType,
    backquoted,
    is_time,
    nested_types,
)
from odradek.values.conversion import nullable
from odradek.values.model import ANY, Type

Writer: TypeAlias = Callable[[Sequence[Any]], bytes | None]

# A format property of views. They write JSON values as strings, which keeps their spelling and distinguishes JSON's null from NULL.
QUOTES_DOCUMENTS = "quotesDocuments"
_OPENING_BRACE = ord("{")
_STRING_KEYS_ONLY = {
    "AVRO": "Avro only supports MAPs with STRING keys",
    **dict.fromkeys(("JSON", "JSON_SR"), "JSON only supports MAP types with STRING keys"),
    **dict.fromkeys(("PROTOBUF", "PROTOBUF_NOSR"), "PROTOBUF format only supports MAP types with STRING keys"),
}


class Reader(Protocol):
    """Pass the headers of a topic's record, which may have its schema id. Only the contents of a state store have none."""

    def __call__(self, data: bytes, headers: Sequence[Header] = (), /) -> Row | None: ...


class Formats:
    """Readers and writers raise `FormatError` for a bad record. A `RegistryError` is not the record's fault, and must not skip it."""

    def __init__(
        self, registry: SchemaRegistry | None = None, *, truncates: bool = False, is_standard: bool = False, checks_doubles: bool = False
    ) -> None:
        self.is_standard, self.checks_doubles = is_standard, checks_doubles
        self.registry, self.truncates = registry, truncates
        # See `JsonRules`. These two apply only to values, because another key would be another row.
        self.keeps_json = self.is_inferred = False
        # Whether a query fails at a NULL that its Protobuf output would lose.
        self.checks_nulls = False

    def _with(self, **changes: bool) -> Formats:
        if all(getattr(self, name) == value for name, value in changes.items()):
            return self
        changed = copy.copy(self)
        vars(changed).update(changes)
        return changed

    def with_arithmetic(self, *, wraps: bool) -> Formats:
        """ksqlDB's arithmetic also cuts off the fraction of a JSON number in an integer column."""
        return self._with(truncates=wraps)

    def for_read(self, dialect: Dialect) -> Formats:
        """For a query that is not stored."""
        return self._with(checks_doubles=dialect.is_standard, keeps_json=dialect.is_standard)

    def for_stored_query(self, defaults: Collection[str]) -> Formats:
        return self._with(
            checks_doubles=DOUBLE_RANGE in defaults, keeps_json=JSON_TEXT in defaults, checks_nulls=PROTOBUF_NULLS in defaults
        )

    def for_inferred_columns(self) -> Formats:
        """For a view of an undeclared topic in the standard dialect."""
        return self._with(keeps_json=True, is_inferred=True)

    def with_dialect(self, dialect: Dialect) -> Formats:
        """The dialect determines only which types are inferred."""
        return Formats(self.registry, is_standard=True) if dialect.is_standard else self

    def _registered(self, spec: FormatSpec, topic: str, is_key: bool) -> RegisteredFormat:
        if self.registry is None:
            raise SqlError(f"Cannot create topic '{topic}' with format {spec.name} without configuring 'ksql.schema.registry.url'")
        return RegisteredFormat(self.registry, spec, topic, is_key)

    def validate(self, spec: FormatSpec, columns: Sequence[Column], is_key: bool) -> None:
        """Raise `SqlError` if the format cannot represent the columns."""
        try:
            _check_columns(spec, record_columns(spec, columns))
        except SqlError as error:
            features = "UNWRAP_SINGLES" if spec.unwrap else ""
            raise SqlError(
                f"{'Key' if is_key else 'Value'} format does not support {'' if is_key else 'value '}schema.\nformat: {spec.name}\n"
                f"schema: Persistence{{columns={_listed(columns)}, features=[{features}]}}\nreason: {error.message}",
                hint=error.hint,
            ) from error

    def infer(self, spec: FormatSpec, topic: str, is_key: bool, schema: Schema | None = None) -> tuple[tuple[Column, ...], FormatSpec]:
        """Read the columns from `schema`, from the schema with the configured id, or from the latest schema of the topic's subject."""
        if is_key:
            spec = FormatSpec(spec.name, spec.properties, unwrap=spec.supports_wrapping(False), is_debezium=spec.is_debezium)
        columns = self._registered(spec, topic, is_key).columns(schema, is_standard=self.is_standard)
        return columns, replace(spec, reader_id=AS_WRITTEN if schema else self.latest_id(topic, is_key))

    def latest_id(self, topic: str, is_key: bool) -> int | None:
        latest = None if self.registry is None else self.registry.latest(subject_of(topic, is_key))
        return None if latest is None else latest.id

    def time_units(self, spec: FormatSpec, columns: Sequence[Column], topic: str, is_key: bool) -> dict[str, int]:
        """Return the units per millisecond, by path, of the BIGINTs that are microseconds or nanoseconds in the reader's schema."""
        if not columns or not (schema_id := spec.schema_id or spec.reader_id):
            return {}
        if spec.is_debezium and not is_key:
            units = self.time_units(replace(spec, is_debezium=False), [Column("AFTER", _record_type(spec, columns))], topic, is_key)
            return {path.removeprefix(".`AFTER`"): count for path, count in units.items()}
        counts = self._registered(spec, topic, is_key).time_counts(schema_id, _record_type(spec, columns))
        return {path: count.units_per_ms for path, count, declared in counts if declared == BIGINT and count.units_per_ms > 1}

    def register(
        self, spec: FormatSpec, columns: Sequence[Column], topic: str, is_key: bool, dry_run: bool = False, if_absent: bool = False
    ) -> None:
        """Register the schema of the columns. With `if_absent`, a subject that exists is left alone, as for a declared source."""
        if spec.uses_registry and columns:
            record_type = _record_type(spec, record_columns(spec, columns))
            self._registered(spec, topic, is_key).register(record_type, dry_run=dry_run, if_absent=if_absent)

    def _has_durations_of_class(self, spec: FormatSpec, types: Sequence[SqlType], topic: str, is_key: bool) -> bool:
        """Other producers and earlier releases write such a duration as pydantic does, with years of 365 days."""
        has_interval = any(INTERVAL in nested_types(sql_type) for sql_type in types)
        return has_interval and self.registry is not None and has_marked_duration(self._registered(spec, topic, is_key).pinned_type())

    def reader(self, spec: FormatSpec, columns: Sequence[Column], topic: str, is_key: bool, used: Collection[str] | None = None) -> Reader:
        """Return the function that converts bytes to a row, or to None if they encode null. Columns that are not `used` may be None."""
        read = self._reader(spec, columns, topic, is_key, used)
        if self.checks_doubles and has_doubles_as_text(spec, columns):
            return checking_range(read, columns, used, partial(_read_error, topic, is_key))
        return read

    def _reader(self, spec: FormatSpec, columns: Sequence[Column], topic: str, is_key: bool, used: Collection[str] | None) -> Reader:
        assert not spec.is_debezium, "change events need `part_reader`"
        fail = partial(_read_error, topic, is_key)
        if not columns:
            return lambda data, headers=(): ()
        if spec.has_standard_encoding:
            return self._standard_reader(spec, columns, topic, is_key, used)
        if spec.checks_keys and spec.name == "KAFKA":
            read_unchecked = self.reader(spec.without_key_checks(), columns, topic, is_key, used)
            return _checking_raw_keys(read_unchecked, columns[0], fail)
        types = [column.type for column in columns]
        if spec.name in ("JSON", "JSON_SR"):
            quoted = [replace(one, type=with_leaves(one.type, lambda part: STRING if part in (JSON, JSONB) else part)) for one in columns]
            if quoted != list(columns) and not _embeds_documents(spec):
                read_texts, parse = self._reader(spec, quoted, topic, is_key, used), _guarded(_row_adapter(quoted, columns), fail)
                return lambda data, headers=(): parse(read_texts(data, headers))

            if spec.name == "JSON_SR" and self._has_durations_of_class(spec, types, topic, is_key):
                read_texts = self._reader(spec, _with_intervals_as(STRING, columns), topic, is_key, used)
                parse = _guarded(_row_adapter(_with_intervals_as(DURATION_TEXT, columns), columns), fail)
                return lambda data, headers=(): parse(read_texts(data, headers))

            def reader_of(own: Sequence[Column]) -> Reader:
                is_inferred = self.is_inferred and spec.name == "JSON" and not is_key
                rules = JsonRules(self.truncates, keeps_json=self.keeps_json and not is_key, is_inferred=is_inferred)
                if spec.unwrap:
                    read = _guarded(bare_json_reader(own[0].type, rules), fail)
                    read = _checking_bare_keys(read, own[0].type, fail) if spec.checks_keys else read
                else:
                    read = json_reader(own, used, fail, rules, is_exact=spec.checks_keys)
                return read if spec.name == "JSON" else _after_schema_id(read, is_key, fail)

            if spec.name == "JSON" or self.registry is None or not any(_is_time(part) for one in types for part in nested_types(one)):
                return reader_of(columns)
            read_times = _converting_times(reader_of, self._registered(spec, topic, is_key), spec, columns, is_key, fail)
            return _checking_times(read_times, columns, used, fail)
        if spec.name == "KAFKA":
            return text_reader(fail) if types[0] == STRING else _guarded(kafka_reader(types[0]), fail)
        if spec.name == "DELIMITED":
            return _guarded(delimited_reader(types, spec.properties.get("delimiter", ",")), fail)
        if not spec.uses_registry:
            decode_payload = decoder_of(_own_schema(spec, columns), _record_type(spec, columns))
            return _checking_times(_guarded(lambda data: tuple(decode_payload(data).values()), fail), columns, used, fail)
        decode = self._registered(spec, topic, is_key).decoder(_record_type(spec, columns))

        def read_row(data: bytes, headers: Sequence[Header]) -> Row | None:
            value = decode(data, headers)
            return None if value is None else (value,) if spec.unwrap else tuple(value.values())

        return _checking_times(_guarded(read_row, fail, takes_headers=True), columns, used, fail)

    def key_ambiguity(self, spec: FormatSpec, keys: Sequence[Column], topic: str) -> Callable[[bytes], str | None] | None:
        """Return the function that explains why a key could be misread, or None if no key can. A `reader` reads it as a binary number."""
        is_unstated_binary = spec.checks_keys and spec.name == "KAFKA"
        fits_schema_id = is_unstated_binary and any(NUMBER_SIZES.get(key.type.base, 0) > FRAME_BYTES for key in keys)
        if not spec.likely_format and not (fits_schema_id and self.registry is not None):
            return None
        return KeyAmbiguity(self.registry, topic, is_binary=not spec.likely_format).explain

    def _standard_reader(
        self, spec: FormatSpec, columns: Sequence[Column], topic: str, is_key: bool, used: Collection[str] | None
    ) -> Reader:
        # A name in upper case matches a field in any case.
        fields = [replace(field, name=field.name.upper()) for field in map(partial(exact_field, spec), columns)]
        used_fields = {field.name for field, column in zip(fields, columns, strict=True) if used is None or column.name in used}
        read_fields, to_row = self._reader(plain_format(spec), fields, topic, is_key, used_fields), row_conversion(spec, columns)
        if to_row is None:
            return read_fields
        convert = _guarded(nullable(to_row), partial(_read_error, topic, is_key))
        return lambda data, headers=(): convert(read_fields(data, headers))

    def part_reader(self, spec: FormatSpec, topic: str, is_key: bool) -> Callable[[bytes, Sequence[Header]], Part]:
        """Return the function that decodes a change event or its key, with the type that it was written with."""
        decode = self._registered(spec, topic, is_key).part_decoder() if spec.uses_registry else JsonParts(decode_json).decode
        return _guarded(decode, partial(_read_error, topic, is_key), takes_headers=spec.uses_registry)

    def pinned_type(self, spec: FormatSpec, topic: str, is_key: bool) -> Type:
        """Return the type of the subject's latest schema when the source was declared, or ANY."""
        return self._registered(spec, topic, is_key).pinned_type() if spec.uses_registry else ANY

    def writer(self, spec: FormatSpec, columns: Sequence[Column], topic: str, is_key: bool, use_latest: bool = False) -> Writer:
        """Return the function that converts a row to bytes. With `use_latest`, it uses the subject's schema instead of registering one."""

        def fail(error: Exception) -> Exception:
            return FormatError(f"Error serializing message to topic: {topic}. {error}")

        if not columns:
            return lambda _: None
        if (plain := plain_format(spec)) != spec:
            write_fields = self.writer(plain, record_columns(spec, columns), topic, is_key, use_latest)
            if (to_fields := record_conversion(spec, columns)) is None:
                return write_fields
            convert_row = _guarded(to_fields, fail)
            return lambda row: write_fields(convert_row(row))
        types = [column.type for column in columns]
        stored = [replace(one, type=with_leaves(one.type, partial(_stored_type, spec))) for one in columns]
        if spec.name in ("JSON", "DELIMITED") and stored != list(columns):
            write_stored, convert = self.writer(spec, stored, topic, is_key), _guarded(_row_adapter(columns, stored), fail)
            return lambda row: write_stored(convert(row))
        if spec.name == "JSON":
            return json_writer(columns, spec.unwrap, is_key, lambda write: _guarded(write, fail))
        if spec.name == "KAFKA":
            return text_writer(fail) if types[0] == STRING else _guarded(kafka_writer(types[0]), fail)
        if spec.name == "DELIMITED":
            return _guarded(delimited_writer(types, spec.properties.get("delimiter", ",")), fail)
        if spec.uses_registry:
            encode = self._registered(spec, topic, is_key).encoder(_record_type(spec, columns), use_latest=use_latest)
        else:
            encode = encoder_of(_own_schema(spec, columns), _record_type(spec, columns))
        if spec.unwrap:
            return _guarded(lambda row: None if row[0] is None else encode(row[0]), fail)
        names = [column.name for column in columns]
        return _guarded(lambda row: encode(dict(zip(names, row, strict=True))), fail)


def _is_time(sql_type: SqlType) -> bool:
    return is_time(sql_type) or sql_type.base in MICROSECOND_TIMES


def _with_intervals_as(text: SqlType, columns: Sequence[Column]) -> list[Column]:
    return [replace(column, type=with_leaves(column.type, lambda part: text if part == INTERVAL else part)) for column in columns]


def _embeds_documents(spec: FormatSpec) -> bool:
    return spec.name == "JSON" and QUOTES_DOCUMENTS not in spec.properties


def _stored_type(spec: FormatSpec, sql_type: SqlType) -> SqlType:
    if sql_type in (JSON, JSONB) and _embeds_documents(spec):
        return EMBEDDED
    return STRING if sql_type.base in STANDARD_TYPES and (sql_type, spec.name) != (NUMERIC, "JSON") else sql_type


def _row_adapter(source: Sequence[Column], target: Sequence[Column]) -> Callable[[Row | None], Row | None]:
    converts = [nullable(adapter(old.type, new.type)) for old, new in zip(source, target, strict=True)]
    return lambda row: row and tuple([one(value) for one, value in zip(converts, row, strict=True)])


def _read_error(topic: str, is_key: bool, error: Exception) -> Exception:
    if isinstance(error, SerdeError) and isinstance(error.__cause__, ValueError):
        error = error.__cause__
    reason = "the record is nested too deeply" if isinstance(error, RecursionError) else str(error) or type(error).__name__
    sqlstate = error.sqlstate if isinstance(error, CoercionError) else None
    return FormatError(f"Failed to deserialize {'key' if is_key else 'value'} from topic: {topic}. {reason}", sqlstate=sqlstate)


def _guarded(convert: Callable[..., Any], fail: Callable[[Exception], Exception], *, takes_headers: bool = False) -> Callable[..., Any]:
    def guarded(value: Any, headers: Sequence[Header] = ()) -> Any:
        try:
            return convert(value, headers) if takes_headers else convert(value)
        except RegistryError, ImportError, MemoryError, OSError:
            raise
        except struct.error as error:
            raise fail(ValueError(f"the data does not have the size or range of its type ({error})")) from error
        except Exception as error:
            if dependency_failure(error):
                raise
            # The decoding libraries raise many undocumented kinds of error for damaged data.
            raise fail(error) from error

    return guarded


def _checking_times(
    read: Reader, columns: Sequence[Column], used: Collection[str] | None, fail: Callable[[Exception], Exception]
) -> Reader:
    if (check_row := time_check(columns, used)) is None:
        return read
    check = _guarded(nullable(check_row), fail)
    return lambda data, headers=(): check(read(data, headers))


def _checking_raw_keys(read: Reader, column: Column, fail: Callable[[Exception], Exception]) -> Reader:
    size = NUMBER_SIZES.get(column.type.base)

    def read_checked(data: bytes, headers: Sequence[Header] = ()) -> Row | None:
        if len(data) != size or data[0] == _OPENING_BRACE:
            try:
                check_raw_key(data, column)
            except ValueError as error:
                raise fail(error) from None
        return read(data, headers)

    return read_checked


def _checking_bare_keys(read: Reader, key_type: SqlType, fail: Callable[[Exception], Exception]) -> Reader:
    """For JSON keys that are one column as a whole."""
    check: Callable[[bytes], None] = check_bare_key
    if isinstance(key_type, StructType):
        check = partial(check_json_fields, declared=[field.name for field in key_type.fields])

    def read_checked(data: bytes, headers: Sequence[Header] = ()) -> Row | None:
        try:
            check(data)
        except ValueError as error:
            raise fail(error) from None
        return read(data, headers)

    return read_checked


def _after_schema_id(read: Reader, is_key: bool, fail: Callable[[Exception], Exception]) -> Reader:
    def read_payload(data: bytes, headers: Sequence[Header] = ()) -> Row | None:
        try:
            return read(payload_of(data, headers, is_key))
        except SerdeError:
            raise fail(
                ValueError("Unknown magic byte! If the records have no schema id, declare the format as JSON, not JSON_SR.")
            ) from None

    return read_payload


def _converting_times(
    reader_of: Callable[[Sequence[Column]], Reader],
    registered: RegisteredFormat,
    spec: FormatSpec,
    columns: Sequence[Column],
    is_key: bool,
    fail: Callable[[Exception], Exception],
) -> Reader:
    """JSON is read without its schema, but only the schema has the unit of a time."""
    plain = reader_of(columns)

    @lru_cache(SCHEMAS_MAX)
    def reader_for(schema_id: int | UUID) -> Reader:
        found = registered.time_counts(schema_id, _record_type(spec, columns))
        if not (counts := {path: count for path, count, declared in found if _is_time(declared)}):
            return plain
        read_counts = reader_of(retyped(spec, columns, dict.fromkeys(counts, BIGINT)))
        convert = _guarded(_row_adapter(retyped(spec, columns, counts), columns), fail)
        return lambda data, headers=(): convert(read_counts(data, headers))

    def read(data: bytes, headers: Sequence[Header] = ()) -> Row | None:
        frame = find_frame(data, headers, is_key=is_key)
        return (plain if frame is None else reader_for(frame.schema_id))(data, headers)

    return read


def retyped(spec: FormatSpec, columns: Sequence[Column], parts: Mapping[str, SqlType]) -> tuple[Column, ...]:
    """Replace the types at some paths of a record."""
    return tuple(replace(one, type=with_parts(one.type, parts, "" if spec.unwrap else f".{backquoted(one.name)}")) for one in columns)


def _record_type(spec: FormatSpec, columns: Sequence[Column]) -> SqlType:
    return columns[0].type if spec.unwrap else StructType(tuple(Field(column.name, column.type) for column in columns))


def _own_schema(spec: FormatSpec, columns: Sequence[Column]) -> Codec:
    return open_codec(generated_schema(spec, _record_type(spec, columns)), {})


def _listed(columns: Sequence[Column]) -> str:
    return f"[{', '.join(map(str, columns))}]"


def _check_columns(spec: FormatSpec, columns: Sequence[Column]) -> None:
    if not columns:
        return
    if spec.name == "NONE":
        raise SqlError(f"The 'NONE' format can only be used when no columns are defined. Got: {_listed(columns)}")
    if spec.name == "KAFKA" and len(columns) > 1:
        raise SqlError(f"The 'KAFKA' format only supports a single field. Got: {_listed(columns)}", hint="Use JSON or another format.")
    for column in columns:
        base = column.type.base
        if spec.name == "KAFKA" and base not in KAFKA_TYPES:
            raise SqlError(f"The 'KAFKA' format does not support type '{base}'")
        if spec.name == "DELIMITED" and base in CONTAINER_TYPES:
            raise SqlError(f"The 'DELIMITED' format does not support type '{base}', column: {backquoted(column.name)}")
        if any(isinstance(inner, MapType) and inner.key != STRING for inner in nested_types(column.type)):
            raise SqlError(_STRING_KEYS_ONLY[spec.name])
    if spec.name in ("AVRO", "PROTOBUF", "PROTOBUF_NOSR") and spec.schema_id is None:
        generated_schema(spec, _record_type(spec, columns))
