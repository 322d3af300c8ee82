"""JSON records, beside confluent-kafka's serializers."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

from odradek.schema.parsed_schema import SchemaType
from odradek.serde.errors import SerdeError, UnfitValue
from odradek.serde.json_schema_serde import JsonSchemaSerde, compact_json
from odradek.serde.registered_schema import Schema, SchemaReference
from tests.serde.scripted_registry import ScriptedRegistry

ORDER = {
    "$id": "https://shop.example/order.json",
    "title": "Order",
    "type": "object",
    "properties": {
        "id": {"type": "integer"},
        "lines": {"type": "array", "items": {"type": "object", "properties": {"price": {"type": "number"}}}},
    },
    "required": ["id"],
}
VALUE = {"id": 7, "lines": [{"price": 1.5}], "note": "für dich"}
CONTEXT = SerializationContext("orders", MessageField.VALUE)


@pytest.fixture
def registry() -> Iterator[ScriptedRegistry]:
    with ScriptedRegistry() as registry:
        yield registry


@pytest.mark.parametrize("encode", [compact_json, json.dumps])
def test_confluent_and_this_serde_write_the_same_bytes_and_read_each_other(registry: ScriptedRegistry, encode: Any) -> None:
    theirs = SchemaRegistryClient({"url": registry.url})
    ours = JsonSchemaSerde(registry.url, json.dumps(ORDER), encode=encode)

    written = ours.serialize("orders", VALUE)

    assert JSONSerializer(json.dumps(ORDER), theirs, json_encode=encode)(VALUE, CONTEXT) == written
    assert JSONDeserializer(None, schema_registry_client=theirs)(written, CONTEXT) == VALUE == ours.deserialize("orders", written)
    assert [(one.subject, one.body["schemaType"]) for one in registry.versions] == [("orders-value", "JSON")]


def test_tombstone_stays_null(registry: ScriptedRegistry) -> None:
    serde = JsonSchemaSerde(registry.url, ORDER)

    assert (serde.serialize("orders", None), serde.deserialize("orders", None)) == (None, None)


@pytest.mark.parametrize(
    ("value", "complaint"),
    [
        ({"id": "7"}, "Order.id: '7' is not of type 'integer'"),
        ({}, "Order: 'id' is a required property"),
        ({"id": 1, "lines": [{}, {"price": "x"}]}, "Order.lines[1].price: 'x' is not of type 'number'"),
    ],
)
def test_value_that_does_not_fit_says_which_field_and_why_on_both_sides(registry: ScriptedRegistry, value: Any, complaint: str) -> None:
    strict, lenient = (JsonSchemaSerde(registry.url, ORDER, {"validate": is_strict}) for is_strict in (True, False))

    with pytest.raises(UnfitValue) as on_writing:
        strict.serialize("orders", value)
    written = lenient.serialize("orders", value)
    with pytest.raises(UnfitValue) as on_reading:
        strict.deserialize("orders", written)

    assert (str(on_writing.value), str(on_reading.value)) == (complaint, complaint)
    assert lenient.deserialize("orders", written) == value


def test_reference_is_found_by_its_name_and_by_its_whole_address(registry: ScriptedRegistry) -> None:
    registry.add("price", {"schema": '{"type": "number"}', "schemaType": "JSON"})
    for ref in ("price.json", "https://shop.example/price.json"):
        text = json.dumps({"$id": "https://shop.example/order.json", "title": "Order", "properties": {"price": {"$ref": ref}}})
        serde = JsonSchemaSerde(registry.url, Schema(text, SchemaType.JSON, (SchemaReference(ref, "price", 1),)))

        with pytest.raises(UnfitValue, match=r"Order\.price: 'x' is not of type 'number'"):
            serde.serialize("orders", {"price": "x"})


def test_foreign_reference_is_refused_and_not_fetched(registry: ScriptedRegistry) -> None:
    serde = JsonSchemaSerde(registry.url, {"properties": {"a": {"$ref": f"{registry.url}/a.json"}}})

    with pytest.raises(SerdeError, match="which is neither in it nor one of its references"):
        serde.serialize("orders", {"a": 1})
    assert not any("a.json" in request for request in registry.requests)


def test_what_is_no_json_is_told(registry: ScriptedRegistry) -> None:
    serde = JsonSchemaSerde(registry.url, {"title": "Any"})

    with pytest.raises(SerdeError, match="cannot be written as JSON: Object of type object is not JSON serializable"):
        serde.serialize("orders", {"a": object()})
    with pytest.raises(SerdeError, match="cannot be written as JSON: Out of range float"):
        serde.serialize("orders", float("nan"))
    serde.serialize("orders", 1)
    with pytest.raises(SerdeError, match="a record with schema 1 is not valid JSON"):
        serde.deserialize("orders", b"\0\0\0\0\1{")
    with pytest.raises(SerdeError, match="invalid JSON Schema: 'type' at #/ must be"):
        JsonSchemaSerde(registry.url, {"type": "text"})
