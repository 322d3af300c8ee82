"""A position never passes a record that the application has not received, with the asyncio consumer and the blocking one."""

import asyncio
import os
import threading
from contextlib import suppress
from itertools import islice
from queue import SimpleQueue

import pytest

from odradek.base.errors import Misuse
from odradek.client import BrokerError, ConsumerClosed, NewTopic, NoOffset, OffsetAndMetadata, Producer, TopicPartition, blocking
from tests.client.consumer.groups import BOTH_PROTOCOLS, Group, run
from tests.support.polling import TIMEOUT_S


@pytest.mark.parametrize(("how", "committed"), [("break", 4), ("raise", 3), ("cancel", 3)])
def test_leaving_a_loop_commits_only_processed_records(node, how, committed):
    group = Group(node, 400)

    async def read():
        async with group.consumer() as consumer:
            await consumer.subscribe(group.name)
            async for record in consumer:
                assert consumer.positions() == {group.first: record.offset + 1}
                if record.offset == 3 and how == "break":
                    break
                if record.offset == 3:
                    raise ValueError if how == "raise" else asyncio.CancelledError

    with suppress(ValueError, asyncio.CancelledError):
        run(read())

    assert run(group.committed()) == committed


@pytest.mark.parametrize("call", ["get_many", "get_values", "get_table"])
def test_batch_whose_processing_raised_is_not_committed_even_by_on_revoked(node, call):
    group = Group(node, 20)

    with suppress(ZeroDivisionError), group.consumer(kind=blocking.Consumer) as consumer:
        consumer.subscribe(group.name, on_revoked=lambda _: consumer.commit())
        consumer.get_many(5)
        assert len(getattr(consumer, call)()) > 0
        raise ZeroDivisionError

    assert run(group.committed()) == 5


def test_seek_and_pause_inside_a_loop_apply_to_the_next_record(node):
    group = Group(node, 10)

    async def scenario():
        async with group.consumer() as consumer:
            await consumer.assign([group.first])
            records = aiter(consumer)
            assert (await anext(records)).offset == 0
            consumer.seek(group.first, 7)
            assert (await anext(records)).offset == 7
            consumer.pause([group.first])
            assert (consumer.paused(), await consumer.get(timeout_s=0)) == ({group.first}, None)
            consumer.resume([group.first])
            assert await consumer.get_values() == [b"8", b"9"]

    run(scenario())


class InterruptedMailbox(SimpleQueue):
    """Ctrl-C arrives just after the event loop has finished the call."""

    def get(self):
        super().get()
        raise KeyboardInterrupt


@pytest.mark.parametrize("call", ["get", "get_many", "get_values"])
def test_ctrl_c_in_a_blocking_poll_loses_no_record(node, call):
    group = Group(node, 10)

    with group.consumer(kind=blocking.Consumer) as consumer:
        consumer.assign([group.first])
        consumer._bridge._new_mailbox = InterruptedMailbox
        with pytest.raises(KeyboardInterrupt):
            getattr(consumer, call)()
        consumer._bridge._new_mailbox = SimpleQueue

        assert consumer.positions() == {group.first: 0}
        assert consumer.get().offset == 0


def test_blocking_iteration_does_not_switch_threads_for_each_record(node):
    group = Group(node, 10, partitions=100)
    calls = []

    with group.consumer(kind=blocking.Consumer) as consumer:
        consumer.assign([TopicPartition(group.name, index) for index in range(100)])
        consumer._bridge._new_mailbox = lambda: calls.append(None) or SimpleQueue()
        assert len({(record.partition, record.offset) for record in islice(consumer, 1000)}) == 1000

    assert len(calls) < 100


def test_blocking_callbacks_run_in_the_polling_thread_and_can_seek_and_commit(node):
    group = Group(node, 10)
    threads = []

    def on_assigned(partitions):
        threads.append(threading.current_thread())
        consumer.seek(group.first, 5)
        with pytest.raises(Misuse, match="cannot poll"):
            consumer.get()

    with group.consumer({"enable.auto.commit": False}, blocking.Consumer) as consumer:
        consumer.subscribe(group.name, on_assigned=on_assigned, on_revoked=lambda _: consumer.commit())
        assert consumer.get().offset == 5

    assert (threads, run(group.committed())) == ([threading.current_thread()], 6)


def test_close_ends_a_blocking_loop_in_another_thread(node):
    group = Group(node, 1)
    consumer = group.consumer(kind=blocking.Consumer).start()
    consumer.subscribe(group.name)
    received = SimpleQueue()
    reader = threading.Thread(target=lambda: received.put([received.put(record) for record in consumer]), daemon=True)
    reader.start()

    assert received.get(timeout=30).offset == 0
    consumer.close()
    assert received.get(timeout=30) == [None]
    with pytest.raises(ConsumerClosed):
        consumer.commit()


def test_blocking_consumer_of_another_process_raises(node, monkeypatch):
    with Group(node).consumer(kind=blocking.Consumer) as consumer, monkeypatch.context() as patch:
        patch.setattr(os, "getpid", lambda: -1)
        with pytest.raises(Misuse, match="forked"):
            consumer.get(timeout_s=1)


def test_new_owner_waits_for_offsets_of_an_open_transaction(node):
    group = Group(node, 10)

    async def scenario():
        async with Producer(node.bootstrap, {"transactional.id": group.name}) as producer, group.consumer() as consumer:
            async with producer.transaction():
                await producer.send_offsets_to_transaction({group.first: 7}, group.name)
                await consumer.assign([group.first])
                assert await consumer.get(timeout_s=0.4) is None
            assert (await consumer.get()).offset == 7

    run(scenario())


def test_lag_is_known_again_after_a_quiet_partition_is_reassigned(node):
    group = Group(node, 3)

    async def scenario():
        async with group.consumer({"auto.offset.reset": "latest"}) as consumer, asyncio.timeout(30):
            for _ in range(2):
                await consumer.assign([group.first])
                while not consumer.lag():
                    await consumer.get(timeout_s=0.05)
                assert consumer.lag() == {group.first: 0}
                await consumer.unsubscribe()

    run(scenario())


def test_lag_of_read_committed_ends_at_the_last_stable_offset(node):
    group = Group(node, 3)

    async def scenario():
        async with Producer(node.bootstrap, {"transactional.id": group.name}) as producer, producer.transaction():
            await producer.send(group.name, "open")
            async with group.consumer({"isolation.level": "read_committed"}) as consumer:
                await consumer.assign([group.first])
                await consumer.get()
                assert consumer.lag() == {group.first: 2}

    run(scenario())


def test_commit_keeps_metadata_and_leader_epoch_and_seek_to_committed_returns_there(node):
    group = Group(node, 3)

    async def scenario():
        async with group.consumer({"auto.offset.reset": "latest", "enable.auto.commit": False}) as consumer:
            await consumer.assign([group.first])
            assert await consumer.position(group.first) == 3
            await group.write(3)
            await consumer.get()
            # Without a committed offset, a reset to the latest one would skip the records of an aborted transaction.
            await consumer.seek_to_committed()
            assert (await consumer.get()).offset == 3
            await consumer.commit({group.first: OffsetAndMetadata(4, "note")})
            await consumer.get()
            await consumer.seek_to_committed()
            assert (await consumer.get()).offset == 4
            assert await consumer.committed_offsets() == {group.first: OffsetAndMetadata(4, "note", 0)}

    run(scenario())


def test_missing_partition_does_not_block_the_others(node):
    group = Group(node, 1)

    async def scenario():
        async with group.consumer() as consumer:
            await consumer.assign([TopicPartition(group.name, 9), group.first])
            assert (await consumer.get()).offset == 0

    run(scenario())


def test_metadata_refresh_does_not_move_the_position(node):
    group = Group(node, 1)

    async def scenario():
        async with group.consumer({"metadata.max.age.ms": 50}) as consumer:
            await consumer.assign([group.first])
            await consumer.get()
            assert await consumer.get(timeout_s=0.4) is None

    run(scenario())


async def recreate(group, records):
    async with group.admin() as admin:
        (await admin.delete_topics([group.name])).all()
        (await admin.create_topics({group.name: NewTopic(partition_count=1)})).all()
    await group.write(records)


@BOTH_PROTOCOLS
def test_recreated_topic_is_read_from_its_start(node, protocol):
    group = Group(node, 10, protocol=protocol)

    async def scenario():
        async with group.consumer({"allow.auto.create.topics": False, "auto.commit.interval.ms": 600_000}) as consumer:
            await consumer.subscribe(group.name)
            while consumer.positions().get(group.first) != 10:
                await consumer.get_many()
            await recreate(group, 30)
            assert (await consumer.get()).offset == 0

    run(scenario())


def test_recreated_topic_raises_until_a_seek_if_there_is_no_reset_policy(node):
    group = Group(node, 1)

    async def scenario():
        async with group.consumer({"allow.auto.create.topics": False, "auto.offset.reset": "none"}) as consumer:
            await consumer.assign([group.first])
            consumer.seek(group.first, 0)
            await consumer.get()
            await recreate(group, 3)
            for _ in range(2):
                with pytest.raises(NoOffset, match="recreated"):
                    await consumer.get()
            consumer.seek(group.first, 0)
            assert (await consumer.get()).offset == 0

    run(scenario())


def test_prefetch_is_bounded_across_partitions(node):
    group = Group(node, partitions=30)

    async def scenario():
        await group.write(1, partitions=30, size=10_000)
        async with group.consumer({"fetch.max.bytes": 25_000}) as consumer:
            await consumer.assign([TopicPartition(group.name, index) for index in range(30)])
            await consumer.get()
            await asyncio.sleep(0.3)
            assert consumer.statistics().queued_bytes <= 50_000
            assert len({(await consumer.get()).partition for _ in range(29)}) == 29

    run(scenario())


@pytest.mark.parametrize("is_explicit", [False, True])
def test_commit_before_a_recreation_is_noticed_does_not_apply_to_the_new_topic(node, is_explicit):
    group = Group(node, 10)

    async def scenario():
        async with group.consumer({"allow.auto.create.topics": False, "enable.auto.commit": False}) as consumer:
            await consumer.assign([group.first])
            await consumer.get_many()
            consumer.pause([group.first])
            await asyncio.sleep(0.2)
            await recreate(group, 30)
            with pytest.raises(BrokerError, match="deleted"):
                await consumer.commit({group.first: 10} if is_explicit else None)

    run(scenario())
    assert run(group.committed()) is None


def test_position_in_a_former_topic_is_not_offered_for_a_commit(node):
    group = Group(node, 5)

    async def scenario():
        async with group.consumer({"allow.auto.create.topics": False, "auto.offset.reset": "none"}) as consumer:
            await consumer.assign([group.first])
            consumer.seek(group.first, 0)
            await consumer.get_many()
            await recreate(group, 30)
            with pytest.raises(NoOffset):
                await consumer.get()
            assert consumer.offsets_to_commit() == {}
            await consumer.commit()

    run(scenario())
    assert run(group.committed()) is None


@BOTH_PROTOCOLS
def test_poll_raises_for_an_invalid_topic_name(node, protocol):
    group = Group(node, protocol=protocol)

    async def scenario():
        async with group.consumer() as consumer:
            await consumer.subscribe("orders ")
            with pytest.raises(BrokerError, match="'orders '"):
                await consumer.get(timeout_s=TIMEOUT_S)

    run(scenario())
