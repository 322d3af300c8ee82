"""The text that `produce` reads, `consume` shows and filters compare."""

import json
from decimal import Decimal

import pytest

from odradek.client import ConsumerRecord
from odradek.schema.parsed_schema import SchemaType
from odradek.serde.avro_json import AvroFromJson
from odradek.serde.formats.avro import AvroCodec
from odradek.serde.formats.json_schema import JsonSchemaCodec
from odradek.serde.formats.protobuf import ProtobufCodec
from odradek.serde.registered_schema import Schema
from odradek.sql.engines.adhoc.record_filter import sql_condition
from odradek.toolkit.display.shown_data import compact_json
from odradek.toolkit.selection.condition import condition
from odradek.values.primitives import shown_primitive
from odradek.values.text import COLUMNS, DISPLAY


def logical(name):
    return {"type": "int" if name in ("date", "time-millis") else "long", "logicalType": name}


def avro(schema):
    return AvroCodec(Schema(json.dumps(schema)), {}, None)


def written(codec, data, is_text):
    return codec.decoder()(codec.payload_of(codec.parser(is_text=is_text)(data)))


@pytest.mark.parametrize(
    ("name", "cell", "expected"),
    [
        ("timestamp-millis", "1712120512000", 1712120512000),
        ("time-millis", "1000", 1000),
        ("date", "20484", 20484),
        ("date", "20260131", 20484),
        ("timestamp-nanos", "1970-01-01T01:00:01.12345678+01:00", 1_123_456_780),
        ("local-timestamp-nanos", "1969-12-31T23:59:59.999999999", -1),
    ],
)
def test_a_time_cell(name, cell, expected):
    assert written(avro(logical(name)), cell, True) == expected


@pytest.mark.parametrize(("name", "cell"), [("date", "20261331"), ("time-millis", "1000.5")])
def test_an_invalid_time_cell_is_left_for_validation(name, cell):
    assert AvroFromJson(logical(name), is_text=True).value(cell) == cell


@pytest.mark.parametrize("value", [{"long": 1}, {"float": 0.5}, {"E": "X"}])
def test_a_named_branch_is_written(value):
    assert (
        written(avro(["int", "long", "float", "double", "string", {"type": "enum", "name": "E", "symbols": ["X"]}]), value, False) == value
    )


def test_csv_cells_get_the_types_of_protobuf_and_json_schema():
    row, expected = {"n": "1", "b": "TRUE", "d": "", "s": "007"}, {"n": 1, "b": True, "d": None, "s": "007"}
    types = {"n": "integer", "b": "boolean", "d": ["number", "null"], "s": "string"}
    document = json.dumps({"type": "object", "properties": {name: {"type": one} for name, one in types.items()}})
    proto = 'syntax="proto3"; message M {int32 n=1; bool b=2; optional double d=3; string s=4;}'
    assert written(JsonSchemaCodec(Schema(document, SchemaType.JSON), {}, None), row, True) == expected
    assert written(ProtobufCodec(Schema(proto, SchemaType.PROTOBUF), {}, None), row, True) == expected


def test_a_float_is_shown_with_its_shortest_digits_except_in_tables():
    assert shown_primitive("float", bytes.fromhex("419feb85")) == 19.99
    codec = avro("float")
    assert [codec.renderer(style)(codec.payload_of(19.99)) for style in (DISPLAY, COLUMNS)] == [19.99, 19.989999771118164]


def test_a_decimal_is_shown_without_an_exponent_up_to_a_limit():
    assert compact_json([Decimal("0E-8"), Decimal("1E-8"), Decimal("1E-999")]) == '["0.00000000","0.00000001","1E-999"]'


@pytest.mark.parametrize(
    ("field", "literal", "is_later"),
    [
        ("value.local", "2026-01-31 12:00", False),
        ("value.local", "2026-01-31 08:00", True),
        ("value.zoned", "2026-01-31", False),
        ("value.clock", "12:00", False),
        ("timestamp", "1970-01-01T00:00:01.499Z", True),
        ("timestamp", "1970-01-01 00:00:01.5", False),
    ],
)
def test_both_filters_compare_times(field, literal, is_later):
    value = b'{"local":"2026-01-31T09:00:00","zoned":"2026-01-31T01:00:00+02:00","clock":"12:00:00"}'
    record, column = ConsumerRecord("t", 0, 0, 1_500, None, value, []), field.partition(".")[2] or "ROWTIME"
    assert condition(f"{field} > '{literal}'")(record) is sql_condition(f"`{column}` > '{literal}'")(record) is is_later
