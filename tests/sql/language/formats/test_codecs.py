import io
import json
import math
from decimal import Decimal

import fastavro
import pytest

from odradek.schema.parsed_schema import SchemaType
from odradek.serde.errors import RegistryError, RegistryUnreachable
from odradek.serde.registered_schema import Schema
from odradek.sql.errors import FormatError, SqlError
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.formats.registry import MemoryRegistry
from odradek.sql.language.formats.spec import format_spec
from odradek.sql.language.syntax.parser import parse_type
from odradek.sql.language.types.schema import Column


def columns(text):
    return tuple(Column(field.name, field.type) for field in parse_type(f"STRUCT<{text}>").fields)


def codec(name, text, registry=None, wrap=None, **properties):
    formats, declared = Formats(registry or MemoryRegistry()), columns(text)
    spec = format_spec(name, properties, len(declared), wrap=wrap)
    formats.validate(spec, declared, False)
    return formats.reader(spec, declared, "t", False), formats.writer(spec, declared, "t", False)


SCALARS = "b BOOLEAN, i INT, l BIGINT, d DOUBLE, s STRING, y BYTES, n DECIMAL(40, 2), dt DATE, tm TIME, ts TIMESTAMP"
ROW = (True, -(2**31), 2**63 - 1, 1e-9, ' a,"b"\n\u20ac', b"\xff\0", Decimal("-" + "9" * 38 + ".10"), -3, 86_399_999, -1)
NESTED = "a ARRAY<STRUCT<x DECIMAL(4, 1)>>, m MAP<STRING, STRUCT<y ARRAY<INT>>>"
NESTED_ROW = ([{"X": Decimal("-12.8")}], {"k": {"Y": [1, 2]}})


@pytest.mark.parametrize("name", ["JSON", "JSON_SR", "AVRO", "PROTOBUF", "PROTOBUF_NOSR", "DELIMITED"])
def test_every_type_survives_a_round_trip(name):
    text, row = (SCALARS, ROW) if name == "DELIMITED" else (f"{SCALARS}, {NESTED}", ROW + NESTED_ROW)
    read, write = codec(name, text)
    # The second JSON record takes the fast path.
    assert [read(write(row)), read(write(row))] == [row, row]


@pytest.mark.parametrize("name", ["JSON_SR", "AVRO", "PROTOBUF"])
def test_registered_schemas_infer_the_same_columns(name):
    formats, declared, spec = Formats(MemoryRegistry()), columns(f"{SCALARS}, {NESTED}"), format_spec(name)
    formats.register(spec, declared, "t", False)
    assert formats.infer(spec, "t", False) == (declared, spec)


@pytest.mark.parametrize(
    ("name", "properties"),
    [
        *((name, {}) for name in ("JSON", "JSON_SR", "AVRO", "DELIMITED")),
        *(("PROTOBUF", {"nullableRepresentation": kind}) for kind in ("OPTIONAL", "WRAPPER")),
    ],
)
def test_nulls_survive(name, properties):
    read, write = codec(name, SCALARS, **properties)
    assert read(write((None,) * len(ROW))) == (None,) * len(ROW)


def test_json_fast_path_agrees_with_the_slow_path():
    records = [
        ({"id": 1, "amount": 2, "other": []}, (1, 2.0)),
        ({"id": 2, "amount": 2.5}, (2, 2.5)),
        ({"Id": 3}, (3, None)),
        ({"id": 4, "ID": 5}, (5, None)),
        ({"id": "6", "amount": "1e3"}, (6, 1000.0)),
        ({"id": 7.0, 'new"': 1}, (7, None)),
        (None, None),
    ]
    read, _ = codec("JSON", "id INT, amount DOUBLE")
    assert [read(json.dumps(document).encode()) for document, _ in records * 2] == [row for _, row in records * 2]


@pytest.mark.parametrize(
    "data", [b'{"id": 2147483648}', b'{"id": 1e999999999}', b'{"id": true}', b"[1]", b"", b"\xff", b"[" * 100_000], ids=len
)
def test_bad_json_is_a_format_error(data):
    read, _ = codec("JSON", "id INT")
    assert read(b'{"id": 1}') == (1,)
    with pytest.raises(FormatError):
        read(data)


def test_fraction_in_an_integer_column_is_cut_off_only_with_ksqldb_arithmetic():
    arguments, data = (format_spec("JSON"), [Column("A", parse_type("ARRAY<INT>"))], "t", False), b'{"a": [2.7]}'
    assert Formats().with_arithmetic(wraps=True).reader(*arguments)(data) == ([2],)
    with pytest.raises(FormatError, match="cannot hold a fraction"):
        Formats().reader(*arguments)(data)


def test_json_keeps_infinities():
    read, write = codec("JSON", "d DOUBLE, a ARRAY<DOUBLE>")
    assert read(write((math.inf, [-math.inf]))) == (math.inf, [-math.inf])


def test_delimited_rejects_a_second_line_and_accepts_a_bom():
    read, write = codec("DELIMITED", "a STRING, b INT", delimiter="TAB")
    assert read(b"\xef\xbb\xbfx\t1\r\n") == ("x", 1)
    assert [write(("", None)), write(("-a", -1))] == [b'""\t', b'"-a"\t-1']
    with pytest.raises(FormatError, match="line break"):
        read(b"x\t1\ny\t2")


def test_avro_written_by_another_program():
    schema = {
        "type": "record",
        "name": "Node",
        "fields": [
            {"name": "id", "type": ["null", "long", "string"]},
            {"name": "state", "type": {"type": "enum", "name": "State", "symbols": ["ON", "OFF"]}},
            {"name": "next", "type": ["null", "Node"]},
            {"name": "tags", "type": {"type": "map", "values": "int"}},
        ],
    }
    registry = MemoryRegistry()
    registry.register("t-value", Schema(json.dumps(schema)), 7)
    payload = io.BytesIO()
    inner = {"id": 1, "state": "ON", "next": None, "tags": {}}
    fastavro.schemaless_writer(payload, schema, {"id": "a", "state": "OFF", "next": inner, "tags": {"k": 1}})
    formats = Formats(registry)
    inferred, spec = formats.infer(format_spec("AVRO"), "t", False)
    assert inferred == columns("id STRUCT<`LONG` BIGINT, `STRING` STRING>, state STRING, tags MAP<STRING, INT>")
    row = formats.reader(spec, inferred, "t", False)(b"\0\0\0\0\7" + payload.getvalue())
    assert row == ({"LONG": None, "STRING": "a"}, "OFF", {"k": 1})
    written = formats.writer(spec, inferred, "t", False, use_latest=True)(row)
    assert fastavro.schemaless_reader(io.BytesIO(written[5:]), schema) == {"id": "a", "state": "OFF", "next": None, "tags": {"k": 1}}


def test_protobuf_oneofs_maps_and_message_names():
    text = 'syntax = "proto3"; package p; message A {} message B { oneof o { int32 x = 1; string y = 2; } map<int32, bool> m = 3; }'
    registry = MemoryRegistry()
    registry.register("t-value", Schema(text, SchemaType.PROTOBUF))
    formats = Formats(registry)
    inferred, spec = formats.infer(format_spec("PROTOBUF", {"fullSchemaName": "p.B"}), "t", False)
    assert inferred == columns("o_0 STRUCT<x INT, y STRING>, m MAP<STRING, BOOLEAN>")
    data = formats.writer(spec, inferred, "t", False, use_latest=True)(({"X": 0, "Y": None}, {"5": True}))
    assert data == b"\0\0\0\0\1\2\2" + b"\x08\x00" + b"\x1a\x04\x08\x05\x10\x01"
    assert formats.reader(spec, inferred, "t", False)(data) == ({"X": 0, "Y": None}, {"5": True})


def test_registry_failures_are_not_blamed_on_the_record():
    class Down:
        def schema(self, _):
            raise RegistryUnreachable("down")

    with pytest.raises(RegistryUnreachable):
        codec("AVRO", "a INT", Down())[0](b"\0\0\0\0\1\0")
    registry = MemoryRegistry()
    codec("AVRO", "a STRING", registry)[1](("x",))
    with pytest.raises(RegistryError, match="incompatible"):
        codec("AVRO", "a INT", registry)[1]((1,))


@pytest.mark.parametrize(
    ("name", "text", "message"),
    [
        ("KAFKA", "a INT, b INT", "single field"),
        ("DELIMITED", "a ARRAY<INT>", "does not support type 'ARRAY'"),
        ("JSON", "a MAP<INT, INT>", "STRING keys"),
        ("AVRO", "`1a` INT", "Illegal initial character"),
        ("PROTOBUF", "`a = 1; }` INT", "Illegal character"),
        ("JSNO", "a INT", "Did you mean `JSON`"),
    ],
)
def test_unsupported_columns_are_rejected(name, text, message):
    with pytest.raises(SqlError, match=message):
        codec(name, text)


@pytest.mark.parametrize("wrap", [True, False])
def test_json_writes_a_null_map_key_as_text(wrap):
    read, write = codec("JSON", "m MAP<STRING, INT>", wrap=wrap)
    assert read(write(({"a": 1, None: 2},))) == ({"a": 1, "null": 2},)


@pytest.mark.parametrize(
    "option", ["", '[(confluent.field_meta) = {params: [{key: "precision", value: "4"}, {key: "scale", value: "2"}]}]']
)
def test_protobuf_decimals_without_the_meta_import(option):
    registry = MemoryRegistry()
    text = f'syntax = "proto3"; import "confluent/type/decimal.proto"; message M {{ confluent.type.Decimal n = 1 {option}; }}'
    registry.register("t-value", Schema(text, SchemaType.PROTOBUF))
    inferred, _ = Formats(registry).infer(format_spec("PROTOBUF"), "t", False)
    assert inferred == columns("n DECIMAL(4, 2)" if option else "n DECIMAL(64, 0)")
    data = b"\0\0\0\0\1\0" + b"\x0a\x06\x0a\x02\x03\xe9\x18\x02"
    assert codec("PROTOBUF", "n DECIMAL(10, 2)", registry)[0](data) == (Decimal("10.01"),)
    with pytest.raises(FormatError, match="without rounding"):
        codec("PROTOBUF", "n DECIMAL(64, 0)", registry)[0](data)
