"""PRINT: the records of a topic as lines of text, with the formats guessed from the bytes."""

from __future__ import annotations

import asyncio
import datetime
from collections.abc import AsyncGenerator, Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Final, final
from uuid import UUID

import msgspec

from odradek.base.dependency_errors import dependency_failure
from odradek.base.errors import OdradekError
from odradek.base.identifiers import LATEST_TIMESTAMP
from odradek.client import ConsumerRecord, Header
from odradek.serde.frame import find_frame
from odradek.serde.registered_schema import Schema
from odradek.sql.json_values import encode, row_to_json
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.formats.registered_formats import FORMAT_NAMES
from odradek.sql.language.formats.spec import FormatSpec
from odradek.sql.language.syntax.statements import Print
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import STRING, Row
from odradek.sql.results import Rows
from odradek.sql.runtime.server.cluster import as_sql_errors
from odradek.sql.runtime.server.permissions import Permissions
from odradek.sql.runtime.server.services import Services
from odradek.sql.serving.reads.push import IDLE_S

_RECORDS_PER_BATCH: Final = 500
_SCHEMAS_MAX: Final = 100
_INTEGERS: Final = {4: "KAFKA_INT", 8: "KAFKA_BIGINT"}


async def print_topic(services: Services, permissions: Permissions, statement: Print, query_id: str) -> Rows:
    """Return once the start offsets are fixed."""
    batches = _lines(services, permissions, statement)
    await anext(batches)
    rows = Rows([Column("RECORD", STRING)], batches, query_id, is_push=True)
    rows.is_text = True
    return rows


async def _lines(services: Services, permissions: Permissions, statement: Print) -> AsyncGenerator[list[Row]]:
    keys, values = (_Guesser(permissions.formats, statement.topic, is_key) for is_key in (True, False))

    def formatted(records: list[ConsumerRecord]) -> list[Row]:
        lines = [
            f"rowtime: {_time(one.timestamp_ms)}, key: {keys.text(one)}, value: {values.text(one)}, partition: {one.partition}"
            for one in records
        ]
        return [(line,) for line in (*keys.news(), *values.news(), *lines)]

    with as_sql_errors():
        partitions = await services.cluster.existing_partitions([statement.topic], permissions.sees_topic)
        async with services.cluster.new_consumer() as consumer:
            consumer.track_history()
            await consumer.assign(partitions)
            if not statement.from_beginning:
                for partition, end in (await consumer.offsets_at(LATEST_TIMESTAMP)).items():
                    consumer.seek(partition, end)
            yield []
            left, seen, interval = statement.limit, 0, max(statement.interval or 1, 1)
            while left != 0:
                records = await consumer.get_many(_RECORDS_PER_BATCH, timeout_s=IDLE_S)
                chosen = records[-seen % interval :: interval][:left]
                seen += len(records)
                left = None if left is None else left - len(chosen)
                yield await asyncio.to_thread(formatted, chosen) if chosen else []


def _time(timestamp_ms: int) -> str:
    with suppress(OverflowError):
        if timestamp_ms >= 0:
            time = datetime.datetime(1970, 1, 1) + datetime.timedelta(milliseconds=timestamp_ms)
            return f"{time:%Y/%m/%d %H:%M:%S}.{timestamp_ms % 1_000:03} Z"
    return "N/A"


@final
class _Guesser:
    """Formats the keys or the values of a topic. This can block on the registry."""

    def __init__(self, formats: Formats, topic: str, is_key: bool) -> None:
        self._formats = formats
        self._topic = topic
        self._is_key = is_key
        self._format = "unknown, no data processed"
        self._announced = ""
        self._readers: dict[int | UUID, tuple[str, Callable[[bytes, Sequence[Header]], str]]] = {}
        # Binary data can seem to start with a schema id. The limit keeps each such record from causing a request.
        self._unknown_ids: set[int | UUID] = set()

    def news(self) -> list[str]:
        """The line that names the format, if that has changed."""
        before, self._announced = self._announced, self._format
        return [] if before == self._format else [f"{'Key' if self._is_key else 'Value'} format: {self._format}"]

    def text(self, record: ConsumerRecord) -> str:
        data = record.key if self._is_key else record.value
        if data is None:
            return "<null>"
        self._format, text = self._guess(data, record.headers)
        return text

    def _guess(self, data: bytes, headers: Sequence[Header]) -> tuple[str, str]:
        if (frame := find_frame(data, headers, is_key=self._is_key)) and (reader := self._reader(frame.schema_id)):
            with _unless_undecodable():
                return reader[0], reader[1](data, headers)
        with suppress(UnicodeError):
            if (text := " ".join(data.decode().splitlines())).expandtabs().isprintable():
                with suppress(msgspec.DecodeError, RecursionError):
                    msgspec.json.decode(data)
                    return "JSON or KAFKA_STRING", text
                return "KAFKA_STRING", text
        if len(data) in _INTEGERS:
            return _INTEGERS[len(data)], str(int.from_bytes(data, signed=True))
        return "BYTES", "".join(chr(byte) if chr(byte).isascii() and chr(byte).isprintable() else f"\\x{byte:02X}" for byte in data)

    def _reader(self, schema_id: int | UUID) -> tuple[str, Callable[[bytes, Sequence[Header]], str]] | None:
        if schema_id and schema_id not in self._readers and schema_id not in self._unknown_ids and len(self._unknown_ids) < _SCHEMAS_MAX:
            with _unless_undecodable():
                if (registry := self._formats.registry) and (schema := registry.schema(schema_id)):
                    self._readers[schema_id] = FORMAT_NAMES[schema.schema_type], self._new_reader(schema)
            if schema_id not in self._readers:
                self._unknown_ids.add(schema_id)
            elif len(self._readers) > _SCHEMAS_MAX:
                del self._readers[next(iter(self._readers))]
        return self._readers.get(schema_id)

    def _new_reader(self, schema: Schema) -> Callable[[bytes, Sequence[Header]], str]:
        formats = self._formats
        columns, spec = formats.infer(FormatSpec(FORMAT_NAMES[schema.schema_type]), self._topic, self._is_key, schema)
        read, convert = formats.reader(spec, columns, self._topic, self._is_key), row_to_json(columns)

        def text(data: bytes, headers: Sequence[Header]) -> str:
            values = convert(read(data, headers) or [None] * len(columns))
            return encode(values[0] if spec.unwrap else {one.name: value for one, value in zip(columns, values, strict=True)}).decode()

        return text


@contextmanager
def _unless_undecodable() -> Iterator[None]:
    """Data may only look as if it had a schema id. A registry failure is not caused by the data, so it is raised."""
    try:
        yield
    except OdradekError as error:
        if dependency_failure(error):
            raise
