"""Avro with a schema registry, as `io.confluent.connect.avro.AvroConverter` reads and writes it."""

from __future__ import annotations

import json
from collections.abc import Callable
from functools import partial
from http import HTTPStatus
from typing import Any, Final, final

from odradek.connect.converters.avro_schemas import (
    annotated,
    avro_of,
    change_for_writing,
    declares_precision,
    has_only_wide_decimals,
    map_rule,
)
from odradek.connect.converters.registry_converter import SCHEMAS_MAX, Decoder, RegistryConverter, connect_decoder, converter_error
from odradek.connect.converters.registry_settings import RegistrySettings
from odradek.connect.data.errors import DataError
from odradek.connect.data.schema import Schema
from odradek.connect.data.value_types import connect_schema, read_rule
from odradek.records.record import Header
from odradek.schema.parsed_schema import SchemaType
from odradek.serde import registered_schema
from odradek.serde.avro_batch_encoder import Batch, BatchEncoder, RecordColumns
from odradek.serde.avro_parsing import parse_avro
from odradek.serde.avro_serde import AvroSerde
from odradek.serde.bounded_cache import BoundedCache
from odradek.serde.errors import SerdeError, refusal_error
from odradek.serde.formats.codec import Decoding, Serde, open_codec
from odradek.serde.registered_schema import Refusal
from odradek.serde.registry_client import registry_path, schema_in_response
from odradek.values.conversion import Convert
from odradek.values.model import DEFAULT_PRECISION

BatchWriter = Callable[[Batch], list[bytes | None]]

# A key contains the id of its schema, so that schema must outlast a migration that raises a precision. Spark and Flink hold 38 digits.
_KEY_PRECISION_MIN: Final = 38


@final
class AvroConverter(RegistryConverter):
    """If a schema has references, its values are read without a Connect schema."""

    schema_type = SchemaType.AVRO

    def __init__(self, settings: RegistrySettings, *, is_key: bool) -> None:
        super().__init__(settings, is_key=is_key)
        self._batch_encoders: BoundedCache[str, BatchEncoder] = BoundedCache(SCHEMAS_MAX)
        # By the schema and its least precision. Many topics can share one.
        self._serdes: BoundedCache[tuple[Schema, int], Serde] = BoundedCache(SCHEMAS_MAX)
        # By subject, the least precision of its decimals.
        self._precisions: BoundedCache[str, int] = BoundedCache(SCHEMAS_MAX)
        # The last schema of each topic is found by identity, because comparing schemas costs more than a small batch.
        self._batch_writers: dict[str, tuple[Schema, BatchWriter | None]] = {}

    def batch_writer(self, topic: str, sample: Any, schema: Schema) -> BatchWriter | None:
        """See `BatchConverter`. Writing the sample registers the schema, and raises the errors of `write`."""
        known = self._batch_writers.get(topic)
        if known is None or known[0] is not schema:
            known = self._batch_writers[topic] = schema, self._new_batch_writer(topic, sample, schema)
        return known[1]

    def written_schema(self, topic: str, schema: Schema) -> Any:
        """Return the Avro schema of the topic's records, as JSON data. Raises RetriableError and DataError."""
        try:
            return self._avro_schema(topic, schema)
        except SerdeError as error:
            raise converter_error(error) from error

    def _new_batch_writer(self, topic: str, sample: Any, schema: Schema) -> BatchWriter | None:
        # Other schemas have special cases for tombstones, mere bytes and subject names.
        if schema.type != "struct" or schema.is_optional or not schema.name:
            return None
        headers: list[Header] = []
        data = self.write(topic, sample, schema, headers)
        has_own_types = self._last is not None and self._last[0] is schema and not self._choice.is_given_by_registry
        if data is None or headers or not has_own_types:
            return None
        frame = self._choice.frame(data, (), is_key=self._is_key)
        own = registered_schema.Schema(json.dumps(self._avro_schema(topic, schema), ensure_ascii=False))
        if self._choice.for_writing(self._choice.subject(topic, self._is_key, schema.name), own).rule_set:
            return None
        prefix = data[: len(data) - len(frame.payload)]
        write = partial(self._batch_encoders.get(own.text, partial(_batch_encoder, own.text)).encode, prefix)
        change = change_for_writing(schema)
        return write if change is None else partial(_write_changed, write, change)

    def _serde(self, topic: str, schema: Schema) -> Serde:
        precision_min = self._precision_min(topic, schema)
        return self._serdes.get((schema, precision_min), lambda: AvroSerde(self._registry, avro_of(schema, precision_min), self._settings))

    def _avro_schema(self, topic: str, schema: Schema) -> Any:
        return avro_of(schema, self._precision_min(topic, schema))

    def _precision_min(self, topic: str, schema: Schema) -> int:
        """A subject of an earlier release keeps its precisions, because another schema would change the bytes of each key."""
        if self._choice.is_given_by_registry or not declares_precision(schema):
            return DEFAULT_PRECISION
        subject = self._choice.subject(topic, self._is_key, schema.name)
        return self._precisions.get(subject, partial(self._subject_precision_min, subject))

    def _subject_precision_min(self, subject: str) -> int:
        response = self._registry.ask("GET", registry_path("subjects", subject, "versions", "latest"))
        if isinstance(response, Refusal) and response.status == HTTPStatus.FORBIDDEN:
            return DEFAULT_PRECISION
        if isinstance(response, Refusal) and response.status != HTTPStatus.NOT_FOUND:
            raise refusal_error(f"the latest version of {subject} cannot be read", response)
        if not isinstance(response, Refusal):
            latest = schema_in_response(response).schema
            if has_only_wide_decimals(open_codec(latest, self._registry.referenced(latest)).type):
                return DEFAULT_PRECISION
        return _KEY_PRECISION_MIN if self._is_key else 1

    def _schema_of(self, codec: Decoding) -> Schema | None:
        return None if codec.schema.references else connect_schema(codec.type, annotated)

    def _decoder(self, codec: Decoding) -> Decoder:
        schema = self._schema_of(codec)
        return connect_decoder(codec, schema, lambda type_: (map_rule(type_) if schema else None) or read_rule(type_))

    def _change_for_writing(self, schema: Schema) -> Convert:
        change = change_for_writing(schema)

        if change is not None and schema.is_optional:
            return change

        def changed(value: Any) -> Any:
            if value is None and not schema.is_optional:
                raise DataError(f"a value is missing where the schema requires {schema.name or schema.type}")
            return value if change is None else change(value)

        return changed


def _batch_encoder(avro_schema: str) -> BatchEncoder:
    parsed = parse_avro(avro_schema, {}, is_strict=False)
    return BatchEncoder(parsed.schema, parsed.fast_encode)


def _write_changed(write: BatchWriter, change: Convert, values: Batch) -> list[bytes | None]:
    if isinstance(values, RecordColumns):
        return [None] * len(values)
    return write(list(map(change, values)))
