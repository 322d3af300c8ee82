"""Subjects by every strategy, beside confluent-kafka's."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

from odradek.base.errors import Misuse
from odradek.serde.avro_serde import AvroSerde
from odradek.serde.errors import RegistryRefused, SerdeError
from tests.serde.scripted_registry import ScriptedRegistry

ORDER = json.dumps({"type": "record", "name": "Order", "namespace": "shop", "fields": []})


@pytest.fixture
def registry() -> Iterator[ScriptedRegistry]:
    with ScriptedRegistry() as registry:
        yield registry


@pytest.mark.parametrize("field", [MessageField.KEY, MessageField.VALUE])
@pytest.mark.parametrize(
    ("java", "python"),
    [
        ("io.confluent.kafka.serializers.subject.TopicNameStrategy", "TOPIC"),
        ("RecordNameStrategy", "RECORD"),
        ("TopicRecordNameStrategy", "TOPIC_RECORD"),
        ("AssociatedNameStrategy", "ASSOCIATED"),
    ],
)
def test_subject_is_that_of_confluent(registry: ScriptedRegistry, java: str, python: str, field: Any) -> None:
    registry.associations = {"orders-key": "tied"}
    is_key = field == MessageField.KEY
    theirs = AvroSerializer(SchemaRegistryClient({"url": registry.url}), ORDER, conf={"subject.name.strategy.type": python})
    ours = AvroSerde(registry.url, ORDER, {f"{'key' if is_key else 'value'}.subject.name.strategy": java})

    theirs({}, SerializationContext("orders", field))
    expected = [one.subject for one in registry.versions]
    registry.versions.clear()
    ours.serialize("orders", {}, is_key=is_key)

    assert [one.subject for one in registry.versions] == expected


def test_function_takes_the_place_of_a_strategy(registry: ScriptedRegistry) -> None:
    serde = AvroSerde(registry.url, ORDER, subject=lambda topic, is_key, name: f"{name}/{topic}/{is_key}")

    serde.prepare("orders")

    assert [one.subject for one in registry.versions] == ["shop.Order/orders/False"]


def test_registry_without_associations_leaves_the_name_of_the_topic(registry: ScriptedRegistry) -> None:
    registry.faults = [(404, {"error_code": 404, "message": "HTTP 404 Not Found"})]

    AvroSerde(registry.url, ORDER).prepare("orders")

    assert [one.subject for one in registry.versions] == ["orders-value"]


def test_subject_that_cannot_be_found_is_told(registry: ScriptedRegistry) -> None:
    with pytest.raises(SerdeError, match="needs a schema with a name"):
        AvroSerde(registry.url, "string", {"value.subject.name.strategy": "RecordNameStrategy"}).prepare("orders")
    with pytest.raises(
        SerdeError, match=r"no subject is associated with orders, and subject\.name\.strategy\.fallback\.type=NONE allows no fallback"
    ):
        AvroSerde(registry.url, ORDER, {"subject.name.strategy.fallback.type": "NONE"}).prepare("orders")
    with pytest.raises(Misuse, match="must be TOPIC, RECORD, TOPIC_RECORD or NONE"):
        AvroSerde(registry.url, ORDER, {"subject.name.strategy.fallback.type": "ASSOCIATED"})
    registry.faults = [(403, {"error_code": 40301, "message": "not yours"})]
    with pytest.raises(RegistryRefused, match=r"the subject associated with orders: not yours \[40301\]"):
        AvroSerde(registry.url, ORDER).prepare("orders")
