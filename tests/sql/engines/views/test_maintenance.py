"""What a comparison of final results does not show: costs, state, failures and retention."""

import math

import pytest

from odradek.sql.engines.views import scheduling
from odradek.sql.engines.views.operators import join
from odradek.streams.errors import FatalError
from tests.sql.engines.views.circuits import NOW_MS, REPARTITION, STATE, RunningView


@pytest.mark.parametrize("seed", range(3))
def test_the_latest_timestamp_wins_when_a_key_is_in_several_partitions(seed):
    view = RunningView("SELECT id, x FROM a", seed=seed)
    for key, x, partition, time in [(1, 1, 0, 9), (1, 2, 1, 5), (1, 3, 0, 4), (2, 1, 0, 1), (2, None, 7, 2), (3, 1, 1, -1), (3, 2, 0, -1)]:
        view.send("a", key, x and {"X": x}, partition, time)
    while view.step(1):
        pass
    # Partition 0 has the latest timestamp of key 1, so its last record wins, although that record is late.
    assert sorted(view.rows()) == [(1, 3), (3, 1)]


@pytest.mark.parametrize("huge", [1e300, "Infinity", "NaN"])
def test_a_removed_double_leaves_no_trace_in_a_sum(huge):
    view = RunningView("SELECT SUM(f), MAX(f) FROM a")
    view.send("a", 1, {"F": 0.1})
    view.send("a", 2, {"F": huge})
    assert str(view.rows()) == str([(float(huge),) * 2])
    view.send("a", 2, None)
    assert view.rows() == [(0.1, 0.1)]


def test_equal_values_form_one_group():
    view = RunningView("SELECT f, m, COUNT(*) FROM a GROUP BY f, m")
    for key, (f, m) in enumerate([(0.0, {"a": 1, "b": 2}), (-0.0, {"b": 2, "a": 1}), ("NaN", None), ("NaN", None)]):
        view.send("a", key, {"F": f, "M": m})
    assert sorted(map(str, view.rows())) == [str((0.0, {"a": 1, "b": 2}, 2)), str((math.nan, None, 2))]


def test_a_second_rank_finds_nan_and_both_zeros():
    view = RunningView("SELECT id, DENSE_RANK() OVER (ORDER BY f) AS r FROM a QUALIFY r <= 9 AND ROW_NUMBER() OVER (ORDER BY id) <= 9")
    for key, f in enumerate([0.0, -0.0, "NaN", None]):
        view.send("a", key, {"F": f})
    assert sorted(view.rows()) == [(0, 1), (1, 1), (2, 2), (3, 3)]


@pytest.mark.parametrize(
    "query",
    [
        "SELECT x, t FROM first QUALIFY ROW_NUMBER() OVER (ORDER BY x) = 1 AND RANK() OVER (ORDER BY t) = 1",
        "SELECT x, t FROM first WHERE EXISTS (SELECT first.t, first.n UNION SELECT 'other', 0)",
    ],
)
def test_rows_that_are_computed_twice_break_their_ties_alike(query):
    view = RunningView(f"WITH first AS (SELECT *, ROW_NUMBER() OVER (ORDER BY k) AS n FROM a QUALIFY n = 1) {query}")
    view.send("a", 1, {"K": 1, "X": 1, "T": "b"})
    view.send("a", 2, {"K": 1, "X": 2, "T": "a"})
    assert view.rows() in ([(1, "b")], [(2, "a")])


def test_the_text_of_an_undeclared_topic_is_grouped_by_time():
    view = RunningView("SELECT t, COUNT(*) FROM inferred GROUP BY t")
    for text in ("2024-01-01T02:00:00+02:00", "2024-01-01T00:00:00Z", "other"):
        view.send("inferred", 1, {"T": text})
        view.rows()
    assert sorted(view.rows()) == [("2024-01-01T00:00:00Z", 2), ("other", 1)]


@pytest.mark.parametrize(
    ("query", "failed", "corrected"),
    [
        ("SELECT SUM(x) FROM a", [(None,)], [(1,)]),
        ("SELECT x + 1 FROM a WHERE id = 2", [(None,)], []),
        ("SELECT (SELECT x FROM a)", [(None,)], [(1,)]),
        ("SELECT a.id FROM a JOIN a o ON a.id = o.id AND a.x + o.x > 0", [(1,)], [(1,)]),
    ],
)
def test_a_failure_is_reported_until_its_row_is_removed(query, failed, corrected):
    view = RunningView(query, partitions=1)
    view.send("a", 1, {"X": 1})
    view.send("a", 2, {"X": 2**63 - 1})
    assert (view.rows(), len(view.failures)) == (failed, 1)
    view.restart(REPARTITION, 0)
    assert view.warnings() == ["Expressions that failed and became NULL: 1"]
    view.send("a", 2, None)
    assert (view.rows(), view.warnings()) == (corrected, [])


@pytest.mark.parametrize("query", ["SELECT MAX(t) FROM s", "SELECT t FROM s ORDER BY t DESC LIMIT 1"])
def test_numbers_that_are_ordered_as_text_cause_a_warning(query):
    view = RunningView(query)
    view.send("s", 1, {"T": "9"})
    view.send("s", 1, {"T": "100"})
    assert (view.rows(), [one.is_warning for one in view.failures]) == ([("9",)], [True])


def test_a_view_fails_if_it_has_state_but_no_offsets():
    view = RunningView("SELECT COUNT(*) FROM s")
    view.send("s", 1, {})
    assert view.rows() == [(1,)]
    view.tasks.clear()
    with pytest.raises(FatalError, match="offsets have expired"):
        view.restart(REPARTITION, 0)


def test_an_unreadable_record_is_counted():
    view = RunningView("SELECT x FROM a")
    view.send("a", 1, {"X": 1})
    view.send("a", 1, b"{")
    assert (view.rows(), view.warnings()) == ([(1,)], ["Records that cannot be read and were skipped: 1"])


def test_a_hot_key_is_spread_over_transactions(monkeypatch):
    monkeypatch.setattr(scheduling, "ROWS_PER_RUN", 50)
    monkeypatch.setattr(join, "PAGE_ROWS", 10)
    view = RunningView("SELECT a.id, b.t FROM a LEFT JOIN b ON a.k = b.id", partitions=1)
    for key in range(1_000):
        view.send("a", key, {"K": 1})
    view.rows()
    view.largest_commit = 0
    view.send("b", 1, {"T": "new"})
    assert sorted(view.rows()) == [(key, "new") for key in range(1_000)]
    assert view.largest_commit < 250


def test_a_sum_before_a_join_may_exceed_its_type():
    view = RunningView("SELECT SUM(s.x) FROM s JOIN a ON s.k = a.id")
    for key, x in [(1, 2**63 - 1), (2, -(2**63))] * 3:
        view.send("a", key, {})
        view.send("s", key, {"K": key, "X": x})
    assert (view.rows(), view.warnings()) == ([(-3,)], [])


def test_a_new_average_visits_only_the_rows_that_it_passes():
    view = RunningView("SELECT id, x FROM a WHERE x > (SELECT AVG(x) FROM b)")
    for key in range(1_000):
        view.send("a", key, {"X": key})
    view.send("b", 1, {"X": 500})
    before = view.counts()
    view.send("b", 2, {"X": 506})
    assert ((view.counts() - before)["JOIN"], len(view.rows())) == (3, 496)


@pytest.mark.parametrize("query", ["SELECT MAX(x) FROM s", "SELECT x FROM s ORDER BY x DESC LIMIT 1"])
def test_the_extreme_of_a_stream_needs_constant_state(query):
    view = RunningView(query, partitions=1)
    for x in range(50):
        view.send("s", x, {"X": x})
        assert view.rows() == [(x,)]
    assert len(view.compacted(STATE)) <= 5


def test_a_late_record_corrects_its_hopping_windows():
    view = RunningView("SELECT WINDOWSTART, WINDOWEND, COUNT(*) FROM s WINDOW HOPPING (SIZE 2 SECONDS, ADVANCE BY 1 SECOND)")
    for time in (500, 9_000, 1_999):
        view.send("s", 1, {}, time=time)
        view.rows()
    assert sorted(view.rows()) == [(0, 2_000, 2), (1_000, 3_000, 1), (8_000, 10_000, 1), (9_000, 11_000, 1)]


def test_a_day_in_a_time_zone_follows_daylight_saving():
    view = RunningView("SELECT DATE_TRUNC('day', CONVERT_TZ(FROM_UNIXTIME(ROWTIME), 'UTC', 'Europe/Berlin')), COUNT(*) FROM s GROUP BY 1")
    march_31 = 1_711_843_200_000
    for hour in range(-1, 23):
        view.send("s", 1, {}, time=march_31 + hour * 3_600_000)
    assert sorted(view.rows()) == [(march_31, 23), (march_31 + 86_400_000, 1)]


@pytest.mark.parametrize("seed", range(2))
@pytest.mark.parametrize(
    ("query", "retention_ms"),
    [
        ("SELECT WINDOWSTART, COUNT(DISTINCT x) FROM s WINDOW TUMBLING (SIZE 1 SECOND, RETENTION 2 SECONDS)", None),
        ("SELECT DATE_TRUNC('second', ROWTIME), COUNT(*) FROM s GROUP BY 1", 2_000),
    ],
)
def test_retention_keeps_the_same_windows_in_any_order(query, retention_ms, seed):
    view = RunningView(query, seed=seed, retention_ms=retention_ms)
    for number in view.rng.sample(range(100), 100):
        view.send("s", number, {"X": number}, time=number * 500)
        view.step(restarts=number % 10 == 0)
    assert sorted(view.rows()) == [(47_000, 2), (48_000, 2), (49_000, 2)]
    assert len(view.compacted(STATE)) <= 18


def test_retention_counts_late_records_and_is_capped_by_the_clock():
    view = RunningView("SELECT WINDOWSTART, COUNT(*) FROM s WINDOW TUMBLING (SIZE 1 SECOND, RETENTION 1 HOUR)")
    for time in (NOW_MS, 2 * NOW_MS, NOW_MS, 0, 1):
        view.send("s", 1, {}, time=time)
        view.rows()
    assert sorted(view.rows()) == [(NOW_MS, 2), (2 * NOW_MS, 1)]
    assert view.warnings() == ["Records that arrived after the retention had deleted their window: 2"]
