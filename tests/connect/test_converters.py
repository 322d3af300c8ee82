"""Converters of Connect: bytes in, values with schemas out, and back."""

from __future__ import annotations

import json
from datetime import UTC, date, datetime, time
from decimal import Decimal

import pytest

from odradek.base.errors import SettingError
from odradek.connect import try_sink
from odradek.connect.connectors.files import FileSink
from odradek.connect.converters.choice import converter_for, header_converter_for
from odradek.connect.converters.converter import Converter
from odradek.connect.converters.json_text import json_bytes, payload_bytes
from odradek.connect.data import logical_types as logical
from odradek.connect.data.errors import DataError
from odradek.connect.data.schema import (
    BOOLEAN,
    BYTES,
    FLOAT64,
    INT8,
    INT16,
    INT32,
    INT64,
    OPTIONAL_STRING,
    STRING,
    Schema,
    array_of,
    map_of,
    replace_schema,
    struct_of,
)
from odradek.connect.tasks.java_keys import JavaKeys

JSON = "org.apache.kafka.connect.json.JsonConverter"
ALL_TYPES = struct_of(
    {
        "flag": BOOLEAN,
        "small": INT8,
        "count": INT64,
        "ratio": FLOAT64,
        "name": OPTIONAL_STRING,
        "raw": BYTES,
        "tags": array_of(STRING),
        "sizes": map_of(INT32, STRING),
        "price": logical.decimal_schema(2),
        "day": logical.DATE,
        "at": logical.TIME,
        "moment": logical.TIMESTAMP,
        "state": replace_schema(STRING, default="new"),
        "inner": struct_of({"a": INT16}),
    },
    name="All",
    version=2,
)
VALUE = {
    "flag": True,
    "small": -5,
    "count": 1 << 40,
    "ratio": 0.5,
    "name": None,
    "raw": b"\x00\xff",
    "tags": ["a", "ü"],
    "sizes": {1: "S"},
    "price": Decimal("12.34"),
    "day": date(2024, 2, 29),
    "at": time(1, 2, 3),
    "moment": datetime(2024, 2, 29, 12, tzinfo=UTC),
    "state": "old",
    "inner": {"a": 1},
}


def values(**settings: str) -> Converter:
    return converter_for("value", {f"value.{name.replace('_', '.')}": text for name, text in settings.items()}, {})


@pytest.mark.parametrize("decimal_format", ["BASE64", "NUMERIC"])
def test_json_with_envelope_gives_back_every_type(decimal_format: str) -> None:
    converter = values(converter=JSON, converter_decimal_format=decimal_format)
    data = converter.write("t", VALUE, ALL_TYPES, [])
    assert data is not None
    payload = json.loads(data)["payload"]
    assert (payload["price"], payload["day"], payload["moment"]) == ("BNI=" if decimal_format == "BASE64" else 12.34, 19782, 1709208000000)
    # Twice: the second time the schema is known by its bytes.
    assert [converter.read("t", data, ()) for _ in range(2)] == [(VALUE, ALL_TYPES)] * 2


def test_json_schema_is_written_as_java_writes_it() -> None:
    schema = struct_of({"id": INT32, "tags": array_of(STRING).as_optional()}, name="Order")
    data = values(converter=JSON).write("t", {"id": 1, "tags": None}, schema, [])
    assert data == (
        b'{"schema":{"type":"struct","fields":[{"type":"int32","optional":false,"field":"id"},'
        b'{"type":"array","items":{"type":"string","optional":false},"optional":true,"field":"tags"}],"optional":false,"name":"Order"},'
        b'"payload":{"id":1,"tags":null}}'
    )


def test_decimal_keeps_its_digits_when_it_is_written_as_a_number() -> None:
    converter = values(converter=JSON, converter_decimal_format="NUMERIC")
    exact = Decimal("123456789012345678901234.567890")
    data = converter.write("t", {"n": exact}, struct_of({"n": logical.decimal_schema(6)}), [])
    assert data is not None
    assert data.endswith(b'"payload":{"n":123456789012345678901234.567890}}')
    assert converter.read("t", data, ())[0] == {"n": exact}


@pytest.mark.parametrize("has_envelope", [False, True])
@pytest.mark.parametrize("number", ["99999999999999.99", "0.1000000000000000000001", "9007199254740993e0"])
def test_json_converter_keeps_the_digits_of_a_schemaless_decimal(has_envelope, number) -> None:
    converter = values(converter=JSON, converter_schemas_enable=str(has_envelope))
    text = f'{{"prices":[{number}]}}'
    data = (f'{{"schema":null,"payload":{text}}}' if has_envelope else text).encode()
    for _ in range(2):
        assert converter.write("t", *converter.read("t", data, ()), []) == data


def test_payload_has_the_same_bytes_with_the_fast_encoder():
    class Name(str):
        __slots__ = ()

    for payload in ({"text": "".join(map(chr, range(0x2100))) + "😀", "numbers": [-(2**63), True, None]}, [Name("a")]):
        assert payload_bytes(payload) == json_bytes(payload)
    with pytest.raises(DataError, match="unpaired surrogate"):
        payload_bytes("\ud83d")


def test_long_decimals_of_the_default_converter_keep_their_digits_in_json(tmp_path) -> None:
    data = b'{"prices":[0.5,99999999999999.99,-0.1000000000000000000001]}'
    value, _ = values().read("t", data, ())
    try_sink(FileSink, {"file": str(tmp_path / "lines")}, [value])
    assert [json_bytes(value), (tmp_path / "lines").read_bytes().replace(b" ", b"").strip()] == [data] * 2


@pytest.mark.parametrize("data", [b'{"a":1}', b'{"schema":null,"payload":1,"more":2}', b"[1]"])
def test_plain_json_is_refused_with_the_way_out_when_an_envelope_is_wanted(data: bytes) -> None:
    with pytest.raises(DataError, match=r"set schemas\.enable=false"):
        values(converter=JSON).read("t", data, ())


def test_envelope_with_something_behind_its_payload_is_refused_when_its_beginning_is_known() -> None:
    converter = values(converter=JSON)
    known = b'{"schema":{"type":"int32"},"payload":'
    assert converter.read("t", known + b"1}", ()) == (1, INT32)
    assert converter.read("t", known + b" 2 }\n", ()) == (2, INT32)
    with pytest.raises(DataError, match="may not contain additional fields"):
        converter.read("t", known + b'1,"x":2}', ())


@pytest.mark.parametrize(
    ("payload", "told"),
    [
        (b'{"id":"x"}', "id: 'x' is not an integer of 8 bits"),
        (b'{"id":300}', "id: 300 is not"),
        (b"{}", "id: a value is missing"),
        (b"7", "7 is not an object"),
    ],
)
def test_payload_is_refused_with_its_field_when_it_does_not_fit(payload: bytes, told: str) -> None:
    schema = b'{"type":"struct","fields":[{"type":"int8","field":"id"}]}'
    with pytest.raises(DataError, match=told):
        values(converter=JSON).read("t", b'{"schema":' + schema + b',"payload":' + payload + b"}", ())


@pytest.mark.parametrize(
    ("data", "expected"),
    [
        (b'{"a":1,"b":[1.5,null]}', ({"a": 1, "b": [1.5, None]}, None)),
        (b'{"schema":{"type":"string"},"payload":"x"}', ("x", STRING)),
        (b'{"schema":"mine","payload":"x"}', ({"schema": "mine", "payload": "x"}, None)),
        (b"7", (7, None)),
        ('{"a":1}'.encode("utf-16"), ({"a": 1}, None)),
        (None, (None, None)),
    ],
)
def test_values_are_taken_plain_or_in_an_envelope_when_no_converter_is_named(data: bytes | None, expected: tuple[object, object]) -> None:
    assert converter_for("value", {}, {}).read("t", data, ()) == expected


def test_values_are_written_for_people_when_no_converter_is_named() -> None:
    data = converter_for("value", {}, {}).write("t", VALUE, ALL_TYPES, [])
    assert json.loads(data or b"") == {
        **VALUE,
        "raw": "AP8=",
        "sizes": {"1": "S"},
        "price": 12.34,
        "day": "2024-02-29",
        "at": "01:02:03",
        "moment": "2024-02-29T12:00:00.000Z",
    }


@pytest.mark.parametrize(("data", "key"), [(b"k", "k"), ("ü".encode(), "ü"), (b"\xff\x00", b"\xff\x00"), (None, None)])
def test_keys_are_text_or_bytes_when_no_converter_is_named(data: bytes | None, key: object) -> None:
    converter = converter_for("key", {}, {})
    assert converter.read("t", data, ())[0] == key
    assert converter.write("t", key, None, []) == data


def test_setting_of_the_workers_converter_counts_when_a_connector_changes_it() -> None:
    worker = {"value.converter": JSON}
    assert converter_for("value", {"value.converter.schemas.enable": "false"}, worker).read("t", b'{"a":1}', ()) == ({"a": 1}, None)
    # A connector's own converter has nothing of the worker's.
    worker = {"value.converter": JSON, "value.converter.schemas.enable": "false"}
    with pytest.raises(DataError):
        converter_for("value", {"value.converter": "JsonConverter"}, worker).read("t", b'{"a":1}', ())


@pytest.mark.parametrize(
    ("name", "value", "data"),
    [
        ("org.apache.kafka.connect.storage.StringConverter", "ü", "ü".encode()),
        ("org.apache.kafka.connect.converters.ByteArrayConverter", b"\0", b"\0"),
        ("org.apache.kafka.connect.converters.BooleanConverter", True, b"\1"),
        ("ShortConverter", -2, b"\xff\xfe"),
        ("IntegerConverter", 7, b"\0\0\0\7"),
        ("LongConverter", 7, b"\0\0\0\0\0\0\0\7"),
        ("FloatConverter", 0.5, b"\x3f\0\0\0"),
        ("DoubleConverter", 0.5, b"\x3f\xe0\0\0\0\0\0\0"),
    ],
)
def test_simple_converter_gives_back_what_it_wrote(name: str, value: object, data: bytes) -> None:
    converter = values(converter=name)
    assert converter.write("t", value, None, []) == data
    assert converter.read("t", data, ())[0] == value
    assert (converter.write("t", None, None, []), converter.read("t", None, ())[0]) == (None, None)


@pytest.mark.parametrize(
    ("name", "told"), [("JsonConvertor", "did you mean org.apache.kafka.connect.json.JsonConverter"), ("x", "choose from")]
)
def test_unknown_converter_is_refused_with_those_that_there_are(name: str, told: str) -> None:
    with pytest.raises(SettingError, match=told):
        values(converter=name)


@pytest.mark.parametrize(
    ("text", "value", "schema"),
    [
        ("7", 7, INT8),
        ("007", "007", STRING),
        ("1.0", 1.0, FLOAT64),
        ("300", 300, INT16),
        ("0.1", 0.1, FLOAT64),
        ("true", True, BOOLEAN),
        ("2024-02-29", date(2024, 2, 29), logical.DATE),
        ("2024-02-29T12:00:00.000Z", datetime(2024, 2, 29, 12, tzinfo=UTC), logical.TIMESTAMP),
        ('{"a":[1]}', {"a": [1]}, None),
        ("{oops", "{oops", STRING),
        ("2024-02-31", "2024-02-31", STRING),
        ("null", "null", STRING),
        ("", "", STRING),
    ],
)
def test_header_is_read_as_what_its_text_looks_like(text: str, value: object, schema: Schema | None) -> None:
    converter = header_converter_for({}, {})
    assert converter.read("t", "h", text.encode()) == (value, schema)
    assert converter.read("t", "h", converter.write("t", "h", value, schema)) == (value, schema)


def test_header_stays_text_when_its_converter_says_so() -> None:
    converter = header_converter_for({"header.converter": "org.apache.kafka.connect.storage.StringConverter"}, {})
    assert converter.read("t", "h", b"007") == ("007", OPTIONAL_STRING)


def test_a_cdc_key_escapes_emoji_as_java_does():
    keys = JavaKeys(converter_for("key", {"key.converter.schemas.enable": "false"}, {}))
    assert keys.write("t", "é😀", Schema(type="string"), []).decode() == r'"é\uD83D\uDE00"'
