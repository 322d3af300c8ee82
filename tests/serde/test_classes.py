"""Dataclasses and pydantic models in place of schemas."""

from __future__ import annotations

import datetime
import enum
import json
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from decimal import Decimal
from typing import Annotated, Any, ClassVar
from uuid import UUID

import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer
from confluent_kafka.serialization import MessageField, SerializationContext
from pydantic import BaseModel, Field

from odradek.base.errors import Misuse
from odradek.serde.avro_serde import AvroSerde
from odradek.serde.class_types import Digits
from odradek.serde.errors import SerdeError, UnfitValue
from odradek.serde.json_schema_serde import JsonSchemaSerde
from tests.serde.scripted_registry import ScriptedRegistry

AT = datetime.datetime(2026, 1, 2, 3, 4, 5, 6, tzinfo=datetime.UTC)
DAY = AT.date()
KEY = UUID(int=1)
FORMATS = [AvroSerde, JsonSchemaSerde]


class State(enum.Enum):
    OPEN = "open"
    PAID = "paid"


class Level(enum.IntEnum):
    LOW = 1
    HIGH = 2


@dataclass
class Card:
    number: str


@dataclass
class Transfer:
    iban: str


@dataclass
class Line:
    sku: str
    price: Annotated[Decimal, Digits(9, 2)] = Decimal("1.50")
    parts: list[Line] = field(default_factory=list)


@dataclass
class Order:
    avro_namespace: ClassVar[str] = "shop"
    id: int
    key: UUID
    at: datetime.datetime
    day: datetime.date
    hour: datetime.time
    lines: Sequence[Line]
    labels: Mapping[str, float]
    payment: Card | Transfer | None
    photo: bytes
    note: str | None = None
    state: State = State.OPEN
    before: State | None = None
    level: Level = Level.HIGH
    tags: frozenset[str] = frozenset()
    until: datetime.datetime | None = AT
    count: int | str = 5


ORDER = Order(
    id=7,
    key=UUID(int=5),
    at=AT,
    day=AT.date(),
    hour=datetime.time(1, 2, 3, 4),
    lines=[Line("a", parts=[Line("b", Decimal("2.25"))])],
    labels={"a": 0.5},
    payment=Transfer("DE1"),
    photo=b"\0\xff",
    state=State.PAID,
    before=State.OPEN,
    tags=frozenset({"x"}),
    count="five",
)


class Address(BaseModel):
    street: str = Field(min_length=2, description="with number")


class Customer(BaseModel):
    id: int = Field(alias="customerId")
    home: Address
    credit: Decimal = Field(default=Decimal("1.5"), max_digits=9, decimal_places=2)
    state: State = State.OPEN
    since: datetime.datetime | None = None


CUSTOMER = Customer(customerId=7, home=Address(street="Am Weg"), since=AT)


@pytest.fixture
def registry() -> Iterator[ScriptedRegistry]:
    with ScriptedRegistry() as registry:
        yield registry


@pytest.mark.parametrize("serde_of", FORMATS)
@pytest.mark.parametrize("instance", [ORDER, CUSTOMER], ids=["dataclass", "model"])
def test_instance_comes_back_as_it_was(registry: ScriptedRegistry, serde_of: Callable[..., Any], instance: Any) -> None:
    serde = serde_of(registry.url, type(instance))

    written = serde.serialize("orders", instance)

    assert serde.deserialize("orders", written) == instance
    # Others see plain values.
    theirs = SchemaRegistryClient({"url": registry.url})
    reader = AvroDeserializer(theirs) if serde_of is AvroSerde else JSONDeserializer(None, schema_registry_client=theirs)
    assert reader(written, SerializationContext("orders", MessageField.VALUE))["state"] == instance.state.value


def test_schema_of_a_class_is_as_one_would_write_it(registry: ScriptedRegistry) -> None:
    AvroSerde(registry.url, Line).serialize("avro", Line("a"))
    JsonSchemaSerde(registry.url, Line).serialize("json", Line("a"))

    avro, in_json = (json.loads(one.body["schema"]) for one in registry.versions)

    assert avro == {
        "type": "record",
        "name": "Line",
        "fields": [
            {"name": "sku", "type": "string"},
            {"name": "price", "type": {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}, "default": "\0\x96"},
            {"name": "parts", "type": {"type": "array", "items": "Line"}, "default": []},
        ],
    }
    marks = {"odradek.type": "decimal", "odradek.precision": 9, "odradek.scale": 2}
    line = {
        "title": "Line",
        "type": "object",
        "properties": {
            "sku": {"type": "string"},
            "price": {"type": "string", "pattern": r"^-?\d+(\.\d+)?$", "default": "1.50", **marks},
            "parts": {"type": "array", "items": {"$ref": "#/definitions/Line"}, "default": []},
        },
        "additionalProperties": False,
        "required": ["sku"],
    }
    assert in_json == {"$schema": "http://json-schema.org/draft-07/schema#", **line, "definitions": {"Line": line}}


def test_fields_that_came_later_have_the_defaults_of_the_class(registry: ScriptedRegistry) -> None:
    @dataclass
    class Later:
        id: int
        at: datetime.datetime = AT
        day: datetime.date = DAY
        hour: datetime.time = datetime.time(1)
        key: UUID = KEY
        price: Decimal = Decimal("1.5")
        state: State = State.PAID
        card: Card = field(default_factory=lambda: Card("1"))
        labels: dict[str, bytes] = field(default_factory=lambda: {"a": b"\xff"})
        payment: Card | Transfer = field(default_factory=lambda: Transfer("DE1"))

    old = {"type": "record", "name": "Later", "fields": [{"name": "id", "type": "long"}]}

    avro = AvroSerde(registry.url, Later).deserialize("avro", AvroSerde(registry.url, old).serialize("avro", {"id": 1}))
    in_json = JsonSchemaSerde(registry.url, Later).deserialize("json", JsonSchemaSerde(registry.url, {}).serialize("json", {"id": 1}))

    assert avro == in_json == Later(1)


@pytest.mark.parametrize("serde_of", FORMATS)
def test_instance_with_a_wrong_value_says_which_field(registry: ScriptedRegistry, serde_of: Callable[..., Any]) -> None:
    wrong: Any = 5
    serde = serde_of(registry.url, Line)

    with pytest.raises(UnfitValue, match=r"^Line\.parts\[0\]\.sku: 5 is (no|not of type '?)"):
        serde.serialize("orders", Line("a", parts=[Line(wrong)]))


def test_model_checks_what_is_read(registry: ScriptedRegistry) -> None:
    serde = AvroSerde(registry.url, Customer)
    written = serde.serialize("orders", {"id": 1, "home": {"street": "x"}})

    with pytest.raises(SerdeError, match=r"(?s)cannot create a Customer from a record: .*at least 2 characters"):
        serde.deserialize("orders", written)


def test_type_that_schemas_lack_is_refused_with_what_to_use() -> None:
    @dataclass
    class Wrong:
        a: datetime.timedelta

    @dataclass
    class Vague:
        a: list  # type: ignore[type-arg]

    with pytest.raises(Misuse, match=r"Wrong\.a: no schema type corresponds to .*use a float of seconds"):
        AvroSerde("http://127.0.0.1:1", Wrong)
    with pytest.raises(Misuse, match=r"Vague\.a: .*specify the element types, as in list\[str\]"):
        JsonSchemaSerde("http://127.0.0.1:1", Vague)
