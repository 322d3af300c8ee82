"""A share session can outlive its group membership, so the leader can still hold state that an administrator has since replaced."""

import pytest

from odradek.broker.share.acknowledgements import ACCEPT
from tests.broker.share.test_share_fetch import Member, make  # noqa: F401
from tests.broker.share_state.share_wire import until


@pytest.mark.parametrize("change", ["reset_offsets", "delete_offsets", "delete_group"])
def test_new_member_gets_the_new_state_although_an_old_session_is_open(make, change):  # noqa: F811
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

    assert (delivered or until(new.poll))[0][0] == 0


def test_new_session_does_not_end_the_locks_of_other_members(make):  # noqa: F811
    queue = make()
    queue.produce(b"0")
    old = Member(queue, "first")
    assert old.fetch() == [(0, 0, 1)]

    new = Member(queue, "second")

    assert new.poll() == new.poll() == old.poll((0, 0, ACCEPT)) == []
