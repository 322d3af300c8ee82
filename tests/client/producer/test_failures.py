"""A failure that the program has not retrieved is raised by `flush` or `close`, or fails the process at its exit."""

import asyncio
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor, wait

import pytest

from odradek import client
from odradek.client import BrokerError, ClientError, DeliveryFailed
from odradek.client.blocking import Producer
from odradek.client.producer import failures
from odradek.client.producer.delivery import Delivery
from odradek.testing import Kafka


@pytest.fixture(scope="module")
def broker():
    with Kafka() as kafka:
        yield kafka


@pytest.fixture
def customers(broker):
    """A compacted topic rejects records without a key."""
    return broker.create_topic(settings={"cleanup.policy": "compact"})


def test_flush_raises_each_failure_once_and_the_producer_remains_usable(broker, customers):
    with Producer(broker.bootstrap) as producer:
        futures = [producer.send(customers, str(number)) for number in range(100)]
        assert isinstance(futures[0].exception(), BrokerError)
        with pytest.raises(DeliveryFailed, match=f"99 for topic {customers}") as raised:
            producer.flush()
        producer.send(customers, "tea", key="anna")
        producer.flush()
    assert (raised.value.count, raised.value.topic, raised.value.error.name) == (99, customers, "INVALID_RECORD")
    assert [record.value for record in customers.records()] == [b"tea"]


def test_failure_that_was_logged_can_still_be_retrieved_or_raised(broker, customers, caplog):
    async def program():
        async with client.Producer(broker.bootstrap) as producer:
            deliveries = [producer.send(customers, value) for value in "abc"]
            while "records were not delivered: 3" not in caplog.text:
                await asyncio.sleep(0.05)
            assert deliveries[0].error is not None

    with pytest.raises(DeliveryFailed, match="delivered: 2 for"):
        asyncio.run(program())


def test_waiting_task_and_callback_retrieve_their_errors_before_a_flush_raises_them(broker, customers):
    async def program():
        async with client.Producer(broker.bootstrap) as producer:
            delivery = producer.send(customers, "no key")
            return await asyncio.gather(producer.flush(), delivery, return_exceptions=True)

    flushed, awaited = asyncio.run(program())
    assert (flushed, type(awaited)) == (None, BrokerError)
    errors = []
    with Producer(broker.bootstrap) as producer:
        producer.send(customers, "no key").add_done_callback(lambda future: errors.append(future.exception()))
        producer.flush()
    assert [type(error) for error in errors] == [BrokerError]


def test_callback_that_ignores_the_outcome_does_not_hide_a_failure(broker, customers):
    with pytest.raises(DeliveryFailed), Producer(broker.bootstrap) as producer:
        producer.send(customers, "no key").add_done_callback(lambda future: None)


@pytest.mark.parametrize("has_flushed_before", [True, False])
def test_flush_raises_the_failure_of_its_thread_although_another_thread_has_flushed_first(broker, customers, has_flushed_before):
    with Producer(broker.bootstrap) as producer, ThreadPoolExecutor(1) as other, ThreadPoolExecutor(1) as bystander:
        if has_flushed_before:
            producer.flush()
            bystander.submit(producer.flush).result()
        wait([other.submit(producer.send, customers, "no key").result()])
        with pytest.raises(DeliveryFailed):
            producer.flush()
        assert isinstance(other.submit(producer.flush).exception(), DeliveryFailed)
        assert other.submit(producer.flush).exception() is None
        assert bystander.submit(producer.flush).exception() is None
        producer.flush()


def test_every_task_that_sends_and_flushes_learns_of_the_failure(broker, customers):
    async def request(producer):
        producer.send(customers, "no key")
        await producer.flush()

    async def program():
        async with client.Producer(broker.bootstrap) as producer:
            return await asyncio.gather(*(request(producer) for _ in range(20)), return_exceptions=True)

    assert [type(error) for error in asyncio.run(program())] == [DeliveryFailed] * 20


def test_exception_in_flight_is_not_replaced_but_gets_a_note(broker, customers):
    def with_block():
        with Producer(broker.bootstrap) as producer:
            producer.send(customers, "no key")
            raise ZeroDivisionError

    def finally_clause():
        producer = Producer(broker.bootstrap).start()
        try:
            producer.send(customers, "no key")
            raise ZeroDivisionError
        finally:
            producer.close()

    for program in (with_block, finally_clause):
        with pytest.raises(ZeroDivisionError) as raised:
            program()
        (note,) = raised.value.__notes__
        assert note.startswith(f"records were not delivered: 1 for topic {customers}")


def test_callback_for_failures_replaces_the_exception(broker, customers):
    received = []
    with Producer(
        broker.bootstrap, on_failure=lambda failure: received.append((failure.count, threading.current_thread().name))
    ) as producer:
        producer.send(customers, "no key")
        producer.flush()
    assert received == [(1, "odradek client")]


def test_failures_with_ever_new_errors_keep_their_count_in_bounded_memory():
    async def program():
        unretrieved = failures.UnretrievedFailures(None)
        for number in range(10 * failures.TALLIES_MAX):
            delivery = Delivery(0, None)
            delivery.fail(ClientError(f"reason {number}"))
            unretrieved.add_record("orders", delivery)
        return len(unretrieved._tallies), unretrieved.take(unretrieved.serial).count

    assert asyncio.run(program()) == (failures.TALLIES_MAX, 10 * failures.TALLIES_MAX)


_ASYNCIO = """
async def main():
    global producer
    producer = await client.Producer(address).start()
    producer.send(topic, 'a', key=key)
"""
_EXCEPT_CLAUSE = """
producer = Producer(address).start()
try:
    producer.send(topic, 'a', key=key)
    1 / 0
except Exception:
    producer.close()
"""
_WORKER = """
import multiprocessing
def work():
    global producer
    producer = Producer(address).start()
    producer.send(topic, 'a', key=key)
child = multiprocessing.get_context("fork").Process(target=work)
child.start()
child.join()
sys.exit(child.exitcode)
"""
ENDINGS = {
    "not closed": ("producer = Producer(address).start()\nproducer.send(topic, 'a', key=key)", 120),
    "dropped": ("Producer(address).start().send(topic, 'a', key=key)", 120),
    "sys.exit in the block": ("with Producer(address) as producer:\n    producer.send(topic, 'a', key=key)\n    sys.exit()", 1),
    "not closed in a worker": (_WORKER, 120),
    "closed in an except clause": (_EXCEPT_CLAUSE, 120),
}


def run(broker, topic, program, key):
    prelude = "import asyncio, atexit, sys\nfrom odradek import client\nfrom odradek.client.blocking import Producer\n"
    prelude += (
        f"address, topic, key = {broker.bootstrap!r}, {topic.name!r}, {key!r}\natexit.register(print, 'the other hook', flush=True)\n"
    )
    return subprocess.run([sys.executable, "-c", prelude + program], capture_output=True, text=True)


@pytest.mark.parametrize("ending", ENDINGS)
def test_process_fails_only_if_it_has_lost_records(broker, customers, ending):
    program, status = ENDINGS[ending]
    rejected, accepted = run(broker, customers, program, None), run(broker, customers, program, "anna")
    assert (rejected.returncode, accepted.returncode) == (status, 0), rejected.stderr + accepted.stderr
    assert f"records were not delivered: 1 for topic {customers}" in rejected.stderr
    assert rejected.stdout == "the other hook\n"


@pytest.mark.parametrize("runner", ["asyncio.run", "asyncio.new_event_loop().run_until_complete"])
def test_process_fails_if_its_event_loop_ends_with_buffered_records(broker, customers, runner):
    ran = run(broker, customers, f"{_ASYNCIO}{runner}(main())", "anna")
    assert ran.returncode == 120
    assert "error: records were not delivered: 1" in ran.stderr
