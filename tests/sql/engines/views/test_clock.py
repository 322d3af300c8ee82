"""Conditions on NOW(): what is stored, and what happens when the clock jumps."""

from datetime import datetime

import pytest

from odradek.sql.engines.views import scheduling
from odradek.sql.engines.views.operators import clock
from tests.sql.engines.views.circuits import NOW_MS, REPARTITION, STATE, RunningView, plan_of

MINUTE_MS = 60_000
RECENT = "ROWTIME > NOW() - INTERVAL '15 minutes'"


def test_rows_leave_the_result_and_all_state_when_the_stream_is_idle():
    view = RunningView(f"SELECT l.k, MAX(r.x) FROM s l JOIN s r ON l.k = r.k WHERE l.{RECENT} AND r.{RECENT} GROUP BY 1", partitions=1)
    view.send("s", 0, {"K": 1, "X": 99}, time=0)
    empty = view.compacted(STATE).keys()
    for minutes in range(10):
        view.send("s", 0, {"K": 1, "X": minutes}, time=NOW_MS - minutes * MINUTE_MS)
    assert view.rows() == [(1, 9)]
    assert view.at(NOW_MS + 10 * MINUTE_MS).rows() == [(1, 4)]
    assert view.at(NOW_MS + 16 * MINUTE_MS).rows() == []
    assert view.compacted(STATE).keys() == empty
    assert "without limit" not in view.plan.explain()


def test_a_future_row_enters_and_can_be_deleted_after_it_has_left_the_state():
    view = RunningView("SELECT id FROM a WHERE x <= UNIX_TIMESTAMP()")
    view.send("a", 1, {"X": NOW_MS + MINUTE_MS})
    assert view.rows() == []
    assert view.at(NOW_MS + 2 * MINUTE_MS).rows() == [(1,)]
    view.send("a", 1, None)
    assert view.rows() == []


@pytest.mark.parametrize(
    "query",
    ["SELECT a.id, s.id IS NOT NULL FROM a LEFT JOIN s ON {}", "SELECT id, EXISTS (SELECT 1 FROM s WHERE {}) FROM a"],
)
def test_each_row_can_have_its_own_timeout(query):
    view = RunningView(query.format("s.k = a.id AND s.ROWTIME + a.x > UNIX_TIMESTAMP()"))
    for key in (1, 3):
        view.send("a", key, {"X": key * MINUTE_MS})
        view.send("s", 0, {"K": key}, time=NOW_MS)
    assert sorted(view.rows()) == [(1, True), (3, True)]
    assert sorted(view.at(NOW_MS + 2 * MINUTE_MS).rows()) == [(1, False), (3, True)]


def test_expiry_after_a_stop_is_spread_over_commits(monkeypatch):
    view = RunningView(f"SELECT COUNT(*) FROM s WHERE {RECENT}", partitions=1)
    for number in range(1_000):
        view.send("s", 0, {}, time=NOW_MS - number)
    assert view.rows() == [(1_000,)]
    monkeypatch.setattr(scheduling, "ROWS_PER_RUN", 50)
    monkeypatch.setattr(clock, "PAGE_ROWS", 10)
    view.now_ms, view.largest_commit = NOW_MS + 60 * MINUTE_MS, 0
    view.restart(REPARTITION, 0)
    while view.step(restarts=True):
        pass
    assert (view.rows(), view.largest_commit < 70) == ([(0,)], True)


def test_time_stays_with_a_fault_when_the_clock_steps_back():
    view = RunningView(f"SELECT id FROM s WHERE {RECENT}", partitions=1).at(NOW_MS + 20 * MINUTE_MS)
    view.now_ms = NOW_MS
    view.restart(REPARTITION, 0)
    view.send("s", 1, {}, time=NOW_MS)
    assert (view.rows(), view.faults()) == ([], ["Tasks whose NOW() is ahead of the server's clock, which has stepped back: 1"])
    assert view.at(NOW_MS + 21 * MINUTE_MS).warnings() == []


@pytest.mark.parametrize(
    ("bound", "row", "hidden", "visible"),
    [
        ("NOW() - INTERVAL '1 month'", "2027-02-28T12:00Z", "2027-03-30T23:00Z", "2027-03-31T01:00Z"),
        ("CONVERT_TZ(NOW(), 'UTC', 'Europe/Berlin')", "2027-10-31T02:30Z", "2027-10-31T00:50Z", "2027-10-31T01:10Z"),
    ],
)
def test_a_row_returns_when_the_bound_falls_although_time_advances(bound, row, hidden, visible):
    row_ms, hidden_ms, visible_ms = (int(datetime.fromisoformat(one).timestamp()) * 1_000 for one in (row, hidden, visible))
    view = RunningView(f"SELECT id FROM s WHERE ROWTIME > {bound}")
    view.send("s", 1, {}, time=row_ms)
    assert [view.rows(), view.at(hidden_ms).rows(), view.at(visible_ms).rows()] == [[(1,)], [], [(1,)]]
    assert "until the bound has passed it" in view.plan.explain()


def test_a_bound_that_fails_is_a_warning_until_it_succeeds():
    view = RunningView(f"SELECT id FROM a WHERE x > 1 / (UNIX_TIMESTAMP() - {NOW_MS})", partitions=1)
    view.send("a", 1, {"X": 5})
    assert (view.rows(), view.warnings()) == ([], ["Expressions that failed and became NULL: 1"])
    assert (view.at(NOW_MS + MINUTE_MS).rows(), view.warnings()) == ([(1,)], [])


def test_explain_shows_that_a_cyclic_bound_keeps_all_rows():
    assert "the bound can fall; grows without limit" in plan_of("SELECT id FROM s WHERE k = EXTRACT(HOUR FROM NOW())").explain()
