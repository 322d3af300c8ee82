"""`ShareConsumer` and the commands built on it, against Odradek."""

import asyncio
import pickle

import pytest

from odradek.base.errors import Misuse, SettingError
from odradek.cli.main import main
from odradek.client import AcknowledgementFailed, BrokerError, ConsumerClosed, NewTopic, ShareConsumer, TopicPartition, blocking
from odradek.testing import Kafka, KafkaCluster
from tests.client.share.queue_scenarios import BROKER_SETTINGS, PATIENCE_S, SCENARIOS, SHORT_LOCKS, Queue, run, take
from tests.support.backups import back_up, copy_back
from tests.support.node_in_process import NodeInProcess
from tests.support.polling import wait_until
from tests.support.ticking_clock import TickingClock


@pytest.fixture(scope="module")
def kafka():
    with Kafka(BROKER_SETTINGS) as started:
        yield started


@pytest.fixture(scope="module")
def clock():
    with TickingClock() as running:
        yield running


@pytest.fixture(scope="module")
def ticking_bootstrap(clock):
    """A node for the tests with short locks."""
    topics = ("share.coordinator.state.topic", "transaction.state.log")
    one_replica = {f"{topic}.{name}": "1" for topic in topics for name in ("replication.factor", "min.isr")}
    with NodeInProcess(BROKER_SETTINGS | one_replica, clock=clock) as node:
        yield f"127.0.0.1:{node.port}"


@pytest.mark.parametrize("scenario", SCENARIOS, ids=lambda scenario: scenario.__name__)
def test_guarantee(ticking_bootstrap, clock, scenario):
    clock.run(scenario(Queue(ticking_bootstrap, scenario.__name__)))


def test_lost_acknowledgement_is_reported_and_the_records_return(kafka):
    async def lost_acknowledgement(queue):
        await queue.fill(2)
        consumer = await queue.consumer()
        first, second = await take(consumer, 2)
        for record in (first, second):
            with kafka.faults.lose_request("ShareAcknowledge", times=1), pytest.raises(AcknowledgementFailed):  # noqa: PT012
                consumer.acknowledge(record)
                await consumer.commit()
        assert [record.value for record in await take(consumer, 2)] == [b"0", b"1"]
        await consumer.close()

    run(lost_acknowledgement, kafka.bootstrap)


def test_polls_without_a_timeout_receive_records_and_a_fenced_member_rejoins(kafka):
    async def zero_timeout(queue):
        await queue.fill(1)
        consumer = await queue.consumer()
        while not (records := await consumer.poll(timeout_s=0)):
            await asyncio.sleep(0.01)
        with kafka.faults.fail("ShareGroupHeartbeat", "FENCED_MEMBER_EPOCH", times=1) as fault:
            while not fault.hits:
                await asyncio.sleep(0.01)
        with pytest.raises(Misuse, match="not returned by this consumer"):
            consumer.acknowledge(pickle.loads(pickle.dumps(records[0])))
        consumer.acknowledge(records[0])
        await consumer.commit()
        waiting = asyncio.create_task(consumer.poll())
        await asyncio.sleep(0.01)
        await consumer.close()
        with pytest.raises(ConsumerClosed):
            await waiting

    run(zero_timeout, kafka.bootstrap)


def test_waiting_poll_is_served_after_another_poll_takes_the_buffer(kafka):
    async def two_polls(queue):
        await queue.fill(1)
        consumer = await queue.consumer()
        polls = [asyncio.create_task(consumer.poll(1)) for _ in range(2)]
        await asyncio.wait(polls, return_when=asyncio.FIRST_COMPLETED)
        await asyncio.to_thread(kafka.topic(queue.name).send, "1")
        assert sorted(records[0].offset for records in await asyncio.gather(*polls)) == [0, 1]
        await consumer.close()

    run(two_polls, kafka.bootstrap)


@pytest.mark.parametrize("method", ["process", "poll"])
def test_buffered_records_keep_their_locks_during_slow_work_on_others(ticking_bootstrap, clock, method):
    async def slow_work():
        queue = Queue(ticking_bootstrap, f"slow-{method}")
        await queue.fill(8, SHORT_LOCKS)
        # Like a fetch from several brokers, this mode acquires more records than the consumer needs.
        queue.settings |= {"share.acquire.mode": "batch_optimized", "max.poll.interval.ms": 1_000}
        consumer, counts = await queue.consumer(), []

        async def handle(record):
            counts.append(record.delivery_count)
            await asyncio.sleep(0.5)
            if len(counts) == 8:
                consumer.stop()

        if method == "process":
            await consumer.process(handle)
        while len(counts) < 8:
            (record,) = await consumer.poll(1)
            await handle(record)
            consumer.acknowledge(record)
        await consumer.close()
        return counts

    assert clock.run(slow_work()) == [1] * 8


def test_denied_group_ends_processing(kafka):
    async def denied(queue):
        with kafka.faults.fail("ShareGroupHeartbeat", "GROUP_AUTHORIZATION_FAILED"):
            consumer = await queue.consumer()
            with pytest.raises(BrokerError, match="GROUP_AUTHORIZATION_FAILED"):
                await consumer.process(print)
            await consumer.close()

    run(denied, kafka.bootstrap)


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({}, "group.id is missing"),
        ({"group.id": "g", "auto.offset.reset": "earliest"}, "group config share.auto.offset.reset"),
        ({"group.id": "g", "share.acknowledgement.mode": "implicit"}, "never accepts"),
    ],
)
def test_settings_that_cannot_apply_are_rejected(settings, message):
    with pytest.raises(SettingError, match=message):
        ShareConsumer("127.0.0.1:9092", settings)


def test_workers_finish_every_record_while_a_broker_stops():
    async def work(cluster):
        queue = Queue(cluster.bootstrap, "jobs", NewTopic(partition_count=3))
        await queue.fill(0)
        topic = cluster.topic("jobs")
        for number in range(60):
            await asyncio.to_thread(topic.send, str(number), key=str(number))
        consumers, done, stopping = [await queue.consumer() for _ in range(2)], set(), []

        async def handle(record):
            await asyncio.sleep(0.05)
            done.add(int(record.value))
            if len(done) == 10 and not stopping:
                stopping.append(asyncio.create_task(asyncio.to_thread(cluster.nodes[2].stop)))
            if len(done) == 60:
                for consumer in consumers:
                    consumer.stop()

        await asyncio.gather(*(consumer.process(handle, concurrency=2) for consumer in consumers))
        await asyncio.gather(*stopping, *(consumer.close() for consumer in consumers))

    with KafkaCluster(3, BROKER_SETTINGS) as cluster:
        asyncio.run(asyncio.wait_for(work(cluster), PATIENCE_S))


def test_console_share_consumer_releases_rejects_and_accepts(kafka, capfd):
    queue = Queue(kafka.bootstrap, "console")
    asyncio.run(queue.fill(3, {"share.redelivery.backoff.ms": "0"}))
    command = ["kafka-console-share-consumer", "--bootstrap-server", kafka.bootstrap, "--topic", "console", "--group", "console"]
    for option in (["--release"], ["--reject"], []):
        assert main([*command, "--max-messages", "1", "--formatter-property", "print.delivery=true", *option]) == 0

    assert capfd.readouterr().out == "Delivery:1\t0\nDelivery:2\t0\nDelivery:1\t1\n"
    assert asyncio.run(queue.rest()) == [2]


def test_consume_rejects_a_filter_that_would_discard_jobs(capfd):
    assert main(["consume", "jobs", "--share", "workers", "--grep", "x"]) == 2
    assert "consumed unseen" in capfd.readouterr().err


def test_consumer_continues_after_the_cluster_is_restored_from_a_backup():
    def receive(value):
        topic.send(value)
        for record in wait_until(lambda: consumer.poll(timeout_s=1), accept=lambda records: value in [one.value for one in records]):
            consumer.acknowledge(record)
        consumer.commit()

    with Kafka(BROKER_SETTINGS) as node, blocking.ShareConsumer(node.bootstrap, group_id="jobs") as consumer:
        topic = node.create_topic()
        with blocking.Admin(node.bootstrap) as admin:
            admin.share_groups.set_starts("jobs", {TopicPartition(topic.name, 0): 0})
        consumer.subscribe(topic.name)
        receive(b"before the backup")
        backup = back_up(node)
        # A restart raises the leader epoch above the one that the restored node will have.
        back_up(node)
        receive(b"lost by the restore")
        copy_back(node, backup)
        receive(b"after the restore")
