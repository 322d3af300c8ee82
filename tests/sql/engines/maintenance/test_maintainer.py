"""What a comparison of results does not show: costs, state, files and cancellation."""

import math
from collections import Counter
from decimal import Decimal
from itertools import permutations, product

import pytest

from odradek.sql.engines.duck.failures import JobFailed
from odradek.sql.engines.maintenance.bulk import evaluation
from odradek.sql.engines.maintenance.limits import Limits
from odradek.sql.engines.views.problems import FAILED
from odradek.streams.processors.pacer import Pacer
from tests.sql.engines.maintenance.memory_tables import KSQLDB, STANDARD, MaintainedView, MemoryTable, planned, schema_of

NEVER = 10**12
COLUMNS = {"id": "BIGINT", "k": "BIGINT", "x": "BIGINT", "t": "STRING", "m": "DECIMAL(64, 2)", "f": "DOUBLE"}
SCHEMA = schema_of(COLUMNS, 1)


class Database:
    """Every table has `COLUMNS`. `reads` counts the rows that the latest change has found and scanned."""

    def __init__(self, directory):
        self.reads, self.views = Counter(), []
        self._directory, self._rows = directory, {name: {} for name in "ABCD"}

    def put(self, table, ids, **columns):
        """A column is a value, or a function of the id. The other columns of an existing row stay."""
        for key in ids:
            row = dict(zip(COLUMNS, self._rows[table].get(key, [key] + [None] * len(COLUMNS)), strict=False))
            row |= {name: value(key) if callable(value) else value for name, value in columns.items()}
            self._rows[table][key] = (*row.values(), 0)
        return self

    def delete(self, table, ids):
        for key in ids:
            del self._rows[table][key]
        return self

    def _tables(self):
        self.reads.clear()
        return {name: MemoryTable(SCHEMA, list(rows.values()), self.reads) for name, rows in self._rows.items()}

    def view(self, text, functions=STANDARD, pacer=None, now_ms=0, **limits):
        plan = planned(text, dict.fromkeys(self._rows, SCHEMA), functions)
        self.views.append(MaintainedView(plan, functions, self._directory, Limits(**limits), pacer))
        return self.views[-1].recompute(self._tables(), now_ms)

    def advance(self, view, now_ms=0):
        """Return the rows that the change has read."""
        view.advance(self._tables(), now_ms)
        return self.reads.total()


@pytest.fixture
def database(tmp_path):
    database = Database(tmp_path)
    yield database
    for view in database.views:
        view.maintainer.close()


def changes_of(view, kind):
    return sum(count for step_id, count in view.maintainer.step_counts.items() if step_id.startswith(kind))


@pytest.mark.parametrize("order", list(permutations("abcd"))[::5], ids="".join)
def test_the_written_order_of_joins_does_not_matter(database, order):
    database.put("A", range(2)).put("B", range(300), k=lambda key: key % 2).put("C", range(300), k=lambda key: key % 2)
    database.put("D", range(600), k=lambda key: key % 300, x=lambda key: (key + 2) % 300)
    view = database.view(f"SELECT d.id, a.t FROM {', '.join(order)} WHERE b.k = a.id AND c.k = a.id AND d.k = b.id AND d.x = c.id")
    assert database.put("B", [7], k=0).advance(view) <= 10
    assert len(view.rows()) == 598
    assert "stores: one entry" not in view.maintainer.explain()


def test_an_update_of_an_unused_column_reads_nothing(database):
    database.put("A", range(50), k=lambda key: key % 5).put("B", range(5), t="old")
    view = database.view("SELECT a.id, b.t FROM a JOIN b ON a.k = b.id")
    assert database.put("B", range(5), x=1).advance(view) == 0
    assert changes_of(view, "JOIN") == 0


def test_renaming_a_dimension_does_not_visit_its_facts(database):
    database.put("A", range(3_000), k=lambda key: key % 30, f=0.1).put("B", range(30), k=lambda key: key % 3).put("C", range(3), t=str)
    view = database.view("SELECT c.t, count(*), sum(a.f) FROM a JOIN b ON a.k = b.id JOIN c ON b.k = c.id GROUP BY 1")
    assert database.put("C", [0], t="new").advance(view) <= 10
    assert sorted(view.rows()) == [(name, 1_000, 100.0) for name in ("1", "2", "new")]


def test_a_failure_does_not_count_for_a_fact_that_no_dimension_matches(database):
    database.put("A", range(300), k=lambda key: key % 2, x=1).put("B", [0], t="only")
    view = database.view("SELECT b.t, sum(a.m / a.x) FROM a JOIN b ON a.k = b.id GROUP BY 1")
    assert "before their dimensions" in view.maintainer.explain()
    database.put("A", [1], x=0, m=Decimal("1.00")).advance(view)
    assert view.maintainer.problem_counts == {}
    database.put("A", [1], k=0).advance(view)
    assert view.maintainer.problem_counts[FAILED] == 1


def test_a_lookup_does_not_count_a_failure_again(database):
    database.put("A", [1], k=1, x=0).put("B", [1], t="old")
    view = database.view("SELECT q.r, b.t FROM (SELECT k, 1 / x AS r FROM a) q JOIN b ON q.k = b.id")
    database.put("B", [1], t="new").advance(view)
    assert (view.rows(), view.maintainer.problem_counts[FAILED], len(view.failures)) == ([(None, "new")], 1, 1)
    database.delete("A", [1]).advance(view)
    assert view.maintainer.problem_counts == {}


def test_duckdb_does_not_skip_a_failure_in_a_row_that_a_later_join_drops(database):
    database.put("A", range(9), k=lambda key: key, x=lambda key: key).put("B", [5])
    view = database.view("SELECT q.r FROM (SELECT k, 10 / x AS r FROM a) q JOIN b ON q.k = b.id", duckdb_rows_min=0)
    assert (view.rows(), view.maintainer.problem_counts[FAILED]) == ([(2,)], 1)


@pytest.mark.parametrize(
    "query",
    [
        "SELECT k, max(x) FROM a GROUP BY k",
        "SELECT k, count(*) FROM a GROUP BY k",
        "SELECT DISTINCT ON (k) k, id FROM a ORDER BY k, x DESC",
        "SELECT id, lag(x) OVER (PARTITION BY k ORDER BY id) FROM a",
        "SELECT b.id, a.id AS other FROM b LEFT JOIN a ON a.k = b.id",
    ],
)
@pytest.mark.parametrize("change_rows_max", [500, NEVER])
def test_one_hot_key_among_small_groups_is_expensive_only_once(database, query, change_rows_max):
    database.put("A", range(1_500), k=lambda key: key * (key >= 700), x=lambda key: key).put("B", [0])
    view = database.view(query, change_rows_max=change_rows_max, duckdb_rows_min=0)
    database.put("A", [2_000], k=0, x=2_000).advance(view)
    assert database.put("A", [2_001], k=0, x=2_001).advance(view) <= 2


@pytest.mark.parametrize("query", ["SELECT k, count(*) FROM a GROUP BY k", "SELECT id, rank() OVER (PARTITION BY k ORDER BY id) FROM a"])
def test_small_groups_store_nothing(database, tmp_path, query):
    view = database.put("A", range(500), k=lambda key: key // 5).view(query, state_memory_bytes=0)
    assert database.put("A", [900], k=3).advance(view) == 6
    assert list(tmp_path.iterdir()) == []


def test_large_state_moves_to_a_file_that_is_removed(database, tmp_path):
    view = database.put("A", range(500), x=lambda key: key).view("SELECT count(DISTINCT x) FROM a", state_memory_bytes=10_000)
    assert len(list(tmp_path.iterdir())) == 1
    database.delete("A", [1]).advance(view)
    assert view.rows() == [(499,)]
    view.maintainer.close()
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize("query", ["SELECT max(x) FROM a", "SELECT x FROM a ORDER BY x DESC LIMIT 1"])
def test_an_extreme_stores_only_spare_values_and_is_recomputed_without_them(database, tmp_path, query):
    view = database.put("A", range(400), x=lambda key: key).view(query, duckdb_rows_min=0, spare_top_rows=5, state_memory_bytes=5_000)
    for largest in range(399, 389, -1):
        database.delete("A", [largest]).advance(view)
        assert view.rows() == [(largest - 1,)]
    assert (view.outcomes["Recomputed"], list(tmp_path.iterdir())) == (1, [])


def test_a_join_on_an_expression_is_arranged_once(database):
    database.put("A", range(500), t=lambda key: f"Name{key}").put("B", [1], t="name1")
    view = database.view("SELECT a.id, b.x FROM a JOIN b ON lower(a.t) = b.t")
    database.put("B", [1], t="name2").advance(view)
    assert database.put("B", [1], t="name3").advance(view) == 0
    assert view.rows() == [(3, None)]


@pytest.mark.parametrize("functions", [STANDARD, KSQLDB], ids=["standard", "ksqldb"])
def test_a_new_average_visits_only_the_rows_that_it_passes(database, functions):
    database.put("A", range(1_000), x=lambda key: key).put("B", [1], x=500)
    view = database.view("SELECT id, x FROM a WHERE x > (SELECT avg(x) FROM b)", functions)
    assert database.put("B", [2], x=506).advance(view) == 0
    assert (changes_of(view, "JOIN"), len(view.rows())) == (3, 496)


def test_a_change_moves_only_the_rows_at_the_boundaries_of_tiles(database):
    view = database.put("A", range(1_000), x=lambda key: key).view("SELECT id, ntile(5) OVER (ORDER BY x) FROM a")
    assert database.put("A", [0], x=2_000).advance(view) == 0
    assert changes_of(view, "TILES") == 10


def test_a_large_change_is_recomputed(database):
    view = database.put("A", range(300), x=1).view("SELECT sum(x) FROM a", change_rows_max=100)
    database.put("A", range(10), x=2).advance(view)
    database.put("A", range(300), x=lambda key: key).advance(view)
    assert (view.rows(), view.outcomes) == ([(44_850,)], {"Changed": 1, "Recomputed": 1})


def test_the_clock_is_due_only_when_its_bound_passes_a_row(database):
    view = database.put("A", [1], x=5_000).view("SELECT id, x FROM a WHERE x > UNIX_TIMESTAMP()", KSQLDB, now_ms=1_000)
    assert [view.maintainer.is_due(now_ms) for now_ms in (0, 4_999, 5_000)] == [False, False, True]
    database.advance(view, 5_000)
    assert view.rows() == []


def test_rows_return_when_the_clock_is_set_back(database):
    view = database.put("A", [1], x=500_000).view("SELECT id, x FROM a WHERE x > UNIX_TIMESTAMP()", KSQLDB, now_ms=510_000)
    assert view.rows() == []
    assert [view.maintainer.is_due(now_ms) for now_ms in (499_000, 1_000)] == [False, True]
    database.advance(view, 1_000)
    assert view.rows() == [(1, 500_000)]


def test_a_plan_with_nearly_the_most_steps_stays_within_the_recursion_limit(database):
    steps = ", ".join(f"t{number + 1} AS (SELECT k, max(x + 1) AS x FROM t{number} GROUP BY k)" for number in range(170))
    view = database.put("A", [1], k=1, x=0).view(f"WITH t0 AS (SELECT k, x FROM a), {steps} SELECT k, x FROM t170")
    database.put("A", [1], x=5).advance(view)
    assert view.rows() == [(1, 175)]


EXACT_QUERIES = [
    "SELECT k, sum(f), avg(f), min(f), max(f), count(DISTINCT f) FROM a GROUP BY k",
    "SELECT sum(f), min(f), max(m), sum(m * m), avg(m), sum(m / 3), sum(CASE WHEN k = 1 THEN m ELSE 0 END) FROM a WHERE abs(f) < 1e308",
    "SELECT id, m * 0, -m, m * (1 - m), m - m, coalesce(m, 0), m::text, (m * 0)::text, round(m, 1), m * x, m / 7, m::float8 FROM a",
    "SELECT k, sum(x), avg(x), sum(m * 0), max(t), stddev(m), json_agg(m * 2 ORDER BY id) FROM a GROUP BY k",
    "SELECT a.f, b.f AS g, a.m + b.m FROM a JOIN a b ON a.f = b.f AND a.m * 2 >= b.m",
    "SELECT m * k FROM a UNION ALL SELECT m FROM a UNION ALL SELECT 1.5 FROM a",
    "SELECT id, m IN (0.5, 1), m BETWEEN 0 AND 1, greatest(m, 1), nullif(m, 0), CASE m WHEN 0 THEN m END, ARRAY[m], abs(m) FROM a",
]
KSQLDB_QUERIES = [
    "SELECT id, m * 0, -m, m * (1 - m), m - m, COALESCE(m, 0), CAST(m * 0 AS STRING), ROUND(m, 1), m / 7, m % 1, ABS(m), FLOOR(m) FROM a",
    "SELECT k, SUM(m * 0), SUM(x), AVG(x), AVG(m), MAX(-m), SUM(f), MIN(CASE WHEN k = 1 THEN m ELSE 0 END) FROM a GROUP BY k",
    "SELECT a.id, b.f, CEIL(a.m), CAST(a.m AS DECIMAL(8, 1)), GREATEST(a.m, 1) FROM a LEFT JOIN a b ON a.f = b.f AND a.m >= b.m",
]


@pytest.mark.parametrize(("query", "functions"), [*product(EXACT_QUERIES, [STANDARD]), *product(KSQLDB_QUERIES, [KSQLDB])])
@pytest.mark.parametrize("group_rows_max", [0, NEVER])
def test_duckdb_and_python_give_the_same_bytes(database, query, functions, group_rows_max):
    doubles = [0.0, -0.0, 0.1, 1e17, -1e17, 3e-18, 5e-324, 1e300, -1e300, -2.7, None, math.inf, math.nan]
    decimals = [*map(Decimal, ("0.00", "-0.01", "0.50", "-99999.99", "1.00")), None]
    integers = [2**63 - 1, 2**63 - 1, 0, -1, None]
    database.put("A", range(61), k=lambda key: key // 11, t=lambda key: "é😀\uffffa"[key % 4])
    database.put("A", range(61), f=lambda key: doubles[key % 13], m=lambda key: decimals[key % 6], x=lambda key: integers[key % 5])
    in_python, in_duckdb = (database.view(query, functions, duckdb_rows_min=rows, group_rows_max=group_rows_max) for rows in (NEVER, 0))
    for _ in range(2):
        assert sorted(map(repr, in_duckdb.rows())) == sorted(map(repr, in_python.rows()))
        assert in_duckdb.result.weights() == in_python.result.weights()
        assert in_duckdb.maintainer.problem_counts == in_python.maintainer.problem_counts
        database.delete("A", database._rows["A"].keys() & range(0, 61, 2))
        database.advance(in_python)
        database.advance(in_duckdb)


def test_duckdb_computes_wide_decimals_without_python(database, monkeypatch):
    jobs, run_job = [], evaluation.run_job
    monkeypatch.setattr(evaluation, "run_job", lambda job, check: jobs.append(job) or run_job(job, check))
    database.put("A", range(3_001), k=lambda key: key % 3, m=Decimal("0.50"))
    view = database.view("SELECT k, sum(m * (1 - m) * (1 + m)) FROM a WHERE m < 24 GROUP BY k")
    assert str(sorted(view.rows())[-1]) == str((2, Decimal("375.000000")))
    assert [job.callbacks for job in jobs] == [[]]


def test_python_computes_the_view_if_duckdb_fails(database, monkeypatch):
    def fail(job, check):
        raise JobFailed("The query's DuckDB process ended with status -9.")

    monkeypatch.setattr(evaluation, "run_job", fail)
    database.put("A", range(3_000), k=lambda key: key // 3).put("B", range(2), t="b")
    view = database.view("SELECT a.k, count(*) FROM a LEFT JOIN b ON a.k = b.id GROUP BY 1", change_rows_max=100)
    assert sorted(view.rows()) == [(key, 3) for key in range(1_000)]


class Cancelled(Exception):
    pass


class CancellingPacer(Pacer):
    def pause(self):
        raise Cancelled


@pytest.mark.parametrize("duckdb_rows_min", [0, NEVER])
def test_the_pacer_cancels_a_recomputation(database, duckdb_rows_min):
    pacer = CancellingPacer()
    pacer.is_due = True
    with pytest.raises(Cancelled):
        database.put("A", range(10), k=1).view("SELECT k, count(*) FROM a GROUP BY k", pacer=pacer, duckdb_rows_min=duckdb_rows_min)
