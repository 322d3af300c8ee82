"""What a consumer with no options reads and commits."""

import asyncio
import subprocess
import sys
from contextlib import suppress

import pytest

from odradek import client
from odradek.client import Misuse, OffsetAndMetadata, TopicPartition
from odradek.client.blocking import Admin, Consumer, Producer
from odradek.client.consumer.core.skipped_records import REPORTED_MS, SkippedRecords, split_note, with_note
from tests.support.polling import TIMEOUT_S


@pytest.fixture
def orders(node):
    """A partition with the values 0 to 9."""
    topic = node.create_topic()
    with Producer(node.bootstrap) as producer:
        producer.send_many(topic, map(str, range(10)))
    return TopicPartition(topic.name, 0)


def next_value(consumer):
    return int(consumer.get(timeout_s=TIMEOUT_S).value)


def delete_before(node, partition, offset):
    with Admin(node.bootstrap) as admin:
        admin.delete_records({partition: offset}).all()


def stored_commit(node, partition):
    with Admin(node.bootstrap) as admin:
        return admin.committed_offsets([partition.topic]).single().get(partition)


@pytest.mark.parametrize(
    ("has_group", "reset", "position"), [(True, None, 0), (True, "latest", 10), (False, None, 10), (False, "earliest", 0)]
)
def test_only_a_group_starts_at_the_first_record(node, orders, has_group, reset, position):
    with Consumer(node.bootstrap, group_id=orders.topic if has_group else None, auto_offset_reset=reset) as consumer:
        consumer.assign([orders])
        assert consumer.position(orders) == position


def test_consumer_without_a_group_continues_at_the_first_record_that_exists(node, orders):
    delete_before(node, orders, 4)
    with Consumer(node.bootstrap) as consumer:
        consumer.assign([orders])
        consumer.seek(orders, 2)
        assert next_value(consumer) == 4


def test_consumer_without_a_group_does_not_replay_the_log_when_its_position_is_past_the_end(node, orders):
    with Consumer(node.bootstrap) as consumer:
        consumer.assign([orders])
        consumer.seek(orders, 1_000)
        while consumer.positions().get(orders) != 10:
            assert consumer.get(timeout_s=0.05) is None


@pytest.mark.parametrize(("level", "first"), [(None, b"committed"), ("read_uncommitted", b"aborted")])
def test_aborted_records_are_skipped(node, level, first):
    topic = node.create_topic()
    with Producer(node.bootstrap, transactional_id=topic) as producer:
        producer.begin_transaction()
        producer.send(topic, "aborted").result()
        producer.abort_transaction()
        with producer.transaction():
            producer.send(topic, "committed")
    with Consumer(node.bootstrap, group_id=topic, isolation_level=level) as consumer:
        consumer.subscribe(topic)
        assert consumer.get(timeout_s=TIMEOUT_S).value == first


def test_misspelled_topic_is_named_and_not_created(node, orders, caplog):
    with Consumer(node.bootstrap, group_id=orders.topic) as consumer, Admin(node.bootstrap) as admin:
        consumer.subscribe([orders.topic, "oredrs"])
        assert next_value(consumer) == 0
        assert "oredrs" not in admin.describe_topics(None).topics
    assert caplog.text.count("the topic oredrs does not exist") == 1


@pytest.mark.parametrize("ending", ["close", "unsubscribe"])
@pytest.mark.parametrize("fails", [True, False])
def test_finally_clause_commits_the_last_poll_only_without_an_exception(node, orders, ending, fails):
    consumer = Consumer(node.bootstrap, group_id=orders.topic).start()
    with suppress(ZeroDivisionError):
        try:
            consumer.subscribe(orders.topic)
            consumer.get_many(3)
            consumer.get_many(4)
            if fails:
                raise ZeroDivisionError
        finally:
            getattr(consumer, ending)()
    consumer.close()
    assert stored_commit(node, orders).offset == (3 if fails else 7)


def test_asyncio_close_commits_no_poll_that_an_exception_has_interrupted(node, orders):
    async def program():
        consumer = await client.Consumer(node.bootstrap, group_id=orders.topic).start()
        try:
            await consumer.subscribe(orders.topic)
            await consumer.get_many(3)
            await consumer.get_many(4)
            raise ZeroDivisionError
        finally:
            await consumer.close()

    with pytest.raises(ZeroDivisionError):
        asyncio.run(program())
    assert stored_commit(node, orders).offset == 3


def test_exception_from_before_the_consumer_does_not_prevent_its_commit(node, orders):
    try:
        raise ZeroDivisionError
    except ZeroDivisionError:
        consumer = Consumer(node.bootstrap, group_id=orders.topic).start()
        consumer.subscribe(orders.topic)
        consumer.get_many(3)
        consumer.close()
    assert stored_commit(node, orders).offset == 3


def test_exit_hook_commits_no_poll_that_an_uncaught_exception_has_interrupted(node, orders):
    program = """
import atexit, sys
from odradek.client.blocking import Consumer
consumer = Consumer(sys.argv[1], group_id=sys.argv[2]).start()
atexit.register(consumer.close)
consumer.subscribe(sys.argv[2])
consumer.get_many(3)
consumer.get_many(4)
1 / 0
"""
    ran = subprocess.run([sys.executable, "-c", program, node.bootstrap, orders.topic], capture_output=True, text=True)
    assert "ZeroDivisionError" in ran.stderr
    assert stored_commit(node, orders).offset == 3


def test_transaction_rejects_the_offsets_of_a_consumer_that_auto_commits(node, orders):
    with Consumer(node.bootstrap, group_id=orders.topic) as consumer, Producer(node.bootstrap, transactional_id=orders.topic) as producer:
        consumer.subscribe(orders.topic)
        consumer.get()
        with pytest.raises(Misuse, match="auto-commits"), producer.transaction():
            producer.send_offsets_to_transaction(consumer.offsets_to_commit(), consumer.membership)


def test_transaction_from_turns_auto_commit_off(node, orders):
    with Consumer(node.bootstrap, group_id=orders.topic) as consumer, Producer(node.bootstrap, transactional_id=orders.topic) as producer:
        consumer.subscribe(orders.topic)
        with producer.transaction_from(consumer, 3) as records:
            list(records)
        consumer.get_many(4)
    assert stored_commit(node, orders).offset == 3


@pytest.mark.parametrize("way", ["auto-commit", "record", "process", "transaction"])
def test_gap_stays_in_the_commits_of_later_consumers_until_it_expires(node, orders, way):
    def read_one(now_ms):
        with Consumer(node.bootstrap, group_id=orders.topic, time_ns=lambda: now_ms * 1_000_000) as consumer:
            consumer.subscribe(orders.topic)
            if way == "process":
                consumer.process(lambda record: consumer.stop())
            elif way == "transaction":
                with Producer(node.bootstrap, transactional_id=orders.topic) as producer, producer.transaction_from(consumer, 1):
                    pass
            elif way == "record":
                consumer.commit(consumer.get())
            else:
                consumer.get()
            assert consumer.committed_offsets([orders])[orders].metadata == ""
        return split_note(stored_commit(node, orders).metadata)[1]

    with Producer(node.bootstrap) as producer, Consumer(node.bootstrap, group_id=orders.topic) as consumer:
        consumer.commit({orders: 1})
        delete_before(node, orders, 4)
        assert read_one(1_000) == SkippedRecords(3, 1_000)
        for now_ms, expected in ((2_000, SkippedRecords(3, 1_000)), (1_000 + REPORTED_MS, None)):
            producer.send(orders.topic, "later").result()
            assert read_one(now_ms) == expected


def test_note_of_a_gap_leaves_the_applications_metadata_alone(node, orders):
    with Consumer(node.bootstrap, group_id=orders.topic, enable_auto_commit=False) as consumer:
        consumer.commit({orders: 1})
        delete_before(node, orders, 4)
        consumer.assign([orders])
        assert next_value(consumer) == 4
        consumer.commit({orders: OffsetAndMetadata(5, "checkpoint 7")})
    assert stored_commit(node, orders).metadata == "checkpoint 7"


def test_note_of_a_gap_follows_the_list_of_finished_records():
    finished, skipped = "odradek-finished:1:AAEC", SkippedRecords(3, 1_000)
    assert split_note(with_note(with_note(finished, SkippedRecords(1, 1)), skipped)) == (finished, skipped)
