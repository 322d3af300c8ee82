import random

import pytest

from tests.sampling import random_seed
from tests.year.growth import IDLE, MIB, REFERENCE, RULES, trends

WEEKS = 51


def growing(kind, value_of, loop_of=lambda week: 0.01, steady_count=WEEKS):
    samples = [{(kind, "sql"): value_of(week), REFERENCE: loop_of(week)} for week in range(WEEKS)]
    (trend,) = trends(samples, steady_count)
    return trend.is_growing


@pytest.mark.parametrize("kind", RULES)
def test_steady_growth_is_found_and_a_warm_up_is_not(kind):
    step = RULES[kind].amount

    assert growing(kind, lambda week: step * (10 + week))
    assert not growing(kind, lambda week: step * (10 + min(week, 20)))


def test_leak_is_found_when_it_starts_late():
    assert growing("memory", lambda week: (100 + max(week - 30, 0)) * MIB)


def test_leak_is_found_when_restarts_hid_it_earlier():
    assert growing("memory", lambda week: (100 + week % 26) * MIB, steady_count=25)


def test_files_that_compaction_removes_now_and_then_are_level():
    assert not growing("disk", lambda week: (1 + week % 4) * MIB)


def test_cpu_time_is_level_when_most_weeks_are_disturbed():
    rng = random.Random(random_seed())

    assert not growing("operation", lambda week: 0.1 * (rng.uniform(1, 10) if week > 34 and week % 3 else 1))


def test_cpu_time_is_compared_with_the_speed_of_the_machine():
    def slowdown(week):
        return 1 + week / 20

    assert not growing("operation", lambda week: 0.1 * slowdown(week), lambda week: 0.01 * slowdown(week))
    assert growing("operation", lambda week: 0.1 * slowdown(week) ** 2, lambda week: 0.01 * slowdown(week))


def test_cpu_time_is_level_when_only_the_idle_work_during_an_operation_grows():
    samples = [{("operation", "scrape"): 0.01 + week / 100, (IDLE, "scrape"): week / 100, REFERENCE: 0.01} for week in range(WEEKS)]

    assert [trend.is_growing for trend in trends(samples, WEEKS)] == [False]


def test_start_time_needs_only_three_samples():
    samples = [{REFERENCE: 0.01} for _ in range(WEEKS)]
    for week, seconds in ((2, 1.0), (20, 1.5), (50, 2.5)):
        samples[week]["start", "sql"] = seconds

    assert [str(trend) for trend in trends(samples, 30) if trend.is_growing] == ["start of sql: 1000.0 -> 1500.0 -> 2500.0 CPU ms"]


def test_files_that_appear_late_start_from_zero():
    samples = [{("files", "tmp"): 10 * week} if week > 30 else {} for week in range(WEEKS)]

    assert [trend.is_growing for trend in trends(samples, WEEKS)] == [True]


def test_short_series_has_no_trend():
    assert trends([{("memory", "sql"): week * 100 * MIB} for week in range(4)], 4) == []
