"""The serializers of kafka-python, aiokafka and confluent-kafka. Each expected result comes from calling one as its library does."""

import functools
import json
import operator
import pickle
import struct
from unittest.mock import Mock

import msgpack
import msgspec
import pytest
from confluent_kafka.schema_registry.avro import AsyncAvroSerializer
from confluent_kafka.serialization import (
    DoubleDeserializer,
    DoubleSerializer,
    MessageField,
    SerializationContext,
    StringDeserializer,
    StringSerializer,
)
from google.protobuf.wrappers_pb2 import StringValue
from kafka.serializer import DefaultSerializer, Deserializer, JsonSerializer, Serializer

from odradek.client import Consumer, Header, Misuse, Producer, ShareConsumer, TopicPartition, blocking
from odradek.client.serialization import deserializing, serializing
from odradek.streams import Streams, TopologyError
from odradek.streams.serdes import Serde, SerdeUse
from odradek.testing import Kafka

# It is not installed on Python 3.15.
orjson = pytest.importorskip("orjson")

ORDER = {"order": 1, "item": "thé"}
CONTEXT = SerializationContext("orders", MessageField.VALUE)
# Constructors only check their arguments, and never connect.
UNUSED_ADDRESS = "broker.invalid:9092"

ONE_ARGUMENT = [
    (orjson.dumps, orjson.loads, ORDER),
    (functools.partial(orjson.dumps, option=orjson.OPT_SORT_KEYS), json.loads, ORDER),
    (pickle.dumps, pickle.loads, ORDER),
    (msgpack.packb, msgpack.unpackb, ORDER),
    (msgpack.Packer().pack, msgpack.loads, ORDER),
    (msgspec.json.encode, msgspec.json.Decoder(dict).decode, ORDER),
    (str.encode, bytes.decode, "thé"),
    (operator.methodcaller("encode", "utf-16"), operator.methodcaller("decode", "utf-16"), "thé"),
    (lambda t, encoding="latin-1": t.encode(encoding), lambda raw, key="latin-1": raw.decode(key), "thé"),
    (functools.partial(struct.pack, ">i"), int.from_bytes, 7),
    (lambda topic: b"%d" % topic, int, 7),
    (StringValue.SerializeToString, StringValue.FromString, StringValue(value="thé")),
    (functools.partial(StringSerializer(), ctx=CONTEXT), functools.partial(StringDeserializer(), ctx=CONTEXT), "thé"),
]
WITH_CONTEXT = [
    (StringSerializer("utf_16"), StringDeserializer("utf_16"), "thé"),
    (DoubleSerializer(), DoubleDeserializer(), 1.5),
    (lambda user, ctx: f"{ctx.topic}-{ctx.field.value}:{user}".encode(), lambda raw, context: raw.decode().partition(":")[2], "anna"),
    (lambda user, _: orjson.dumps(user), lambda x, y: orjson.loads(x), ORDER),
]


class OlderSerializer(Serializer, Deserializer):
    """The interface of kafka-python 2."""

    def serialize(self, topic, value):
        return f"{topic}:{value}".encode()

    def deserialize(self, topic, bytes_):
        return bytes_.decode().removeprefix(f"{topic}:")


class Tagging(DefaultSerializer):
    def serialize(self, topic, headers, data):
        headers.append(("type", b"text"))
        return super().serialize(topic, headers, data)


class Pairing:
    @classmethod
    def __call__(cls, topic, data):
        return topic, data


FAMILIAR = [
    *[(write, read, value, write(value)) for write, read, value in ONE_ARGUMENT],
    *[(write, read, value, write(value, CONTEXT)) for write, read, value in WITH_CONTEXT],
    (JsonSerializer(), JsonSerializer(), ORDER, JsonSerializer().serialize("orders", [], ORDER)),
    (OlderSerializer(), OlderSerializer(), "tea", b"orders:tea"),
]


def without_wraps(function):
    return lambda *arguments, **keywords: function(*arguments, **keywords)


async def encode_later(value):
    return value


@pytest.mark.parametrize(("serializer", "deserializer", "value", "data"), FAMILIAR)
def test_familiar_form_gives_the_bytes_of_its_library_and_keeps_nulls(serializer, deserializer, value, data):
    write, read = serializing(serializer, is_key=False), deserializing(deserializer, is_key=False)
    assert (write("orders", value, []), read("orders", data, ())) == (data, value)
    assert (write("orders", None, []), read("orders", None, ())) == (None, None)


@pytest.mark.parametrize(("serializer", "deserializer", "value", "data"), FAMILIAR)
def test_streams_writes_and_reads_with_a_familiar_form(serializer, deserializer, value, data):
    serde, seen = Serde.of(serializer, deserializer), []
    app = Streams("app")
    app.stream("in", value=bytes).map_values(lambda _: value).to("orders", value=serde)
    app.stream("orders", value=serde).foreach(lambda key, read: seen.append(read))
    with app.test() as test:
        test.send("in", b"")
    assert seen == [value]
    assert serde.encoder(SerdeUse("orders", is_key=False))(value) == data


@pytest.mark.parametrize("serde", [JsonSerializer(), Serde.of(json.dumps, json.loads)])
def test_streams_accepts_a_kafka_python_object_and_an_encoder_that_returns_text(serde):
    app = Streams("app")
    app.stream("in", value=serde).map_values(lambda order: order["order"]).to("out", value=serde)
    with app.test() as test:
        test.send("in", ORDER)
        assert test.read_values("out") == [1]


@pytest.mark.parametrize("given", [orjson.loads, StringDeserializer(), JsonSerializer])
def test_streams_names_the_remedy_for_half_of_a_serde(given):
    with pytest.raises(TopologyError, match=r"Serde\.of"):
        Streams("app").stream("in", value=given)


@pytest.mark.parametrize(
    "function",
    [
        lambda topic, value: (topic, value),
        lambda t, v: (t, v),
        lambda a, b: (a, b),
        lambda first, second: (first, second),
        lambda topic, data=None: (topic, data),
        lambda name, value=None, encoding="utf-8": (name, value),
        lambda topic, c: (topic, c),
        lambda topic, *rest: (topic, *rest),
        lambda *arguments: arguments,
        Pairing(),
        functools.partial(lambda prefix, topic, data: (topic, data), "x"),
        Mock(spec=["__call__"], side_effect=lambda *arguments: arguments),
    ],
)
def test_function_of_topic_and_data_gets_both_and_also_nulls(function):
    for adapt in (serializing, deserializing):
        call = adapt(function, is_key=True)
        assert [call("orders", data, []) for data in (b"tea", None)] == [("orders", b"tea"), ("orders", None)]


@pytest.mark.parametrize("hidden", [orjson.dumps, StringSerializer(), lambda value, ctx=None: pickle.dumps(value)])
def test_wrapper_that_hides_its_signature_cannot_write_the_topic_name(hidden):
    with pytest.raises(Misuse, match=r"value_serializer was called with .* returned the topic's name"):
        serializing(without_wraps(hidden), is_key=False)("orders", "tea", [])


@pytest.mark.parametrize(
    ("given", "remedy"),
    [
        (StringSerializer, r"pass an instance, such as StringSerializer\(\)"),
        (JsonSerializer, "pass an instance"),
        ("org.apache.kafka.common.serialization.StringSerializer", "is not callable"),
        (encode_later, "is asynchronous"),
        (object.__new__(AsyncAvroSerializer), "is asynchronous"),
        (lambda: b"", r"takes \(\)"),
        (lambda topic, headers, data: data, r"takes \(topic, headers, data\): pass a function of"),
    ],
)
@pytest.mark.parametrize(
    ("client", "argument"),
    [
        (Producer, "key_serializer"),
        (blocking.Producer, "value_serializer"),
        (Consumer, "key_deserializer"),
        (functools.partial(ShareConsumer, group_id="queue"), "value_deserializer"),
    ],
)
def test_unknown_form_fails_at_construction_with_the_remedy(client, argument, given, remedy):
    with pytest.raises(Misuse, match=f"{argument} .*{remedy}"):
        client(UNUSED_ADDRESS, **{argument: given})


def test_records_are_stored_and_read_with_familiar_forms():
    with Kafka() as kafka:
        topic = kafka.create_topic()
        with blocking.Producer(kafka.bootstrap, key_serializer=str.encode, value_serializer=orjson.dumps) as producer:
            producer.send(topic, ORDER)
            producer.send_many(topic, [None], keys=["anna"])
        with blocking.Producer(kafka.bootstrap, key_serializer=StringSerializer(), value_serializer=Tagging()) as producer:
            producer.send(topic, "7", key="ben", headers={"cups": "2"})
        assert [(record.key, record.value) for record in topic.records()] == [(None, orjson.dumps(ORDER)), (b"anna", None), (b"ben", b"7")]
        deserializers = {"key_deserializer": StringDeserializer(), "value_deserializer": json.loads}
        with blocking.Consumer(kafka.bootstrap, auto_offset_reset="earliest", **deserializers) as consumer:
            consumer.assign([TopicPartition(topic, 0)])
            records = [consumer.get(timeout_s=30) for _ in range(3)]
    assert [(record.key, record.value) for record in records] == [(None, ORDER), ("anna", None), ("ben", 7)]
    assert list(records[2].headers) == [Header("cups", b"2"), Header("type", b"text")]
