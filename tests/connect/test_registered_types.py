"""Converters whose subject already has a schema, such as one that an earlier release registered, and an unavailable registry."""

import json
from datetime import date, time
from decimal import Decimal

import pytest

from odradek.connect.converters.choice import converter_for
from odradek.connect.data.errors import DataError
from odradek.connect.data.logical_types import DATE, TIME, decimal_schema
from odradek.connect.data.schema import BYTES, FLOAT64, INT32, INT64, OPTIONAL_STRING, STRING, array_of, struct_of
from odradek.connect.plugin.errors import RetriableError
from odradek.schema import avro, json_schema, protobuf
from tests.serde.scripted_registry import ScriptedRegistry

PARSERS = {"AVRO": avro.parse, "JSON": json_schema.parse, "PROTOBUF": protobuf.parse}
FORMATS = ("Avro", "JsonSchema", "Protobuf")


class BackwardRegistry(ScriptedRegistry):
    """Checks backward compatibility, as a registry does by default."""

    def answer(self, method, path, body):
        if method == "POST" and path.endswith("/versions") and self.versions:
            parse = PARSERS[body.get("schemaType") or "AVRO"]
            if parse(body["schema"], {}).differences_from(parse(self.versions[-1].body["schema"], {})):
                return 409, {"error_code": 409, "message": "incompatible"}
        return super().answer(method, path, body)


@pytest.fixture
def registry():
    with BackwardRegistry() as registry:
        yield registry


def converter(name, registry, settings=()):
    settings = {"schema.registry.url": registry.url, **dict(settings)}
    return converter_for("value", {"value.converter": name, **{f"value.converter.{key}": text for key, text in settings.items()}}, {})


@pytest.mark.parametrize("settings", [{}, {"auto.register.schemas": "false"}, {"use.latest.version": "true"}])
@pytest.mark.parametrize("name", FORMATS)
def test_records_keep_the_bytes_of_the_registered_types(registry, name, settings):
    # The new schema and value, and those of the earlier release.
    columns = {"ratio": (decimal_schema(127), Decimal("0.1"), FLOAT64, 0.1), "id": (INT32, 7, INT64, 7)}
    if name == "Protobuf":
        columns |= {
            "price": (decimal_schema(2, is_optional=True), Decimal("0.05"), BYTES.as_optional(), b"\5"),
            "days": (array_of(DATE), [date(1970, 1, 3)], array_of(INT32), [2]),
            "at": (TIME, time(0, 0, 1), INT32, 1_000),
        }
    new_fields, new, old_fields, old = ({column: parts[index] for column, parts in columns.items()} for index in range(4))
    before = converter(name, registry).write("t", old, struct_of(old_fields, name="orders"), [])
    upgraded, schema = converter(name, registry, settings), struct_of(new_fields, name="orders")

    first = upgraded.write("t", new, schema, [])
    request_count = len(registry.requests)

    assert (first, upgraded.write("t", new, schema, []), len(registry.requests)) == (before, before, request_count)
    with pytest.raises(DataError, match="a double would round"):
        upgraded.write("t", new | {"ratio": Decimal("0.12345678901234567890123")}, schema, [])


def test_subject_with_the_earlier_protobuf_types_can_gain_a_field(registry):
    converter("Protobuf", registry).write("t", {"day": 1}, struct_of({"day": INT32}), [])
    upgraded = converter("Protobuf", registry)

    data = upgraded.write("t", {"day": date(1970, 1, 3), "__op": "c"}, struct_of({"day": DATE, "__op": OPTIONAL_STRING}), [])

    assert upgraded.read("t", data, ())[0] == {"day": 2, "__op": "c"}
    with pytest.raises(DataError, match="incompatible"):
        upgraded.write("t", {"day": "today"}, struct_of({"day": STRING}), [])


def test_protobuf_uses_the_field_numbers_of_the_latest_version(registry):
    text = """syntax = "proto3"; import "google/protobuf/wrappers.proto";
        message ConnectDefault1 { string last = 1; string first = 2; google.protobuf.Int64Value age = 7; }"""
    registry.add("t-value", {"schema": text, "schemaType": "PROTOBUF"})
    latest, value = converter("Protobuf", registry, {"use.latest.version": "true"}), {"first": "Ada", "last": "Lovelace", "age": 0}

    assert latest.read("t", latest.write("t", value, None, []), ())[0] == value
    with pytest.raises(DataError, match="has no field born"):
        latest.write("t", value | {"born": 1815}, None, [])


def test_json_schema_reads_numeric_decimals(registry):
    number = {"type": "number", "title": decimal_schema(2).name, "connect.type": "bytes", "connect.parameters": {"scale": "2"}}
    registry.add("t-value", {"schema": json.dumps({"type": "array", "items": number}), "schemaType": "JSON"})

    value, _ = converter("JsonSchema", registry).read("t", b"\0\0\0\0\1[19.99,12345678901234567890.12]", ())

    assert value == [Decimal("19.99"), Decimal("12345678901234567890.12")]


@pytest.mark.parametrize("name", FORMATS)
def test_unavailable_registry_is_retriable(registry, name):
    data = converter(name, registry).write("t", {"n": 1}, None, [])
    registry.faults += [(503, {"error_code": 503, "message": "unavailable"})] * 2
    impatient = converter(name, registry, {"max.retries": "0"})

    with pytest.raises(RetriableError):
        impatient.write("t", {"n": 1}, None, [])
    with pytest.raises(RetriableError):
        impatient.read("t", data, ())
    assert impatient.read("t", data, ())[0] == {"n": 1}


@pytest.mark.parametrize("name", FORMATS)
def test_decimal_is_written_with_the_scale_of_the_latest_version(registry, name):
    converter(name, registry).write("t", {"price": Decimal("0.05")}, struct_of({"price": decimal_schema(2)}), [])
    latest, schema = converter(name, registry, {"use.latest.version": "true"}), struct_of({"price": decimal_schema(4)})

    assert latest.read("t", latest.write("t", {"price": Decimal("1.5000")}, schema, []), ())[0] == {"price": Decimal("1.5")}
    with pytest.raises(DataError):
        latest.write("t", {"price": Decimal("1.2345")}, schema, [])
