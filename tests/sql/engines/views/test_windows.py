"""Window functions, percentiles and collections: partitions that are longer than a segment, the limits, and the cost of a change."""

from collections import Counter

import duckdb
import pyarrow as pa
import pytest

from odradek.sql.engines.views import grouping, lowering, scheduling
from odradek.sql.engines.views.operators import tiles, window
from odradek.streams.stores.backend import MemoryBackend
from tests.sampling import random_seed
from tests.sql.engines.views.circuits import STATE, RunningView, plan_of

OVER_LIMIT = "Results that are NULL because their window or group has too many rows"
LIMIT = 12
LOCAL_CALLS = [
    "SUM(x) OVER (ORDER BY id)",
    "MAX(x) OVER (ORDER BY id ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING)",
    "MIN(x) OVER (ORDER BY id ROWS BETWEEN 9 PRECEDING AND 6 FOLLOWING)",
    "COUNT(x) OVER (ORDER BY id RANGE BETWEEN 20 PRECEDING AND 10 PRECEDING)",
    "LAG(x, 3 IGNORE NULLS) OVER (ORDER BY id) + LEAD(x) OVER (ORDER BY id)",
    "LAST_VALUE(x IGNORE NULLS) OVER (ORDER BY id)",
    "DENSE_RANK() OVER (ORDER BY k)",
    "SUM(x) OVER (ORDER BY k GROUPS BETWEEN UNBOUNDED PRECEDING AND 2 FOLLOWING)",
]


def check_single_changes(query, expected_query, monkeypatch):
    monkeypatch.setattr(scheduling, "ROWS_PER_RUN", 10)
    monkeypatch.setattr(window, "PAGE_ROWS", 5)
    monkeypatch.setattr(tiles, "PAGE_ROWS", 5)
    view, table = RunningView(query, partitions=1, seed=random_seed()), {}
    rng = view.rng
    with duckdb.connect(config={"threads": 1}) as oracle:
        for count in (150, *[1, 1, 3] * 8):
            for key in rng.choices(range(120), k=count):
                table[key] = {"K": rng.randrange(30), "X": rng.choice([None, *range(6)])} if rng.random() < 0.7 else None
                view.send("a", key, table[key])
            while view.step(restarts=rng.random() < 0.1):
                pass
            oracle.register("a", pa.Table.from_pylist([{"id": key, **row} for key, row in table.items() if row]))
            assert Counter(view.rows()) == Counter(oracle.execute(expected_query).fetchall())
    return view


@pytest.mark.parametrize("call", LOCAL_CALLS)
def test_a_change_within_a_long_partition_gives_the_result_of_duckdb(call, monkeypatch):
    check_single_changes(f"SELECT id, {call} FROM a", f"SELECT id, {call} FROM a", monkeypatch)


@pytest.mark.parametrize(
    "over",
    [
        "PARTITION BY k % 5",
        "ORDER BY k RANGE BETWEEN 3 PRECEDING AND 2 FOLLOWING",
        "ORDER BY id ROWS BETWEEN CURRENT ROW AND UNBOUNDED FOLLOWING",
    ],
)
def test_exactly_the_rows_beyond_the_limit_are_null_and_counted(over, monkeypatch):
    monkeypatch.setattr(lowering, "WINDOW_ROWS_MAX", LIMIT)
    query = f"SELECT id, COUNT(*) OVER ({over}) AS n FROM a"
    view = check_single_changes(query, f"SELECT id, CASE WHEN n <= {LIMIT} THEN n END FROM ({query})", monkeypatch)
    missing = sum(count is None for _, count in view.rows())
    assert view.warnings() == [f"{OVER_LIMIT}: {missing}"] * bool(missing)
    assert f"limit: {LIMIT} rows" in view.plan.explain()
    for key in range(LIMIT, 120):
        view.send("a", key, None)
    assert view.warnings() == []


@pytest.mark.parametrize(
    "query",
    [
        *(f"SELECT id, {call} FROM s" for call in LOCAL_CALLS),
        "SELECT MEDIAN(x), QUANTILE_DISC(x, 0.9) FROM s",
        "SELECT WINDOWSTART, WINDOWEND, COUNT(*) FROM s WINDOW SESSION (1 HOUR)",
    ],
)
def test_an_append_reads_few_rows_and_has_no_limit_on_the_partition(query, monkeypatch):
    monkeypatch.setattr(lowering, "WINDOW_ROWS_MAX", 100)
    view, read, scan = RunningView(query, partitions=1), [], MemoryBackend.scan
    for number in range(1_000):
        view.send("s", number, {"K": number, "X": number}, partition=0, time=number)
    before = view.rows()
    monkeypatch.setattr(MemoryBackend, "scan", lambda *arguments: read.append(scan(*arguments)) or read[-1])
    view.send("s", 1_000, {"K": 1_000, "X": 1_000}, partition=0, time=1_000)
    assert (view.rows() != before, view.warnings()) == (True, [])
    assert 0 < sum(map(len, read)) < 100


@pytest.mark.parametrize("count", [1, 2, 7, 100])
@pytest.mark.parametrize(
    "query",
    [
        "SELECT id, NTILE({}) OVER (ORDER BY x DESC NULLS FIRST, id) FROM a",
        "SELECT id, NTILE({}) OVER (PARTITION BY k % 4 ORDER BY x NULLS LAST, id) FROM a",
        # Equal rows share an entry, which a boundary can divide.
        "SELECT x, NTILE({}) OVER (ORDER BY x NULLS LAST) FROM a",
        "SELECT NTILE({}) OVER () FROM a",
    ],
)
def test_tiles_are_those_of_duckdb_after_each_change(query, count, monkeypatch):
    view = check_single_changes(query.format(count), query.format(count), monkeypatch)
    assert "[ TILES ]" in view.plan.explain()


def test_a_change_of_a_tiled_partition_visits_only_the_rows_that_change_their_tile(monkeypatch):
    monkeypatch.setattr(lowering, "WINDOW_ROWS_MAX", 100)
    view, read, scan = RunningView("SELECT id, NTILE(5) OVER (ORDER BY x, id) FROM a", partitions=1), [], MemoryBackend.scan
    for key in range(2_000):
        view.send("a", key, {"X": key})
    before = view.counts()["TILES"]
    monkeypatch.setattr(MemoryBackend, "scan", lambda *arguments: read.append(scan(*arguments)) or read[-1])
    view.send("a", 0, {"X": 5_000})
    assert sorted(view.rows()) == [(key, 1 + (key - 1) % 2_000 // 400) for key in range(2_000)]
    assert (view.counts()["TILES"] - before, view.warnings()) == (2 + 2 * 4, [])
    assert sum(map(len, read)) < 100


@pytest.mark.parametrize("calls", ["NTILE(0) OVER w", "NTILE(101) OVER w", "NTILE(k) OVER w", "NTILE(2) OVER w, ROW_NUMBER() OVER w"])
def test_other_tiles_use_the_window_step(calls):
    assert "[ WINDOW ]" in plan_of(f"SELECT id, {calls} FROM a WINDOW w AS (ORDER BY x)").explain()


def test_the_backfill_of_a_share_is_not_quadratic(monkeypatch):
    monkeypatch.setattr(scheduling, "ROWS_PER_RUN", 50)
    monkeypatch.setattr(window, "PAGE_ROWS", 10)
    view = RunningView("SELECT SUM(n) FROM (SELECT COUNT(id) OVER () AS n FROM s) w", partitions=1)
    for number in range(2_000):
        view.send("s", number, {}, partition=0)
    while view.waiting["s", 0]:
        view.step(20, only="s")
    while view.step(1):
        pass
    assert view.rows() == [(2_000**2,)]
    assert view.counts()["WINDOW"] < 10 * 2_000


def test_a_running_sum_that_overflows_is_null_until_it_is_corrected():
    view = RunningView("SELECT id, SUM(x) OVER (ORDER BY id) FROM a")
    for key, value in enumerate((2**63 - 1, 1, -2)):
        view.send("a", key, {"X": value})
    assert sorted(view.rows()) == [(0, 2**63 - 1), (1, None), (2, 2**63 - 2)]
    assert view.warnings() == ["Expressions that failed and became NULL: 1"]
    view.send("a", 1, None)
    assert view.warnings() == []


def test_a_collection_beyond_the_limit_affects_only_its_group_and_recovers(monkeypatch):
    monkeypatch.setattr(grouping, "COLLECTED_VALUES_MAX", 200)
    view = RunningView("SELECT k, ARRAY_AGG(id ORDER BY id DESC), COUNT(*) FROM a GROUP BY k")
    for key in range(202):
        view.send("a", key, {"K": min(key, 1)})
    assert (sorted(view.rows()), view.warnings()) == ([(0, [0], 1), (1, None, 201)], [f"{OVER_LIMIT}: 1"])
    view.send("a", 201, None)
    assert (sorted(view.rows()), view.warnings()) == ([(0, [0], 1), (1, list(range(200, 0, -1)), 200)], [])
    assert max(map(len, view.compacted(STATE).values())) < 100
    assert "recomputes its group; limit: 200 values" in view.plan.explain()


def test_a_discrete_percentile_has_no_rounding_error():
    view = RunningView("SELECT QUANTILE_DISC(id, 0.28) FROM s")
    for number in range(1, 26):
        view.send("s", number, {})
    assert view.rows() == [(7,)]


def test_an_entry_does_not_repeat_a_long_partition_key():
    view = RunningView("SELECT id, COUNT(*) OVER (PARTITION BY t) FROM s")
    for key, last in enumerate("aab"):
        view.send("s", key, {"T": "x" * 5_000 + last})
    assert sorted(view.rows()) == [(0, 2), (1, 2), (2, 1)]
    assert max(len(key) for _, key in view.compacted(STATE)) < 6_000


def test_an_oversized_row_is_omitted_with_a_warning_until_it_shrinks_or_is_deleted():
    view = RunningView("SELECT id, RANK() OVER (ORDER BY t), COUNT(*) OVER (PARTITION BY t) FROM a")
    for key, text in enumerate(("a", "b" * 140_000, "c" * 130_000, "é" * 70_000)):
        view.send("a", key, {"T": text})
    assert sorted(view.rows()) == [(0, 1, 1), (2, 2, 1)]
    assert view.warnings() == ["Rows that are too large for a window and are missing from its results: 2"]
    view.send("a", 1, {"T": "a"})
    view.send("a", 3, None)
    assert (sorted(view.rows()), view.warnings()) == ([(0, 1, 2), (1, 1, 2), (2, 3, 1)], [])
    assert "128 KiB per row" in view.plan.explain()


def test_a_late_record_merges_two_sessions():
    view = RunningView("SELECT k, WINDOWSTART, WINDOWEND, COUNT(*) FROM s WINDOW SESSION (10 SECONDS) GROUP BY k")
    for time_ms in (0, 20_000, 30_001):
        view.send("s", 0, {"K": 1}, time=time_ms)
    assert len(view.rows()) == 3
    view.send("s", 0, {"K": 1}, time=10_000)
    assert sorted(view.rows()) == [(1, 0, 20_000, 3), (1, 30_001, 30_001, 1)]
