"""Debezium's `CloudEventsConverter`: change events as CloudEvents 1.0 in structured mode, with JSON or Avro for the event and its data.

Debezium writes a null value for anything that is not a change event, such as a heartbeat or a schema change. This converter writes such a
value in the data's format instead, so that nothing is lost.
"""

from __future__ import annotations

import re
from base64 import b64decode
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, ClassVar, Final, NamedTuple, Self, final

from odradek.base.errors import SettingError
from odradek.connect.converters.converter import Converter
from odradek.connect.converters.json_converter import JsonConverter, JsonSettings
from odradek.connect.converters.json_text import json_bytes, parsed_json
from odradek.connect.data.errors import DataError
from odradek.connect.data.logical_types import timestamp_of
from odradek.connect.data.schema import BOOLEAN, BYTES, INT32, OPTIONAL_STRING, STRING, Schema, struct_of
from odradek.connect.plugin.settings import definitions_of, setting, settings_from
from odradek.records.record import Header
from odradek.serde.bounded_cache import BoundedCache
from odradek.serde.frame import read_frame

SCHEMAS_MAX: Final = 1_000
_FORMATS: Final = ("json", "avro")
_METADATA_FROM_VALUE: Final = frozenset({"value", "id:generate", "type:generate", "traceparent:header", "dataSchemaName:generate"})
# The fields of `source` that make up the event's id, by connector.
_ID_FIELDS: Final = {
    "postgresql": ("name", "lsn", "txId", "sequence"),
    "mysql": ("name", "file", "pos"),
    "mariadb": ("name", "file", "pos"),
}
_TRANSACTION_FIELDS: Final = ("id", "total_order", "data_collection_order")
_ATTRIBUTES: Final = ("id", "source", "specversion", "type", "time", "datacontenttype")
# With Avro for both, the data's subject is that of the topic with this suffix.
_DATA_SUFFIX: Final = "-data"


@dataclass(frozen=True, kw_only=True)
class CloudEventsSettings:
    """The settings with the prefix `json.` or `avro.` configure the converter of that format."""

    serializer_type: str = setting("The format of the event.", default="json", one_of=_FORMATS)
    data_serializer_type: str = setting("The format of the event's data.", default="json", one_of=_FORMATS)
    extension_attributes_enable: bool = setting("Whether to add the operation and source as extension attributes.", default=True)
    schema_cloudevents_name: str = setting("The name of the event's Avro schema.", default="")
    schema_name_adjustment_mode: str = setting("How to adjust that name for Avro.", default="avro", one_of=("avro", "none"))
    metadata_source: tuple[str, ...] = setting("Where the attributes come from. Only the value is supported.", default=("value",))


class _Schemas(NamedTuple):
    """`event` has the data as bytes."""

    event: Schema
    data: Schema


@final
class CloudEventsConverter:
    """A sink receives the event as a map, with its data decoded."""

    settings_class: ClassVar = CloudEventsSettings
    registry_prefix: ClassVar = "avro."

    def __init__(self, settings: CloudEventsSettings, json: Mapping[str, str], avro: Mapping[str, str]) -> None:
        """Raises SettingError."""
        self._settings = settings
        self._is_avro, self._has_avro_data = settings.serializer_type.lower() == "avro", settings.data_serializer_type.lower() == "avro"
        if self._is_avro and not self._has_avro_data:
            raise SettingError("serializer.type=avro needs data.serializer.type=avro")
        if not set(settings.metadata_source) <= _METADATA_FROM_VALUE:
            raise SettingError("metadata.source: attributes from headers are not supported; remove the setting")
        # Every event publishes this URL, so it must not include credentials.
        self._registry_url = re.sub(r"//[^/]*@", "//", avro.get("schema.registry.url", ""))
        self._data_converter = _avro_converter(avro) if self._has_avro_data else JsonConverter(settings_from(JsonSettings, json))
        self._schemas: BoundedCache[tuple[Schema, str, str], _Schemas] = BoundedCache(SCHEMAS_MAX)

    @classmethod
    def from_config(cls, config: Mapping[str, str], *, is_key: bool) -> Self:
        """Raises SettingError."""
        if is_key:
            raise SettingError("CloudEvents are record values; use another converter for keys")
        json, avro = ({name[5:]: text for name, text in config.items() if name.startswith(f"{form}.")} for form in _FORMATS)
        known = {one.name for one in definitions_of(CloudEventsSettings)} | {f"json.{one.name}" for one in definitions_of(JsonSettings)}
        if unknown := sorted(name for name in config if name not in known and not name.startswith("avro.")):
            raise SettingError(f"the setting {', '.join(unknown)} is not supported")
        return cls(settings_from(CloudEventsSettings, config), json, avro)

    def write(self, topic: str, value: Any, schema: Schema | None, headers: list[Header]) -> bytes | None:
        """See `Converter.write`."""
        if value is None:
            return None
        if schema is None or not {"op", "source", "before", "after"} <= schema.by_name.keys():
            return self._data_converter.write(topic, value, schema, headers)
        source = value["source"]
        schemas = self._schemas.get((schema, source["name"], source["db"]), lambda: self._schemas_of(schema, source))
        fields = {name: value[name] for name in schemas.data.by_name}
        data = self._data_converter.write(topic + _DATA_SUFFIX if self._is_avro else topic, fields, schemas.data, [])
        assert data is not None, "only a null value is a tombstone"
        event = self._attributes(value, schema, data)
        if self._is_avro:
            return self._data_converter.write(topic, event | {"data": data}, schemas.event, headers)
        if self._has_avro_data:
            return json_bytes(event | {"data": data})
        return b'%s,"data":%s}' % (json_bytes(event)[:-1], data)

    def read(self, topic: str, data: bytes | None, headers: Sequence[Header]) -> tuple[Any, Schema | None]:
        """See `Converter.read`."""
        if data is None:
            return None, None
        event, schema = self._data_converter.read(topic, data, headers) if self._is_avro else (parsed_json(data, has_decimals=True), None)
        if not isinstance(event, dict) or not {"id", "source", "specversion", "type", "data"} <= event.keys():
            raise DataError("the value is not a CloudEvent: it needs id, source, specversion, type and data")
        inner = event["data"] if self._is_avro else _from_base64(event["data"]) if self._has_avro_data else json_bytes(event["data"])
        event["data"], data_schema = self._data_converter.read(topic + _DATA_SUFFIX if self._is_avro else topic, inner, ())
        if schema is None or data_schema is None:
            return event, None
        return event, struct_of({**schema.by_name, "data": data_schema}, name=schema.name, version=schema.version)

    def _attributes(self, value: Mapping[str, Any], schema: Schema, data: bytes) -> dict[str, Any]:
        source = value["source"]
        connector = source["connector"]
        if connector not in _ID_FIELDS:
            raise DataError(f"CloudEventsConverter supports change events of {', '.join(_ID_FIELDS)}, not of {connector}")
        event: dict[str, Any] = {
            "id": ";".join(f"{name}:{'null' if source.get(name) is None else source[name]}" for name in _ID_FIELDS[connector]),
            "source": f"/debezium/{connector}/{source['name']}",
            "specversion": "1.0",
            "type": f"io.debezium.connector.{connector}.DataChangeEvent",
            "time": timestamp_of(source["ts_ms"]).isoformat(timespec="milliseconds").replace("+00:00", "Z"),
            "datacontenttype": "application/avro" if self._has_avro_data else "application/json",
        }
        if self._has_avro_data:
            event["dataschema"] = f"{self._registry_url}/schemas/ids/{read_frame(data, (), is_key=False).schema_id}"
        if self._settings.extension_attributes_enable:
            transaction = value.get("transaction") or {}
            event[_extension("op")] = value["op"]
            for field in schema.by_name["source"].fields:
                event[_extension(field.name)] = _text(source[field.name]) if field.schema.type == "int64" else source[field.name]
            event |= {_extension(f"tx{name}"): _text(transaction.get(name)) for name in _TRANSACTION_FIELDS}
        return event

    def _schemas_of(self, envelope: Schema, source: Mapping[str, Any]) -> _Schemas:
        settings = self._settings
        fields = dict.fromkeys((*_ATTRIBUTES, "dataschema"), STRING)
        if settings.extension_attributes_enable:
            fields[_extension("op")] = STRING
            for field in envelope.by_name["source"].fields:
                # CloudEvents has no 64-bit integers.
                kind = {"boolean": BOOLEAN, "int8": INT32, "int16": INT32, "int32": INT32}.get(field.schema.type, STRING)
                fields[_extension(field.name)] = kind.as_optional() if field.schema.is_optional else kind
            fields |= {_extension(f"tx{name}"): OPTIONAL_STRING for name in _TRANSACTION_FIELDS}
        name = settings.schema_cloudevents_name or f"{source['name']}.{source['db']}.CloudEvents.Envelope"
        if settings.schema_name_adjustment_mode.lower() == "avro":
            name = re.sub(r"(^|\.)(?=\d)", r"\1_", re.sub(r"[^A-Za-z0-9_.]", "_", name))
        # Debezium's MariaDB connector keeps the whole envelope as the data.
        data = envelope.by_name if source["connector"] == "mariadb" else {part: envelope.by_name[part] for part in ("before", "after")}
        return _Schemas(
            struct_of(fields | {"data": BYTES}, name=name), struct_of(data, name=f"io.debezium.connector.{source['connector']}.Data")
        )


def _avro_converter(config: Mapping[str, str]) -> Converter:
    from odradek.connect.converters.avro_converter import AvroConverter

    create: Callable[..., Converter] = AvroConverter.from_config
    return create(config, is_key=False)


def _extension(name: str) -> str:
    return "iodebezium" + re.sub(r"[^A-Za-z0-9]", "", name)


def _text(value: object) -> str | None:
    return None if value is None else str(value)


def _from_base64(text: object) -> bytes:
    try:
        return b64decode(str(text), validate=True)
    except ValueError:
        raise DataError("the event's data is not base64, although data.serializer.type=avro") from None
