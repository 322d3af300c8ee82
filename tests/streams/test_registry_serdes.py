"""Serdes that use a schema registry."""

from dataclasses import dataclass

import pytest
from google.protobuf.timestamp_pb2 import Timestamp

from odradek.serde import RegistryUnreachable
from odradek.streams import Streams, serdes
from odradek.streams.errors import FatalError
from tests.serde.scripted_registry import ScriptedRegistry

CONTINUE = {"deserialization.exception.handler": "continue"}


@dataclass
class Order:
    cents: int


@pytest.mark.parametrize(
    ("serde", "value"), [(serdes.avro, Order(5)), (serdes.json_schema, Order(5)), (serdes.protobuf, Timestamp(seconds=5))]
)
def test_values_pass_through_topics_and_stores(serde, value):
    with ScriptedRegistry() as registry:
        app = Streams("app")
        app.table("in", "latest", value=serde(type(value), registry.url)).to("out")
        with app.test(CONTINUE) as driver:
            driver.send_raw("in", b"\0\0\0\1\0unknown schema", key=b"k")
            driver.send("in", value, key="k")
            assert (driver.read_values("out"), driver.table("latest")) == ([value], {"k": value})
            assert driver.dropped == {"deserialization-error": 1}
        assert registry.answer("GET", "/subjects/app-latest-changelog-value/versions/latest", None)[0] == 200


def test_a_registry_outage_is_never_skipped_as_a_malformed_record():
    class Unreachable:
        def serialize(self, topic, data, *, is_key, headers):
            raise RegistryUnreachable("no response")

        deserialize = serialize

    app = Streams("app")
    app.stream("in", value=Unreachable())
    with app.test(CONTINUE) as driver, pytest.raises(FatalError, match="unavailable"):
        driver.send_raw("in", b"\0\0\0\0\1")


def test_dependency_failure_of_any_deserializer_or_operator_is_never_skipped():
    def look_up(value):
        try:
            raise RegistryUnreachable("no response")
        except RegistryUnreachable as error:
            raise ValueError("the lookup failed") from error

    app = Streams("app")
    app.stream("in", value=bytes).map_values(look_up)
    with app.test({**CONTINUE, "processing.exception.handler": "continue"}) as driver, pytest.raises(FatalError, match="no response"):
        driver.send("in", b"x")
