"""Avro records, beside confluent-kafka's serializers."""

from __future__ import annotations

import datetime
import json
from collections.abc import Iterator
from decimal import Decimal
from typing import Any
from uuid import UUID

import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

from odradek.base.errors import Misuse
from odradek.records.record import Header
from odradek.serde.avro_serde import AvroSerde
from odradek.serde.errors import RegistryRefused, SerdeError, UnfitValue
from odradek.serde.reader import RecordReader
from odradek.serde.registered_schema import Schema, SchemaReference
from odradek.serde.registry_client import RegistryClient
from tests.serde.scripted_registry import ScriptedRegistry

ADDRESS = {"type": "record", "name": "Address", "namespace": "shop", "fields": [{"name": "street", "type": "string"}]}
ORDER: dict[str, Any] = {
    "type": "record",
    "name": "Order",
    "namespace": "shop",
    "fields": [
        {"name": "id", "type": "long"},
        {"name": "note", "type": ["null", "string"], "default": None},
        {"name": "lines", "type": {"type": "array", "items": {"type": "map", "values": "double"}}, "default": []},
        {"name": "price", "type": {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}},
        {"name": "at", "type": {"type": "long", "logicalType": "timestamp-millis"}},
        {"name": "key", "type": {"type": "string", "logicalType": "uuid"}},
        {"name": "state", "type": {"type": "enum", "name": "State", "symbols": ["OPEN", "PAID"]}, "default": "OPEN"},
    ],
}
VALUE = {
    "id": 7,
    "note": "für dich",
    "lines": [{"a": 1.5}, {}],
    "price": Decimal("12.50"),
    "at": datetime.datetime(2026, 1, 2, 3, 4, 5, 6000, tzinfo=datetime.UTC),
    "key": UUID(int=5),
    "state": "PAID",
}


@pytest.fixture
def registry() -> Iterator[ScriptedRegistry]:
    with ScriptedRegistry() as registry:
        yield registry


def context(field: MessageField = MessageField.VALUE, headers: Any = None) -> SerializationContext:
    return SerializationContext("orders", field, headers)


@pytest.mark.parametrize(
    ("schema", "value"),
    [
        (ORDER, VALUE),
        ({"type": "bytes"}, b"\0\1"),
        (["null", "string", ADDRESS], {"street": "Weg"}),
        ({"type": "string"}, "a"),
        ('{"type":"long"}', -3),
    ],
)
def test_confluent_and_this_serde_write_the_same_bytes_and_read_each_other(registry: ScriptedRegistry, schema: Any, value: Any) -> None:
    text = schema if isinstance(schema, str) else json.dumps(schema)
    theirs = SchemaRegistryClient({"url": registry.url})
    ours = AvroSerde(registry.url, text)

    written = ours.serialize("orders", value)
    read = AvroDeserializer(theirs)(written, context())

    assert AvroSerializer(theirs, text)(value, context()) == written
    assert written is not None
    assert read == value == ours.deserialize("orders", written)
    assert {one.subject for one in registry.versions} == {"orders-value"}


def test_id_goes_into_a_header_when_the_settings_say_so(registry: ScriptedRegistry) -> None:
    theirs = SchemaRegistryClient({"url": registry.url})
    ours = AvroSerde(
        registry.url, ADDRESS, {"key.schema.id.serializer": "io.confluent.kafka.serializers.schema.id.HeaderSchemaIdSerializer"}
    )
    their_headers: list[tuple[str, bytes]] = []
    headers = [Header("trace", b"1")]
    value = {"street": "Am Weg"}

    serializer = AvroSerializer(theirs, json.dumps(ADDRESS), conf={"schema.id.serializer": header_schema_id_serializer})
    expected = serializer(value, context(MessageField.KEY, their_headers))
    written = ours.serialize("orders", value, is_key=True, headers=headers)

    assert (written, headers) == (expected, [("trace", b"1"), *their_headers])
    assert AvroDeserializer(theirs)(written, context(MessageField.KEY, [tuple(one) for one in headers])) == value
    assert AvroSerde(registry.url).deserialize("orders", written, is_key=True, headers=headers) == value


def test_header_has_the_id_when_the_registry_knows_no_guids(registry: ScriptedRegistry) -> None:
    registry.left_out = ("guid",)
    ours = AvroSerde(registry.url, "string", {"value.schema.id.serializer": "Header"})
    headers: list[Header] = []

    written = ours.serialize("orders", "a", headers=headers)

    assert headers == [Header("__value_schema_id", b"\0\0\0\0\1")]
    assert AvroSerde(registry.url).deserialize("orders", written, headers=headers) == "a"


def test_tombstone_stays_null_and_asks_nobody(registry: ScriptedRegistry) -> None:
    serde = AvroSerde(registry.url, ORDER)

    assert (serde.serialize("orders", None), serde.deserialize("orders", None)) == (None, None)
    assert registry.requests == []


def test_registry_is_asked_once_for_many_records(registry: ScriptedRegistry) -> None:
    serde = AvroSerde(registry.url, "string")

    for _ in range(3):
        serde.deserialize("orders", serde.serialize("orders", "a"))

    assert registry.requests == [
        "GET /associations/resources/-/orders?resourceType=topic&associationType=value",
        "POST /subjects/orders-value/versions",
        "GET /schemas/ids/1?fetchMaxId=false&subject=orders-value",
    ]


@pytest.mark.parametrize(
    ("change", "complaint"),
    [
        ({"id": 1.5}, "Order.id: 1.5 is not a valid long"),
        ({"id": 2**63}, "Order.id: 9223372036854775808 is too large for a long"),
        ({"id": True}, "Order.id: True is not a valid long"),
        ({"note": 5}, "Order.note: 5 is not a valid string"),
        ({"lines": [{}, {"a": "x"}]}, "Order.lines[1]['a']: 'x' is not a valid double"),
        ({"lines": "x"}, "Order.lines: 'x' is not an array; pass a list"),
        ({"price": Decimal("1.234")}, "Order.price: 1.234 has 3 decimal places, and the schema keeps 2: round it with quantize()"),
        ({"price": Decimal("12345678")}, "Order.price: 12345678 needs more than the 9 digits that the schema keeps"),
        ({"at": "today"}, "Order.at: 'today' is not a valid long"),
        ({"state": "LOST"}, "Order.state: 'LOST' is not one of OPEN, PAID"),
        (
            {"ntoe": "a"},
            "Order.ntoe: the schema has no such field; it has at, id, key, lines, note, price, state (validate.strict=false drops it)",
        ),
    ],
)
def test_value_that_does_not_fit_says_which_field_and_why(registry: ScriptedRegistry, change: dict[str, Any], complaint: str) -> None:
    with pytest.raises(UnfitValue) as caught:
        AvroSerde(registry.url, ORDER).serialize("orders", VALUE | change)

    assert str(caught.value) == complaint


def test_missing_and_unknown_fields_are_told_unless_they_have_a_default_or_are_dropped(registry: ScriptedRegistry) -> None:
    with pytest.raises(UnfitValue, match=r"^Address\.street: is missing, and the schema has no default for it$"):
        AvroSerde(registry.url, ADDRESS).serialize("orders", {})

    lenient = AvroSerde(registry.url, ADDRESS, {"validate.strict": False})

    assert lenient.deserialize("orders", lenient.serialize("orders", {"street": "Weg", "town": "x"})) == {"street": "Weg"}


def test_defaults_of_bytes_are_written_and_read(registry: ScriptedRegistry) -> None:
    fields = [
        {"name": "raw", "type": "bytes", "default": "\u00ff"},
        {"name": "hash", "type": {"type": "fixed", "name": "Hash", "size": 2}, "default": "ab"},
        {"name": "all", "type": {"type": "map", "values": {"type": "array", "items": "Hash"}}, "default": {"x": ["cd"]}},
        {"name": "price", "type": [{"type": "bytes", "logicalType": "decimal", "precision": 4, "scale": 2}, "null"], "default": "\u0001"},
    ]
    serde = AvroSerde(registry.url, {"type": "record", "name": "Defaults", "fields": fields})

    read = serde.deserialize("orders", serde.serialize("orders", {}))

    assert read == {"raw": b"\xff", "hash": b"ab", "all": {"x": [b"cd"]}, "price": Decimal("0.01")}


def test_reader_gets_defaults_for_fields_that_came_later(registry: ScriptedRegistry) -> None:
    newer = {**ADDRESS, "fields": [*ADDRESS["fields"], {"name": "country", "type": "string", "default": "DE"}]}
    without_default = {**ADDRESS, "fields": [{"name": "country", "type": "string"}]}
    written = AvroSerde(registry.url, ADDRESS).serialize("orders", {"street": "Weg"})

    assert AvroSerde(registry.url, newer).deserialize("orders", written) == {"street": "Weg", "country": "DE"}
    with pytest.raises(SerdeError, match=r"No default value for field country in shop\.Address; give new fields a default"):
        AvroSerde(registry.url, without_default).deserialize("orders", written)


def test_types_of_other_subjects_are_found_by_reference(registry: ScriptedRegistry) -> None:
    registry.add("address", {"schema": json.dumps(ADDRESS)})
    customer = {"type": "record", "name": "Customer", "fields": [{"name": "home", "type": "shop.Address"}]}
    schema = Schema(json.dumps(customer), references=(SchemaReference("shop.Address", "address", 1),))
    value = {"home": {"street": "Weg"}}

    written = AvroSerde(registry.url, schema).serialize("customers", value)

    assert AvroSerde(registry.url).deserialize("customers", written) == value
    assert AvroDeserializer(SchemaRegistryClient({"url": registry.url}))(written, context()) == value


def test_newest_version_takes_the_place_of_the_own_schema(registry: ScriptedRegistry) -> None:
    old, new = ({"schema": json.dumps(ADDRESS | {"doc": doc}), "metadata": {"properties": {"major": doc}}} for doc in "12")
    registry.add("orders-value", old)
    registry.add("orders-value", new)
    value = {"street": "Weg"}
    prefixes = []
    for settings in ({"use.latest.version": True}, {"use.latest.with.metadata": {"major": "1"}}, {"use.schema.id": 1}):
        written = AvroSerde(registry.url, None, settings).serialize("orders", value)
        assert written is not None
        prefixes.append(written[:5])

    assert prefixes == [b"\0\0\0\0\2", b"\0\0\0\0\1", b"\0\0\0\0\1"]
    assert len(registry.versions) == 2


def test_schema_is_only_looked_up_when_registering_is_off(registry: ScriptedRegistry) -> None:
    serde = AvroSerde(registry.url, ADDRESS, {"auto.register.schemas": False, "normalize.schemas": True})

    with pytest.raises(RegistryRefused, match=r"orders-value does not have this schema: .*register it first"):
        serde.serialize("orders", {"street": "Weg"})
    assert registry.requests[-1] == "POST /subjects/orders-value?normalize=true"


def test_java_properties_are_left_out_when_the_settings_say_so(registry: ScriptedRegistry) -> None:
    fields = [{"name": "a", "type": {"type": "string", "avro.java.string": "String"}, "default": "x"}]
    serde = AvroSerde(registry.url, {"type": "record", "name": "A", "fields": fields}, {"avro.remove.java.properties": True})

    serde.serialize("orders", {})

    assert json.loads(registry.versions[0].body["schema"])["fields"] == [{"name": "a", "type": "string", "default": "x"}]


def test_bytes_without_an_id_are_told_from_records(registry: ScriptedRegistry) -> None:
    serde = AvroSerde(registry.url)

    with pytest.raises(SerdeError, match=r"it looks like JSON without a schema: json.loads reads it"):
        serde.deserialize("orders", b'{"a": 1}')
    with pytest.raises(SerdeError, match="b'abc' does not start with a schema id"):
        serde.deserialize("orders", b"abc")


def test_damaged_record_is_told_with_its_schema(registry: ScriptedRegistry) -> None:
    written = AvroSerde(registry.url, ADDRESS).serialize("orders", {"street": "Weg"})
    assert written is not None

    with pytest.raises(SerdeError, match=r"orders: a record was written with schema 1 \(shop.Address\), and it is corrupt"):
        AvroSerde(registry.url).deserialize("orders", written[:-2])


def test_reader_reports_a_short_record_without_the_address_of_a_buffer(registry):
    schema = {"type": "record", "name": "Price", "fields": [{"name": "amount", "type": "double"}]}
    written = AvroSerde(registry.url, schema).serialize("orders", {"amount": 1.5})
    reader = RecordReader(RegistryClient(registry.url), lambda codec: codec.decoder(), is_key=False)

    with pytest.raises(SerdeError, match=r"cannot be decoded: it ends too soon$"):
        reader.read("orders", written[:-2], ())


@pytest.mark.parametrize(
    ("schema", "complaint"),
    [
        ("{", "The schema is not JSON"),
        ({"type": "record"}, 'has no "name"'),
        ({"type": "array", "items": "Foo"}, 'The type "Foo" is not defined'),
    ],
)
def test_schema_that_is_none_is_refused_at_once(registry: ScriptedRegistry, schema: Any, complaint: str) -> None:
    with pytest.raises(SerdeError, match=complaint):
        AvroSerde(registry.url, schema)


def test_settings_that_contradict_each_other_are_refused(registry: ScriptedRegistry) -> None:
    with pytest.raises(Misuse, match="cannot be combined"):
        AvroSerde(registry.url, ADDRESS, {"auto.register.schemas": True, "use.latest.version": True})
    with pytest.raises(Misuse, match="unknown subject name strategy Foo"):
        AvroSerde(registry.url, ADDRESS, {"value.subject.name.strategy": "Foo"})
    with pytest.raises(SerdeError, match=r"pass one, or set use\.latest\.version=true"):
        AvroSerde(registry.url).serialize("orders", 1)
