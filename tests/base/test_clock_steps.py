"""The age of a timestamp follows the monotonic clock across steps of the wall clock."""

import pytest

from odradek.base.clock import ManualClock
from odradek.base.clock_steps import FORWARD_GRACE_MS, RECENT_STEP_MS, TIMESTAMPS_MAX, ClockSteps

HOUR_MS = 3_600_000


class Observer:
    def __init__(self):
        self.clock = ManualClock()
        self.steps = ClockSteps(self.clock)

    def step(self, size_ms):
        self.clock.set_wall_clock(self.clock.now_ms() + size_ms)

    def age_after(self, elapsed_ms, timestamp_ms):
        self.clock.advance(elapsed_ms)
        return self.clock.now_ms() - self.steps.translate(timestamp_ms)


@pytest.fixture
def observer():
    return Observer()


def test_past_timestamps_are_unchanged_without_a_step(observer):
    timestamps = [0, observer.clock.now_ms() - HOUR_MS, observer.clock.now_ms()]
    for _ in range(2):
        assert list(map(observer.steps.translate, timestamps)) == list(map(observer.steps.translate_back, timestamps)) == timestamps
        observer.clock.advance(HOUR_MS)
    assert not observer.steps.has_stepped_recently()


@pytest.mark.parametrize("first_age_ms", [0, HOUR_MS, 3 * HOUR_MS])
def test_age_keeps_growing_after_a_step_back_even_when_the_clock_passes_the_timestamp(observer, first_age_ms):
    reported_ms = observer.clock.now_ms() - first_age_ms
    assert observer.age_after(0, reported_ms) == first_age_ms
    observer.step(-HOUR_MS)
    assert [observer.age_after(60_000, reported_ms) for _ in range(90)] == [first_age_ms + 60_000 * minutes for minutes in range(1, 91)]


def test_timestamp_from_the_future_ages_from_its_first_sight(observer):
    reported_ms = observer.clock.now_ms() + HOUR_MS
    assert [observer.age_after(5_000, reported_ms) for _ in range(3)] == [0, 5_000, 10_000]


def test_timestamp_that_the_clock_produces_again_is_new(observer):
    reported_ms = observer.clock.now_ms()
    observer.age_after(0, reported_ms)
    observer.step(-HOUR_MS)
    assert observer.age_after(HOUR_MS, reported_ms) == 0


def test_step_forward_ages_a_timestamp_only_after_its_writer_had_time_to_report_again(observer):
    reported_ms = observer.clock.now_ms()
    observer.age_after(1_000, reported_ms)
    observer.step(HOUR_MS)
    assert observer.age_after(1_000, reported_ms) == 2_000
    assert observer.age_after(0, observer.clock.now_ms() - 500) == 500
    assert observer.steps.translate_back(reported_ms) == reported_ms
    assert observer.age_after(FORWARD_GRACE_MS, reported_ms) == HOUR_MS + FORWARD_GRACE_MS + 2_000


def test_step_is_recent_for_a_limited_time(observer):
    observer.step(-HOUR_MS)
    assert observer.steps.has_stepped_recently()
    observer.clock.advance(RECENT_STEP_MS)
    assert not observer.steps.has_stepped_recently()


def test_timestamp_in_use_outlives_many_others_in_bounded_memory(observer):
    reported_ms = observer.clock.now_ms() + HOUR_MS
    for other_ms in range(2 * TIMESTAMPS_MAX):
        observer.steps.translate(other_ms)
        age_ms = observer.age_after(1, reported_ms)
    assert (age_ms, len(observer.steps._sightings)) == (2 * TIMESTAMPS_MAX - 1, TIMESTAMPS_MAX)


def test_reported_age_omits_steps_forward_for_good(observer):
    seen_ms, unseen_ms = observer.clock.now_ms(), observer.clock.now_ms() - 2_000
    assert observer.steps.age_ms(seen_ms) == 0
    observer.step(HOUR_MS)
    observer.clock.advance(60_000)
    later_ms = observer.clock.now_ms() - 500
    assert list(map(observer.steps.age_ms, [seen_ms, unseen_ms, later_ms])) == [60_000, 62_000, 500]
    for size_ms in (HOUR_MS, -5 * HOUR_MS):
        observer.step(size_ms)
        assert list(map(observer.steps.age_ms, [seen_ms, unseen_ms, later_ms])) == [60_000, 62_000, 500]


def test_reported_age_includes_a_suspension_of_the_machine():
    clock, suspensions_ms = ManualClock(), []
    steps = ClockSteps(clock, lambda: sum(suspensions_ms))
    reported_ms = clock.now_ms()
    clock.advance(1_000)
    suspensions_ms.append(HOUR_MS)
    clock.set_wall_clock(clock.now_ms() + HOUR_MS)
    assert steps.age_ms(reported_ms) == HOUR_MS + 1_000
