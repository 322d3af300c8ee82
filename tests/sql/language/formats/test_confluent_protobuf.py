"""Reads records that Confluent's Python Protobuf serializer wrote."""

from decimal import Decimal

import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

from odradek.schema.parsed_schema import SchemaType
from odradek.serde.protobuf_files import FileOfMessages
from odradek.serde.registered_schema import Schema
from odradek.sql.errors import FormatError
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.formats.registry import MemoryRegistry
from odradek.sql.language.formats.spec import format_spec
from tests.sql.language.formats.test_codecs import codec, columns

PROTO = """syntax = "proto3"; package shop;
import "google/protobuf/timestamp.proto"; import "confluent/meta.proto"; import "confluent/type/decimal.proto";
message Order {
  sint32 id = 1; uint64 digest = 2; optional string note = 3; google.protobuf.Timestamp at = 4; map<int32, string> tags = 5;
  confluent.type.Decimal price = 6 [(confluent.field_meta) = {params: [{key: "precision", value: "6"}, {key: "scale", value: "2"}]}];
}
message Outer { message Inner { sint32 id = 1; } }"""


def written(name, **fields):
    """Return a registry with the schema as the serializer registered it, and the record."""
    message_class = FileOfMessages(Schema(PROTO, SchemaType.PROTOBUF), {}).class_of(name)
    client, registry = SchemaRegistryClient.new_client({"url": "mock://"}), MemoryRegistry()
    record = ProtobufSerializer(message_class, client)(message_class(**fields), SerializationContext("t", MessageField.VALUE))
    latest = client.get_latest_version("t-value")
    registry.register("t-value", Schema(latest.schema.schema_str, SchemaType.PROTOBUF), latest.schema_id)
    return registry, record


def test_inferred_columns_and_values():
    price = {"value": b"\xff\x38", "scale": 2}
    registry, record = written("shop.Order", id=-1, digest=7, note="", at={"seconds": -1, "nanos": 5_000_000}, tags={1: "a"}, price=price)
    declared = "id INT, digest BIGINT, note STRING, `AT` TIMESTAMP, tags MAP<STRING, STRING>, price DECIMAL(6, 2)"
    assert Formats(registry).infer(format_spec("PROTOBUF"), "t", False)[0] == columns(declared)
    assert codec("PROTOBUF", declared, registry)[0](record) == (-1, 7, "", -995, {"1": "a"}, Decimal("-2.00"))


@pytest.mark.parametrize("name", ["shop.Order", "shop.Outer.Inner"])
def test_a_message_without_payload_has_default_values(name):
    registry, record = written(name)
    assert codec("PROTOBUF", "id INT, note STRING", registry)[0](record) == (0, None)


def test_a_large_uint64_fails_only_a_bigint_column():
    registry, record = written("shop.Order", id=1, digest=2**64 - 1)
    assert codec("PROTOBUF", "id INT, note STRING", registry)[0](record) == (1, None)
    assert codec("PROTOBUF", "id INT, digest STRING", registry)[0](record) == (1, str(2**64 - 1))
    with pytest.raises(FormatError, match="out of range"):
        codec("PROTOBUF", "id INT, digest BIGINT", registry)[0](record)
