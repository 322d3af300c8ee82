"""A program for type checkers, which must report exactly the marked lines. It is never run."""

from dataclasses import dataclass
from typing import Any, assert_type

from odradek import client
from odradek.client import ConsumerRecord, NewTopic
from odradek.client.blocking import Admin, Consumer, Producer, ShareConsumer
from odradek.serde import AvroSerde, Change, ChangeSerde
from odradek.sql import subscribe
from odradek.streams import Streams
from odradek.streams.serdes import INTEGER, avro
from odradek.testing import Kafka, ReadRecord, Topic
from odradek.worker import Worker

ADDRESS = "127.0.0.1:9092"
REGISTRY = "http://127.0.0.1:8081"


@dataclass
class Order:
    amount: int


@dataclass
class Refund:
    reason: str


def parse(topic: str, data: bytes | None) -> Order:
    return Order(int(data or 0))


def handle_any(record: ConsumerRecord) -> None: ...


async def inferred_types(producer: Producer, admin: Admin) -> None:
    assert_type(Consumer(ADDRESS).get_many()[0].value, bytes | None)
    assert_type(ShareConsumer(ADDRESS, value_deserializer=parse).start().poll()[0].value, Order)
    assert_type(Consumer(ADDRESS, value_deserializer=AvroSerde("http://127.0.0.1:8081", Order)).get_many()[0].value, Order | None)
    assert_type(admin.list_groups()[0].group_id, str)
    with Consumer(ADDRESS, value_deserializer=parse) as consumer, producer.transaction_from(consumer) as records:
        assert_type(records[0], ConsumerRecord[bytes | None, Order])
        handle_any(records[0])
    async with client.Consumer(ADDRESS, key_deserializer=lambda topic, data: len(topic), value_deserializer=parse) as asynchronous:
        async for record in asynchronous:
            assert_type(record, ConsumerRecord[int, Order])


async def mistakes(producer: Producer, admin: Admin) -> None:
    Consumer(ADDRESS, groupid="billing")  # mistake: a misspelled keyword
    Consumer(ADDRESS, auto_offset_reset="beginning")  # mistake: an unknown value
    Producer({"bootstrap.servers": ADDRESS})  # mistake: confluent-kafka's constructor
    producer.send_many("orders", ["tea"], key=["anna"])  # mistake: the keyword is `keys`
    admin.create_topics([NewTopic(partition_count=1)])  # mistake: a list in place of a dictionary
    admin.acls.remove()  # mistake: no such method
    await admin.list_groups()  # mistake: this client blocks
    print(Consumer(ADDRESS).get(timeout_s=1).value)  # mistake: the poll may time out
    for record in Consumer(ADDRESS, value_deserializer=parse):
        print(record.value.total)  # mistake: no such field


def bill(record: ConsumerRecord[str, Order]) -> None: ...
def bill_or_forget(record: ConsumerRecord[bytes | None, Order | None]) -> None: ...
async def bill_all(records: list[ConsumerRecord[str, Order]]) -> None: ...
def apply_change(record: ConsumerRecord[dict[str, Any], Change[Order]]) -> None: ...


async def declared_types(kafka: Kafka, app: Streams) -> None:
    assert_type(Consumer(ADDRESS, key=str, value=Order).get_many()[0], ConsumerRecord[str, Order])
    assert_type(Consumer(ADDRESS, key=INTEGER, value=AvroSerde(REGISTRY, Order)).get_many()[0], ConsumerRecord[int, Order])
    assert_type(Consumer(ADDRESS, value=list[Order]).get_many()[0], ConsumerRecord[bytes | None, list[Order]])
    assert_type(ShareConsumer(ADDRESS, value=avro(Order, REGISTRY)).poll()[0].value, Order)
    assert_type((await client.ShareConsumer(ADDRESS, value=Order).poll())[0].value, Order)
    assert_type(kafka.topic("orders", key=int, value=Order).records()[0], ReadRecord[int, Order])
    assert_type(next(subscribe(ADDRESS, "orders", value=Order)).inserted, list[Order])
    Producer(ADDRESS, key=str, value=Order).send("orders", Order(1), key="anna")
    client.Producer(ADDRESS, value=AvroSerde(REGISTRY, Order)).send("orders", None, key=b"anna")
    kafka.topic("orders").send(Order(1), key=7)
    app.stream("orders", value=AvroSerde(REGISTRY, Order)).filter(lambda order: order.amount > 0)
    app.stream("changes", value=ChangeSerde(REGISTRY, Order)).filter(lambda change: change.operation == "insert")
    Worker(bill, "orders", group_id="billing", key=str, value=Order)
    Worker(bill, "orders", group_id="billing", key=str, value=AvroSerde(REGISTRY, Order), output_value=Refund)
    Worker(bill_or_forget, "orders", group_id="billing", value=Order)
    Worker(bill_all, "orders", group_id="billing", key=str, value=Order, batch_size=100)
    Worker(apply_change, "orders", group_id="billing", key=ChangeSerde(REGISTRY, Order), value=ChangeSerde(REGISTRY, Order))
    Worker(lambda record: record.value.amount, "orders", group_id="billing", value=Order)


def programs_without_type_parameters(producer: Producer, asynchronous: client.Producer, topic: Topic, worker: Worker) -> None:
    producer = Producer(ADDRESS, value=Order)
    producer = Producer(ADDRESS, value_serializer=AvroSerde(REGISTRY, Order))
    producer.send("orders", {"amount": 1}, key=7)
    asynchronous.send("orders", b"tea")
    topic.send("tea", key=b"anna")
    records: list[ReadRecord] = topic.records()
    assert_type(records[0].value, bytes | None)
    worker = Worker(bill, "orders", group_id="billing", value_deserializer=AvroSerde(REGISTRY, Order))
    worker = Worker(handle_any, "orders", group_id="billing", key=str, value_deserializer=parse)
    worker.run()


async def mistakes_with_declared_types(kafka: Kafka, app: Streams) -> None:
    orders = AvroSerde(REGISTRY, Order)
    Producer(ADDRESS, value=Order).send("orders", Refund("late"))  # mistake: another class
    Producer(ADDRESS, key=str, value=Order).send("orders", Order(1), key=7)  # mistake: another key
    client.Producer(ADDRESS, value=orders).send("orders", {"amount": 1})  # mistake: a dictionary
    await client.Producer(ADDRESS, value=Order).send_many("orders", [Refund("late")])  # mistake: another class
    Producer(ADDRESS, value=parse)  # mistake: a function
    print(Consumer(ADDRESS, value=Order).get_many()[0].value.total)  # mistake: no such field
    print(ShareConsumer(ADDRESS, value=orders).poll()[0].value.total)  # mistake: no such field
    Consumer(ADDRESS, key=str, value=Refund).process(bill)  # mistake: the handler takes another class
    Worker(bill, "orders", group_id="billing", key=str, value=Refund)  # mistake: the handler takes another class
    Worker(bill, "orders", group_id="billing", value=Order)  # mistake: the keys are bytes
    Worker(bill, "orders", group_id="billing", key=str, value=Order, batch_size=100)  # mistake: the handler takes one record
    Worker(bill_all, "orders", group_id="billing", key=str, value=Order)  # mistake: the handler takes a batch
    Worker(lambda record: record.value.total, "orders", group_id="billing", value=Order)  # mistake: no such field
    Worker(handle_any, "orders", group_id="billing", value=Order, value_deserializer=parse)  # mistake: both forms
    kafka.topic("orders", value=Order).send(Refund("late"))  # mistake: another class
    print(kafka.create_topic(value=Order).records()[0].value.total)  # mistake: no such field
    print(next(subscribe(ADDRESS, "orders", value=Order)).inserted[0].total)  # mistake: no such field
    app.stream("orders", value=Order).filter(lambda order: order.total > 0)  # mistake: no such field
    app.table("orders", value=orders).filter(lambda order: order.total > 0)  # mistake: no such field
