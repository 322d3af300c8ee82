"""Expired tombstones and markers count towards the dirty ratio."""

from dataclasses import replace

import pytest

from odradek.records.control import ControlType
from odradek.records.end_marker import encode_end_marker
from odradek.storage.cleaner import tombstone_expiry
from odradek.storage.cleaner.cleanable import dirty_log
from odradek.storage.cleaner.removal_bounds import KEEP_ALL, UNBOUNDED
from odradek.storage.cleaner.tombstone_expiry import TombstoneExpiry
from tests.storage.building import START_MS, Shelf
from tests.storage.cleaner.hand_cleaning import COMPACTED, clean, here, keyed, make_cleanable, records_of

CONFIGURATION = replace(COMPACTED, min_cleanable_dirty_ratio=0.5)
RETENTION_MS = CONFIGURATION.delete_retention_ms


def is_due(log, expiry, now_ms):
    expiry.mark_dirty_if_due(now_ms)
    return dirty_log(log, now_ms, expiry.expired_bytes(now_ms)).is_due


def compact(log, expiry, now_ms, bounds=UNBOUNDED):
    cleaning = clean(log, now_ms, begin=lambda plan, memory: here(replace(plan, bounds=bounds), memory))
    expiry.on_cleaned(cleaning.end_offset, now_ms, cleaning.statistics)


def hold_back(shelf, expiry, bounds):
    """Leave ten expired tombstones in the log, and return the time."""
    write(shelf, range(10), None)
    compact(shelf.log, expiry, START_MS)
    write(shelf, range(10, 45), "live")
    compact(shelf.log, expiry, START_MS + RETENTION_MS, bounds)
    return START_MS + RETENTION_MS


def write(shelf, keys, value):
    for key in keys:
        shelf.append_batch(keyed((str(key), value)))
    make_cleanable(shelf.log)


def test_log_of_transactions_that_delete_their_keys_stays_small():
    shelf = Shelf(CONFIGURATION)
    expiry = TombstoneExpiry(shelf.log, START_MS)
    marker = encode_end_marker(ControlType.COMMIT, coordinator_epoch=0, producer_id=1, producer_epoch=0, timestamp=START_MS)
    sizes = []
    for number in range(100):
        pairs = (f"{number:02}", "value"), (f"{number:02}", None)
        shelf.append_batch(keyed(*pairs, producer_id=1, producer_epoch=0, base_sequence=2 * number, is_transactional=True))
        shelf.append_batch(marker)
        make_cleanable(shelf.log)
        now_ms = START_MS + number * RETENTION_MS
        if is_due(shelf.log, expiry, now_ms):
            compact(shelf.log, expiry, now_ms)
        sizes.append(sum(segment.size for segment in shelf.log.segments))

    assert max(sizes[10:]) <= max(sizes[:10])


def test_tombstones_count_once_they_have_expired_and_live_records_never():
    for value, is_due_later in ((None, True), ("live", False)):
        shelf = Shelf(CONFIGURATION)
        expiry = TombstoneExpiry(shelf.log, START_MS)
        write(shelf, range(10), value)
        compact(shelf.log, expiry, START_MS)
        assert not is_due(shelf.log, expiry, START_MS + RETENTION_MS)
        write(shelf, ["new"], "live")

        assert not is_due(shelf.log, expiry, START_MS + RETENTION_MS - 1)
        assert is_due(shelf.log, expiry, START_MS + RETENTION_MS) == is_due_later


def test_tombstones_still_count_after_a_compaction_before_their_expiry():
    shelf = Shelf(CONFIGURATION)
    expiry = TombstoneExpiry(shelf.log, START_MS)
    write(shelf, range(10), None)
    compact(shelf.log, expiry, START_MS)
    write(shelf, ["early"], "live")
    compact(shelf.log, expiry, START_MS + 1)
    write(shelf, ["new"], "live")

    assert is_due(shelf.log, expiry, START_MS + 1 + RETENTION_MS)


@pytest.mark.parametrize("bounds", [UNBOUNDED.below(1), replace(UNBOUNDED, groups_offset=0)], ids=["withheld", "awaited"])
def test_held_tombstones_count_once_they_are_released(bounds):
    shelf = Shelf(CONFIGURATION)
    expiry = TombstoneExpiry(shelf.log, START_MS)
    now_ms = hold_back(shelf, expiry, bounds)
    write(shelf, range(100, 130), "live")
    assert not is_due(shelf.log, expiry, now_ms)

    expiry.on_released(now_ms, was_blocked=False)

    assert is_due(shelf.log, expiry, now_ms)


@pytest.mark.parametrize("was_blocked", [True, False])
def test_idle_log_is_compacted_once_more_only_if_the_last_compaction_was_blocked(was_blocked):
    shelf = Shelf(CONFIGURATION)
    expiry = TombstoneExpiry(shelf.log, START_MS)
    now_ms = hold_back(shelf, expiry, KEEP_ALL if was_blocked else UNBOUNDED.below(1))
    assert not is_due(shelf.log, expiry, now_ms)

    expiry.on_released(now_ms, was_blocked=was_blocked)

    assert is_due(shelf.log, expiry, now_ms) == was_blocked
    if was_blocked:
        compact(shelf.log, expiry, now_ms)
        assert all(record.value for record in records_of(shelf.log))
        assert not is_due(shelf.log, expiry, now_ms)


def test_tombstones_of_weekly_transactions_leave_although_every_compaction_is_held_back():
    """This is the compacted witness topic of `tests/year`, whose check allows seven weeks."""
    shelf = Shelf(CONFIGURATION)
    expiry = TombstoneExpiry(shelf.log, START_MS)
    write(shelf, ["written once"], "kept")
    ages = []
    for week in range(52):
        now_ms = START_MS + week * 7 * RETENTION_MS
        for producer_id in (2 * week, 2 * week + 1):
            pairs = ("replaced", "value"), (str(producer_id), "value"), (str(producer_id), None)
            producer = {"producer_id": producer_id, "producer_epoch": 0}
            shelf.append_batch(keyed(*pairs, timestamp=now_ms, base_sequence=0, is_transactional=True, **producer))
            shelf.append_batch(encode_end_marker(ControlType.COMMIT, coordinator_epoch=0, timestamp=now_ms, **producer))
        make_cleanable(shelf.log)
        shelf.log.producers.entries.clear()
        if is_due(shelf.log, expiry, now_ms):
            compact(shelf.log, expiry, now_ms, KEEP_ALL)
            expiry.on_released(now_ms, was_blocked=True)
        if is_due(shelf.log, expiry, now_ms):
            compact(shelf.log, expiry, now_ms)
        ages += [week - int(record.key) // 2 for record in records_of(shelf.log) if record.value is None]

    assert max(ages) <= 1


def test_reopened_log_is_compacted_early_only_if_it_is_small(monkeypatch):
    shelf = Shelf(CONFIGURATION)
    write(shelf, range(10), None)
    clean(shelf.log, START_MS)
    write(shelf, ["new"], "live")

    assert not is_due(shelf.log, TombstoneExpiry(shelf.log, START_MS), START_MS)
    assert is_due(shelf.log, TombstoneExpiry(shelf.log, START_MS), START_MS + RETENTION_MS)
    monkeypatch.setattr(tombstone_expiry, "SMALL_LOG_BYTES", 100)
    assert not is_due(shelf.log, TombstoneExpiry(shelf.log, START_MS), START_MS + RETENTION_MS)
