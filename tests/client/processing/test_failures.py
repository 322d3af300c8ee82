"""Retries, timeouts and dead letters of `Consumer.process`."""

import asyncio
import json
import random
from collections import Counter

import pytest

from odradek.base.dependency_errors import DependencyUnavailable
from odradek.client import BrokerError, Header, Misuse, ProcessingFailed, Producer, Retry
from odradek.connect.core.letters import letter_of
from tests.client.consumer.groups import run
from tests.client.processing.orders import Calls, Orders, started
from tests.support.polling import until

QUICK = Retry(attempts=3, backoff_s=0.001, final=KeyError)


async def process_all(orders, handler, consumer_options=None, **options):
    async with orders.consumer({"auto.commit.interval.ms": 10}, **consumer_options or {}) as consumer:
        processing = await started(consumer, orders.name, handler, **{"retry": QUICK, "dead_letter": orders.dead} | options)
        await until(orders.committed, accept=lambda found: processing.done() or (found and found.offset == len(orders.values)))
        consumer.stop()
        await processing


async def dead_letters(orders):
    async with orders.consumer({"group.id": orders.dead}) as consumer:
        await consumer.subscribe(orders.dead)
        return await consumer.get_many()


def test_dead_letter_has_the_original_record_its_position_and_the_error(node):
    orders = Orders(node, [])
    orders.write("ffdk", headers=[("trace", b"\xff"), ("empty", None)], timestamp_ms=1_000)
    attempts = Counter()

    async def handle(record):
        attempts[record.value] += 1
        if record.value == "D0" or (record.value == "F0" and attempts["F0"] < 3):
            raise ConnectionError("der Dienst ist überlastet")
        if record.value == "K0":
            raise KeyError("sku")

    run(process_all(orders, handle, {"value_deserializer": lambda data: data.decode().upper()}, order="partition"))
    records = run(dead_letters(orders))
    letters = [letter_of(record, []) for record in records]
    assert attempts == {"F0": 3, "F1": 1, "D0": 3, "K0": 1}
    assert [(it.key, it.value, it.origin_topic, it.origin_partition, it.origin_offset, it.reason) for it in letters] == [
        (b"d", b"d0", orders.name, 0, 2, "ConnectionError: der Dienst ist überlastet"),
        (b"k", b"k0", orders.name, 0, 3, "KeyError: 'sku'"),
    ]
    assert letters[0].headers == (Header("trace", b"\xff"), Header("empty", None))
    details = dict(records[0].headers)
    assert (details["__connect.errors.timestamp"], details["__connect.errors.attempts"]) == (b"1000", b"3")
    assert b"in handle" in details["__connect.errors.exception.stacktrace"]
    assert records[0].timestamp_ms > 1_000


def test_record_that_cannot_be_deserialized_is_a_dead_letter_but_an_unavailable_registry_is_waited_for(node):
    orders = Orders(node, ["1", "x"])
    outage = [DependencyUnavailable("the registry is down")]
    handled = []

    def deserialize(data):
        if outage:
            raise outage.pop()
        return json.loads(data)

    run(process_all(orders, lambda record: handled.append(record.value), {"value_deserializer": deserialize}, retry=None))
    (letter,) = (letter_of(record, []) for record in run(dead_letters(orders)))
    assert (handled, letter.value, letter.stage) == ([10], b"x0", "VALUE_CONVERTER")


def test_final_error_without_a_dead_letter_topic_stops_after_the_running_handlers(node):
    orders = Orders(node, "sbbc")

    async def scenario():
        calls = Calls("s0")

        async def handle(record):
            await calls(record)
            if record.value == b"b0":
                calls.release()
                raise KeyError("sku")

        async with orders.consumer() as consumer:
            with pytest.raises(ProcessingFailed, match=r"offset 1 of .* KeyError: 'sku'.*dead_letter=") as failure:
                await (await started(consumer, orders.name, handle, concurrency=2, retry=QUICK))
        assert (failure.value.record.value, type(failure.value.__cause__), calls.finished) == (b"b0", KeyError, ["b0", "s0"])
        assert await orders.process_rest("c0") == ["b0", "b1", "c0"]

    run(scenario())


def test_record_is_not_committed_if_its_dead_letter_is_rejected(node):
    orders = Orders(node, "a")
    node.create_topic(orders.dead, settings={"max.message.bytes": "100"})
    with pytest.raises(ProcessingFailed, match="could not be written"):
        run(process_all(orders, lambda record: {}["sku"]))
    assert run(orders.committed()).offset == 0


def test_error_texts_are_shortened_if_the_dead_letter_is_too_large(node):
    orders = Orders(node, [])

    async def scenario():
        async with Producer(node.bootstrap) as producer:
            await producer.send(orders.name, random.Random(0).randbytes(1_046_000))
        orders.values.append("large")
        await process_all(orders, lambda record: {}[random.Random(0).randbytes(50_000).hex()])
        return await dead_letters(orders)

    assert [len(record.value) for record in run(scenario())] == [1_046_000]


def test_record_that_fits_only_compressed_can_be_a_dead_letter(node):
    orders = Orders(node, [])

    async def scenario():
        async with Producer(node.bootstrap, {"max.request.size": 4 << 20}, compression_type="gzip") as producer:
            await producer.send(orders.name, bytes(2_000_000))
        orders.values.append("large")
        await process_all(orders, lambda record: {}["sku"])
        return await dead_letters(orders)

    assert [len(record.value) for record in run(scenario())] == [2_000_000]


def test_invalid_dead_letter_topic_fails_before_any_record(node):
    orders = Orders(node, "a")
    with pytest.raises(BrokerError, match="dead-letter topic 'not a name'"):
        run(process_all(orders, pytest.fail, dead_letter="not a name"))


async def hang(record):
    await asyncio.sleep(600)


async def suppress_timeout(record):
    try:
        await asyncio.sleep(600)
    except asyncio.CancelledError:
        return


async def await_cancelled(record):
    future = asyncio.get_running_loop().create_future()
    future.cancel()
    await future


async def fail_in_task_group(record):
    async def fail():
        raise OSError

    async with asyncio.TaskGroup() as group:
        group.create_task(fail())


@pytest.mark.parametrize(
    ("handler", "reason"),
    [
        (hang, "TimeoutError: the handler did not finish within 0.2 s"),
        (suppress_timeout, "TimeoutError: the handler did not finish within 0.2 s"),
        (await_cancelled, "RuntimeError: the handler awaited something that was cancelled"),
        (fail_in_task_group, "ExceptionGroup: unhandled errors in a TaskGroup (1 sub-exception)"),
    ],
    ids=lambda value: getattr(value, "__name__", ""),
)
def test_timeouts_and_cancellations_inside_a_handler_are_failures(node, handler, reason):
    orders = Orders(node, "aa")
    run(process_all(orders, handler, timeout_s=0.2, retry=None))
    assert [letter_of(record, []).reason for record in run(dead_letters(orders))] == [reason] * 2


class Abort(BaseException):
    pass


def abort(record):
    raise Abort


def iter_values():
    yield 1


@pytest.mark.parametrize(("handler", "error"), [(lambda record: iter_values(), Misuse), (abort, Abort)])
def test_handler_that_did_not_do_its_work_stops_processing(node, handler, error):
    orders = Orders(node, "a")
    with pytest.raises(error):
        run(process_all(orders, handler))
    assert run(orders.committed()).offset == 0
