"""Renders fetched records as JSON text: in the formats of the v2 API, and for events as `odradek consume -o json` does."""

from __future__ import annotations

import json
from collections.abc import Callable
from functools import partial
from typing import Any, Final, final
from uuid import UUID

import msgspec

from odradek.base.dependency_errors import dependency_failure
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.rest.errors import DESERIALIZATION_FAILED, RestError
from odradek.rest.schemas import SCHEMA_TYPES, Schemas
from odradek.schema.parsed_schema import SchemaType
from odradek.serde.errors import RegistryRefused, SerdeError
from odradek.serde.formats.codec import Codec, Decoding
from odradek.serde.frame import find_frame, without_schema_header
from odradek.serde.reader import RecordReader
from odradek.serde.registry_client import RegistryClient
from odradek.toolkit.display.record_json import json_line
from odradek.toolkit.display.shown_data import Decoded, compact_json
from odradek.values.text import DISPLAY

UNKNOWN_IDS_MAX: Final = 10_000


@final
class V2Format:
    def __init__(self, name: str, schemas: Schemas) -> None:
        self.name = name
        self._readers = {
            part: RecordReader(schemas.registry, partial(_v2_decoder, schemas.registry), is_key=part == "key", only=SCHEMA_TYPES[name])
            for part in (("key", "value") if name in SCHEMA_TYPES else ())
        }

    def render(self, record: ConsumerRecord) -> bytes:
        place = {"topic": record.topic, "partition": record.partition, "offset": record.offset}
        parts = {"key": record.key, "value": record.value}
        for part, data in parts.items():
            try:
                if data is not None and self.name != "binary":
                    parts[part] = self._readers[part].read(record.topic, data, record.headers) if self._readers else _json_text(data)
            except (SerdeError, ValueError, RecursionError, msgspec.DecodeError) as error:
                if dependency_failure(error):
                    raise
                what = f"the {part} at offset {record.offset} of {record.topic}-{record.partition} is not valid {self.name}: {error}"
                advice = f"seek to offset {record.offset + 1} to skip it, or use the binary format"
                raise RestError(DESERIALIZATION_FAILED, f"{what}; {advice}", **place, field=part) from error
        # msgspec writes bytes as base64.
        return msgspec.json.encode(place | parts)


def _json_text(data: bytes) -> msgspec.Raw:
    return msgspec.json.decode(data.decode("utf-8-sig"), type=msgspec.Raw)


def _v2_decoder(registry: RegistryClient, codec: Decoding) -> Callable[[bytes], Any]:
    if codec.schema.schema_type is SchemaType.JSON:
        return _json_text
    if codec.schema.schema_type is SchemaType.AVRO:
        from odradek.rest.avro_encoding import AvroEncoding

        return AvroEncoding(codec.schema, registry.referenced(codec.schema)).decode
    from google.protobuf.json_format import MessageToDict

    assert isinstance(codec, Codec)
    empty = codec.parser(is_text=False)({})
    return lambda payload: MessageToDict(empty.FromString(payload), always_print_fields_with_no_presence=True)


@final
class EventFormat:
    """Data that only looks as if it had a schema id stays as it is, and the event has `key_error` or `value_error`."""

    def __init__(self, registry: RegistryClient | None) -> None:
        self._readers = {part: RecordReader(registry, _event_decoder, is_key=part == "key") for part in ("key", "value") if registry}
        self._unknown: dict[int | UUID, str] = {}

    def render(self, record: ConsumerRecord) -> bytes:
        parts, headers, errors = {"key": record.key, "value": record.value}, record.headers, {}
        for part, reader in self._readers.items():
            if (frame := find_frame(parts[part], headers, is_key=part == "key")) is None:
                continue
            try:
                if frame.schema_id in self._unknown:
                    raise SerdeError(self._unknown[frame.schema_id])
                parts[part] = reader.read(record.topic, parts[part], headers)
                headers = without_schema_header(headers, is_key=part == "key")
            except SerdeError as error:
                if dependency_failure(error):
                    raise
                errors[f"{part}_error"] = str(error)
                if isinstance(error, RegistryRefused) and len(self._unknown) < UNKNOWN_IDS_MAX:
                    self._unknown[frame.schema_id] = str(error)
        line = json_line(
            ConsumerRecord(record.topic, record.partition, record.offset, record.timestamp_ms, parts["key"], parts["value"], headers)
        )
        return (f"{line[:-1]},{compact_json(errors)[1:]}" if errors else line).encode(errors="backslashreplace")


def _event_decoder(codec: Decoding) -> Callable[[bytes], bytes | Decoded]:
    if codec.schema.schema_type is SchemaType.JSON:
        return bytes
    render = codec.renderer(DISPLAY)
    # NaN and the infinities become strings, because a browser cannot parse them.
    return lambda payload: Decoded(json.loads(compact_json(render(payload)), parse_constant=str))
