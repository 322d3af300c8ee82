"""The options of `Consumer.process` for production against a node: outages, batches, hung handlers, statistics and `until_caught_up`."""

import asyncio
import json
import subprocess
import sys
import threading
from collections import Counter
from contextlib import suppress

import pytest

from odradek.client import Admin, Misuse, Producer, Retry, RetryAfter, TopicPartition, blocking
from odradek.client.processing import hung_handlers, log_ends
from odradek.client.processing.workers import Workers
from odradek.client.serialization import check_may_wait
from odradek.testing import Kafka
from tests.client.consumer.groups import BOTH_PROTOCOLS, run
from tests.client.processing.orders import Calls, Orders, started
from tests.support.polling import TIMEOUT_S, until, wait_until

BOTH_CONSUMERS = pytest.mark.parametrize("kind", ["asyncio", "threads"])
QUICK = Retry(attempts=2, backoff_s=0.001)


def catch_up(kind, orders, handle, consumer_options=None, **options):
    """`handle` takes the consumer and the handler's argument."""
    options = {"retry": QUICK, "dead_letter": orders.dead, "until_caught_up": True} | options
    if kind == "threads":
        with orders.consumer(kind=blocking.Consumer, **consumer_options or {}) as consumer:
            consumer.subscribe(orders.name)
            consumer.process(lambda argument: handle(consumer, argument), **options)
        return

    async def scenario():
        async with orders.consumer(**consumer_options or {}) as consumer:
            await consumer.subscribe(orders.name)
            await consumer.process(lambda argument: handle(consumer, argument), **options)

    run(scenario())


def dead_values(orders):
    return sorted(record.value for record in orders.node.topic(orders.dead).records())


@BOTH_CONSUMERS
def test_outage_is_logged_and_causes_no_dead_letter(node, kind, caplog):
    orders = Orders(node, [f"{number}-" for number in range(40)])
    handled, paused = [], []

    def handle(consumer, record):
        if "processing is paused for an outage" not in caplog.text:
            raise ConnectionRefusedError("the service is down")
        paused.append(consumer.processing_statistics().is_paused_for_outage)
        handled.append(record.value.decode())

    catch_up(kind, orders, handle, concurrency=4, pause_on_outage=True)
    assert (sorted(handled), dead_values(orders), paused[0], paused[-1]) == (sorted(orders.values), [], True, False)
    assert "ConnectionRefusedError: the service is down" in caplog.text


def test_threads_that_time_out_in_an_outage_are_retried_when_they_return(node):
    orders = Orders(node, "abc")
    attempts = Counter()

    def handle(consumer, record):
        attempts[record.value] += 1
        if attempts[record.value] == 1:
            running = consumer._consumer._run.workers.running
            wait_until(lambda: any(call.is_timed_out and call.job.record.value == record.value for call in list(running)))
            if record.key != b"c":
                raise ConnectionResetError

    catch_up("threads", orders, handle, concurrency=3, timeout_s=0.05, pause_on_outage=True)
    assert (attempts, dead_values(orders)) == ({b"a0": 2, b"b0": 2, b"c0": 1}, [])


def test_stop_during_an_outage_leaves_all_records_to_the_next_member(node):
    orders = Orders(node, [f"{number}-" for number in range(20)])

    def refuse(record):
        raise ConnectionRefusedError

    async def scenario():
        async with orders.consumer() as consumer:
            processing = await started(consumer, orders.name, refuse, retry=None, pause_on_outage=True)
            await until(consumer.processing_statistics, accept=lambda found: found and found.is_paused_for_outage)
            consumer.stop()
            await processing
        assert await orders.process_rest(orders.values[-1]) == orders.values

    run(scenario())


@BOTH_CONSUMERS
def test_batches_isolate_failing_and_unreadable_records(node, kind):
    orders = Orders(node, ["1", "2", "x", "1", "3", "2", "1", "y", "3"])
    written = []

    def handle(consumer, records):
        values = [record.value for record in records]
        if 11 in values:
            raise RuntimeError("the table rejects 11")
        written.append(values)

    catch_up(kind, orders, handle, {"value_deserializer": json.loads}, batch_size=5, batch_wait_s=0, pause_on_outage=True)
    assert dead_values(orders) == [b"11", b"x0", b"y0"]
    values = [value for batch in written for value in batch]
    assert sorted(values, key=lambda value: value // 10) == [10, 12, 20, 21, 30, 31]
    assert max(map(len, written)) > 1


@BOTH_CONSUMERS
def test_retry_after_and_the_rate_delay_calls_and_use_no_attempt(node, kind):
    orders = Orders(node, "abcdef")
    calls = []

    def handle(consumer, record):
        (call,) = (consumer._consumer if kind == "threads" else consumer)._run.workers.running
        calls.append((record.offset, call.started_s))
        if len(calls) == 1:
            raise RetryAfter("0.2")

    catch_up(kind, orders, handle, retry=None, rate=50)
    offsets, starts_s = zip(*calls, strict=True)
    assert (offsets, dead_values(orders)) == ((0, 0, 1, 2, 3, 4, 5), [])
    assert starts_s[1] - starts_s[0] >= 0.2
    assert starts_s[6] - starts_s[1] >= 0.089


async def wait_for_payment_service():
    await asyncio.Event().wait()


def test_hung_coroutine_is_named_with_the_defaults(node, caplog, monkeypatch):
    monkeypatch.setattr(hung_handlers, "HUNG_AGE_S", 0.2)
    orders = Orders(node, "ab")

    async def charge(record):
        if record.offset == 1:
            await wait_for_payment_service()

    async def scenario():
        async with orders.consumer() as consumer:
            processing = await started(consumer, orders.name, charge)
            await until(lambda: "a handler has not returned" in caplog.text)
            processing.cancel()
            await asyncio.wait([processing])

    run(scenario())
    (message,) = (message for message in caplog.messages if "has not returned" in message)
    assert f"offset 1 of {orders.first} has run for" in message
    assert "called by wait_for_payment_service (" in message
    assert message.rpartition("called by ")[2].startswith("charge (")


@pytest.mark.parametrize(("kind", "message"), [("asyncio", "is blocking the event loop"), ("threads", "has not returned")])
def test_hung_function_is_named_with_its_stack(node, caplog, monkeypatch, kind, message):
    monkeypatch.setattr(hung_handlers, "HUNG_AGE_S", 0.2)
    orders = Orders(node, "a")

    def charge(consumer, record):
        wait_until(lambda: message in caplog.text)

    catch_up(kind, orders, charge)
    assert f"offset 0 of {orders.first} has run for" in caplog.text
    assert "called by charge (" in caplog.text


def test_stop_timeout_abandons_a_coroutine_that_ignores_cancellation(node, caplog):
    orders = Orders(node, "ab")

    async def scenario():
        may_return = asyncio.Event()

        async def handle(record):
            while record.key == b"a" and not may_return.is_set():
                with suppress(asyncio.CancelledError):
                    await may_return.wait()

        async with orders.consumer() as consumer:
            processing = await started(consumer, orders.name, handle, concurrency=2, stop_timeout_s=0.3)
            await until(consumer.processing_statistics, accept=lambda found: found and found.succeeded == 1)
            await consumer.commit()
            consumer.stop()
            await processing
            may_return.set()
        await asyncio.to_thread(orders.write, "c")
        assert await orders.process_rest("c0") == ["a0", "c0"]

    run(scenario())
    assert f"offset 0 of {orders.first} has run for" in caplog.text or "stop_timeout_s has passed" in caplog.text


def test_stop_timeout_covers_a_commit_that_cannot_complete(node, caplog):
    orders = Orders(node, "a")

    async def scenario():
        async with orders.consumer(enable_auto_commit=False) as consumer:
            calls = Calls()
            processing = await started(consumer, orders.name, calls, stop_timeout_s=0.2)
            await until(lambda: calls.finished)
            with node.faults.fail("OffsetCommit", "COORDINATOR_LOAD_IN_PROGRESS"):
                consumer.stop()
                await processing

    run(scenario())
    assert "stop_timeout_s has passed" in caplog.text


def test_program_exits_although_a_thread_hangs(node):
    orders = Orders(node, "a")
    program = f"""
import threading
from odradek.client.blocking import Consumer

def hang(record):
    consumer.stop()
    threading.Event().wait()

with Consumer({node.bootstrap!r}, {orders.settings!r}) as consumer:
    consumer.subscribe({orders.name!r})
    consumer.process(hang, stop_timeout_s=0.3)
"""
    ended = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=TIMEOUT_S, check=True)
    assert "process is ending before its handlers" in ended.stderr
    assert "called by hang (" in ended.stderr


def test_figures_count_finished_records_and_the_lag_grows_while_a_partition_is_full(node, monkeypatch):
    monkeypatch.setattr(log_ends, "REFRESH_INTERVAL_S", 0.05)
    orders = Orders(node, "bxa" + "a" * 20)

    async def scenario():
        calls = Calls("a0")

        async def handle(record):
            if record.key == b"x":
                raise KeyError
            await calls(record)

        async with orders.consumer() as consumer:
            assert consumer.processing_statistics() is None
            processing = await started(consumer, orders.name, handle, retry=None, dead_letter=orders.dead, buffer_records=12)
            await until(lambda: "a0" in calls.started and consumer.paused() and consumer.statistics().queued_bytes)
            await asyncio.to_thread(orders.write, "cccc")
            await until(lambda: consumer.lag() == {orders.first: 25})

            # The loop is blocked while the other thread reads.
            found = []
            reader = threading.Thread(target=lambda: found.append(consumer.processing_statistics()))
            reader.start()
            reader.join()
            (now,) = found
            assert (now.succeeded, now.dead_letters, now.calls, now.failed_attempts, now.running) == (1, 1, 2, 1, 1)
            assert (now.lag, now.has_joined, now.is_paused_for_outage) == ({orders.first: 25}, True, False)
            assert min(now.buffered, now.oldest_running_s, now.handler_seconds) > 0
            assert (consumer.statistics().records, consumer.statistics().lag) == (2, {orders.first: 25})
            assert (consumer.positions(), await consumer.position(orders.first)) == ({orders.first: 2}, 2)
            calls.release()
            await until(lambda: consumer.lag() == {orders.first: 0})
            consumer.stop()
            await processing
            assert (consumer.statistics().records, consumer.processing_statistics()) == (27, None)

    run(scenario())


@BOTH_PROTOCOLS
def test_until_caught_up_passes_markers_and_empty_partitions_and_commits(node, protocol):
    orders = Orders(node, [], partitions=3, protocol=protocol)

    async def scenario():
        async with Producer(node.bootstrap, {"transactional.id": orders.name}) as producer:
            async with producer.transaction():
                producer.send(orders.name, "committed", partition=0)
            with suppress(KeyError):
                async with producer.transaction():
                    await producer.send(orders.name, "aborted", partition=0)
                    await producer.send(orders.name, "aborted", partition=1)
                    raise KeyError
        async with Admin(node.bootstrap) as admin:
            names = [TopicPartition(orders.name, index) for index in range(3)]
            async with orders.consumer(isolation_level="read_committed") as reader:
                await until(lambda: reader.offsets_at(2**50, names), accept=lambda ends: [ends[name] for name in names] == [4, 2, 0])
            for expected in (["committed"], []):
                calls = Calls()
                async with orders.consumer(isolation_level="read_committed", enable_auto_commit=False) as consumer:
                    await consumer.subscribe(orders.name)
                    await consumer.process(calls, until_caught_up=True)
                    commits = (await admin.committed_offsets([orders.name])).single()
                assert (calls.finished, [commits[name].offset for name in names]) == (expected, [4, 2, 0])

    run(scenario())


def test_until_caught_up_passes_the_gaps_of_a_compacted_topic():
    settings = {"log.cleaner.backoff.ms": "20", "group.initial.rebalance.delay.ms": "0", "offsets.topic.num.partitions": "1"}
    settings |= {"log.cleanup.policy": "compact", "log.roll.ms": "1", "log.cleaner.min.cleanable.ratio": "0"}
    with Kafka(settings) as kafka:
        orders = Orders(kafka, "aaab")

        def is_compacted():
            orders.write("b")
            return kafka.topic(orders.name).records()[0].offset == 2

        wait_until(is_compacted)
        handled = []
        catch_up("asyncio", orders, lambda consumer, record: handled.append(record.value.decode()), dead_letter=None)
        assert (handled[0], handled[-1], run(orders.committed()).offset) == ("a2", orders.values[-1], len(orders.values))


@BOTH_CONSUMERS
def test_wait_for_a_schema_registry_does_not_count_towards_the_timeout(node, kind, monkeypatch):
    orders = Orders(node, "a")
    timed_out, handled = [], []
    expire_calls = Workers._expire_calls

    def expire_and_record(workers):
        expire_calls(workers)
        timed_out.extend(call.is_timed_out for call in workers.running if call.is_deserializing)

    def deserialize(data):
        check_may_wait()
        wait_until(lambda: timed_out)
        return data.decode()

    monkeypatch.setattr(Workers, "_expire_calls", expire_and_record)
    catch_up(kind, orders, lambda consumer, record: handled.append(record.value), {"value_deserializer": deserialize}, timeout_s=0.1)
    assert (handled, set(timed_out)) == (["a0"], {False})


def test_until_caught_up_returns_although_records_keep_arriving(node):
    orders = Orders(node, "aaa")

    async def scenario():
        async with orders.consumer() as consumer, Producer(node.bootstrap) as producer:
            await consumer.subscribe(orders.name)
            await consumer.process(lambda record: producer.send(orders.name, "more", key="a"), until_caught_up=True)
        assert (await orders.committed()).offset >= 3

    run(scenario())


@BOTH_PROTOCOLS
def test_until_caught_up_returns_without_partitions(node, protocol):
    orders = Orders(node, "a", protocol=protocol)

    async def scenario():
        settings = {"partition.assignment.strategy": "cooperative-sticky"} if protocol == "classic" else {}
        owned, idle = Calls("a0"), Calls()
        async with orders.consumer(settings) as owner, orders.consumer(settings) as spare:
            owning = await started(owner, orders.name, owned)
            await until(lambda: owned.started)
            await spare.subscribe(orders.name)
            await spare.process(idle, until_caught_up=True)
            assert (idle.started, spare.assignment) == ([], frozenset())
            owned.release()
        await owning

    run(scenario())


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"rate": 0}, "rate must be"),
        ({"batch_size": 0}, "batch_size must be"),
        ({"batch_size": 10_000}, "four times batch_size"),
        ({"batch_size": 5, "batch_wait_s": -1}, "batch_wait_s must be"),
        ({"batch_wait_s": 1}, "without batch_size"),
        ({"stop_timeout_s": "5"}, "stop_timeout_s must be"),
        ({"pause_on_outage": "no"}, "True or False"),
        ({"outage_limit_s": 60}, "without pause_on_outage"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_invalid_options_are_rejected(options, message):
    with pytest.raises(Misuse, match=message):
        blocking.Consumer("127.0.0.1:9092").process(print, **options)
