"""A serializer keeps a value, or warns once that it does not."""

from dataclasses import dataclass
from datetime import UTC, date, datetime, time
from decimal import Decimal

import pydantic
import pytest

from odradek.serde import AvroSerde, JsonSchemaSerde, RegisteredSchema, RuleFailed, Schema
from odradek.serde.class_types import report_subclass
from odradek.serde.formats.codec import open_codec
from odradek.serde.losses import report_loss
from odradek.serde.rules import Phase, Rules
from tests.serde.scripted_registry import ScriptedRegistry
from tests.values.test_evolution import field, logical, message, record

NOON = datetime(2026, 1, 31, 12, tzinfo=UTC)


@dataclass
class Pet:
    name: str


@dataclass
class Dog(Pet):
    breed: str


@dataclass
class Task:
    due: str | date


class Login(pydantic.BaseModel):
    password: pydantic.SecretStr


@pytest.fixture
def url():
    report_loss.cache_clear()
    report_subclass.cache_clear()
    with ScriptedRegistry() as server:
        yield server.url


@pytest.mark.parametrize(
    ("serde", "schema", "value", "reason"),
    [
        (AvroSerde, record(field("a", logical("date", "int"))), {"a": NOON}, "Row.a: a date field drops"),
        (AvroSerde, record(field("a", ["null", logical("timestamp-millis")])), {"a": NOON.replace(microsecond=1)}, "drops microseconds"),
        (AvroSerde, record(field("a", logical("timestamp-micros"))), {"a": NOON.replace(tzinfo=None)}, "naive"),
        (AvroSerde, record(field("a", logical("time-micros"))), {"a": time.fromisoformat("12:00+02:00")}, "time zone"),
        (AvroSerde, logical("decimal", "bytes") | {"precision": 4}, Decimal(1), "length prefix"),
        (AvroSerde, record(field("a", [logical("date", "int"), logical("timestamp-millis")])), {"a": NOON}, None),
        (AvroSerde, [logical("date", "int"), logical("timestamp-millis")], NOON.replace(microsecond=1), "drops microseconds"),
        (AvroSerde, record(field("a", "double")), {"a": 2**53 + 1}, "Row.a: a double rounds"),
        (AvroSerde, record(field("a", ["null", "float"])), {"a": 2**24 + 1}, "Row.a: a float rounds"),
        (AvroSerde, record(field("a", "double")), {"a": 2**60}, None),
        (AvroSerde, record(field("a", ["double", "long"])), {"a": 2**53 + 1}, None),
        (AvroSerde, Pet, Dog("Rex", "pug"), "breed"),
        (JsonSchemaSerde, Pet, Dog("Rex", "pug"), "breed"),
        (JsonSchemaSerde, Pet, Pet("Rex"), None),
        (JsonSchemaSerde, Task, Task(date(2026, 1, 31)), "read back as str"),
        (JsonSchemaSerde, Task, Task("soon"), None),
        (JsonSchemaSerde, Login, Login(password="x"), "asterisks"),
    ],
)
def test_loss_is_logged_once(url, caplog, serde, schema, value, reason):
    for _ in range(2):
        serde(url, schema).serialize("t", value)
    assert [str(reason) in one for one in caplog.messages] == ([True] if reason else [])


def test_union_takes_the_record_that_does_not_round(url):
    serde = AvroSerde(url, [record(field("a", "double"), name="Rough"), record(field("a", "long"), name="Exact")])
    assert serde.deserialize("t", serde.serialize("t", {"a": 2**53 + 1})) == {"a": 2**53 + 1}


def applied(value, **rule):
    schema = RegisteredSchema(Schema("{}"), rule_set={"domainRules": [{"name": "r", "kind": "CONDITION", "type": "CEL", **rule}]})
    return Rules({}).applied(schema, value, Phase.VALUE, is_writing=True)


def test_rule_with_an_error_on_success_rejects_the_records_that_match():
    rule = {"expr": "message.a > 1", "onSuccess": "ERROR", "onFailure": "NONE"}
    assert applied({"a": 1}, **rule) == {"a": 1}
    with pytest.raises(RuleFailed, match="onSuccess"):
        applied({"a": 2}, **rule)


def test_rule_warns_when_it_reads_a_decimal(url, caplog):
    applied({"line": {"price": Decimal("0.10")}}, expr="message.line.price > 0.0")
    assert "floating-point" in caplog.text


def test_protobuf_warns_of_a_null_that_its_field_cannot_hold(url, caplog):
    open_codec(message("repeated int32 many = 1; optional int32 one = 2;"), {}).encoder()({"many": None, "one": None})
    assert ["Row.many" in one for one in caplog.messages] == [True]
