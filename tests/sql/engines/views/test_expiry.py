"""Expiry never changes a row that stays. DuckDB computes each query over all records, and the test then drops the expired hours."""

import random
import re
from collections import Counter
from unittest.mock import patch

import duckdb
import pytest

from odradek.sql.engines.views.expiry import Expiries, find_expiries
from odradek.sql.errors import SqlError
from odradek.sql.language.dialect import Dialect
from odradek.sql.language.functions.registry import Functions
from odradek.sql.runtime.ddl.view_query import view_plan_of
from odradek.sql.testing.engine import MemoryEngine
from tests.sampling import random_seed
from tests.sql.engines.views.circuits import NOW_MS, STATE, RunningView, plan_of

HOUR_MS = 3_600_000
RETENTION_HOURS = 12
HOURLY = "(SELECT date_trunc('hour', rowtime) AS h, k, count(*) AS n, sum(x) AS total FROM s GROUP BY 1, 2)"
SETS = "(SELECT date_trunc('hour', rowtime) AS h, k, count(*) AS n FROM s GROUP BY GROUPING SETS ((1, 2), (1)))"
# The first column of each is the hour.
COMBINING = [
    f"SELECT h, k, sum(n) OVER (PARTITION BY k, date_trunc('day', h) ORDER BY h) FROM {HOURLY} a",
    "SELECT date_trunc('hour', rowtime), sum(count(*)) OVER (ORDER BY date_trunc('hour', rowtime)) FROM s GROUP BY 1",
    f"SELECT h, k, lag(total) OVER (PARTITION BY k ORDER BY h) FROM {HOURLY} a",
    f"SELECT h, k, sum(n) OVER (PARTITION BY k ORDER BY h ROWS 3 PRECEDING) FROM {HOURLY} a WHERE total > 20",
    f"SELECT h, k, rank() OVER (ORDER BY total DESC) FROM {HOURLY} a",
    f"SELECT h, k, n FROM {HOURLY} a ORDER BY total DESC, h, k LIMIT 30",
    f"SELECT h, k, n, (SELECT sum(n) FROM {HOURLY} b WHERE b.k = a.k) FROM {HOURLY} a",
    f"SELECT a.h, a.k, b.n FROM {HOURLY} a LEFT JOIN {HOURLY} b ON a.k = b.k AND a.h = b.h + interval '1 hour'",
    f"SELECT h, k FROM {HOURLY} a WHERE NOT EXISTS (SELECT 1 FROM {HOURLY} b WHERE b.k = a.k AND b.h + interval '1 hour' = a.h)",
    f"SELECT h, k, sum(n) OVER (PARTITION BY k ORDER BY h) FROM {SETS} a",
    f"SELECT h, n FROM {HOURLY} a UNION ALL SELECT h, count(*) OVER (PARTITION BY k ORDER BY h) FROM {HOURLY} b",
]
WITHIN_THE_HOUR = [
    f"SELECT h, k, rank() OVER (PARTITION BY h ORDER BY total DESC) FROM {HOURLY} a",
    f"SELECT h, k, count(*) OVER (PARTITION BY h) FROM {SETS} a",
    f"SELECT h, k FROM (SELECT h, k, row_number() OVER (PARTITION BY h ORDER BY total, k) AS r FROM {HOURLY} a) b WHERE r = 1",
    f"SELECT a.h, a.k, b.k FROM {HOURLY} a JOIN {HOURLY} b ON a.h = b.h AND a.total < b.total",
]


def standard():
    return Functions(Dialect(True, "UTC").settings)


def fed(query, rng):
    """Return the view after disordered records and restarts, and those records."""
    view = RunningView(query, seed=rng.random(), functions=standard(), retention_ms=RETENTION_HOURS * HOUR_MS)
    records = [(NOW_MS - rng.randrange(60 * HOUR_MS), rng.randrange(3), rng.randrange(50)) for _ in range(200)]
    if rng.random() < 0.5:
        records.sort()
    for number, (time_ms, key, value) in enumerate(records):
        view.send("s", number, {"K": key, "X": value}, time=time_ms)
        if rng.random() < 0.1:
            view.step(restarts=rng.random() < 0.2)
    return view, records


def duckdb_rows(query, records):
    with duckdb.connect(config={"threads": 1, "autoinstall_known_extensions": False}) as database:
        database.execute(f"CREATE TABLE s AS SELECT epoch_ms(t) AS rowtime, k, x FROM (VALUES {str(records)[1:-1]}) v (t, k, x)")
        return database.execute(query).fetchall()


def hour_number(time):
    """The view returns microseconds."""
    return time // (HOUR_MS * 1_000) if isinstance(time, int) else (time - type(time)(1970, 1, 1)).total_seconds() // 3_600


def by_hour(rows):
    return Counter((hour_number(time), *others) for time, *others in rows)


@pytest.mark.parametrize("query", COMBINING + WITHIN_THE_HOUR)
def test_rows_that_stay_equal_duckdbs_over_all_records(query):
    view, records = fed(query, random.Random(random_seed()))

    first_hour = max(records)[0] // HOUR_MS - RETENTION_HOURS
    expected = Counter({row: count for row, count in by_hour(duckdb_rows(query, records)).items() if row[0] >= first_hour})
    assert by_hour(view.rows()) == expected


@pytest.mark.parametrize("query", [f"SELECT k, sum(n) FROM {HOURLY} a GROUP BY k", f"SELECT max(total), count(*) FROM {HOURLY} a"])
def test_rows_without_a_time_include_all_records(query):
    view, records = fed(query, random.Random(random_seed()))

    assert sorted(view.rows()) == sorted(duckdb_rows(query, records))
    assert ["cannot delete the rows" in notice for notice in view.plan.notices] == [True]


@pytest.mark.parametrize(
    "query",
    [
        "SELECT date_trunc('hour', s.rowtime), a.x, count(*) FROM a JOIN s ON a.id = s.k WHERE s.x >= 0 AND a.x > 0 GROUP BY 1, 2",
        "SELECT h, count(*) FROM (SELECT DISTINCT ON (x) date_trunc('hour', rowtime) AS h FROM s ORDER BY x, rowtime) f GROUP BY 1",
        "SELECT date_trunc('hour', m), max(n) FROM (SELECT date_trunc('minute', rowtime) m, count(*) n FROM s GROUP BY 1) a GROUP BY 1",
    ],
)
def test_rows_that_can_change_expire_by_the_times_of_their_stream(query):
    view, records = fed(query, random.Random(random_seed()))
    for key, value in [(0, 5), (1, 6), (2, 7), (0, 6)]:
        view.send("a", key, {"X": value})
    view.send("a", 2, None)

    first_hour = max(records)[0] // HOUR_MS - RETENTION_HOURS
    everything = by_hour(duckdb_rows(f"WITH a (id, x) AS (VALUES (0, 6), (1, 6)) {query}", records))
    assert by_hour(view.rows()) == Counter({row: count for row, count in everything.items() if row[0] >= first_hour})
    assert ["keeps their state" in notice for notice in view.plan.notices] == [True]


def test_day_keeps_its_hours_after_their_windows_have_expired():
    hours = "SELECT WINDOWSTART AS w, COUNT(*) AS n FROM s WINDOW TUMBLING (SIZE 1 HOUR, RETENTION 6 HOURS)"
    query = f"SELECT w / 86400000, SUM(n) FROM ({hours}) a GROUP BY 1"
    view = RunningView(query, functions=Functions(Dialect(False, "UTC").settings))
    for hour in range(48):
        view.send("s", hour, {}, time=hour * HOUR_MS)
        view.rows()

    assert sorted(view.rows()) == [(0, 24), (1, 24)]


@pytest.mark.parametrize("query", WITHIN_THE_HOUR)
def test_steps_within_one_window_keep_their_bounded_state(query):
    view = RunningView(query, functions=standard(), retention_ms=HOUR_MS)
    sizes = []
    for hour in range(30):
        view.send("s", hour, {"K": 1, "X": 1}, time=NOW_MS - (30 - hour) * HOUR_MS)
        sizes.append(len(view.compacted(STATE)))

    assert (view.plan.notices, sizes[-1] <= sizes[10] + 3) == ((), True)


@pytest.mark.parametrize("joined", ["", "JOIN a ON a.id = s.k"])
def test_record_from_the_far_future_deletes_no_window_of_a_backfill(joined):
    query = f"SELECT date_trunc('hour', s.rowtime) AS h, count(*) AS n FROM s {joined} GROUP BY 1"
    view = RunningView(query, functions=standard(), retention_ms=3 * HOUR_MS)
    view.send("a", 1, {})
    for number, hours_ahead in enumerate([-1_000, 500_000, -999, -999]):
        view.send("s", number, {"K": 1}, time=NOW_MS + hours_ahead * HOUR_MS)
        view.rows()

    assert [row[1] for row in sorted(view.rows())] == [1, 2, 1]


def test_view_that_may_have_state_keeps_its_steps():
    plan = plan_of(COMBINING[0], standard(), retention_ms=HOUR_MS, keeps_first_rules=True)

    assert [step.kind for step in plan.steps] == ["SOURCE", "AGGREGATE", "WINDOW", "VIEW"]
    assert find_expiries(plan.steps).harmful


HOURS = "SELECT date_trunc('hour', rowtime) AS h, k, count(*) AS n FROM s GROUP BY 1, 2"
DAILY = "SELECT date_trunc('day', h) AS d, sum(n) AS n FROM {} GROUP BY 1"


@pytest.fixture
def engine():
    engine = MemoryEngine(Dialect(True, "UTC").settings)
    engine.run(f"""
        CREATE STREAM s (k INT) WITH (KAFKA_TOPIC = 's', FORMAT = 'JSON');
        CREATE TABLE names (k INT PRIMARY KEY, name TEXT) WITH (KAFKA_TOPIC = 'names', FORMAT = 'JSON');
        CREATE MATERIALIZED VIEW hourly WITH (RETENTION = '36 HOURS') AS {HOURS};
        CREATE MATERIALIZED VIEW named AS SELECT h AS started, name, n FROM hourly LEFT JOIN names USING (k);
        CREATE MATERIALIZED VIEW windows AS
          SELECT WINDOWSTART AS w, WINDOWEND AS e, count(*) AS n FROM s WINDOW TUMBLING (SIZE 1 HOUR, RETENTION 1 DAY);
    """)
    return engine


@pytest.mark.parametrize(
    ("query", "source"),
    [
        (DAILY.format("hourly"), "hourly"),
        ("SELECT sum(n) FROM hourly", "hourly"),
        ("SELECT h, k, sum(n) OVER (ORDER BY h) FROM hourly", "hourly"),
        ("SELECT h, k, n FROM hourly ORDER BY n LIMIT 3", "hourly"),
        ("SELECT name, n FROM names LEFT JOIN hourly USING (k)", "hourly"),
        ("SELECT k, name FROM names WHERE k NOT IN (SELECT k FROM hourly)", "hourly"),
        ("SELECT h, count(*) FROM (SELECT h FROM hourly UNION ALL SELECT date_trunc('hour', rowtime) FROM s) a GROUP BY h", "hourly"),
        ("SELECT sum(n) FROM hourly WHERE h > now() - interval '2 days'", "hourly"),
        ("SELECT sum(n) FROM hourly WHERE h >= date_trunc('day', now()) - interval '1 day'", "hourly"),
        ("SELECT sum(n) FROM hourly WHERE h < now() - interval '1 hour'", "hourly"),
        ("SELECT name, sum(n) FROM named GROUP BY name", "named"),
        ("SELECT a.w, b.n FROM windows a LEFT JOIN windows b ON a.w = b.e", "windows"),
    ],
)
def test_view_that_another_views_retention_would_change_is_rejected(engine, query, source):
    with pytest.raises(SqlError, match=f"The RETENTION of {source} deletes old rows") as raised:
        engine.run(f"CREATE MATERIALIZED VIEW above AS {query}")

    assert f"FROM (SELECT ...) AS {source}" in raised.value.hint


@pytest.mark.parametrize(
    "query",
    [
        DAILY.format(f"({HOURS}) AS hourly"),
        "SELECT h, sum(n) FROM hourly GROUP BY h",
        "SELECT started, max(n) FROM named GROUP BY 1",
        "SELECT e, sum(n) FROM windows GROUP BY e",
        "SELECT h, k, (SELECT sum(n) FROM hourly b WHERE b.h = a.h) FROM hourly a",
        "SELECT k, sum(n) FROM hourly WHERE h > now() - interval '36 hours' GROUP BY k",
        "SELECT sum(n) FROM hourly WHERE h >= current_date",
        "SELECT sum(n) FROM windows WHERE w > extract(epoch FROM now()) * 1000 - 3600000",
    ],
)
def test_view_that_expiry_cannot_change_is_accepted(engine, query):
    engine.run(f"CREATE MATERIALIZED VIEW above AS {query}")

    assert view_plan_of(engine.catalog.materializing("ABOVE")).plan_warning is None


@pytest.mark.parametrize(("source", "time"), [("hourly", "h"), ("windows", "w")])
def test_suggested_condition_is_accepted(engine, source, time):
    with pytest.raises(SqlError) as raised:
        engine.run(f"CREATE MATERIALIZED VIEW above AS SELECT sum(n), max({time}) FROM {source}")
    condition = re.search(r"WHERE .*(?=\.$)", raised.value.hint)[0]

    engine.run(f"CREATE MATERIALIZED VIEW above AS SELECT sum(n) FROM {source} {condition}")


def test_view_cannot_gain_a_retention_that_would_change_its_readers(engine):
    engine.run(f"""
        CREATE MATERIALIZED VIEW kept AS {HOURS};
        CREATE MATERIALIZED VIEW copied AS SELECT * FROM kept;
        CREATE MATERIALIZED VIEW daily AS {DAILY.format("copied")};
        ALTER MATERIALIZED VIEW copied RENAME TO renamed;
    """)

    with pytest.raises(SqlError, match="would change the rows of daily"):
        engine.run(f"CREATE OR REPLACE MATERIALIZED VIEW kept WITH (RETENTION = '1 DAY') AS {HOURS}")


def test_stored_views_with_such_plans_keep_running_with_a_warning(engine):
    running = f"MATERIALIZED VIEW running WITH (RETENTION = '1 DAY') AS SELECT h, k, sum(n) OVER (ORDER BY h) FROM ({HOURS}) a"
    with (
        patch("odradek.sql.runtime.ddl.view_commands.check_expiry"),
        patch("odradek.sql.engines.views.planning.find_expiries", return_value=Expiries((), ())),
    ):
        engine.run(f"CREATE MATERIALIZED VIEW daily AS {DAILY.format('hourly')}; CREATE {running}")

    def warning_of(name):
        query = engine.catalog.replacement(name) or engine.catalog.materializing(name)
        return view_plan_of(query).plan_warning

    assert "the retention of hourly changes them" in warning_of("DAILY")
    assert "its retention changes the rows that stay" in warning_of("RUNNING")
    engine.run(f"CREATE OR REPLACE {running}")
    assert warning_of("RUNNING") is None
