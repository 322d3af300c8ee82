"""Avro with a schema registry, as `io.confluent.connect.avro.AvroConverter` reads and writes it."""

from __future__ import annotations

import json
from collections.abc import Callable
from functools import partial
from typing import Any, final

from odradek.connect.converters.avro_schemas import annotated, avro_of, change_for_writing, map_rule
from odradek.connect.converters.registry_converter import SCHEMAS_MAX, Decoder, RegistryConverter, connect_decoder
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
from odradek.serde.formats.codec import Decoding, Serde
from odradek.values.conversion import Convert

BatchWriter = Callable[[Batch], list[bytes | None]]


@final
class AvroConverter(RegistryConverter):
    """If a schema has references, its values are read without a Connect schema."""

    schema_type = SchemaType.AVRO

    def __init__(self, settings: RegistrySettings, *, is_key: bool) -> None:
        super().__init__(settings, is_key=is_key)
        self._batch_encoders: BoundedCache[Schema, BatchEncoder] = BoundedCache(SCHEMAS_MAX)
        # The last schema of each topic is found by identity, because comparing schemas costs more than a small batch.
        self._batch_writers: dict[str, tuple[Schema, BatchWriter | None]] = {}

    def batch_writer(self, topic: str, sample: Any, schema: Schema) -> BatchWriter | None:
        """See `BatchConverter`. Writing the sample registers the schema, and raises the errors of `write`."""
        known = self._batch_writers.get(topic)
        if known is None or known[0] is not schema:
            known = self._batch_writers[topic] = schema, self._new_batch_writer(topic, sample, schema)
        return known[1]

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
        own = registered_schema.Schema(json.dumps(avro_of(schema), ensure_ascii=False))
        if self._choice.for_writing(self._choice.subject(topic, self._is_key, schema.name), own).rule_set:
            return None
        prefix = data[: len(data) - len(frame.payload)]
        write = partial(self._batch_encoders.get(schema, partial(_batch_encoder, schema)).encode, prefix)
        change = change_for_writing(schema)
        return write if change is None else partial(_write_changed, write, change)

    def _serde(self, schema: Schema) -> Serde:
        return AvroSerde(self._registry, avro_of(schema), self._settings)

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


def _batch_encoder(schema: Schema) -> BatchEncoder:
    parsed = parse_avro(json.dumps(avro_of(schema)), {}, is_strict=False)
    return BatchEncoder(parsed.schema, parsed.fast_encode)


def _write_changed(write: BatchWriter, change: Convert, values: Batch) -> list[bytes | None]:
    if isinstance(values, RecordColumns):
        return [None] * len(values)
    return write(list(map(change, values)))
