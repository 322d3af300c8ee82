"""Writes the rows of data frames with a registered schema."""

from __future__ import annotations

import json
from itertools import count
from typing import Any, Final, final

import pyarrow as pa

from odradek.client.frames.json_rows import is_list, json_rows
from odradek.serde.bounded_cache import BoundedCache
from odradek.serde.errors import SerdeError, SubjectError
from odradek.serde.registered_schema import Schema
from odradek.serde.registry_client import RegistryClient
from odradek.serde.writer import RecordWriter, latest_schema
from odradek.values import avro, model
from odradek.values.model import Field, Type

_TOPICS_MAX: Final = 1_000


@final
class FrameSerializer:
    """The `serializer` for `Producer.send_frame` that writes with the latest schema of `TOPIC-value`, in any format.

    If the subject does not exist, it registers an Avro schema with the frame's column types. `message` selects a Protobuf message.
    """

    def __init__(self, registry: RegistryClient | str, *, subject: str | None = None, message: str | None = None) -> None:
        self._registry = registry if isinstance(registry, RegistryClient) else RegistryClient(registry)
        self._subject, self._message = subject, message
        self._writers: BoundedCache[str, RecordWriter] = BoundedCache(_TOPICS_MAX)

    def serialize_batch(self, topic: str, batch: Any) -> list[bytes | None]:
        """Serializes each row of a `pyarrow.RecordBatch`.

        Raises:
            SerdeError: a row does not fit the schema.
            RegistryError: the registry rejects the schema, or cannot be reached.
        """
        rows, writer = json_rows(batch), self._writers.get(topic, lambda: self._writer(topic, batch.schema))
        values: list[bytes | None] = []
        for row in rows:
            try:
                values.append(writer.write_cells(row, []))
            except SerdeError as error:
                error.add_note(f"The row is {row[:200].decode(errors='replace')}")
                raise
        return values

    def _writer(self, topic: str, columns: pa.Schema) -> RecordWriter:
        subject = self._subject or f"{topic}-value"
        registered = latest_schema(self._registry, subject) or self._registry.register(subject, avro_schema_of(columns))
        return RecordWriter(self._registry, registered, topic, is_key=False, message=self._message)


def avro_schema_of(columns: pa.Schema) -> Schema:
    """Every field may be null. A type that Avro lacks is a string. Raises SerdeError for a name that Avro does not allow."""
    names = (f"Row{number or ''}" for number in count())

    def of(kind: pa.DataType) -> Type:
        if pa.types.is_dictionary(kind):
            return of(kind.value_type)
        if pa.types.is_struct(kind):
            if invalid := [repr(one.name) for one in kind if not one.name.isidentifier()]:
                what = f"Avro allows only letters, digits and underscores in names, unlike {', '.join(invalid)}"
                raise SubjectError(f"{what}: rename such columns, or omit the registry")
            return Type("struct", name=next(names), fields=[Field(one.name, of(one.type).nullable()) for one in kind])
        if pa.types.is_map(kind):
            return Type("map", parts=(model.STRING, of(kind.item_type).nullable()))
        return Type("list", parts=(of(kind.value_type).nullable(),)) if is_list(kind) else _scalar(kind)

    return Schema(json.dumps(avro.schema_of(of(pa.struct(columns))), ensure_ascii=False))


def _scalar(kind: pa.DataType) -> Type:
    types = pa.types
    if types.is_uint64(kind):
        return Type("decimal", precision=20, scale=0)
    if types.is_integer(kind):
        return model.INT32 if kind.bit_width + types.is_unsigned_integer(kind) <= 32 else model.INT64
    if types.is_floating(kind):
        return model.FLOAT64 if kind.bit_width == 64 else model.FLOAT32
    if types.is_decimal(kind):
        return Type("decimal", precision=kind.precision - min(0, kind.scale), scale=max(0, kind.scale))
    if types.is_timestamp(kind):
        return Type("timestamp", unit="ms" if kind.unit == "s" else kind.unit, is_local=kind.tz is None)
    if types.is_time(kind):
        return Type("time", unit="us")
    if types.is_date(kind):
        return model.DATE
    if types.is_fixed_size_binary(kind) or kind in (pa.binary(), pa.large_binary(), pa.binary_view()):
        return model.BYTES
    return model.BOOLEAN if types.is_boolean(kind) else Type("uuid") if kind == pa.uuid() else model.STRING
