"""A transaction never commits an offset of a deleted topic for a new topic of the same name."""

import pytest

from odradek.client import BrokerError, NewTopic, Producer
from odradek.protocol.messages.txn_offset_commit import TxnOffsetCommitRequest
from odradek.testing import Kafka
from tests.client.consumer.groups import BOTH_PROTOCOLS, Group, run

SETTINGS = {"enable.auto.commit": False}


@pytest.fixture(scope="module")
def broker():
    with Kafka({"group.initial.rebalance.delay.ms": 0}) as kafka:
        yield kafka


async def recreate(group, record_count):
    async with group.admin() as admin:
        (await admin.delete_topics([group.name])).all()
        (await admin.create_topics({group.name: NewTopic(partition_count=1)})).all()
    await group.write(record_count)


def producer_of(group):
    return Producer(group.node.bootstrap, {"transactional.id": group.name})


@BOTH_PROTOCOLS
def test_transaction_from_aborts_and_reads_the_new_topic_from_its_start(broker, protocol):
    group = Group(broker, 10, protocol=protocol)

    async def scenario():
        async with group.consumer(SETTINGS) as consumer, producer_of(group) as producer:
            await consumer.subscribe(group.name)
            async with producer.transaction_from(consumer) as old_records:
                await recreate(group, 30)
            assert (len(old_records), old_records.is_committed, await group.committed()) == (10, False, None)
            async with producer.transaction_from(consumer) as new_records:
                pass
            assert ([record.offset for record in new_records], new_records.is_committed) == (list(range(30)), True)

    run(scenario())


def test_explicit_offsets_of_a_deleted_topic_are_rejected(broker):
    group = Group(broker, 10)

    async def scenario():
        async with group.consumer(SETTINGS) as consumer, producer_of(group) as producer:
            await consumer.assign([group.first])
            await consumer.get_many()
            membership = consumer.membership
            await recreate(group, 30)
            with pytest.raises(BrokerError, match=f"the topic {group.name} .* was deleted"):
                async with producer.transaction():
                    await producer.send_offsets_to_transaction({group.first: 10}, membership)

    run(scenario())
    assert run(group.committed()) is None


def test_offsets_that_the_coordinator_has_accepted_end_with_their_topic(broker):
    group = Group(broker, 10)

    async def scenario():
        async with group.consumer(SETTINGS) as consumer, producer_of(group) as producer:
            await consumer.assign([group.first])
            await consumer.get_many()
            async with producer.transaction():
                await producer.send_offsets_to_transaction(consumer.offsets_to_commit(), consumer.membership)
                await recreate(group, 30)

    run(scenario())
    assert run(group.committed()) is None


def test_broker_without_topic_ids_gets_the_names(broker, monkeypatch):
    monkeypatch.setattr(TxnOffsetCommitRequest, "VERSION_MAX", 5)
    versions, encode = [], TxnOffsetCommitRequest.encode

    def note_version(request, out, version):
        versions.append(version)
        encode(request, out, version)

    monkeypatch.setattr(TxnOffsetCommitRequest, "encode", note_version)
    group = Group(broker, 10)

    async def scenario():
        async with group.consumer(SETTINGS) as consumer, producer_of(group) as producer:
            await consumer.assign([group.first])
            async with producer.transaction_from(consumer):
                pass

    run(scenario())
    assert (run(group.committed()), set(versions)) == (10, {5})
