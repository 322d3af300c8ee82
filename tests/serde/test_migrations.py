"""Migration rules: a record is read as the newest version of its subject, or as an older one that is asked for."""

from __future__ import annotations

import json
from collections.abc import Iterator
from itertools import pairwise
from typing import Any

import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer
from confluent_kafka.schema_registry.rules.jsonata.jsonata_executor import JsonataExecutor
from confluent_kafka.serialization import MessageField, SerializationContext

from odradek.serde.avro_serde import AvroSerde
from odradek.serde.errors import SerdeError
from odradek.serde.json_schema_serde import JsonSchemaSerde
from odradek.serde.protobuf_serde import ProtobufSerde
from odradek.serde.rules import RuleFailed
from tests.serde.scripted_registry import ScriptedRegistry

NEWEST = {"use.latest.version": True}
FIELDS = ("street", "road", "way")


@pytest.fixture
def registry() -> Iterator[ScriptedRegistry]:
    with ScriptedRegistry() as registry:
        yield registry


def renamed(old: str, new: str) -> str:
    return f"$merge([$sift($, function($v, $k) {{$k != '{old}'}}), {{'{new}': $.'{old}'}}])"


def rules_between(old: str, new: str) -> dict[str, Any]:
    up = {"name": f"to_{new}", "kind": "TRANSFORM", "type": "JSONATA", "mode": "UPGRADE", "expr": renamed(old, new)}
    return {"migrationRules": [up, {**up, "name": f"to_{old}", "mode": "DOWNGRADE", "expr": renamed(new, old)}]}


def avro(field: str) -> dict[str, Any]:
    return {"schema": json.dumps({"type": "record", "name": "Address", "fields": [{"name": field, "type": "string"}]})}


def json_schema(field: str) -> dict[str, Any]:
    text = {"title": "Address", "type": "object", "properties": {field: {"type": "string"}}, "required": [field]}
    return {"schema": json.dumps(text), "schemaType": "JSON"}


def proto(field: str) -> dict[str, Any]:
    return {
        "schema": f'syntax = "proto3";\n\nmessage Address {{\n  string {field} = {FIELDS.index(field) + 1};\n}}\n',
        "schemaType": "PROTOBUF",
    }


def add_versions(registry: ScriptedRegistry, form: Any) -> None:
    """Each renames the field; a version says by a property which one it is."""
    registry.add("homes-value", {**form(FIELDS[0]), "metadata": {"properties": {"major": "1"}}})
    for major, (old, new) in enumerate(pairwise(FIELDS), 2):
        registry.add("homes-value", {**form(new), "ruleSet": rules_between(old, new), "metadata": {"properties": {"major": str(major)}}})


@pytest.mark.parametrize(
    ("form", "serde", "theirs"), [(avro, AvroSerde, AvroDeserializer), (json_schema, JsonSchemaSerde, JSONDeserializer)]
)
@pytest.mark.parametrize(("written", "read"), [("1", "3"), ("3", "1"), ("2", "3"), ("2", "2")])
def test_record_passes_the_rules_of_every_version_on_its_way(
    registry: ScriptedRegistry, form: Any, serde: Any, theirs: Any, written: str, read: str
) -> None:
    """Confluent's deserializers read the same."""
    JsonataExecutor.register()
    add_versions(registry, form)
    writing = serde(registry.url, None, {"use.latest.with.metadata": {"major": written}})
    data = writing.serialize("homes", {FIELDS[int(written) - 1]: "Elm"})
    wanted = {FIELDS[int(read) - 1]: "Elm"}

    assert serde(registry.url, None, {"use.latest.with.metadata": {"major": read}}).deserialize("homes", data) == wanted

    client = SchemaRegistryClient({"url": registry.url})
    settings = {"use.latest.version": False, "use.latest.with.metadata": {"major": read}}
    other = theirs(None, schema_registry_client=client, conf=settings) if theirs is JSONDeserializer else theirs(client, conf=settings)
    assert other(data, SerializationContext("homes", MessageField.VALUE)) == wanted


def test_message_of_protobuf_passes_migration_rules(registry: ScriptedRegistry) -> None:
    add_versions(registry, proto)
    old = ProtobufSerde(registry.url, settings={"use.latest.with.metadata": {"major": "1"}})
    # Schema 1, the first message of its file, and "Elm" as field 1.
    written = b"\0\0\0\0\1\0\n\3Elm"
    assert old.deserialize("homes", written).street == "Elm"

    assert ProtobufSerde(registry.url, settings=NEWEST).deserialize("homes", written).way == "Elm"


def test_record_is_refused_when_its_migration_fails_or_does_not_fit(registry: ScriptedRegistry) -> None:
    written = AvroSerde(registry.url, avro("street")["schema"]).serialize("homes", {"street": "Elm"})
    rule = {"name": "rename", "type": "JSONATA", "mode": "UPGRADE", "expr": "$error('no')"}
    registry.add("homes-value", {**avro("road"), "ruleSet": {"migrationRules": [rule]}})
    with pytest.raises(RuleFailed, match="the rule rename of the schema rejects the record"):
        AvroSerde(registry.url, None, NEWEST).deserialize("homes", written)

    registry.add("homes-value", {**avro("way"), "ruleSet": {"migrationRules": [{**rule, "expr": "{'lane': 1}"}]}})
    registry.versions[1].body["ruleSet"].clear()
    with pytest.raises(SerdeError, match="migration rules produced a value that is not a valid Address of version 3"):
        AvroSerde(registry.url, None, NEWEST).deserialize("homes", written)


def test_record_of_another_subject_is_refused_only_when_rules_would_have_to_be_followed(registry: ScriptedRegistry) -> None:
    written = AvroSerde(registry.url, avro("street")["schema"]).serialize("elsewhere", {"street": "Elm"})
    registry.add("homes-value", {"schema": avro("street")["schema"].replace('"string"', '["string", "null"]')})
    assert AvroSerde(registry.url, None, NEWEST).deserialize("homes", written) == {"street": "Elm"}

    registry.add("homes-value", {**avro("road"), "ruleSet": rules_between("street", "road")})
    with pytest.raises(SerdeError, match="homes-value has migration rules, and no version with the schema of this record"):
        AvroSerde(registry.url, None, NEWEST).deserialize("homes", written)
