"""Serializes the records of a CDC source in batches, if it writes Avro without transformations. The bytes are those of `SourceOutlet`."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from itertools import repeat
from typing import TYPE_CHECKING, Any, Protocol, final, runtime_checkable

from odradek.connect.data.record import ConnectRecord
from odradek.connect.data.schema import Schema
from odradek.connect.tasks.source_writing import Row
from odradek.records.record import Header

if TYPE_CHECKING:
    from odradek.serde.avro_batch_encoder import Batch, RecordColumns


@runtime_checkable
class BatchConverter(Protocol):
    def write(self, topic: str, value: Any, schema: Schema | None, headers: list[Header]) -> bytes | None: ...

    def batch_writer(self, topic: str, sample: Any, schema: Schema) -> Callable[[Batch], list[bytes | None]] | None:
        """None unless values like `sample` can be written in batches. The function returns None for each value that needs `write`."""


@final
class BatchConversion:
    """Its methods raise the converters' errors, and return None if the converters' settings rule out batches."""

    def __init__(self, key: BatchConverter, value: BatchConverter, headers_of: Callable[[ConnectRecord], list[Header]]) -> None:
        self._key, self._value, self._headers_of = key, value, headers_of

    def of_records(self, records: Sequence[ConnectRecord], time_ms: int) -> list[Row] | None:
        """The records have one topic. Those without a timestamp get `time_ms`."""
        topic = records[0].topic
        keys = _serialized(self._key, topic, [record.key for record in records], [record.key_schema for record in records])
        values = _serialized(self._value, topic, [record.value for record in records], [record.value_schema for record in records])
        if keys is None or values is None:
            return None
        return [
            (key, value, record.partition, record.timestamp or time_ms, self._headers_of(record) if record.headers else ())
            for key, value, record in zip(keys, values, records, strict=True)
        ]

    def of_columns(self, sample: ConnectRecord, keys: RecordColumns, values: RecordColumns, time_ms: int) -> list[Row] | None:
        """The topic, schemas and headers are those of `sample`. A row lacks its key or its value if it needs the general path."""
        if sample.key_schema is None or sample.value_schema is None:
            return None
        write_keys = self._key.batch_writer(sample.topic, sample.key, sample.key_schema)
        write_values = self._value.batch_writer(sample.topic, sample.value, sample.value_schema)
        if write_keys is None or write_values is None:
            return None
        headers = tuple(self._headers_of(sample))
        return list(zip(write_keys(keys), write_values(values), repeat(None), repeat(time_ms), repeat(headers)))


def _serialized(
    converter: BatchConverter, topic: str, values: Sequence[Any], schemas: Sequence[Schema | None]
) -> list[bytes | None] | None:
    if len(set(map(id, schemas))) == 1:
        return _with_schema(converter, topic, values, schemas[0])
    groups: dict[int, list[int]] = {}
    for index, schema in enumerate(schemas):
        groups.setdefault(id(schema), []).append(index)
    result: list[bytes | None] = [None] * len(values)
    for indexes in groups.values():
        group = _with_schema(converter, topic, [values[index] for index in indexes], schemas[indexes[0]])
        if group is None:
            return None
        for index, data in zip(indexes, group, strict=True):
            result[index] = data
    return result


def _with_schema(converter: BatchConverter, topic: str, values: Sequence[Any], schema: Schema | None) -> list[bytes | None] | None:
    if schema is None:
        return list(values) if all(value is None for value in values) else None
    write = converter.batch_writer(topic, values[0], schema)
    if write is None:
        return None
    encoded = write(values)
    if all(encoded):
        return encoded
    return [data or converter.write(topic, value, schema, []) for data, value in zip(encoded, values, strict=True)]
