"""A worker commits a record only when the work that its handler has returned or sent is finished."""

import asyncio
import json
from contextlib import asynccontextmanager
from contextvars import copy_context

import pytest

from odradek.client import Misuse, SettingError
from odradek.client.blocking import Consumer, Producer
from odradek.worker import Retry, Worker, send

TOO_LARGE = "x" * 2_000


def plain(function):
    return function


def coroutine(function):
    async def handle(record):
        await asyncio.sleep(0)
        return function(record)

    return handle


def wrapped_coroutine(function):
    return lambda record: coroutine(function)(record)


EACH_KIND = pytest.mark.parametrize("kind", [plain, coroutine, wrapped_coroutine])


@pytest.fixture
def results(cluster, orders):
    """A topic that rejects the second order."""
    orders.send("tea")
    orders.send(TOO_LARGE)
    return cluster.create_topic(settings={"max.message.bytes": 1_000})


def values(topic):
    return [record.value.decode() for record in topic.records()]


def dead_letters(cluster, orders, handler, **options):
    worker = Worker(handler, orders.name, group_id=orders.name, retry=Retry(attempts=2, backoff_s=0), **options)
    worker.run_until_caught_up(cluster.bootstrap)
    return values(cluster.topic(f"{orders.name}.dlq"))


@EACH_KIND
@pytest.mark.parametrize("pack", [plain, lambda delivery: [delivery]])
def test_returned_delivery_that_is_rejected_fails_its_record(cluster, orders, results, kind, pack):
    with Producer(cluster.bootstrap) as producer:
        assert dead_letters(cluster, orders, kind(lambda record: pack(producer.send(results.name, record.value)))) == [TOO_LARGE]
    assert values(results) == ["tea"]


def test_blocking_consumer_waits_for_a_returned_delivery(cluster, orders, results):
    dlq = cluster.create_topic()
    with Producer(cluster.bootstrap) as producer, Consumer(cluster.bootstrap, group_id=dlq.name, auto_offset_reset="earliest") as consumer:
        consumer.subscribe(orders.name)
        consumer.process(lambda record: producer.send(results.name, record.value), retry=None, dead_letter=dlq.name, until_caught_up=True)
    assert values(dlq) == [TOO_LARGE]


@EACH_KIND
def test_send_writes_the_records_of_successful_calls_and_a_rejection_fails_its_call(cluster, orders, results, kind):
    contexts = []

    def handle(record):
        send(results.name, [record.value.decode()], headers={"source": "orders"})
        contexts.append(copy_context())
        if len(contexts) == 1:
            raise ValueError

    assert dead_letters(cluster, orders, kind(handle), value_serializer=json.dumps, order="partition") == [TOO_LARGE]
    assert values(results) == ['["tea"]']
    with pytest.raises(Misuse, match="while a worker's handler runs"):
        contexts[1].run(send, results.name, "too late")


def test_returned_coroutine_runs_in_the_loop_of_the_lifespan_and_is_retried_after_its_timeout(cluster, orders):
    loops = []

    @asynccontextmanager
    async def lifespan():
        loops.append(asyncio.get_running_loop())
        yield

    async def handle(record, seen):
        seen.append(asyncio.get_running_loop())
        if len(seen) == 2:
            await asyncio.Event().wait()

    orders.send("tea")
    assert dead_letters(cluster, orders, lambda record: handle(record, loops), lifespan=lifespan, timeout_s=0.2) == []
    assert loops == [loops[0]] * 3


def test_consumer_settings_do_not_conflict_with_the_defaults_of_the_producer(cluster, orders):
    assert dead_letters(cluster, orders, print, settings={"request.timeout.ms": 305_000}) == []


def test_outputs_must_be_acknowledged(cluster, orders):
    with pytest.raises(SettingError, match="acks=0"):
        dead_letters(cluster, orders, print, producer_settings={"acks": 0})
