"""The guarantees of the blocking producer, whose callers share the producer's state with its thread."""

import json
import random
import subprocess
import sys
import threading
from collections import Counter
from concurrent.futures import Future, ThreadPoolExecutor, wait

import pytest

from odradek.base.errors import Misuse
from odradek.client import BrokerError, ClientError, DeliveryFailed, NewTopic, OperationTimedOut, librdkafka_partitioner
from odradek.client.blocking import Admin, Producer
from odradek.testing import Kafka
from tests.sampling import random_seed
from tests.support.polling import TIMEOUT_S, wait_until


@pytest.fixture(scope="module")
def broker():
    with Kafka({"group.initial.rebalance.delay.ms": 0}) as kafka:
        yield kafka


@pytest.fixture
def orders(broker):
    yield broker.create_topic()
    broker.faults.clear()


def values(topic):
    return [record.value for record in topic.records()]


def run_program(text, broker, topic):
    program = "import os, sys\nfrom odradek.client.blocking import Producer\naddress, topic = sys.argv[1:]\n" + text
    return subprocess.run(
        [sys.executable, "-c", program, broker.bootstrap, topic.name], capture_output=True, text=True, timeout=60, check=True
    )


def test_send_serializes_in_the_calling_thread(broker, orders):
    threads = set()

    def serialize(topic, value):
        threads.add(threading.current_thread())
        return json.dumps(value).encode()

    with Producer(broker.bootstrap, value_serializer=serialize) as producer:
        row = {}
        for row["id"] in range(100):
            producer.send(orders.name, row)

    assert [json.loads(value)["id"] for value in values(orders)] == list(range(100))
    assert threads == {threading.current_thread()}


def test_threads_keep_their_order_within_a_small_buffer_through_lost_responses(broker, orders):
    seed = random_seed()
    print("seed", seed)

    def write(name):
        rng = random.Random(f"{seed}/{name}")
        futures = []
        for number in range(200):
            futures.append(producer.send(orders.name, f"{name} {number} " + "x" * rng.choice((10, 10, 500, 12_000)), key=name))
            assert producer.statistics().queued_bytes <= 20_100
            if rng.random() < 0.005:
                broker.faults.lose_response("Produce", times=1)
            elif rng.random() < 0.02:
                assert not wait(futures, timeout=30).not_done
        return futures

    with Producer(broker.bootstrap, {"buffer.memory": 20_000}) as producer, ThreadPoolExecutor(3) as threads:
        futures = dict(zip("abc", threads.map(write, "abc"), strict=True))

    written = [value.decode().split()[:2] for value in values(orders)]
    assert len(written) == 600
    for name in "abc":
        assert [int(number) for writer, number in written if writer == name] == list(range(200))
        assert [written[future.result(0).offset] for future in futures[name]] == [[name, str(number)] for number in range(200)]


def test_send_times_out_while_the_buffer_stays_full(broker, orders):
    producer = Producer(broker.bootstrap, {"buffer.memory": 1_000, "max.block.ms": 1_000}).start()
    # The short limit also applies to the first metadata request.
    wait_until(lambda: producer.send(orders.name, "first").exception(TIMEOUT_S) is None, "the first acknowledgement")
    broker.faults.fail("Produce", "NOT_ENOUGH_REPLICAS")
    accepted = producer.send(orders.name, bytes(600))
    with pytest.raises(OperationTimedOut, match=r"buffer\.memory"):
        producer.send(orders.name, bytes(600))
    with pytest.raises(DeliveryFailed):
        producer.close(timeout_s=0)

    assert isinstance(accepted.exception(0), ClientError)
    with pytest.raises(Misuse, match="not open"):
        producer.send(orders.name, "late")
    with pytest.raises(Misuse, match="closed"):
        producer.flush()


def test_oversized_record_fails_the_transaction_even_if_its_error_is_caught(broker, orders):
    with Producer(broker.bootstrap, {"transactional.id": orders.name}) as producer:
        producer.begin_transaction()
        producer.send(orders.name, "debit")
        with pytest.raises(Misuse):
            producer.send(orders.name, bytes(2_000_000))
        with pytest.raises(ClientError, match="was not sent"):
            producer.commit_transaction()
        producer.abort_transaction()

    assert values(orders) == []


def test_result_is_a_standard_future_whose_callbacks_can_send_but_not_wait(broker, orders):
    outcome = Future()

    def on_done(future):
        again = producer.send(orders.name, "from the callback")
        with pytest.raises(Misuse):
            again.result()
        with pytest.raises(Misuse):
            producer.flush()
        outcome.set_result(future.result().offset)

    with Producer(broker.bootstrap, {"linger.ms": 60_000}) as producer:
        future = producer.send(orders.name, "tea")
        assert isinstance(future, Future)
        assert not future.cancel()
        future.add_done_callback(on_done)
        producer.flush()
        assert future.done()
        assert outcome.result(TIMEOUT_S) == 0
        with broker.faults.fail("Produce", "INVALID_RECORD"):
            failed = producer.send(orders.name, "rejected")
            with pytest.raises(DeliveryFailed):
                producer.flush()
        assert isinstance(failed.exception(), BrokerError)


def test_ctrl_c_anywhere_in_send_leaves_the_batch_intact(broker, orders):
    """Raise KeyboardInterrupt in the first, second, ... Python call that `send` makes. Compiled code has fewer such points."""

    def interrupt(frame, event, argument):
        if next(calls) == target:
            raise KeyboardInterrupt

    with Producer(broker.bootstrap, {"linger.ms": 60_000, "batch.size": 500_000}) as producer:
        producer.partitions(orders.name)
        for target in range(40):
            producer.send(orders.name, f"kept {target}")
            calls, tracer = iter(range(1_000)), sys.gettrace()
            sys.settrace(interrupt)
            try:
                producer.send(orders.name, "x" * 600)
            except KeyboardInterrupt:
                pass
            finally:
                sys.settrace(tracer)

    assert [value for value in values(orders) if value != b"x" * 600] == [f"kept {target}".encode() for target in range(40)]


def test_forked_child_sends_only_its_own_records_and_both_processes_flush_at_exit(broker, orders):
    program = """
producer = Producer(address, linger_ms=60_000).start()
transactional = Producer(address, transactional_id=topic).start()
pending = producer.send(topic, "parent")
if os.fork() == 0:
    producer.send(topic, "child")
    for call in (transactional.begin_transaction, pending.result):
        try:
            call()
        except Exception as error:
            print(error)
    sys.exit(0)
os.wait()
"""
    assert run_program(program, broker, orders).stdout.count("before the process forked") == 2
    assert values(orders) == [b"child", b"parent"]


def test_exit_waits_for_a_dropped_producer(broker, orders):
    run_program('Producer(address).start().send(topic, "dropped")', broker, orders)
    assert values(orders) == [b"dropped"]


def test_librdkafka_partitioner_places_keys_like_confluent_kafka(broker):
    import confluent_kafka

    topic, keys = broker.create_topic(partitions=7), [f"clé {number}" for number in range(100)]
    theirs = confluent_kafka.Producer({"bootstrap.servers": broker.bootstrap})
    for key in keys:
        theirs.produce(topic.name, key=key)
    assert theirs.flush(60) == 0
    with Producer(broker.bootstrap, partitioner=librdkafka_partitioner) as producer:
        producer.send_many(topic.name, keys, keys=keys)

    assert list(Counter((record.key, record.partition) for record in topic.records()).values()) == [2] * len(keys)


def test_blocking_admin_has_the_methods_and_parts_of_the_asyncio_one(broker):
    with Admin(broker.bootstrap) as admin:
        created = admin.create_topics({"invoices": NewTopic(partition_count=3)})
        assert created.all()["invoices"].partition_count == 3
        assert admin.features.describe() is not None
        assert "list_groups" in dir(admin)
    with pytest.raises(Misuse, match="closed"):
        admin.list_groups()


@pytest.mark.parametrize("timestamp_ms", [-(1 << 64), 1 << 63])
def test_invalid_timestamp_is_rejected_without_harming_other_records(broker, orders, timestamp_ms):
    with Producer(broker.bootstrap) as producer:
        with pytest.raises(Misuse, match="timestamp"):
            producer.send(orders.name, "invalid", timestamp_ms=timestamp_ms)
        with pytest.raises(Misuse, match="timestamp"):
            producer.send_many(orders.name, ["invalid"], timestamps_ms=[timestamp_ms])
        producer.send(orders.name, "valid")

    assert values(orders) == [b"valid"]


def test_serializer_may_return_text_or_a_reused_buffer(broker, orders):
    buffer = bytearray(b"a" * 600)
    with Producer(broker.bootstrap, {"linger.ms": 60_000}, value_serializer=lambda topic, value: value) as producer:
        producer.send(orders.name, buffer)
        buffer[:] = b"b" * 600
        producer.send(orders.name, "c" * 600)

    assert values(orders) == [b"a" * 600, b"c" * 600]


def test_interceptor_does_not_hide_a_failure(broker, orders):
    class Counting:
        def on_send(self, topic, key, value):
            return key, value

        def on_acknowledgement(self, metadata, error):
            pass

    with pytest.raises(DeliveryFailed), Producer(broker.bootstrap, interceptors=[Counting()]) as producer:
        producer.send(orders.name, "lost", partition=-1)
