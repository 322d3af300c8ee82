"""When a topic cannot give its reader a complete table."""

import pytest

from odradek.services.core.completeness import SETTING_NAMES, Cause, ReadProgress, Retention

HOUR_MS, DAY_MS = 3_600_000, 86_400_000


@pytest.mark.parametrize(
    ("settings", "warns"),
    [("compact 1000 1000", False), ("delete -1 -1", False), ("delete 0 -1", True), ("compact,delete -1 1000", True), ("", False)],
)
def test_retention_will_delete_rows_only_with_the_policy_and_a_limit(settings, warns):
    assert Retention.of(dict(zip(SETTING_NAMES, settings.split(), strict=False))).causes() == ({Cause.EXPIRING} if warns else set())


def test_rows_are_missing_when_the_log_starts_late():
    assert Retention().causes(log_start=1) == {Cause.DELETED}


@pytest.mark.parametrize(("now_ms", "count", "suspects"), [(DAY_MS, 1, range(0)), (DAY_MS + 1, 4, range(0)), (DAY_MS + 1, 3, range(5, 9))])
def test_offsets_are_suspect_only_when_a_late_reader_finds_records_missing(now_ms, count, suspects):
    progress = ReadProgress(5, caught_up_ms=0)
    progress.record_count = count
    assert progress.take_suspect_offsets(9, Retention(), now_ms) == suspects


@pytest.mark.parametrize(("lag_hours", "is_suspect"), [(0, False), (6, False), (25, True)])
def test_reader_of_a_busy_topic_is_judged_by_its_lag(lag_hours, is_suspect):
    progress, found = ReadProgress(0, caught_up_ms=0), []
    for hour in range(200):
        found += progress.take_suspect_offsets(hour, Retention(), hour * HOUR_MS)
        progress.on_applied(hour, hour + lag_hours, hour * HOUR_MS)
    assert bool(found) == is_suspect


def test_idle_reader_saves_its_time_hourly():
    progress, saved = ReadProgress(0, caught_up_ms=0), set()
    for now_ms in range(0, 3 * HOUR_MS, 30_000):
        progress.on_applied(0, 0, now_ms)
        saved.add(progress.time_to_save(Retention()))
    assert saved == {0, HOUR_MS, 2 * HOUR_MS}
