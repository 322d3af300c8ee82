"""Schema changes that the generated comparison has no oracle for: several versions, declared columns and existing tables."""

import io
import json
from datetime import date, datetime, time

import fastavro
import pytest

from odradek.schema.parsed_schema import SchemaType
from odradek.serde import Schema
from odradek.serde.formats.codec import open_codec
from odradek.serde.resolution import Resolver, SchemaMismatch
from odradek.sql.engines.streaming.environment import Environment, Facts
from odradek.sql.errors import FormatError
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.formats.registry import MemoryRegistry
from odradek.sql.language.formats.spec import FormatSpec
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax.parser import parse_type
from odradek.sql.language.types.schema import Column

AT = datetime.fromisoformat("2026-03-01T12:00:00.250+00:00")
AT_MS = 1_772_366_400_250


def record(*fields, name="Row"):
    return {"type": "record", "name": name, "fields": list(fields)}


def field(name, kind, **more):
    return {"name": name, "type": kind, **more}


def logical(name, kind="long"):
    return {"type": kind, "logicalType": name}


def message(fields, name="Row"):
    return Schema(f'syntax = "proto3"; message {name} {{ {fields} }}', SchemaType.PROTOBUF)


class Topic:
    def __init__(self, name="AVRO"):
        self.formats, self.spec, self.records = Formats(MemoryRegistry(checks_compatibility=False)), FormatSpec(name), []

    def write(self, schema, value):
        if isinstance(schema, Schema):
            payload = b"\0" + open_codec(schema, {}).encoder()(value)
        else:
            fastavro.schemaless_writer(output := io.BytesIO(), schema, value)
            schema, payload = Schema(json.dumps(schema)), output.getvalue()
        self.records.append(b"\0" + self.formats.registry.register("t-value", schema).to_bytes(4) + payload)

    def read(self, name, kind):
        read = self.formats.reader(self.spec, [Column(name, parse_type(kind))], "t", False)
        return [read(one)[0] for one in self.records]


@pytest.mark.parametrize("column", "ABC")
def test_column_follows_a_field_through_two_renames(column):
    avro, protobuf = Topic(), Topic("PROTOBUF")
    for number, (name, aliases) in enumerate([("a", []), ("b", ["a"]), ("c", ["b"])], 1):
        avro.write(record(field(name, "int", aliases=aliases)), {name: number})
        protobuf.write(message(f"int32 {name} = 1;"), {name: number})
    assert avro.read(column, "INT") == protobuf.read(column, "INT") == [1, 2, 3]


def test_column_keeps_its_values_when_the_latest_version_removes_or_retypes_the_field():
    topic = Topic()
    topic.write(record(field("a", "int"), field("b", "int")), {"a": 1, "b": 2})
    topic.write(record(field("a", "double")), {"a": 1.5})
    assert (topic.read("B", "INT"), topic.read("A", "DOUBLE"), topic.read("A", "STRING")) == ([2, None], [1.0, 1.5], ["1", "1.5"])
    with pytest.raises(FormatError, match="DOUBLE as type INTEGER"):
        topic.read("A", "INT")


def test_values_move_into_and_between_union_branches():
    topic, card = Topic(), record(field("last", "int"), name="Card")
    renamed = record(field("digits", "long", aliases=["last"]), field("bank", "string", default="x"), name="Card")
    topic.write(record(field("a", "int")), {"a": 1})
    topic.write(record(field("a", ["int", card])), {"a": {"last": 2}})
    topic.write(record(field("a", ["null", "string", "long", renamed])), {"a": 3})
    assert topic.read("A", "STRUCT<LONG BIGINT, CARD STRUCT<DIGITS BIGINT, BANK STRING>>") == [
        {"LONG": 1, "CARD": None},
        {"LONG": None, "CARD": {"DIGITS": 2, "BANK": "x"}},
        {"LONG": 3, "CARD": None},
    ]


def test_recursive_record_is_resolved():
    topic = Topic()
    topic.write(record(field("a", "int"), field("next", ["null", "Row"])), {"a": 1, "next": {"a": 2, "next": None}})
    topic.write(record(field("b", "int", aliases=["a"]), field("next", ["null", "Row"])), {"b": 3, "next": None})
    assert topic.read("B", "INT") == [1, 3]


def test_defaults_of_another_record_type_do_not_apply():
    topic = Topic()
    topic.write(record(field("a", "int"), name="Refund"), {"a": 1})
    topic.write(record(field("b", "int", default=7), name="Payment"), {"b": 2})
    assert topic.read("B", "INT") == [None, 2]


@pytest.mark.parametrize(
    ("kind", "value", "column", "expected"),
    [
        (logical("timestamp-micros"), AT, "TIMESTAMP", AT_MS),
        (logical("timestamp-nanos"), AT_MS * 10**6, "TIMESTAMP", AT_MS),
        (logical("local-timestamp-micros"), AT_MS * 1_000, "TIMESTAMP", AT_MS),
        (logical("timestamp-micros"), AT, "BIGINT", AT_MS * 1_000),
        (logical("time-micros"), time(0, 0, 1), "TIME", 1_000),
        (logical("date", "int"), date(1970, 1, 2), "TIMESTAMP", 86_400_000),
        (logical("timestamp-millis"), 86_400_000, "DATE", 1),
        ({"type": "long", "connect.name": "io.debezium.time.MicroTimestamp"}, AT_MS * 1_000, "TIMESTAMP", AT_MS),
        ({"type": "array", "items": ["null", logical("timestamp-micros")]}, [AT, None], "ARRAY<TIMESTAMP>", [AT_MS, None]),
    ],
)
def test_time_keeps_its_unit_in_both_directions(kind, value, column, expected):
    topic = Topic()
    topic.write(record(field("a", kind)), {"a": value})
    assert topic.read("A", column) == [expected]
    assert topic.formats.writer(topic.spec, [Column("A", parse_type(column))], "t", False, use_latest=True)([expected]) == topic.records[0]


def test_bigint_column_keeps_its_unit_when_its_statement_is_replayed_after_a_change():
    topic = Topic()
    topic.write(record(field("a", logical("timestamp-millis"))), {"a": AT})
    facts = Facts(environment := Environment(topic.formats, Functions(), None))
    facts.pinned(topic.spec, "t", False)
    topic.write(record(field("a", logical("timestamp-micros"))), {"a": AT})
    topic.spec = Facts(environment, facts.recorded).pinned(topic.spec, "t", False)
    assert topic.read("A", "BIGINT") == [AT_MS, AT_MS]


@pytest.mark.parametrize("name", ["ConnectDefault1", "Value"])
def test_fields_that_a_converter_numbered_by_position_match_by_name(name):
    topic = Topic("PROTOBUF")
    topic.write(message("int32 a = 1; int32 b = 2; int32 c = 3;", name), {"a": 1, "b": 2, "c": 3})
    topic.write(message("int32 a = 1; int32 c = 2;", name), {"a": 4, "c": 6})
    assert (topic.read("B", "INT"), topic.read("C", "INT")) == ([2, None], [3, 6])


def test_narrowed_protobuf_integer_is_an_error_where_it_would_wrap():
    resolve = Resolver().resolution(*(open_codec(message(f"{kind} a = 1;"), {}).type for kind in ("int64", "int32")))
    assert resolve({"a": -5}) == {"a": -5}
    with pytest.raises(SchemaMismatch, match="out of range"):
        resolve({"a": 2**31})
