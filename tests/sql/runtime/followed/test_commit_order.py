"""The pure parts of a follower: the order of commits, and the limits on old versions."""

import gc
import weakref

import pytest

from odradek.changes.commits.commit_order import CommitOrder, Mark
from odradek.changes.commits.items import Boundary
from odradek.changes.commits.restarts import Restarts, latest_timestamp_ms
from odradek.changes.readability import SourceReport
from odradek.sql.runtime.followed.read_positions import START
from odradek.sql.runtime.followed.versions import PIN_MS_MAX, PINNED_VERSIONS_MAX, Pins, Version
from tests.sampling import random_seed
from tests.sql.runtime.followed.order_histories import BOUNDARIES, search


def test_each_cut_is_a_commit_and_none_goes_back_in_generated_histories():
    counts = search(random_seed(), 150)
    assert counts["versions"] > 500
    assert counts["cuts before the end"] > 500


def test_histories_catch_an_order_that_cuts_at_the_end_offsets(monkeypatch):
    monkeypatch.setattr(
        CommitOrder, "advance", lambda order: vars(order).update(cut=dict(order.offsets), cut_end=order.offsets[BOUNDARIES])
    )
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


@pytest.mark.parametrize(("complete_ms", "expected"), [(15, 900), (25, 500)])
def test_progress_replaces_the_position_of_an_older_end_record(complete_ms, expected):
    """The database was restored in between if the progress is both later and smaller."""
    order = CommitOrder({BOUNDARIES: 0}, BOUNDARIES, horizon_ms=10)
    order.add_boundaries([Boundary(0, 20, "7", 0, {}, False)], 1, {"wal": (900, 20)})
    for round_number in range(3):
        order.expect({BOUNDARIES: 1}, Mark(round_number, 30, complete_ms, {"wal": 500}))
        order.advance()
    assert order.covered.position == {"wal": expected}


def test_replaced_order_is_freed_without_the_garbage_collector():
    """It remembers up to 100,000 transactions."""
    gc.disable()
    try:
        order = CommitOrder({BOUNDARIES: 0}, BOUNDARIES, horizon_ms=10)
        order.add_boundaries([Boundary(0, 20, "7", 0, {}, False)], 1, {})
        order.advance()
        parts = [weakref.ref(order), weakref.ref(order._sequencer)]
        del order
        assert [part() for part in parts] == [None, None]
    finally:
        gc.enable()


def test_order_is_replaced_when_the_clock_is_set_back():
    hour_ms, restarts = 3_600_000, Restarts()
    order = CommitOrder({BOUNDARIES: 0}, BOUNDARIES, horizon_ms=hour_ms)
    horizons_ms = (hour_ms, 3 * hour_ms, 3 * hour_ms - 500, 2 * hour_ms)
    assert [restarts.has_clock_stepped_back(order, horizon_ms, None) for horizon_ms in horizons_ms] == [False, False, False, True]

    # An order that has started among the records from before the step is replaced once the source has reported again.
    restarts.reset()
    order.add_boundaries([Boundary(0, 3 * hour_ms, "7", 0, {}, False)], 1, {})
    reports = [SourceReport("source", polled * hour_ms, complete * hour_ms) for polled, complete in ((3, 3), (1, 3), (1, 1))]
    latest = [latest_timestamp_ms(report, hour_ms) for report in reports]
    assert [restarts.has_clock_stepped_back(order, hour_ms, latest_ms) for latest_ms in latest] == [False, False, True]
