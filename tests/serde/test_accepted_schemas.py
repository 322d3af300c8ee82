"""The serializers read whatever the registry accepts."""

from __future__ import annotations

import json
import re
from datetime import date
from decimal import Decimal
from itertools import product

import pytest
from google.protobuf.descriptor_pb2 import FileDescriptorProto
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message_factory import GetMessageClass
from jsonschema import Draft202012Validator

from odradek.client.serialization import WouldWait, without_waiting
from odradek.schema.json_schema.patterns import python_pattern
from odradek.serde.avro_serde import AvroSerde
from odradek.serde.errors import SerdeError, UnfitValue
from odradek.serde.json_patterns import reset_time_limit
from odradek.serde.json_schema_serde import JsonSchemaSerde
from odradek.serde.json_validation import validator_of
from odradek.serde.protobuf_serde import ProtobufSerde
from odradek.testing import Kafka
from tests.registry.asking import Asking, record
from tests.registry.registry_server import RegistryServer

DATE = {"type": "int", "logicalType": "date"}


@pytest.fixture(scope="module")
def url():
    with Kafka({"group.initial.rebalance.delay.ms": "0"}) as kafka, RegistryServer(kafka.bootstrap) as registry:
        yield registry.url


def framed(schema_id, payload):
    return b"\0" + schema_id.to_bytes(4, "big") + payload


def test_an_avro_reference_may_have_any_name_and_provides_its_inner_types(url):
    ask = Asking(url)
    ask.register("customer", record("shop.Customer", level={"type": "enum", "name": "Level", "symbols": ["NEW", "GOLD"]}))
    references = [{"name": "customer.avsc", "subject": "customer", "version": 1}]
    known = ask.register("orders-value", record("Order", least="shop.Level", buyer="shop.Customer"), references=references)

    assert AvroSerde(url).deserialize("orders", framed(known, b"\x00\x02")) == {"least": "NEW", "buyer": {"level": "GOLD"}}


@pytest.mark.parametrize(
    ("topic", "serde", "text"),
    [
        ("commented", AvroSerde, "\ufeff/* license */" + json.dumps(record("A", a="int"))),
        ("marked", JsonSchemaSerde, '\ufeff{"type": "object", "examples": "none", "definitions": {"remark": "text"}}'),
    ],
)
def test_byte_order_marks_and_comments_are_accepted(url, topic, serde, text):
    assert serde(url).deserialize(topic, serde(url, text).serialize(topic, {"a": 1})) == {"a": 1}


def test_odd_avro_defaults_and_logical_types_do_not_prevent_reading(url):
    color, price = (
        {"type": "enum", "name": "Color", "symbols": ["RED"]},
        {"type": "bytes", "logicalType": "decimal", "precision": 1, "scale": 2},
    )
    known = Asking(url).register("odd-value", record("A", a=(color, "UNKNOWN"), b=price))

    assert AvroSerde(url).deserialize("odd", framed(known, b"\x00\x02x")) == {"a": "RED", "b": b"x"}


@pytest.mark.parametrize("is_array", [False, True])
def test_defaults_have_their_logical_types(url, is_array):
    tax = {"type": "bytes", "logicalType": "decimal", "precision": 6, "scale": 2}
    old = record("Bill", n="int")
    new = record("Bill", n="int", due=([DATE, "null"], 1), tax=(tax, "\u0001"), terms=(record("Terms", end=(DATE, 0)), {}))
    wanted = {"n": 1, "due": date(1970, 1, 2), "tax": Decimal("0.01"), "terms": {"end": date(1970, 1, 1)}}
    topic, value = f"bills-{is_array}", {"n": 1}
    if is_array:
        old, new, value, wanted = {"type": "array", "items": old}, {"type": "array", "items": new}, [value], [wanted]

    assert AvroSerde(url, new).deserialize(topic, AvroSerde(url, old).serialize(topic, value)) == wanted
    assert AvroSerde(url, new).deserialize(topic, AvroSerde(url, new).serialize(topic, value)) == wanted


def test_protobuf_with_an_unreferenced_import_of_options_is_read(url):
    text = 'syntax = "proto3"; import "rules.proto"; message A { string a = 1 [(rules).string.min_len = 1]; }'
    known = Asking(url)("POST /subjects/checked-value/versions", {"schema": text, "schemaType": "PROTOBUF"})[1]["id"]

    assert ProtobufSerde(url).deserialize("checked", framed(known, b"\x00\x0a\x01x")).a == "x"


def test_a_nested_protobuf_message_after_a_map_is_found_in_the_normalized_schema(url):
    # protoc lists the map's entry type among the nested messages, in the order of declaration.
    file = FileDescriptorProto(name="events.proto", syntax="proto3")
    outer = file.message_type.add(name="Event")
    entry = outer.nested_type.add(name="TagsEntry", options={"map_entry": True})
    for number, name in enumerate(("key", "value"), 1):
        entry.field.add(name=name, number=number, type="TYPE_STRING", label="LABEL_OPTIONAL")
    outer.field.add(name="tags", number=1, type="TYPE_MESSAGE", label="LABEL_REPEATED", type_name=".Event.TagsEntry")
    for name in ("Created", "Deleted"):
        outer.nested_type.add(name=name)
    pool = DescriptorPool()
    pool.Add(file)
    created = GetMessageClass(pool.FindMessageTypeByName("Event.Created"))

    written = ProtobufSerde(url, created, settings={"normalize.schemas": True}).serialize("events", created())

    assert ProtobufSerde(url).deserialize("events", written).DESCRIPTOR.name == "Created"


def test_json_validation_uses_java_patterns_and_decimal_arithmetic(url):
    properties = {"name": {"pattern": r"^\p{L}+$"}, "price": {"multipleOf": 0.01}, "next": {"$ref": "#"}}
    serde = JsonSchemaSerde(url, {"$schema": "http://json-schema.org/draft-07/schema#", "properties": properties})
    value = {"name": "Zoë", "price": 19.99, "next": {"price": 19.99}}

    assert serde.deserialize("goods", serde.serialize("goods", value)) == value
    with pytest.raises(UnfitValue, match=r"p\{L\}"):
        serde.serialize("goods", {"name": "R2"})
    with pytest.raises(UnfitValue, match="not a multiple"):
        serde.serialize("goods", {"price": 19.995})


def test_json_validation_does_not_backtrack(url):
    words, hard = r"^(\w+\s?)*$", "a" * 100 + "!"
    serde = JsonSchemaSerde(url, {"patternProperties": {words: {"pattern": words}}, "additionalProperties": False})

    serde.serialize("words", {"café au lait": "thé vert"})
    with pytest.raises(UnfitValue, match="does not match"):
        serde.serialize("words", {"a": hard})
    with pytest.raises(UnfitValue, match="does not match any of the regexes"):
        serde.serialize("words", {hard: "a"})


@pytest.mark.parametrize("draft", ["2019-09", "2020-12"])
def test_unevaluated_properties_do_not_backtrack(url, draft):
    words = {"patternProperties": {r"^(\w+\s?)*$": True}}
    schema = {"$schema": f"https://json-schema.org/draft/{draft}/schema", "$defs": {"words": words}, "unevaluatedProperties": False}
    serde = JsonSchemaSerde(url, schema | {"allOf": [{"$ref": "#/$defs/words"}]})

    serde.serialize(f"unevaluated-{draft}", {"café au lait": 1})
    with pytest.raises(UnfitValue, match="Unevaluated properties"):
        serde.serialize(f"unevaluated-{draft}", {"a" * 100 + "!": 1})


def test_referenced_schema_of_another_draft_does_not_backtrack():
    other = {"$schema": "http://json-schema.org/draft-04/schema#", "pattern": r"^(\w+\s?)*$", "multipleOf": 0.01}
    validator = validator_of('{"$ref": "other.json"}', {"other.json": json.dumps(other)})

    assert [validator.is_valid(value) for value in ("thé vert", "a" * 100 + "!", 19.99)] == [True, False, True]


@pytest.mark.parametrize(
    "applied",
    [
        {"properties": {"a": True}, "patternProperties": {"^b": True}},
        {"additionalProperties": {"const": 1}},
        {"anyOf": [{"properties": {"a": {"const": 1}}}, {"properties": {"b": {"const": 1}}}]},
        {"oneOf": [{"properties": {"a": True}, "required": ["a"]}, {"unevaluatedProperties": {"const": 2}}]},
        {"if": {"properties": {"a": {"const": 1}}}, "then": {"properties": {"b": True}}, "else": {"properties": {"c": True}}},
        {"properties": {"a": True}, "dependentSchemas": {"a": {"properties": {"b": True}}}},
        {"$dynamicRef": "#part", "$defs": {"part": {"$dynamicAnchor": "part", "properties": {"c": True}}}},
        {"not": {"not": {"properties": {"a": True}}}},
    ],
)
@pytest.mark.parametrize("rest", [False, {"const": 2}])
def test_unevaluated_properties_agree_with_the_library(applied, rest):
    schema = {"$schema": "https://json-schema.org/draft/2020-12/schema", **applied, "unevaluatedProperties": rest}
    validator, oracle = validator_of(json.dumps(schema), {}), Draft202012Validator(schema)

    for numbers in product(range(3), repeat=3):
        value = {name: number for name, number in zip("abc", numbers, strict=True) if number}
        assert validator.is_valid(value) == oracle.is_valid(value), value


@pytest.mark.parametrize("hard", [["a" * 40 + "!"], ["a" * 22 + "!"] * 2_000], ids=["one", "many"])
def test_backtracking_has_a_time_limit_for_each_value(url, hard):
    serde = JsonSchemaSerde(url, {"items": {"not": {"pattern": r"^(?!b)(a|aa)+$"}}})
    serde.prepare("names")

    with without_waiting(), pytest.raises(WouldWait):
        serde.serialize("names", hard)
    with pytest.raises(SerdeError, match=r"\(a\|aa\).* exceeded the limit of 1 s"):
        serde.serialize("names", hard)
    assert serde.deserialize("names", serde.serialize("names", ["b"])) == ["b"]
    with pytest.raises(UnfitValue):
        serde.serialize("names", ["aaa"])


@pytest.mark.parametrize(
    "pattern",
    [
        r"^a$",
        r"a\Z",
        r"a\z",
        r"^$",
        r"(?m)^a$",
        r"(?d)a$",
        r"^.+$",
        r"^[^b]$",
        r"a\s$",
        r"a$\n",
        r"(a$|b)",
        r"(?i)é\b",
        r"^(?!b)\w",
        r"\W",
        r"(?i)É",
        r"^a{,2}$",
        "",
        r"^[$a]+$",
    ],
)
def test_json_validation_matches_like_the_backtracking_engine(pattern):
    reset_time_limit()
    validator = validator_of(json.dumps({"pattern": pattern}), {})
    texts = ["".join(one) for length in range(4) for one in product("abé²\u0301\n\r\u2028\ud800", repeat=length)]
    assert [one for one in texts if validator.is_valid(one)] == [one for one in texts if re.search(python_pattern(pattern), one)]


@pytest.mark.parametrize(
    ("pattern", "matching", "other"),
    [
        (r"^(?<year>\d{4})-\k<year>\z", "1999-1999", "1999-2000"),
        (r"^[\w-.]+$", "a-b.c", "a b"),
        (r"^[\p{Lu}\p{Digit}]\P{Lu}$", "Éa", "ÉA"),
        (r"^\p{IsGreek}(?<!x)\Q.*\E\x{1F600}$", "λ.*😀", "λab😀"),
    ],
)
def test_java_patterns_are_translated(pattern, matching, other):
    assert [bool(re.search(python_pattern(pattern), one)) for one in (matching, other)] == [True, False]
