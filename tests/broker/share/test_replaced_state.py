"""A share session can outlive its group membership, so the leader can still hold state that an administrator has since replaced."""

import asyncio

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.broker.share.acknowledgements import ACCEPT
from odradek.broker.share_state import rpcs
from odradek.broker.share_state.persister import StatePersister
from tests.broker.share.test_share_fetch import Member
from tests.support.polling import wait_until


@pytest.mark.parametrize("change", ["reset_offsets", "delete_offsets", "delete_group"])
def test_new_member_gets_the_new_state_although_an_old_session_is_open(make, change):
    queue = make()
    queue.produce(b"0", b"1", b"2")
    old = Member(queue, "first")
    assert old.fetch() == [(0, 2, 1)]
    old.poll((0, 2, ACCEPT), wait_ms=0)
    queue.wire.heartbeat("first", -1)

    if change == "reset_offsets":
        assert queue.wire.alter({0: 0}) == {0: 0}
    else:
        assert getattr(queue.wire, change)() == 0
    queue.wire.join("second", 1)
    new = Member(queue, "second")
    delivered = new.poll()
    queue.produce(b"3")

    assert (delivered or wait_until(new.poll))[0][0] == 0


def test_new_session_does_not_end_the_locks_of_other_members(make):
    queue = make()
    queue.produce(b"0")
    old = Member(queue, "first")
    assert old.fetch() == [(0, 0, 1)]

    new = Member(queue, "second")

    assert new.poll() == new.poll() == old.poll((0, 0, ACCEPT)) == []


def test_new_member_gets_no_records_that_a_reset_has_skipped(make):
    queue = make()
    assert Member(queue, "first").poll() == []
    queue.wire.heartbeat("first", -1)
    queue.produce(b"0", b"1")
    assert queue.wire.alter({0: 2}) == {0: 0}
    queue.produce(b"2")
    queue.wire.join("second", 1)

    assert wait_until(Member(queue, "second").poll) == [(2, 2, 1)]


def test_recreated_group_skips_no_records_while_the_share_coordinator_is_slow(make, monkeypatch):
    """An acknowledgement would store the old start offset, because the recreated group has the same state epoch."""
    queue = make()
    queue.produce(b"0", b"1", b"2")
    old = Member(queue, "first")
    old.fetch()
    old.poll((0, 2, ACCEPT), wait_ms=0)
    queue.wire.heartbeat("first", -1)
    assert queue.wire.delete_group() == 0
    queue.produce(b"3")
    queue.wire.join("second", 1)
    summarize, is_slow = StatePersister.summarize, True

    async def summarize_slowly(self, keys):
        while is_slow:
            await asyncio.sleep(0.01)
        return await summarize(self, keys)

    monkeypatch.setattr(StatePersister, "summarize", summarize_slowly)
    new = Member(queue, "second")
    for first, last, _ in new.poll() + new.poll():
        new.poll((first, last, ACCEPT), wait_ms=0)
    is_slow = False
    queue.produce(b"4")

    assert wait_until(new.poll)[0][0] == 0


def test_completed_records_can_be_acknowledged_again_only_once_the_state_is_loaded(make, monkeypatch):
    """Kafka does the same."""
    queue = make()
    queue.produce(b"0", b"1", b"2")
    old = Member(queue, "first")
    old.fetch()
    old.poll((0, 2, ACCEPT), wait_ms=0)
    read, is_slow = StatePersister.read, True

    async def read_slowly(self, key, leader_epoch):
        while is_slow:
            await asyncio.sleep(0.01)
        return await read(self, key, leader_epoch)

    monkeypatch.setattr(StatePersister, "read", read_slowly)
    queue.kafka.stop()
    queue.kafka.start()
    new = Member(queue, "first")

    def acknowledgement_error():
        return new.request((0, 1, ACCEPT), wait_ms=0).responses[0].partitions[0].acknowledge_error_code

    assert new.poll() == []
    assert acknowledgement_error() == ErrorCode.INVALID_RECORD_STATE
    is_slow = False
    wait_until(lambda: acknowledgement_error() == 0, "the loaded state")


def test_member_that_never_waits_gets_records_from_an_added_partition(make):
    queue = make()
    assert Member(queue, "first").poll() == []
    queue.produce(b"0")
    new = Member(queue, "second")
    new.request(wait_ms=0, partitions=())

    assert wait_until(lambda: new.poll(wait_ms=0)) == [(0, 0, 1)]


def test_delayed_write_of_an_old_session_does_not_reach_the_recreated_group(make, monkeypatch):
    """The write is retried, as while the coordinator moves, until after the new member has started to load the new state."""
    queue = make()
    queue.produce(b"0", b"1", b"2")
    old = Member(queue, "first")
    old.fetch()
    old.poll((0, 1, ACCEPT), wait_ms=0)
    call, is_moving, delayed = StatePersister._call, True, []

    async def delay_writes(self, rpc, calls, *rest):
        while is_moving and rpc is rpcs.WRITE:
            delayed.append(calls)
            await asyncio.sleep(0.01)
        return await call(self, rpc, calls, *rest)

    monkeypatch.setattr(StatePersister, "write", StatePersister._queue_write)
    monkeypatch.setattr(StatePersister, "_call", delay_writes)
    old.client.close()
    wait_until(lambda: delayed)
    queue.wire.heartbeat("first", -1)
    assert queue.wire.delete_group() == 0
    queue.wire.join("second", 1)
    new = Member(queue, "second")
    assert new.poll() == new.poll() == new.poll() == []
    is_moving = False

    assert wait_until(new.poll) == [(0, 2, 1)]
    assert queue.wire.offsets()[0] == (0, 3)


def test_partition_without_records_has_no_offsets_after_a_fetch(make):
    queue = make()
    assert Member(queue, "first").poll() == []
    wait_until(lambda: queue.wire.read() == (0, []))

    assert queue.wire.offsets()[0] == (-1, -1)
    queue.produce(b"0")
    assert queue.wire.offsets()[0] == (0, 1)
