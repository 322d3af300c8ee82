"""The serializers of kafka-python, aiokafka and confluent-kafka. Each expected result comes from calling one as its library does."""

import functools
import json
import operator
import pickle
import struct
from decimal import Decimal
from unittest.mock import create_autospec

import msgpack
import msgspec
import pydantic
import pytest
import yaml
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

from odradek.client import Consumer, Header, Misuse, Producer, ShareConsumer, TopicPartition, blocking, called_with
from odradek.client.producer.core.record_parts import as_bytes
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


class Forwarding(StringSerializer):
    def __call__(self, *arguments):
        value, context = arguments
        return super().__call__(value, context)


class Order(pydantic.BaseModel):
    item: str


def without_wraps(function):
    return lambda *arguments, **keywords: function(*arguments, **keywords)


def with_wraps(function):
    return functools.wraps(function)(without_wraps(function))


ONE_ARGUMENT = [
    (lambda order: json.dumps(order).encode(), json.loads, ORDER),
    (Order.model_dump_json, Order.model_validate_json, Order(item="tea")),
    (json.dumps, functools.partial(json.loads, parse_float=Decimal), ORDER),
    (functools.partial(json.dumps, sort_keys=True), yaml.safe_load, ORDER),
    (without_wraps(orjson.dumps), with_wraps(json.loads), ORDER),
    (functools.lru_cache(str.encode), functools.partial(str, encoding="utf-8"), "thé"),
    (struct.Struct(">i").pack, int.from_bytes, 7),
    ("{}".format, float, 1.5),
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
    (lambda user, _: orjson.dumps(user), lambda raw, _ctx: orjson.loads(raw), ORDER),
    (
        lambda user, ctx=None: f"{ctx.topic}:{user}".encode(),
        with_wraps(lambda raw, ctx: raw.decode().removeprefix(f"{ctx.topic}:")),
        "anna",
    ),
    (Forwarding(), StringDeserializer(), "thé"),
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


class Swapped(StringSerializer):
    def __call__(self, topic, data):
        return topic, data


FAMILIAR = [
    *[(write, read, value, write(value)) for write, read, value in ONE_ARGUMENT],
    *[(write, read, value, write(value, CONTEXT)) for write, read, value in WITH_CONTEXT],
    (JsonSerializer(), JsonSerializer(), ORDER, JsonSerializer().serialize("orders", [], ORDER)),
    (OlderSerializer(), OlderSerializer(), "tea", b"orders:tea"),
]


async def encode_later(value):
    return value


@pytest.mark.parametrize(("serializer", "deserializer", "value", "data"), FAMILIAR)
def test_familiar_form_gives_the_bytes_of_its_library_and_keeps_nulls(serializer, deserializer, value, data):
    write, read = serializing(serializer, is_key=False), deserializing(deserializer, is_key=False)
    assert (write("orders", value, []), read("orders", as_bytes(data), ())) == (data, value)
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
    assert serde.encoder(SerdeUse("orders", is_key=False))(value) == as_bytes(data)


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
        lambda _, value: ("orders", value),
        lambda _topic, raw, encoding="utf-8": (_topic, raw),
        Pairing(),
        Swapped(),
        functools.partial(lambda prefix, topic, data: (topic, data), "x"),
        with_wraps(lambda topic, data: (topic, data)),
        functools.wraps(json.dumps)(lambda topic, data: (topic, data)),
        called_with(lambda t, v: (t, v), "topic", "data"),
        called_with(lambda *arguments: arguments, "topic", "data"),
    ],
)
def test_function_of_topic_and_data_gets_both_and_also_nulls(function):
    for adapt in (serializing, deserializing):
        call = adapt(function, is_key=True)
        assert [call("orders", data, []) for data in (b"tea", None)] == [("orders", b"tea"), ("orders", None)]


@pytest.mark.parametrize(
    "function",
    [
        lambda t, v: v,
        lambda value, c: value,
        lambda topic, ctx: topic,
        lambda topic, data=None: data,
        lambda topic, indent=None: topic,
        lambda destination, value=None: value,
        lambda topic, *rest: rest[0],
        lambda value, *, schema: value,
        yaml.load,
        json.dump,
    ],
)
def test_function_that_leaves_the_position_of_the_data_open_is_rejected(function):
    for adapt in (serializing, deserializing):
        with pytest.raises(Misuse, match=r"takes \(.*called_with"):
            adapt(function, is_key=False)
    with pytest.raises(TopologyError, match="called_with"):
        Serde.of(function, json.loads)


@pytest.mark.parametrize(
    ("arguments", "expected"), [(["data"], "tea:None"), (["topic", "data"], "orders:tea"), (["data", "ctx"], "tea:orders")]
)
def test_stated_form_replaces_the_rule(arguments, expected):
    stated = called_with(lambda first, second=None: f"{first}:{getattr(second, 'topic', second)}", *arguments)

    assert serializing(stated, is_key=False)("orders", "tea", []) == expected
    assert Serde.of(stated, bytes.decode).encoder(SerdeUse("orders", is_key=False))("tea") == expected.encode()


@pytest.mark.parametrize("arguments", [(), ("data", "topic"), ("topic", "data")])
def test_stated_form_must_exist_and_fit(arguments):
    with pytest.raises(Misuse):
        called_with(json.dumps, *arguments)


@pytest.mark.parametrize("error", [TypeError("invalid"), KeyError("id"), ConnectionError("down")])
def test_each_record_causes_one_call_even_if_it_fails(error):
    function = create_autospec(lambda first, second=None: b"", side_effect=[error, None, b"cake"])
    call = serializing(function, is_key=False)

    with pytest.raises(type(error)):
        call("orders", "bad", [])

    assert [call("orders", data, []) for data in ("tea", None, "cake")] == [None, None, b"cake"]
    assert [made.args for made in function.call_args_list] == [("bad",), ("tea",), ("cake",)]


def test_function_can_add_a_header_through_its_context():
    headers = []
    call = serializing(lambda value, ctx: ctx.headers.append(("type", b"text")) or value, is_key=False)

    assert (call("orders", "tea", headers), headers) == ("tea", [Header("type", b"text")])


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
