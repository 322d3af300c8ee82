"""Expired tombstones and markers count towards the dirty ratio."""

from dataclasses import replace

from odradek.records.control import ControlType
from odradek.records.end_marker import encode_end_marker
from odradek.storage.cleaner import tombstone_expiry
from odradek.storage.cleaner.cleanable import dirty_log
from odradek.storage.cleaner.tombstone_expiry import TombstoneExpiry
from tests.storage.building import START_MS, Shelf
from tests.storage.cleaner.hand_cleaning import COMPACTED, clean, keyed, make_cleanable

CONFIGURATION = replace(COMPACTED, min_cleanable_dirty_ratio=0.5)
RETENTION_MS = CONFIGURATION.delete_retention_ms


def is_due(log, expiry, now_ms):
    return dirty_log(log, now_ms, expiry.expired_bytes(now_ms)).is_due


def compact(log, expiry, now_ms):
    cleaning = clean(log, now_ms)
    expiry.on_cleaned(cleaning.end_offset, now_ms, cleaning.statistics.expiring_bytes)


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


def test_reopened_log_is_compacted_early_only_if_it_is_small(monkeypatch):
    shelf = Shelf(CONFIGURATION)
    write(shelf, range(10), None)
    clean(shelf.log, START_MS)
    write(shelf, ["new"], "live")

    assert not is_due(shelf.log, TombstoneExpiry(shelf.log, START_MS), START_MS)
    assert is_due(shelf.log, TombstoneExpiry(shelf.log, START_MS), START_MS + RETENTION_MS)
    monkeypatch.setattr(tombstone_expiry, "SMALL_LOG_BYTES", 100)
    assert not is_due(shelf.log, TombstoneExpiry(shelf.log, START_MS), START_MS + RETENTION_MS)
