"""confluent-kafka's serializers with our registry and our broker: register, produce, consume; alone, and in clients of kafka-python."""

from __future__ import annotations

import json
import socket
from contextlib import closing
from typing import Any

import pytest
from confluent_kafka import Consumer, Producer
from confluent_kafka.schema_registry import SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory
from google.protobuf.descriptor_pb2 import FieldDescriptorProto
from kafka import KafkaConsumer, KafkaProducer  # type: ignore[import-untyped]

from odradek.base.dependency_errors import DependencyUnavailable
from odradek.client import TopicPartition, blocking
from odradek.client.serialization import deserializing
from odradek.streams import Streams
from odradek.streams.errors import FatalError
from odradek.streams.serdes import Serde, SerdeUse
from odradek.testing import Kafka
from tests.registry.registry_server import RegistryServer

ORDER = json.dumps({"type": "record", "name": "Order", "fields": [{"name": "number", "type": "int"}, {"name": "what", "type": "string"}]})


def test_avro_record_is_read_as_it_was_written_when_its_schema_is_registered(broker: Kafka, registry: RegistryServer) -> None:
    order = {"number": 7, "what": "Tee"}
    context = SerializationContext("orders", MessageField.VALUE)
    writer = AvroSerializer(SchemaRegistryClient({"url": registry.url}), ORDER)
    producer = Producer({"bootstrap.servers": broker.bootstrap})
    producer.produce("orders", writer(order, context))
    producer.flush()

    consumer = Consumer({"bootstrap.servers": broker.bootstrap, "group.id": "readers", "auto.offset.reset": "earliest"})
    consumer.subscribe(["orders"])
    message = consumer.poll(30)
    consumer.close()

    assert message is not None
    assert AvroDeserializer(SchemaRegistryClient({"url": registry.url}))(message.value(), context) == order
    assert SchemaRegistryClient({"url": registry.url}).get_subjects() == ["orders-value"]


def test_clients_of_kafka_python_use_serializers_with_our_registry(broker: Kafka, registry: RegistryServer) -> None:
    """As people have it: one function in the settings of the producer, and one in those of the consumer."""
    context = SerializationContext("bills", MessageField.VALUE)
    write = AvroSerializer(SchemaRegistryClient({"url": registry.url}), ORDER)
    read = AvroDeserializer(SchemaRegistryClient({"url": registry.url}))
    bill = {"number": 8, "what": "Tee"}

    with closing(KafkaProducer(bootstrap_servers=broker.bootstrap, value_serializer=lambda value: write(value, context))) as producer:
        producer.send("bills", bill)
        producer.flush()
    settings = {"bootstrap_servers": broker.bootstrap, "auto_offset_reset": "earliest", "consumer_timeout_ms": 30_000}
    with closing(KafkaConsumer("bills", value_deserializer=lambda data: read(data, context), **settings)) as consumer:
        assert next(consumer).value == bill


def test_our_clients_and_streams_accept_the_registry_serializers(broker: Kafka, registry: RegistryServer) -> None:
    client = SchemaRegistryClient({"url": registry.url})
    write = AvroSerializer(client, ORDER, conf={"schema.id.serializer": header_schema_id_serializer})
    read = AvroDeserializer(SchemaRegistryClient({"url": registry.url}))
    order = {"number": 9, "what": "green tea"}
    with blocking.Producer(broker.bootstrap, key_serializer=AvroSerializer(client, ORDER), value_serializer=write) as producer:
        producer.send("tabs", order, key=order).result()
    with blocking.Consumer(broker.bootstrap, auto_offset_reset="earliest", key_deserializer=read, value_deserializer=read) as consumer:
        consumer.assign([TopicPartition("tabs", 0)])
        record = consumer.get(timeout_s=30)
    assert (record.key, record.value, [name for name, _ in record.headers]) == (order, order, ["__value_schema_id"])

    app = Streams("app")
    app.stream("tabs", value=Serde.of(AvroSerializer(client, ORDER), read)).to("copies")
    with app.test() as test:
        test.send("tabs", order)
        assert test.read_values("copies") == [order]
    assert {"tabs-key", "tabs-value", "copies-value"} <= set(client.get_subjects())


def test_record_is_not_blamed_when_the_registry_of_a_confluent_serde_is_down() -> None:
    with socket.socket() as not_listening:
        not_listening.bind(("127.0.0.1", 0))
        client = SchemaRegistryClient({"url": f"http://127.0.0.1:{not_listening.getsockname()[1]}", "max.retries": 0})
        decode = Serde.of(AvroSerializer(client, ORDER), AvroDeserializer(client)).decoder(SerdeUse("tabs", is_key=False))
        with pytest.raises(FatalError, match="unavailable"):
            decode(b"\0\0\0\0\1\2\0")
        with pytest.raises(DependencyUnavailable):
            deserializing(AvroDeserializer(client), is_key=False)("tabs", b"\0\0\0\0\1\2\0", ())


def test_json_record_is_read_as_it_was_written(registry: RegistryServer) -> None:
    schema = {"title": "Order", "type": "object", "properties": {"number": {"type": "integer"}}, "additionalProperties": False}
    context = SerializationContext("json-orders", MessageField.VALUE)
    client = SchemaRegistryClient({"url": registry.url})

    data = JSONSerializer(json.dumps(schema), client)({"number": 7}, context)

    assert JSONDeserializer(None, schema_registry_client=client)(data, context) == {"number": 7}


def order_message() -> Any:
    """What protoc makes of a file with one message."""
    field = FieldDescriptorProto(name="what", number=1, type=FieldDescriptorProto.TYPE_STRING, label=FieldDescriptorProto.LABEL_OPTIONAL)
    message = descriptor_pb2.DescriptorProto(name="Order", field=[field])
    file = descriptor_pb2.FileDescriptorProto(name="order.proto", package="shop", syntax="proto3", message_type=[message])
    pool = descriptor_pool.DescriptorPool()
    pool.Add(file)
    return message_factory.GetMessageClass(pool.FindMessageTypeByName("shop.Order"))


def test_protobuf_message_is_read_as_it_was_written(registry: RegistryServer) -> None:
    context = SerializationContext("protobuf-orders", MessageField.VALUE)
    client = SchemaRegistryClient({"url": registry.url})
    order = order_message()
    written = order(what="Tee")

    data = ProtobufSerializer(order, client, {"use.deprecated.format": False})(written, context)

    assert ProtobufDeserializer(order, {"use.deprecated.format": False}, client)(data, context) == written
    assert client.get_latest_version("protobuf-orders-value").schema.schema_type == "PROTOBUF"
