"""`key=` and `value=` write and read the same bytes in every API, and those bytes are what other clients expect."""

import asyncio
import inspect
import json
import pickle
import struct
from dataclasses import dataclass
from datetime import UTC, datetime
from decimal import Decimal
from typing import Annotated, NamedTuple, NewType
from uuid import UUID

import confluent_kafka
import msgspec
import pydantic
import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer
from confluent_kafka.serialization import SerializationContext

from odradek import client
from odradek.client import Misuse, TopicPartition, UnreadableRecord, blocking
from odradek.client.formats.decimal_fields import decimals_header
from odradek.serde import AvroSerde, ChangeSerde, Digits, JsonSchemaSerde
from odradek.serde.row_models import row_builder
from odradek.sql import subscribe
from odradek.streams import SerializationError, Streams, TopologyError, serdes
from odradek.testing import Kafka
from odradek.worker import Worker, send
from odradek.worker.options import WorkerOptions
from tests.registry.registry_server import RegistryServer
from tests.support.node_in_process import NodeInProcess
from tests.support.polling import Deadline

AT = datetime(2026, 1, 31, 12, 0, 0, 1, UTC)
CustomerId = NewType("CustomerId", int)


class Order(pydantic.BaseModel):
    id: int = pydantic.Field(alias="orderId")
    amount: Decimal = pydantic.Field(max_digits=9, decimal_places=2)
    at: datetime


@dataclass
class Reading:
    sensor: str
    level: float | None = None


class Shop(msgspec.Struct, rename="camel"):
    shop_id: int


ORDER = Order(orderId=7, amount="19.90", at=AT)
ORDER_JSON = {"orderId": 7, "amount": "19.90", "at": "2026-01-31T12:00:00.000001Z"}


class Part(NamedTuple):
    """An argument, an object, and what a third-party decoder makes of its bytes."""

    argument: object
    item: object
    decode: object
    decoded: object


def plain_cases():
    return {
        "pydantic": (Part(str, "änna", bytes.decode, "änna"), Part(Order, ORDER, json.loads, ORDER_JSON)),
        "dataclass": (
            Part(CustomerId, -7, struct.Struct(">q").unpack, (-7,)),
            Part(Reading | None, Reading("a"), bytes, b'{"sensor":"a","level":null}'),
        ),
        "containers": (
            Part(dict, {"b": 1, "a": 2}, bytes, b'{"a":2,"b":1}'),
            Part(list[Shop], [Shop(1)], bytes, b'[{"shopId":1}]'),
        ),
        "scalars": (Part(UUID, UUID(int=1), bytes.decode, str(UUID(int=1))), Part(float, 0.1, struct.Struct(">d").unpack, (0.1,))),
        "streams": (
            Part(serdes.INTEGER, 7, struct.Struct(">i").unpack, (7,)),
            Part(serdes.Serde.of(json.dumps, json.loads), [1], bytes, b"[1]"),
        ),
    }


def registry_cases(url):
    registry, context = SchemaRegistryClient({"url": url}), SerializationContext("any", "value")

    def confluent(deserializer):
        return lambda data: deserializer(data, context)

    avro, json_schema = confluent(AvroDeserializer(registry)), confluent(JSONDeserializer(None, schema_registry_client=registry))
    return {
        "avro": (
            Part(serdes.avro(Reading, url), Reading("a"), avro, {"sensor": "a", "level": None}),
            Part(AvroSerde(url, Reading), Reading("b", 0.5), avro, {"sensor": "b", "level": 0.5}),
        ),
        "json-schema": (Part(bool, True, bytes, b"\1"), Part(JsonSchemaSerde(url, Order), ORDER, json_schema, ORDER_JSON)),
    }


@pytest.fixture(scope="module")
def kafka():
    with Kafka({"group.initial.rebalance.delay.ms": 0}) as kafka:
        yield kafka


@pytest.fixture(scope="module")
def cases():
    with NodeInProcess({"num.partitions": "1"}) as node, RegistryServer(f"127.0.0.1:{node.port}") as server:
        yield plain_cases() | registry_cases(server.url)


def run_worker(kafka, handler, topic, **arguments):
    Worker(handler, topic, group_id=f"worker-{topic}", dead_letter=None, retry=None, **arguments).run_until_caught_up(kafka.bootstrap)


def write_with_every_api(kafka, topic, types, key, value):
    async def send_with_asyncio():
        async with client.Producer(kafka.bootstrap, **types) as producer:
            await producer.send(topic, value, key=key)
            await producer.send_many(topic, [value], keys=[key])

    asyncio.run(send_with_asyncio())
    with blocking.Producer(kafka.bootstrap, **types) as producer:
        producer.send(topic, value, key=key).result()
    kafka.topic(topic, **types).send(value, key=key)
    source = kafka.create_topic(f"{topic}-input", **types)
    source.send(value, key=key)
    run_worker(kafka, lambda record: send(topic, record.value, key=record.key), source.name, **types, output_value=types["value"])
    app = Streams("writer")
    app.stream(source.name, **types).to(topic, **types)
    with app.test() as driver:
        driver.send(source.name, value, key=key)
        (written,) = driver.read_raw(topic)
    kafka.topic(topic).send(written.value, key=written.key)
    return 6


def read_with_every_api(kafka, topic, types, count):
    partitions, address = [TopicPartition(topic, 0)], kafka.bootstrap

    async def read_with_asyncio():
        async with client.Consumer(address, auto_offset_reset="earliest", **types) as consumer:
            await consumer.assign(partitions)
            return [await consumer.get() for _ in range(count)]

    read = {"asyncio": asyncio.run(read_with_asyncio()), "fixture": kafka.topic(topic, **types).records(), "worker": []}
    with blocking.Consumer(address, auto_offset_reset="earliest", **types) as consumer:
        consumer.assign(partitions)
        read["blocking"] = [consumer.get() for _ in range(count)]
    run_worker(kafka, read["worker"].append, topic, **types)
    with blocking.Admin(address) as admin:
        admin.settings.alter({client.Resource(client.ResourceType.GROUP, f"share-{topic}"): {"share.auto.offset.reset": "earliest"}}).all()
    with blocking.ShareConsumer(address, group_id=f"share-{topic}", **types) as consumer:
        consumer.subscribe(topic)
        read["share"], deadline = [], Deadline()
        while len(read["share"]) < count:
            assert deadline.is_ahead
            read["share"] += consumer.poll(timeout_s=1)
    pairs = {name: [(record.key, record.value) for record in records] for name, records in read.items()}
    app, pairs["streams"] = Streams("reader"), []
    app.stream(topic, **types).foreach(lambda key, value: pairs["streams"].append((key, value)))
    with app.test() as driver:
        for record in kafka.topic(topic).records():
            driver.send_raw(topic, record.value, key=record.key)
    return pairs


@pytest.mark.parametrize("name", [*plain_cases(), "avro", "json-schema"])
def test_every_api_writes_the_same_bytes_and_reads_those_of_the_others(kafka, cases, name):
    key, value = cases[name]
    types, topic = {"key": key.argument, "value": value.argument}, kafka.create_topic(name).name
    count = write_with_every_api(kafka, topic, types, key.item, value.item)

    consumer = confluent_kafka.Consumer({"bootstrap.servers": kafka.bootstrap, "group.id": name})
    consumer.assign([confluent_kafka.TopicPartition(topic, 0, 0)])
    ((key_data, value_data),) = {(message.key(), message.value()) for message in consumer.consume(count, 120)}
    consumer.close()
    assert (key.decode(key_data), value.decode(value_data)) == (key.decoded, value.decoded)

    producer = confluent_kafka.Producer({"bootstrap.servers": kafka.bootstrap})
    for data in (value_data, None):
        producer.produce(topic, data, key_data)
    assert producer.flush(120) == 0
    expected = [(key.item, value.item)] * (count + 1) + [(key.item, None)]
    read = read_with_every_api(kafka, topic, types, len(expected))
    assert read == dict.fromkeys(["asyncio", "blocking", "fixture", "worker", "share", "streams"], expected)


def test_fixtures_and_workers_write_an_object_by_its_class_when_no_type_is_declared(kafka):
    orders, results = kafka.create_topic(), kafka.create_topic()
    orders.send(ORDER, key=7)
    run_worker(kafka, lambda record: send(results.name, {"id": record.value.id}, key=record.key), orders.name, key=int, value=Order)

    (record,) = pickle.loads(pickle.dumps(kafka.topic(orders.name, key=int, value=Order))).records()
    assert (record.key, record.value, record.json()) == (7, ORDER, ORDER_JSON)
    assert record.headers == {"__odradek.decimals": b'{"amount":2}'}
    assert [(record.key, record.json()) for record in results.records()] == [(struct.pack(">q", 7), {"id": 7})]


def test_record_that_does_not_match_its_class_is_unreadable(kafka):
    topic = kafka.create_topic()
    topic.send({"sensor": 1})
    with blocking.Consumer(kafka.bootstrap, auto_offset_reset="earliest", value=Reading) as consumer:
        consumer.assign([TopicPartition(topic, 0)])
        with pytest.raises(UnreadableRecord, match=r"\$\.sensor"):
            consumer.get()


@pytest.mark.parametrize(
    ("kind", "item", "message"),
    [
        (Order, ORDER_JSON, "value=Order cannot write this dict: expected an instance of Order"),
        (Reading, Reading(1), r"cannot write this Reading: Expected `str`, got `int` - at `\$.sensor`"),
        (Reading, Reading("a", float("nan")), "cannot represent inf and nan"),
        (dict, {"levels": [float("inf")]}, "cannot represent inf and nan"),
        (list[Shop], [Reading("a")], "missing required field `shopId`"),
        (str, 7, "value=str cannot write this int$"),
        (UUID, "7", "value=UUID cannot write this str$"),
        (int, 2**63, "is not a 64-bit integer"),
    ],
)
def test_producer_rejects_what_its_consumers_could_not_read(kafka, kind, item, message):
    with blocking.Producer(kafka.bootstrap, value=kind) as producer, pytest.raises(Misuse, match=message):
        producer.send("rejected", item)


def worker(**arguments):
    return Worker(print, "orders", group_id="billing", **arguments)


@pytest.mark.parametrize("part", ["key", "value"])
@pytest.mark.parametrize(
    "create", [client.Producer, blocking.Producer, client.Consumer, blocking.Consumer, client.ShareConsumer, blocking.ShareConsumer, worker]
)
def test_invalid_arguments_fail_in_the_constructor(create, part):
    former = f"{part}_serializer" if create.__name__ == "Producer" else f"{part}_deserializer"
    with pytest.raises(Misuse, match=f"{part}= and {former}= both set"):
        create(**{part: Order, former: json.dumps})
    invalid = {f"pass a function as {former}=": json.loads, "not an instance of Order": ORDER, "has no format": complex}
    for message, argument in (invalid | {"pass an instance of a serde": AvroSerde}).items():
        with pytest.raises(Misuse, match=message):
            create(**{part: argument})


def test_serde_that_only_reads_cannot_write(cases):
    changes = ChangeSerde("http://127.0.0.1:1", Reading)
    worker(key=changes, value=changes)
    with pytest.raises(Misuse, match="ChangeSerde only reads"):
        client.Producer("127.0.0.1:1", value=changes)
    app = Streams("reader")
    app.stream("changes", value=changes).to("copies")
    with pytest.raises(TopologyError, match="ChangeSerde only reads"), app.test():
        pass


def test_join_on_an_integer_names_the_missing_argument():
    app = Streams("joiner")
    orders = app.stream("orders", value=Order).select_key(lambda order: order.id)
    orders.join(app.table("shipments", value=dict), lambda order, shipment: shipment).to("shipped")
    with app.test() as driver, pytest.raises(SerializationError, match="expected str, not int; declare the type with key=int"):
        driver.send("orders", ORDER)


def test_subscription_takes_the_class_of_its_rows_as_value():
    assert subscribe("http://127.0.0.1:1", "shops", value=Shop)._feed._model is Shop
    assert row_builder(Shop, ["shop_id"])([Decimal(1)]) == Shop(1)
    with pytest.raises(Misuse, match="pass only one of them"):
        subscribe("http://127.0.0.1:1", "shops", Reading, value=Reading)


def test_header_names_nested_and_optional_decimals():
    @dataclass
    class Line:
        net: Annotated[Decimal, Digits(9, 4)]
        rates: list[Decimal] | None
        orders: tuple[Order, ...]
        tip: Annotated[Decimal, pydantic.Field(decimal_places=0)] | None

    assert json.loads(decimals_header(Line).value) == {"net": 4, "rates": True, "orders": {"amount": 2}, "tip": 0}
    assert decimals_header(Reading) is None


def test_overloads_of_worker_accept_all_its_keywords():
    typed = {"handler", "topics", "key", "value", "key_deserializer", "value_deserializer", "batch_size"}
    assert inspect.signature(Worker).parameters.keys() - typed == WorkerOptions.__annotations__.keys()
