"""Avro, Protobuf and JSON Schema with a registry."""

from __future__ import annotations

import json
from collections.abc import Iterator
from datetime import UTC, date, datetime, time
from decimal import Decimal
from typing import Any

import pytest

from odradek.base.errors import SettingError
from odradek.connect.converters.choice import converter_for
from odradek.connect.converters.converter import Converter
from odradek.connect.data import logical_types as logical
from odradek.connect.data.errors import DataError
from odradek.connect.data.schema import (
    BOOLEAN,
    BYTES,
    FLOAT64,
    INT8,
    INT32,
    INT64,
    STRING,
    Schema,
    array_of,
    map_of,
    replace_schema,
    struct_of,
)
from odradek.serde.avro_serde import AvroSerde
from tests.serde.scripted_registry import ScriptedRegistry

AVRO = "io.confluent.connect.avro.AvroConverter"
PROTOBUF = "io.confluent.connect.protobuf.ProtobufConverter"
JSON_SCHEMA = "io.confluent.connect.json.JsonSchemaConverter"
ORDER = struct_of(
    {
        "flag": BOOLEAN,
        "count": INT64,
        "ratio": FLOAT64.as_optional(),
        "name": STRING.as_optional(),
        "raw": BYTES,
        "tags": array_of(STRING),
        "sizes": map_of(STRING, INT64),
        "moment": logical.TIMESTAMP,
        "inner": struct_of({"a": INT32}, name="shop.Inner"),
    },
    name="shop.Order",
)
VALUE = {
    "flag": True,
    "count": 1 << 40,
    "ratio": 0.5,
    "name": None,
    "raw": b"\x00\xff",
    "tags": ["a", "ü"],
    "sizes": {"S": 1},
    "moment": datetime(2024, 2, 29, 12, tzinfo=UTC),
    "inner": {"a": 1},
}


@pytest.fixture
def registry() -> Iterator[ScriptedRegistry]:
    with ScriptedRegistry() as registry:
        yield registry


def converter(name: str, registry: ScriptedRegistry, **settings: str) -> Converter:
    config = {"value.converter": name, "value.converter.schema.registry.url": registry.url}
    return converter_for("value", config | {f"value.converter.{key.replace('_', '.')}": text for key, text in settings.items()}, {})


def gone_through(converter: Converter, value: Any, schema: Schema | None) -> tuple[Any, Schema | None]:
    data = converter.write("t", value, schema, [])
    assert data is not None
    assert data[0] == 0
    return converter.read("t", data, ())


@pytest.mark.parametrize("name", [AVRO, JSON_SCHEMA])
def test_value_and_schema_come_back(name: str, registry: ScriptedRegistry) -> None:
    more = {
        "small": INT8,
        "price": logical.decimal_schema(2),
        "day": logical.DATE,
        "at": logical.TIME,
        "numbers": map_of(INT32, STRING),
        "state": replace_schema(STRING, default="new"),
    }
    value = {
        **VALUE,
        "small": 1,
        "price": Decimal("12.34"),
        "day": date(2024, 2, 29),
        "at": time(1, 2, 3),
        "numbers": {1: "x"},
        "state": "old",
    }
    schema = struct_of({**ORDER.by_name, **more}, name="shop.Order")
    assert gone_through(converter(name, registry), value, schema) == (value, schema)


NULLABLE_TAGS = struct_of({"id": INT32, "tags": array_of(STRING, is_optional=True)}, name="shop.public.t.Value", is_optional=True)


@pytest.mark.parametrize(
    ("value", "schema"),
    [
        ({"id": 1, "tags": None}, NULLABLE_TAGS),
        ({"tags": None}, struct_of({"tags": map_of(STRING, INT32, is_optional=True)})),
        ({"after": {"id": 1, "tags": None}}, struct_of({"after": NULLABLE_TAGS}, name="shop.public.t.Envelope")),
        ({"rows": [{"id": 1, "tags": []}, {"id": 2, "tags": None}]}, struct_of({"rows": array_of(NULLABLE_TAGS)})),
        ({"rows": {"a": {"id": 1, "tags": None}}}, struct_of({"rows": map_of(STRING, NULLABLE_TAGS)})),
        ({"rows": [{"tags": ["a"]}, {"tags": None}]}, None),
    ],
)
def test_protobuf_rejects_a_null_collection_unless_writes_may_be_lossy(value, schema, registry):
    with pytest.raises(DataError, match=r"the field tags is null.*lossy\.writes\.enabled=true"):
        converter(PROTOBUF, registry).write("t", value, schema, [])
    read, _ = gone_through(converter(PROTOBUF, registry, lossy_writes_enabled="true"), value, schema)
    assert "None" not in repr(read)


def test_protobuf_accepts_the_null_arrays_that_stand_for_no_column_value(registry):
    envelope = struct_of({"before": NULLABLE_TAGS, "after": NULLABLE_TAGS}, name="shop.public.t.Envelope")
    delete, _ = gone_through(converter(PROTOBUF, registry), {"before": {"id": 1, "tags": None}, "after": None}, envelope)
    assert delete == {"before": {"id": 1, "tags": []}, "after": None}
    unwrapped = struct_of({**NULLABLE_TAGS.by_name, "__deleted": STRING})
    assert converter(PROTOBUF, registry).write("unwrapped", {"id": 1, "tags": None, "__deleted": "true"}, unwrapped, [])
    name = "io.debezium.connector.common.TransactionMetadataValue"
    transaction = struct_of({"data_collections": array_of(STRING, is_optional=True)}, name=name)
    assert converter(PROTOBUF, registry).write("transaction", {"data_collections": None}, transaction, [])


def test_message_comes_back_with_the_types_that_protobuf_has(registry: ScriptedRegistry) -> None:
    value, schema = gone_through(converter(PROTOBUF, registry), VALUE, ORDER)
    assert value == VALUE
    assert schema is not None
    assert [(one.name, one.schema.type) for one in schema.fields] == [(one.name, one.schema.type) for one in ORDER.fields]
    assert (schema.name, schema.by_name["moment"].name, schema.by_name["name"].is_optional) == ("shop.Order", logical.TIMESTAMP_NAME, True)


def test_protobuf_keeps_logical_types(registry):
    price = logical.decimal_schema(2, precision=40)
    schema = struct_of(
        {"price": price, "prices": array_of(price), "day": logical.DATE, "at": logical.TIME, "seen": map_of(STRING, logical.TIMESTAMP)}
    )
    value = {
        "price": Decimal("-12345678901234567890123456789012.34"), "prices": [Decimal("0.00")], "day": date(1, 1, 1), "at": time(),
        "seen": {"a": VALUE["moment"]},
    }  # fmt: skip
    found, found_schema = gone_through(converter(PROTOBUF, registry), value, schema)
    assert found == value
    assert found_schema.by_name == {name: one if one.items else one.as_optional() for name, one in schema.by_name.items()}


@pytest.mark.parametrize(("settings", "state"), [({}, "new"), ({"ignore_default_for_nullables": "true"}, None)])
def test_json_schema_keeps_null_on_request(registry, settings, state):
    schema = struct_of({"state": replace_schema(STRING, default="new", is_optional=True)})
    assert gone_through(converter(JSON_SCHEMA, registry, **settings), {"state": None}, schema)[0] == {"state": state}


def test_avro_keeps_the_logical_defaults_of_a_captured_row_and_its_nulls(registry):
    types = {"price": logical.decimal_schema(2), "day": logical.DATE, "days": replace_schema(INT32, name="io.debezium.time.Date")}
    defaults = {"price": Decimal("-1.50"), "day": date(2026, 1, 31), "days": 7}
    row = struct_of({name: replace_schema(one, default=defaults[name], is_optional=True) for name, one in types.items()})
    value, schema = gone_through(converter(AVRO, registry), dict.fromkeys(types), replace_schema(row, name="shop.orders.Value"))
    assert (value, {one.name: one.schema.default for one in schema.fields}) == (dict.fromkeys(types), defaults)


def test_avro_local_timestamps_and_uuids_fit_their_schemas(registry):
    uuids = {"type": "array", "items": ["null", {"type": "string", "logicalType": "uuid"}]}
    fields = [{"name": "at", "type": {"type": "long", "logicalType": "local-timestamp-millis"}}, {"name": "ids", "type": uuids}]
    value = {"at": datetime(2024, 2, 29, 12), "ids": [None, "3f2504e0-4f89-41d3-9a0c-0305e82c3301"]}
    data = AvroSerde(registry.url, {"type": "record", "name": "R", "fields": fields}).serialize("t", value)
    found, schema = converter(AVRO, registry).read("t", data, ())
    assert (found, schema.by_name["at"]) == (value, logical.TIMESTAMP)


@pytest.mark.parametrize("name", [AVRO, PROTOBUF, JSON_SCHEMA])
def test_plain_value_gets_a_schema_that_fits(name: str, registry: ScriptedRegistry) -> None:
    value = {"a": 1, "b": [{"c": "x"}], "d": None}
    assert gone_through(converter(name, registry), value, None)[0] == value
    assert converter(name, registry).write("t", None, None, []) is None
    assert converter(name, registry).read("t", None, ()) == (None, None)


def test_avro_schema_is_the_one_that_java_writes(registry: ScriptedRegistry) -> None:
    schema = struct_of({"id": INT32, "at": logical.TIMESTAMP, "note": STRING.as_optional()}, name="shop.Order")
    converter(AVRO, registry).write("t", {"id": 1, "at": datetime(2024, 1, 1, tzinfo=UTC), "note": None}, schema, [])
    (registered,) = registry.versions
    assert (registered.subject, json.loads(registered.body["schema"])) == (
        "t-value",
        {
            "type": "record",
            "name": "Order",
            "namespace": "shop",
            "fields": [
                {"name": "id", "type": "int"},
                {
                    "name": "at",
                    "type": {
                        "type": "long",
                        "connect.version": 1,
                        "connect.name": "org.apache.kafka.connect.data.Timestamp",
                        "logicalType": "timestamp-millis",
                    },
                },
                {"name": "note", "type": ["null", "string"], "default": None},
            ],
            "connect.name": "shop.Order",
        },
    )


def avro_precisions(registry, part, schemas):
    """Write a value of each schema with a new converter, as a restarted task would."""
    for precision in schemas:
        writer = converter_for(part, {f"{part}.converter": AVRO, f"{part}.converter.schema.registry.url": registry.url}, {})
        writer.write(
            "t", {"amount": Decimal("1.25")}, struct_of({"amount": logical.decimal_schema(2, precision=precision)}, name="Row"), []
        )
    return [json.loads(version.body["schema"])["fields"][0]["type"]["precision"] for version in registry.versions]


@pytest.mark.parametrize(("part", "expected"), [("value", [12, 14, 50]), ("key", [38, 50])])
def test_new_avro_subject_declares_the_precision_of_its_source(registry, part, expected):
    assert avro_precisions(registry, part, [12, 14, 50]) == expected


@pytest.mark.parametrize("part", ["key", "value"])
def test_avro_subject_of_an_earlier_release_keeps_its_precision(registry, part):
    assert avro_precisions(registry, part, [None, 12, 14]) == [64]


def test_avro_of_others_is_read_with_enums_and_without_a_schema_when_connect_has_none(registry: ScriptedRegistry) -> None:
    colour = {"type": "enum", "name": "Colour", "symbols": ["RED"]}
    fields = [{"name": "colour", "type": colour}, {"name": "id", "type": {"type": "string", "logicalType": "uuid"}}]
    own = converter(AVRO, registry)
    value = {"colour": "RED", "id": "12345678-1234-5678-1234-567812345678"}
    data = AvroSerde(registry.url, {"type": "record", "name": "Car", "fields": fields}).serialize("t", value)
    assert own.read("t", data, ()) == (value, struct_of({"colour": STRING, "id": STRING}, name="Car"))

    either = {"type": "record", "name": "Either", "fields": [{"name": "a", "type": ["int", "string"]}]}
    assert own.read("t", AvroSerde(registry.url, either).serialize("t", {"a": "x"}), ()) == ({"a": "x"}, None)


def test_converter_is_refused_when_its_settings_are_wrong(registry: ScriptedRegistry) -> None:
    with pytest.raises(SettingError, match=r"schema\.registry\.url"):
        converter_for("value", {"value.converter": AVRO}, {})
    with pytest.raises(SettingError, match=r"auto\.registr"):
        converter(AVRO, registry, auto_registr_schemas="false")
    with pytest.raises(DataError, match="does not start with a schema id"):
        converter(AVRO, registry).read("t", b'{"a":1}', ())
