"""Values come back as they were written, also in unions, after a schema change and with classes from the registry."""

from __future__ import annotations

import enum
import json
import math
from dataclasses import dataclass, make_dataclass
from datetime import UTC, date, datetime, time
from decimal import Decimal

import pydantic
import pytest

from odradek.records.record import Header
from odradek.serde.avro_serde import AvroSerde
from odradek.serde.errors import SerdeError, UnfitValue
from odradek.serde.json_schema_serde import JsonSchemaSerde
from odradek.serde.protobuf_serde import ProtobufSerde
from odradek.serde.registered_schema import Schema, SchemaType
from odradek.serde.registry_client import RegistryClient
from tests.serde.scripted_registry import ScriptedRegistry

DATE = {"type": "int", "logicalType": "date"}
TIMESTAMP = {"type": "long", "logicalType": "timestamp-micros"}
NOON = datetime(2024, 2, 29, 12, 30, tzinfo=UTC)
LARGE = 2**60 + 1


@pytest.fixture(scope="module")
def url():
    with ScriptedRegistry() as registry:
        yield registry.url


def record(name, /, **fields):
    """A field is a type, or a tuple of a type and a default."""
    described = [
        {"name": key, "type": one[0], "default": one[1]} if isinstance(one, tuple) else {"name": key, "type": one}
        for key, one in fields.items()
    ]
    return {"type": "record", "name": name, "fields": described}


def assert_same(found, expected):
    assert repr(found) == repr(expected)


@pytest.mark.parametrize("is_evolved", [False, True])
@pytest.mark.parametrize(
    ("union", "value"),
    [
        (["double", "long"], LARGE),
        (["float", "int"], 2**24 + 1),
        (["float", "double"], 0.1),
        (["string", "bytes"], b"\xff"),
        (["bytes", "string"], "text"),
        ([DATE, TIMESTAMP], NOON),
        ([DATE, "long"], 7),
        ([{"type": "int", "logicalType": "time-millis"}, {"type": "long", "logicalType": "time-micros"}], time(1, 2, 3, 456789)),
        ([DATE, "string"], "soon"),
        ([record("v1.Order", a=("int", 0)), record("v2.Order", b="int")], {"b": 1}),
        ([record("A", x=record("Ax", a=("int", 0))), record("B", x=record("Bx", b="int"))], {"x": {"b": 1}}),
    ],
)
def test_an_avro_union_keeps_its_value(url, union, value, is_evolved):
    written = AvroSerde(url, record("R", v=union)).serialize("t", {"v": value})
    reader = record("R", v=union, added=("int", 0)) if is_evolved else None

    assert_same(AvroSerde(url, reader).deserialize("t", written)["v"], value)


@pytest.mark.parametrize(
    ("kind", "default", "value"),
    [
        (["double", "null"], None, None),
        ([{"type": "array", "items": "int"}, "null"], None, None),
        (["bytes", "null"], "\u00ff", b"\xff"),
        ("double", "-Infinity", -math.inf),
        ({"type": "array", "items": DATE}, [1], [date(1970, 1, 2)]),
    ],
)
def test_avro_defaults_are_read_and_written(url, kind, default, value):
    old, new = AvroSerde(url, record("R")), AvroSerde(url, record("R", v=(kind, default)))

    for writer in (old, new):
        found = new.deserialize("t", writer.serialize("t", {}))
        assert_same(found, {"v": value})
        if isinstance(value, list):
            found["v"].clear()
            assert_same(new.deserialize("t", writer.serialize("t", {})), {"v": value})


def test_avro_resolution_renames_promotes_and_skips(url):
    old_color = {"type": "enum", "name": "Color", "symbols": ["RED", "PINK"]}
    new_color = {"type": "enum", "name": "Color", "symbols": ["RED"], "default": "RED"}
    old = record("Old", gone=TIMESTAMP, n="int", color=old_color, text="string", next=["null", "Old"])
    new = record("New", color=new_color, text=["null", "bytes"], next=["null", "New"]) | {"aliases": ["Old"]}
    new["fields"].append({"name": "count", "type": "double", "aliases": ["n"]})
    last = {"gone": 2**63 - 1, "n": 1, "color": "PINK", "text": "é", "next": None}
    written = AvroSerde(url, old).serialize("t", last | {"next": last})
    wanted = {"count": 1.0, "color": "RED", "text": "é".encode(), "next": None}

    assert_same(AvroSerde(url, new).deserialize("t", written), wanted | {"next": wanted})
    for other in (record("Old", n="boolean"), record("Old", required="int"), record("Other"), record("Old", next="Old")):
        with pytest.raises(SerdeError, match="cannot read it"):
            AvroSerde(url, other).deserialize("t", written)


def test_avro_numbers_at_their_limits(url):
    rate = {"type": "bytes", "logicalType": "decimal", "precision": 2, "scale": 2}
    serde = AvroSerde(url, record("R", rate=rate, f="float"))

    assert serde.deserialize("t", serde.serialize("t", {"rate": Decimal(0), "f": math.inf})) == {"rate": 0, "f": math.inf}
    with pytest.raises(UnfitValue, match="too large for a float"):
        serde.serialize("t", {"rate": Decimal("0.5"), "f": 1e39})


class Color(enum.Enum):
    RED = "RED"


@dataclass
class Card:
    number: str


@dataclass
class GiftCard:
    number: str
    balance: int


@pytest.mark.parametrize("serde", [AvroSerde, JsonSchemaSerde])
@pytest.mark.parametrize(
    ("hint", "value"),
    [
        (Card | GiftCard, GiftCard("7", 50)),
        (list[str] | str, "abc"),
        (float | int, LARGE),
        (date | datetime, NOON),
        (datetime | date, date(2024, 2, 29)),
        (Decimal | str, "unknown"),
        (Card | dict[str, str], {"number": "7", "holder": "Ada"}),
        (Color | Card, Card("7")),
        (Color | Card, Color.RED),
    ],
)
def test_a_union_in_a_class_keeps_its_value(url, serde, hint, value):
    holder = make_dataclass("Holder", [("color", Color), ("v", hint)])
    one = serde(url, holder)

    assert_same(one.deserialize("t", one.serialize("t", holder(Color.RED, value))).v, value)


def test_a_decimal_default_of_a_class_keeps_all_digits(url):
    limit = Decimal("12345678901234567890123456789.123456789")
    written = AvroSerde(url, record("Account")).serialize("t", {})

    assert AvroSerde(url, make_dataclass("Account", [("limit", Decimal, limit)])).deserialize("t", written).limit == limit


def test_protobuf_messages_of_different_registry_schemas_are_written_with_their_own(url):
    serde = ProtobufSerde(url)
    for field in ("name", "password"):
        text = f'syntax = "proto3"; message A {{ string {field} = 1; }}'
        known = RegistryClient(url).register(f"{field}-value", Schema(text, SchemaType.PROTOBUF)).id
        message = serde.deserialize(field, b"\0" + known.to_bytes(4, "big") + b"\x00\x0a\x01x")

        assert getattr(serde.deserialize(f"{field}-copy", serde.serialize(f"{field}-copy", message)), field) == "x"


def test_the_last_schema_id_header_counts(url):
    """Java's serializers append their header, so a forwarded record can still have that of its origin."""
    ids = [RegistryClient(url).register("t-value", Schema(json.dumps(record("R", **{name: "int"})))).id for name in ("old", "new")]
    headers = [Header("__value_schema_id", b"\0" + one.to_bytes(4, "big")) for one in ids]

    assert AvroSerde(url).deserialize("t", b"\x02", headers=headers) == {"new": 1}


@pytest.mark.parametrize(
    ("union", "value", "expected"),
    [
        (["double", DATE], 5, 5.0),
        (["null", "float", TIMESTAMP], 5, 5.0),
        ([TIMESTAMP, "double"], 5, datetime(1970, 1, 1, microsecond=5, tzinfo=UTC)),
    ],
)
def test_an_integer_takes_the_first_of_a_fraction_and_a_logical_type(url, union, value, expected):
    serde = AvroSerde(url, record("R", v=union))

    assert_same(serde.deserialize("t", serde.serialize("t", {"v": value}))["v"], expected)


@dataclass(frozen=True)
class Payment:
    amount: int


@dataclass(frozen=True)
class CardPayment(Payment):
    card: str


@dataclass
class Checkout:
    payment: Payment | CardPayment = CardPayment(0, "none")


@pytest.mark.parametrize("serde_of", [AvroSerde, JsonSchemaSerde])
@pytest.mark.parametrize("payment", [Payment(1), CardPayment(1, "visa")])
def test_a_subclass_keeps_its_fields_in_a_union_with_its_base_class(url, serde_of, payment):
    serde = serde_of(url, Checkout)

    assert serde.deserialize("t", serde.serialize("t", Checkout(payment))) == Checkout(payment)


@pytest.mark.parametrize("serde_of", [AvroSerde, JsonSchemaSerde])
@pytest.mark.parametrize("alias", ["userId", pydantic.AliasChoices("userId", "uid"), pydantic.AliasPath("userId")])
def test_a_field_with_a_validation_alias_is_not_reset_to_its_default(url, serde_of, alias):
    user = pydantic.create_model("User", user_id=(int, pydantic.Field(0, validation_alias=alias)))
    visit = make_dataclass("Visit", [("user", user)])
    serde = serde_of(url, visit)

    assert serde.deserialize("t", serde.serialize("t", visit(user(userId=5)))).user.user_id == 5
