"""One generated schema with its records, written and read by confluent-kafka. protoc compiles the Protobuf schemas."""

import json
import random
from typing import Any, NamedTuple

from confluent_kafka.schema_registry import header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.common.protobuf import decimal_pb2, meta_pb2
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, timestamp_pb2, wrappers_pb2
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.json_format import MessageToDict
from google.protobuf.message_factory import GetMessageClass
from google.type import date_pb2, timeofday_pb2
from grpc_tools import protoc

from odradek.client import Header
from tests.values.matrix import generator

FORMATS = {"AVRO": generator.Avro, "PROTOBUF": generator.Protobuf, "JSON_SR": generator.JsonSchema}


class Record(NamedTuple):
    data: bytes
    headers: list
    has_id_in_header: bool
    views: dict[str, Any]
    effects: set


class Case:
    """Four records, with alternating framing, of the key or the value of one topic."""

    def __init__(self, seed, client, folder):
        rng = random.Random(seed)
        self.seed, self.topic, self.format, self.is_key = seed, f"topic{seed}", list(FORMATS)[seed % 3], rng.random() < 0.3
        self.part, self.message, source = "key" if self.is_key else "value", None, FORMATS[self.format](rng)
        self.schema, draw = source.root()
        settings = [{}, {"schema.id.serializer": header_schema_id_serializer}]
        if self.format == "PROTOBUF":
            self.message, message_class = self.schema[1], _compiled(*self.schema, folder)
            writers = [ProtobufSerializer(message_class, client, one) for one in settings]
            self._read = ProtobufDeserializer(message_class, {})
        elif self.format == "AVRO":
            writers, self._read = [AvroSerializer(client, json.dumps(self.schema), conf=one) for one in settings], AvroDeserializer(client)
        else:
            writers = [JSONSerializer(json.dumps(self.schema), client, conf=one) for one in settings]
            self._read = JSONDeserializer(None, schema_registry_client=client)
        self.records = []
        for index in range(4):
            source.effects.discard("sql-unsigned")
            views, context = draw(), self._context(self.topic, rng.sample([("trace", b"\0\xff"), ("empty", None)], rng.randrange(3)))
            if self.message:
                views |= {view: _filled(message_class(), views[view]) for view in ("given", "from_sql", "from_connect")}
                data = MessageToDict(views["given"], preserving_proto_field_name=True, always_print_fields_with_no_presence=True)
                views["shown"] = views["text"] = generator.listed("protobuf-json", _with_numbers(data, views["shown"]))
            data = writers[index % 2](views["given"], context)
            self.records.append(Record(data, [Header(*one) for one in context.headers], index % 2 == 1, views, set(source.effects)))

    def _context(self, topic, headers):
        return SerializationContext(topic, MessageField.KEY if self.is_key else MessageField.VALUE, [tuple(one) for one in headers])

    def read(self, data, headers, topic=None):
        if self.format == "AVRO" and any(name.endswith("_schema_id") for name, _ in headers):
            data = generator.listed("short-payload", data.ljust(6, b"\0"))
        return self._read(data, self._context(topic or self.topic, headers))


def _filled(message, fields):
    message.SetInParent()
    for name, value in fields.items():
        target = getattr(message, name)
        if hasattr(target, "DESCRIPTOR"):
            _filled(target, value)
        elif isinstance(value, dict):
            for key, one in value.items():
                _filled(target[key], one) if isinstance(one, dict) else target.update({key: one})
        elif isinstance(value, list):
            for one in value:
                _filled(target.add(), one) if isinstance(one, dict) else target.append(one)
        else:
            setattr(message, name, value)
    return message


def _with_numbers(data, given):
    if isinstance(data, dict):
        return {name: _with_numbers(one, given.get(name)) for name, one in data.items()}
    if isinstance(data, list):
        return list(map(_with_numbers, data, given))
    return given if type(given) is int and data == str(given) else data


def _compiled(body, name, folder):
    modules = (descriptor_pb2, timestamp_pb2, wrappers_pb2, date_pb2, timeofday_pb2, meta_pb2, decimal_pb2)
    files = [descriptor_pb2.FileDescriptorProto.FromString(one.DESCRIPTOR.serialized_pb) for one in modules]
    # Java's path for this file, which registries have built in.
    files[-1].name = "confluent/type/decimal.proto"
    markers = ("Timestamp", "Value ", "Date", "TimeOfDay", "field_meta", "Decimal")
    imports = "".join(f'import "{one.name}";' for one, marker in zip(files[1:], markers, strict=True) if marker in body.replace(">", " "))
    (folder / "known").write_bytes(descriptor_pb2.FileDescriptorSet(file=files).SerializeToString())
    (folder / "case.proto").write_text(f'syntax = "proto3"; package shop; {imports}\n{body}')
    assert protoc.main(["protoc", f"-I{folder}", f"--descriptor_set_in={folder}/known", f"-o{folder}/out", "case.proto"]) == 0
    pool = DescriptorPool()
    for file in (*files, *descriptor_pb2.FileDescriptorSet.FromString((folder / "out").read_bytes()).file):
        pool.Add(file)
    return GetMessageClass(pool.FindMessageTypeByName(f"shop.{name}"))
