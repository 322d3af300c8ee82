"""The formats whose records have a schema id: inference, registration, and the wire format."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final
from uuid import UUID

from odradek.changes.envelopes import Part
from odradek.records.record import Header
from odradek.schema.parsed_schema import SchemaType
from odradek.schema.protobuf.message_indexes import FIRST_MESSAGE
from odradek.serde.errors import RegistryError, SerdeError
from odradek.serde.evolution import Evolution
from odradek.serde.formats.codec import Codec, Decoding, UnknownMessage, open_codec
from odradek.serde.frame import prefix_of
from odradek.serde.projection import Columns
from odradek.serde.reader import RecordReader
from odradek.serde.registered_schema import RegisteredSchema, Schema
from odradek.sql.errors import SqlError
from odradek.sql.language.formats.adaptation import TimeCount, declarable
from odradek.sql.language.formats.generated_schemas import generated_schema
from odradek.sql.language.formats.key_checks import has_same_fields, other_fields, record_for_bare_value
from odradek.sql.language.formats.registry import SchemaRegistry
from odradek.sql.language.formats.schema_types import decoder_of, encoder_of, ksql_type_of, outline_of, sql_type_of, standard_type_of
from odradek.sql.language.formats.spec import AS_WRITTEN, FormatSpec
from odradek.sql.language.formats.time_counts import time_counts, with_parts
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import PRIMITIVES, STRING, ArrayType, DecimalType, Field, SqlType, StructType
from odradek.values.conversion import Convert
from odradek.values.model import ANY, Type

SCHEMA_TYPES: Final = {"AVRO": SchemaType.AVRO, "JSON_SR": SchemaType.JSON, "PROTOBUF": SchemaType.PROTOBUF}
FORMAT_NAMES: Final = {schema_type: name for name, schema_type in SCHEMA_TYPES.items()}
# PostgreSQL's `numeric` without a precision gives each value its own scale.
_PLAIN_NUMERIC: Final = DecimalType(38, 18)
_PLAIN_NUMERIC_FIELDS: Final = [("SCALE", "INTEGER"), ("VALUE", "BYTES")]

_NO_SCHEMA_HINT: Final = "Declare the columns, or check that the topic's producers use this registry."
_NO_CHANGES_HINT: Final = (
    "Declare the columns, or check that the connector runs and writes Avro to this registry. "
    "The table needs a primary key, and if it is empty, the connector needs topic.repair=true."
)


class SchemaUnavailable(RegistryError):
    """The output schema cannot be registered or found. It is not a fault of one record, so the query must fail instead of skipping it."""


class AnonymousSchema(SqlError):
    """A value's schema is not a record, so it describes one unwrapped column."""


def subject_of(topic: str, is_key: bool) -> str:
    return f"{topic}-{'key' if is_key else 'value'}"


class RegisteredFormat:
    """The key or the value of one topic."""

    def __init__(self, registry: SchemaRegistry, spec: FormatSpec, topic: str, is_key: bool) -> None:
        self._registry = registry
        self._spec = spec
        self._topic = topic
        self._is_key = is_key
        self._subject = subject_of(topic, is_key)

    def _existing(self) -> Schema:
        """Return the schema with the configured id, or else the subject's latest."""
        schema_id, part = self._spec.schema_id, "key" if self._is_key else "value"
        if schema_id is None:
            latest = self._registry.latest(self._subject)
            schema = latest.schema if latest else None
        else:
            schema = self._registry.schema(schema_id)
        if schema is None:
            wanted = f"Subject: {self._subject}" if schema_id is None else f"Schema Id: {schema_id}"
            raise SqlError(
                f"Schema for message {part}s on topic '{self._topic}' does not exist in the Schema Registry.\n{wanted}",
                hint=_NO_CHANGES_HINT if self._spec.is_debezium else _NO_SCHEMA_HINT,
            )
        if schema.schema_type != SCHEMA_TYPES[self._spec.name]:
            actual = FORMAT_NAMES[schema.schema_type]
            raise SqlError(
                f"{part.capitalize()} schema is not in the expected format. You may want to set {part.upper()}_FORMAT to '{actual}'."
            )
        return schema

    def _opened(self, schema: Schema) -> tuple[Codec, SqlType]:
        referenced, name = self._registry.referenced(schema), self._spec.properties.get("fullSchemaName")
        try:
            codec = open_codec(schema, referenced, FIRST_MESSAGE if name is None or name.startswith("ConnectDefault") else name)
            return codec, sql_type_of(codec)
        except UnknownMessage as error:
            raise SqlError(f"The Protobuf schema has no message {name}. Its messages are: {', '.join(error.names)}") from error
        except (SerdeError, ValueError, TypeError) as error:
            raise SqlError(f"The schema of {self._subject} cannot be used: {error}") from error

    def columns(self, schema: Schema | None = None, *, is_standard: bool = False) -> tuple[Column, ...]:
        """Infer the columns. With a given schema or a schema id, their names keep the schema's case."""
        codec, schema_type = self._opened(schema or self._existing())
        folds_names = schema is None and self._spec.schema_id is None
        if is_standard:
            schema_type = standard_type_of(codec, is_debezium=self._spec.is_debezium)
        elif codec.schema.schema_type is SchemaType.JSON:
            schema_type = ksql_type_of(codec)
        sql_type = declarable(schema_type, fold_names=folds_names and not is_standard)
        if sql_type and self._spec.is_debezium and not is_standard:
            # Finer times stay numbers, because SQL's times have milliseconds.
            counts = ((path, count) for path, count, _ in time_counts(schema_type, sql_type) if count.units_per_ms == 1)
            sql_type = with_parts(sql_type, {path: PRIMITIVES[count.time.kind.upper()] for path, count in counts})
            sql_type = _with_plain_numerics(sql_type, 1 if self._is_key else 2)
        part: Any = "key" if self._is_key else "value"
        if sql_type and self._spec.unwrap:
            return (Column("ROWKEY" if self._is_key else "ROWVAL", sql_type, part),)
        if sql_type and not isinstance(sql_type, StructType):
            raise AnonymousSchema(
                "Schema returned from schema registry is anonymous type. "
                "To use this schema with ksqlDB, set 'WRAP_SINGLE_VALUE=false' in the WITH clause properties."
            )
        if not isinstance(sql_type, StructType) or not sql_type.fields:
            raise SqlError(f"Schema does not include any columns with types that ksqlDB supports.\nSubject: {self._subject}")
        if is_standard:
            return tuple(Column(name.upper() if folds_names else name, one, part, label=name) for name, one in sql_type.fields)
        return tuple(Column(field.name, field.type, part) for field in sql_type.fields)

    def time_counts(self, schema_id: int | UUID, declared: SqlType) -> list[tuple[str, TimeCount, SqlType]]:
        """A schema that is missing or unusable has none: declared columns do not depend on it."""
        if (schema := self._registry.schema(schema_id)) is None:
            return []
        try:
            return list(time_counts(self._opened(schema)[1], declared))
        except SqlError:
            return []

    def register(self, sql_type: SqlType, *, dry_run: bool, if_absent: bool) -> None:
        if if_absent and not self._registry.may_register(self._subject):
            # A reader declares a source on another team's topic, whose records may use other subjects.
            return
        if self._spec.schema_id is None and if_absent and self._registry.latest(self._subject) is not None:
            return
        schema = generated_schema(self._spec, sql_type) if self._spec.schema_id is None else self._existing()
        if dry_run:
            self._registry.check(self._subject, schema)
        else:
            self._registry.register(self._subject, schema)

    def resolver(self, sql_type: SqlType) -> Callable[[Codec], Decoding]:
        """Return the function that resolves a writer's schema for the declared type."""
        pinned_id = self._spec.schema_id or self._spec.reader_id
        if pinned_id == AS_WRITTEN:
            return lambda writer: writer
        evolution = Evolution(
            self._registry,
            self._topic,
            is_key=self._is_key,
            columns=Columns(outline_of(sql_type), folds_case=True),
            pinned=lambda: None if pinned_id is None else self._registry.schema(pinned_id),
        )
        # A query's own records, such as those in its stores, have exactly the declared type and need no registry request.
        return lambda writer: writer if pinned_id is None and sql_type_of(writer) == sql_type else evolution.resolved(writer)

    def decoder(self, sql_type: SqlType) -> Callable[[bytes, Sequence[Header]], Any]:
        """Return the function that reads a record with the schema that its id names."""
        resolve = self.resolver(sql_type)
        reader = RecordReader(
            self._registry,
            partial(decoder_of, declared=sql_type),
            is_key=self._is_key,
            only=SCHEMA_TYPES[self._spec.name],
            resolve=_checking_fields(resolve, sql_type) if self._spec.checks_keys else resolve,
        )
        return partial(reader.read, self._topic)

    def part_decoder(self) -> Callable[[bytes, Sequence[Header]], Part]:
        """Return the function that reads a change event or its key as it was written."""

        def typed_decoder(codec: Decoding) -> Callable[[bytes], Part]:
            written, decode = codec.type, codec.decoder()
            if not self._is_key and any(one.name == "OP" for one in written.fields):
                # A SQL query has written these events.
                return lambda payload: (written, {name.lower(): one for name, one in decode(payload).items()})
            return lambda payload: (written, decode(payload))

        return partial(RecordReader(self._registry, typed_decoder, is_key=self._is_key, only=SchemaType.AVRO).read, self._topic)

    def pinned_type(self) -> Type:
        schema = self._registry.schema(self._spec.reader_id) if self._spec.reader_id else None
        return ANY if schema is None else self._opened(schema)[0].type

    def encoder(self, sql_type: SqlType, *, use_latest: bool) -> Convert:
        """Return the function that writes a value. It looks up or registers the schema on first use."""
        prepared: Callable[[Any], bytes] | None = None

        def prepare() -> Callable[[Any], bytes]:
            schema_id = self._spec.schema_id
            if schema_id is not None:
                schema = self._existing()
            elif use_latest and (latest := self._registry.latest(self._subject)):
                schema, schema_id = self._existing(), latest.id
            else:
                schema = generated_schema(self._spec, sql_type)
                schema_id = self._registry.register(self._subject, schema)
            codec, _ = self._opened(schema)
            prefix, write = prefix_of(RegisteredSchema(schema, schema_id), codec.indexes), encoder_of(codec, sql_type)
            return lambda value: prefix + write(value)

        def encode(value: Any) -> bytes:
            nonlocal prepared
            if prepared is None:
                try:
                    prepared = prepare()
                except SqlError as error:
                    raise SchemaUnavailable(str(error)) from error
            return prepared(value)

        return encode


def _checking_fields(resolve: Callable[[Codec], Decoding], key_type: SqlType) -> Callable[[Codec], Decoding]:
    """Each schema is checked once. The resolved one knows a renamed field by its column's name, but also has the missing fields."""

    def resolve_checked(writer: Codec) -> Decoding:
        if key_type == STRING and writer.type.kind == "struct":
            raise record_for_bare_value()
        resolved = resolve(writer)
        if isinstance(key_type, StructType) and writer.type.kind == "struct":
            declared, written = [field.name for field in key_type.fields], [field.name for field in writer.type.fields]
            is_renamed = len(written) == len(declared) and has_same_fields([field.name for field in resolved.type.fields], declared)
            if not (is_renamed or has_same_fields(written, declared)):
                raise other_fields(written, declared)
        return resolved

    return resolve_checked


def _with_plain_numerics(inferred: SqlType, column_depth: int) -> SqlType:
    if isinstance(inferred, ArrayType):
        return ArrayType(_with_plain_numerics(inferred.item, column_depth))
    if not isinstance(inferred, StructType):
        return inferred
    if column_depth:
        return StructType(tuple(Field(name, _with_plain_numerics(one, column_depth - 1)) for name, one in inferred.fields))
    return _PLAIN_NUMERIC if [(name, one.base) for name, one in inferred.fields] == _PLAIN_NUMERIC_FIELDS else inferred
