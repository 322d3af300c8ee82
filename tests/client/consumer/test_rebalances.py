"""Rebalances, evictions and closing, while the application or the broker misbehaves."""

import asyncio
import logging
import re
from contextlib import suppress

import pytest

from odradek.base.errors import Misuse
from odradek.client import (
    Assignment,
    ClientError,
    CommitFailed,
    ConsumerClosed,
    NoBrokersAvailable,
    PartitionAssignor,
    Producer,
    Subscriber,
    TopicPartition,
)
from odradek.client.connection.connector import connect_plaintext
from odradek.client.consumer.core.assignors import BuiltInAssignor
from odradek.client.consumer.core.group_membership import GroupMembership
from odradek.client.consumer.core.partition_assignor import check_assignments
from odradek.client.consumer.core.sticky_user_data import decode_previous, encode_previous
from tests.client.consumer.groups import BOTH_PROTOCOLS, Group, poll_until, run
from tests.support.patient_loop import run_patiently


@BOTH_PROTOCOLS
def test_stalled_member_stays_out_and_cannot_commit(node, protocol, caplog):
    group = Group(node, 10, protocol=protocol)
    manual = {"enable.auto.commit": False}
    revoked = []

    async def scenario():
        async with (
            group.consumer(manual | {"max.poll.interval.ms": 1000}) as slow,
            group.consumer(manual) as other,
            Producer(node.bootstrap, {"transactional.id": group.name}) as producer,
        ):
            await slow.subscribe(group.name)
            await slow.get_many(3)
            while not slow.membership.is_lost:
                await asyncio.sleep(0.05)
            await other.subscribe(group.name, on_revoked=revoked.append)
            await poll_until(lambda: other.positions().get(group.first) == 10, other)
            await other.commit()
            await other.get(timeout_s=0.4)
            assert (revoked, slow.membership.is_lost, slow.membership.generation > 0) == ([], True, True)
            with pytest.raises(CommitFailed):
                await slow.commit()
            with pytest.raises(ClientError):
                async with producer.transaction():
                    await producer.send_offsets_to_transaction(slow.positions(), slow.membership)
            assert await other.committed() == {group.first: 10}
            await other.unsubscribe()
            await poll_until(lambda: slow.assignment and not slow.membership.is_lost, slow)
            await slow.commit({group.first: 10})

    run_patiently(scenario())
    assert f"evicted from the group group={group.name}" in caplog.text


@BOTH_PROTOCOLS
def test_rebalance_completes_when_polls_are_cancelled_and_callbacks_raise(node, protocol):
    group = Group(node, 50, partitions=2, protocol=protocol)
    events, errors = [], []

    def callback(name):
        async def called(partitions):
            events.append(f"{name} starts")
            await asyncio.sleep(0.1)
            events.append(f"{name} ends")
            raise ValueError(name)

        return called

    async def poll(consumer):
        try:
            with suppress(TimeoutError):
                async with asyncio.timeout(0.02):
                    await consumer.get()
                assert events[-1].endswith("ends")
        except ValueError as error:
            errors.append(str(error))

    async def scenario():
        async with group.consumer() as other:
            consumer = await group.consumer().start()
            await consumer.subscribe(group.name, on_assigned=callback("assigned"), on_revoked=callback("revoked"))
            while not consumer.positions():
                await poll(consumer)
            await other.subscribe(group.name)
            while len(other.assignment) != 1 or len(consumer.assignment) != 1:
                await asyncio.gather(poll(consumer), other.get(timeout_s=0.02))
            with pytest.raises(ValueError, match=r"revoked|assigned"):
                await consumer.close()

    run(scenario())
    assert events[:4] == ["assigned starts", "assigned ends", "revoked starts", "revoked ends"]
    assert errors[:2] == ["assigned", "revoked"]


def test_close_wakes_readers_and_works_from_a_callback(node):
    group = Group(node)

    async def scenario():
        async with group.consumer() as consumer:
            await consumer.assign([group.first])
            waiting = asyncio.gather(consumer.get(), anext(aiter(consumer), "ended"), return_exceptions=True)
            await consumer.position(group.first)
            await consumer.close()
            error, ended = await waiting
            assert (type(error), ended) == (ConsumerClosed, "ended")
        async with group.consumer() as consumer:
            await consumer.subscribe(group.name, on_assigned=lambda _: consumer.close())
            assert [record async for record in consumer] == []

    run(scenario())


def test_polls_and_close_keep_their_timeouts_while_commits_get_no_response(node, caplog):
    group = Group(node, 1)

    async def scenario():
        consumer = await group.consumer({"auto.commit.interval.ms": 10, "default.api.timeout.ms": 600_000}).start()
        await consumer.subscribe(group.name)
        await consumer.get()
        with node.faults.fail("OffsetCommit", "COORDINATOR_LOAD_IN_PROGRESS"):
            assert await consumer.get(timeout_s=0.1) is None
            consumer.enforce_rebalance()
            assert await consumer.get(timeout_s=0.1) is None
            committing = asyncio.create_task(consumer.commit())
            await consumer.close(timeout_s=0.1)
            with pytest.raises((ConsumerClosed, CommitFailed)):
                await committing

    run(scenario())
    assert f"auto-commit failed group={group.name} reason=" in caplog.text


@BOTH_PROTOCOLS
def test_consumer_that_starts_before_its_broker_joins(node, protocol):
    group = Group(node, 1, protocol=protocol)
    is_up = asyncio.Event()

    async def connect(address):
        if not is_up.is_set():
            raise ConnectionRefusedError
        return await connect_plaintext(address)

    async def scenario():
        async with group.consumer(connector=connect) as consumer:
            await consumer.subscribe(group.name)
            with pytest.raises(NoBrokersAvailable):
                await consumer.get()
            is_up.set()
            while not consumer.assignment:
                with suppress(NoBrokersAvailable):
                    await consumer.get(timeout_s=0.1)

    run(scenario())


def test_leader_assigns_topics_that_only_other_members_subscribe_to(node, caplog):
    group, another = Group(node), Group(node)
    caplog.set_level(logging.INFO, "odradek.client")

    async def scenario():
        async with group.consumer() as leader, group.consumer() as follower:
            await leader.subscribe(group.name)
            await poll_until(lambda: leader.assignment, leader)
            await follower.subscribe(another.name)
            await poll_until(lambda: follower.assignment == {another.first}, leader, follower)

    run(scenario())
    assert {"joining the group", "joined the group", "received an assignment", "leaving the group"} <= {
        record.msg for record in caplog.records
    }


def test_restarted_static_leader_notices_added_partitions(node):
    group = Group(node)
    static = {"group.instance.id": "one", "metadata.max.age.ms": 300}

    async def scenario():
        async with group.consumer(static) as first:
            await first.subscribe(group.name)
            await poll_until(lambda: first.assignment, first)
        async with group.consumer(static) as restarted, group.admin() as admin:
            await restarted.subscribe(group.name)
            await poll_until(lambda: restarted.assignment, restarted)
            (await admin.add_partitions({group.name: 2})).all()
            await poll_until(lambda: len(restarted.assignment) == 2, restarted)

    run(scenario())


class Echo(PartitionAssignor):
    """Gives everything to the first member, and each member its own user data back."""

    name = "echo"

    def __init__(self):
        self.data, self.received = b"first", []

    def subscription_user_data(self, topics):
        return self.data

    async def assign(self, subscribers, partition_counts):
        every = frozenset(TopicPartition(topic, index) for topic, count in partition_counts.items() for index in range(count))
        return {one.member_id: Assignment(every if one is subscribers[0] else frozenset(), one.user_data) for one in subscribers}

    def on_assignment(self, assignment, membership):
        self.received.append(assignment.user_data)


def test_custom_assignor_exchanges_user_data_on_each_enforced_rebalance(node):
    group, assignor = Group(node, partitions=2), Echo()

    async def scenario():
        async with group.consumer(assignors=[assignor]) as consumer:
            await consumer.subscribe(group.name)
            await poll_until(lambda: len(consumer.assignment) == 2, consumer)
            assignor.data = b"second"
            consumer.enforce_rebalance()
            await poll_until(lambda: assignor.received == [b"first", b"second"], consumer)
            await consumer.unsubscribe()
            assert (consumer.assignment, consumer.membership) == (frozenset(), GroupMembership(group.name))
            await consumer.assign([group.first])

    run(scenario())
    with pytest.raises(Misuse, match=r"needs group\.protocol=classic"):
        group.consumer({"group.protocol": "consumer"}, assignors=[assignor])


def test_cooperative_assignor_must_not_move_an_owned_partition():
    partition = TopicPartition("t", 0)
    members = [Subscriber("a", None, frozenset("t"), frozenset([partition])), Subscriber("b", None, frozenset("t"))]

    with pytest.raises(Misuse, match="while another member owns it"):
        check_assignments(BuiltInAssignor("cooperative-sticky"), members, {"b": Assignment(frozenset([partition]))})


def test_sticky_members_keep_their_partitions_when_another_leaves():
    had = {"a": frozenset(TopicPartition("t", index) for index in (1, 5)), "b": frozenset(TopicPartition("t", index) for index in (0, 2))}
    members = []
    for member_id, partitions in had.items():
        assignor = BuiltInAssignor("sticky")
        assignor.on_assignment(Assignment(partitions), GroupMembership("g", 4, member_id))
        members.append(Subscriber(member_id, None, frozenset("t"), user_data=assignor.subscription_user_data(frozenset("t"))))

    assigned = BuiltInAssignor("sticky").assign(members, {"t": 6})

    assert all(partitions < assigned[member_id].partitions for member_id, partitions in had.items())


def test_sticky_user_data_has_the_layout_of_kafkas_assignor():
    partitions, data = frozenset([TopicPartition("t", 3)]), bytes.fromhex("00000001 0001 74 00000001 00000003 00000007")

    assert encode_previous(partitions, 7) == data
    assert [decode_previous(one) for one in (data, data[:-4], data[:-6], None)] == [
        (partitions, 7),
        (partitions, -1),
        (frozenset(), -1),
        (frozenset(), -1),
    ]


@BOTH_PROTOCOLS
def test_stalled_static_member_keeps_its_partitions_for_the_session_timeout(node, protocol):
    group = Group(node, 1, protocol=protocol)

    async def scenario():
        async with group.consumer({"max.poll.interval.ms": 1000, "group.instance.id": "one"}) as slow, group.admin() as admin:
            await slow.subscribe(group.name)
            await slow.get()
            while not slow.membership.is_lost:
                await asyncio.sleep(0.05)
            await asyncio.sleep(0.3)
            assert next(one.state for one in await admin.list_groups() if one.group_id == group.name) != "Empty"
            assert (await slow.get()).offset == 0

    run_patiently(scenario())


def test_member_acknowledges_a_revocation_of_partitions_that_it_never_took(node):
    group, other = Group(node, protocol="consumer"), Group(node)

    async def scenario():
        async with group.consumer() as first, group.consumer() as busy:
            await first.subscribe(group.name)
            await poll_until(lambda: first.assignment, first)
            await busy.subscribe([group.name, other.name])
            await poll_until(lambda: busy.assignment, busy)
            await busy.get(timeout_s=0.3)
            # While `busy` does not poll, it is offered the other partition, and the offer is withdrawn.
            await first.unsubscribe()
            await asyncio.sleep(0.4)
            await first.subscribe(group.name)
            await asyncio.sleep(0.4)
            await asyncio.wait_for(poll_until(lambda: first.assignment, first, busy), 10)

    run_patiently(scenario())


@BOTH_PROTOCOLS
def test_pattern_keeps_its_flags(node, protocol):
    group = Group(node, 1, protocol=protocol)

    async def scenario():
        async with group.consumer() as consumer:
            await consumer.subscribe(re.compile(group.name.upper(), re.IGNORECASE))
            assert await consumer.get(timeout_s=15) is not None

    run(scenario())
