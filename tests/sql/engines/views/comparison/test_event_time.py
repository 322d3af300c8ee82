"""A sample of the comparison of views with watermarks, and planted faults that it must find. `make sql-views` runs the rest."""

import pytest

from odradek.sql.engines.views import compute_task
from odradek.sql.engines.views.event_time.closers import EntryIndex, GroupCloser
from odradek.sql.engines.views.event_time.progress import Progress
from odradek.sql.engines.views.plan import Closing
from tests.sampling import random_seed
from tests.sql.engines.views.comparison.event_time import problems_of, run_simulated


def test_views_equal_duckdb_over_the_records_that_are_not_late():
    first = random_seed()
    assert [problem for seed in range(first, first + 3) for problem in problems_of(seed)] == []


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(4))
def test_views_equal_duckdb_when_servers_are_killed(seed):
    assert problems_of(seed, run_simulated) == []


def is_found(*symptoms):
    return any(symptom in problem for seed in range(30) for problem in problems_of(seed) for symptom in symptoms)


def test_an_expiry_that_is_one_unit_early_is_found(monkeypatch):
    bound = Closing.bound
    monkeypatch.setattr(Closing, "bound", lambda closing, watermark_ms: bound(closing, watermark_ms) + 1)
    assert is_found("wrong rows", "a final row")


def test_a_watermark_that_ignores_slow_partitions_is_found(monkeypatch):
    monkeypatch.setattr(Progress, "_output_ms", lambda progress, step, is_local: max(progress._times_ms[step.number].values(), default=0))
    assert is_found("wrong rows", "a final row")


@pytest.mark.slow
def test_a_final_time_that_is_too_late_is_found(monkeypatch):
    monkeypatch.setattr(compute_task, "storable_ms", lambda time_ms: time_ms + 60_000)
    assert is_found("precedes the committed time")


def test_a_removal_that_is_late_but_complete_at_the_end_is_found(monkeypatch):
    close = GroupCloser.close
    monkeypatch.setattr(GroupCloser, "close", lambda closer, time_ms: close(closer, time_ms - 300_000))
    assert is_found("a late removal")


def test_a_leak_is_found(monkeypatch):
    monkeypatch.setattr(EntryIndex, "add", lambda *_: None)
    assert is_found("a leak")
