"""Retention, truncation and deletion between any two steps of a cleaning."""

from dataclasses import replace
from itertools import count, islice

import pytest

from odradek.storage.log.owner import LogOwner, Work
from odradek.storage.log.retention import drop_old_segments
from tests.storage.building import LOG_PATH, Shelf
from tests.storage.cleaner.hand_cleaning import COMPACTED, keyed, make_cleanable, pairs_of, records_of, steps_of


def paused_cleanings(configuration=COMPACTED):
    """A log and the rest of its cleaning, once for each step at which the cleaning can be paused."""
    for steps_count in count(1):
        shelf = Shelf(configuration)
        for number in range(6):
            shelf.append_batch(keyed((f"key {number % 4}", "old")))
            make_cleanable(shelf.log)
        steps = steps_of(shelf.log, shelf.clock.now_ms())
        if list(islice(steps, steps_count))[-1] is not None:
            assert steps_count > 8
            return
        yield shelf, steps


def append_segments(shelf, segments_count):
    for _ in range(segments_count):
        shelf.append_batch(keyed((f"new {shelf.log.log_end_offset}", "new")))
        make_cleanable(shelf.log)


def test_retention_leaves_a_log_alone_until_its_cleaning_ends():
    for shelf, steps in paused_cleanings(replace(COMPACTED, is_deleted_by_retention=True, retention_bytes=0)):
        assert not drop_old_segments(shelf.log, shelf.clock.now_ms(), 8).segments
        assert list(steps)[-1] is not None
        assert drop_old_segments(shelf.log, shelf.clock.now_ms(), 8).segments


@pytest.mark.parametrize(
    "truncate",
    [lambda log: log.truncate_to(1), lambda log: log.truncate_fully_and_start_at(0), lambda log: log.truncate_fully_and_start_at(100)],
    ids=["inside the cleaned range", "everything", "past the log end"],
)
def test_cleaning_does_not_change_a_log_after_its_truncation(truncate):
    """The new segments have the file names of those that the cleaner was replacing."""
    for shelf, steps in paused_cleanings():
        truncate(shelf.log)
        append_segments(shelf, 4)
        expected = pairs_of(records_of(shelf.log))

        list(steps)

        assert [value for _, _, value in expected[-4:]] == ["new"] * 4
        assert pairs_of(records_of(shelf.log)) == expected
        assert pairs_of(records_of(shelf.open())) == expected


def test_cleaning_of_a_deleted_log_does_not_touch_its_successor():
    for shelf, steps in paused_cleanings():
        shelf.log.rename_directory(f"{LOG_PATH}-delete")
        shelf.open()
        append_segments(shelf, 4)

        list(steps)

        assert [value for _, _, value in pairs_of(records_of(shelf.open()))] == ["new"] * 4


def test_cleaning_stops_when_the_topic_is_no_longer_compacted():
    shelf, steps = next(paused_cleanings())

    shelf.log.configuration = replace(COMPACTED, is_compacted=False)
    list(steps)

    assert len(records_of(shelf.log)) == 6


def test_cleaning_runs_alone_and_leases_are_granted_in_order():
    owner = LogOwner()
    leases = [owner.request(work) for work in (Work.CLEANING, Work.RETENTION, Work.MOVE, Work.TIERING, Work.CLEANING)]
    assert [lease.is_granted for lease in leases] == [True, False, False, False, False]

    owner.preempt_cleaning()
    assert not leases[1].is_granted, "a revoked cleaner may still be reading"

    leases[0].release()
    assert [lease.is_granted for lease in leases] == [False, True, True, True, False]
