"""The pure parts of a follower: the order of commits, and the limits on old versions."""

import pytest

from odradek.sql.followed.commit_order import CommitOrder
from odradek.sql.followed.read_positions import START
from odradek.sql.followed.versions import PIN_MS_MAX, PINNED_VERSIONS_MAX, Pins, Version
from tests.sampling import random_seed
from tests.sql.followed.order_histories import search


def test_each_cut_is_a_commit_and_none_goes_back_in_generated_histories():
    counts = search(random_seed(), 150)
    assert counts["versions"] > 500
    assert counts["cuts before the end"] > 500


def test_histories_catch_an_order_that_cuts_at_the_end_offsets(monkeypatch):
    monkeypatch.setattr(CommitOrder, "advance", lambda order: setattr(order, "cut", dict(order.offsets)))
    with pytest.raises(AssertionError, match="never existed"):
        search(1, 5)


def test_pin_expires_only_some_time_after_its_version_was_replaced():
    pins, old, new = Pins(), Version({}, {}, START), Version({}, {}, START)
    pin = pins.add(old)
    for latest, now_ms in ((old, 0), (old, 2 * PIN_MS_MAX), (new, 3 * PIN_MS_MAX), (new, 4 * PIN_MS_MAX)):
        pins.expire(latest, now_ms)
    assert pin.version is old
    pins.expire(new, 4 * PIN_MS_MAX + 1)
    assert pin.version is None


def test_oldest_pin_expires_when_too_many_versions_are_pinned():
    pins = Pins()
    added = [pins.add(Version({}, {}, START)) for _ in range(PINNED_VERSIONS_MAX)]
    shared = pins.add(added[-1].version)
    shared.release()
    added[5].release()
    pins.add(Version({}, {}, START))
    assert [number for number, pin in enumerate(added) if pin.version is None] == [5]
    pins.add(Version({}, {}, START))
    assert [number for number, pin in enumerate(added) if pin.version is None] == [0, 5]
