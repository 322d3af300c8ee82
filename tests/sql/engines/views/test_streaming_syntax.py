"""Windows in FROM, as-of joins and the other constructs of streaming SQL: a sample of their comparison, their costs and their errors."""

from collections import Counter

import pytest

from odradek.sql.engines.views.operators.window_functions import Running
from odradek.sql.engines.views.plan import AggregateStep, ClockStep, JoinStep
from odradek.sql.errors import SqlError
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax.formatting import format_query
from odradek.sql.language.syntax.parser import parse_statement
from tests.sql.engines.views.circuits import RunningView, plan_of
from tests.sql.engines.views.comparison import shuffled
from tests.sql.engines.views.comparison.oracle import differences, expected_rows
from tests.sql.engines.views.comparison.other_engines import ad_hoc_rows, maintained_rows
from tests.sql.engines.views.comparison.shrinking import describe
from tests.sql.engines.views.comparison.streaming_syntax import syntax_case

STANDARD = Functions({"ksql.dialect": "standard"})
TIMED = "(SELECT id, k, x, to_timestamp(x) AS ts FROM s)"


@pytest.mark.parametrize("seed", [1, *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(2, 12))])
@pytest.mark.parametrize("run", [shuffled.run, ad_hoc_rows, maintained_rows])
def test_each_engine_equals_duckdb(seed, run):
    case = syntax_case(seed)
    if run is maintained_rows:
        # It has no streams, whose time a join with a table would take.
        case = case.only([view.name for view in case.views if "WINDOW TUMBLING" not in view.text])
    found = differences(case, expected_rows(case), run(case, Counter()))
    assert [describe(case.only([difference.view]), difference) for difference in found] == []


def append_each(view, records):
    for topic, key, values in records:
        view.send(topic, key, values)
        while view.step():
            pass


@pytest.mark.parametrize(
    "query",
    [
        "SELECT s.id, a.t FROM s ASOF LEFT JOIN a ON s.k = a.k AND s.x >= a.x",
        "SELECT id, (SELECT t FROM a WHERE a.k = s.k AND a.x <= s.x ORDER BY a.x DESC LIMIT 1) FROM s",
        "SELECT s.id, r.t FROM s LEFT JOIN LATERAL (SELECT t FROM a WHERE a.k = s.k AND a.x < s.x ORDER BY a.x DESC LIMIT 1) r ON true",
        "SELECT id, (SELECT count(*) FROM a WHERE a.k = s.k AND a.x <= s.x) FROM s",
    ],
)
def test_a_row_of_a_hot_key_costs_the_same_however_many_precede_it(query, monkeypatch):
    visited, results = [], Running.results
    monkeypatch.setattr(Running, "results", lambda self, segment, carries: visited.append(segment.count) or results(self, segment, carries))
    view = RunningView(query, partitions=1, functions=STANDARD)
    append_each(view, [(topic, time, {"k": 1, "x": time, "t": str(time)}) for time in range(50) for topic in "as"])
    assert not any(isinstance(step, JoinStep) for step in view.plan.steps)
    assert len(view.rows()) == 50
    assert 0 < max(visited) < 10


def test_an_as_of_join_keeps_the_key_and_the_filters_of_its_left_side():
    plan = plan_of("SELECT a.id, b.t FROM a ASOF JOIN b ON a.k = b.k AND a.x >= b.x WHERE a.t = 'kept'", STANDARD)
    assert [column.name for column in plan.schema.keys] == ["ID"]
    assert plan.explain().index("[ WINDOW ]") < plan.explain().index("kept")


@pytest.mark.parametrize("condition", ["true", "x % 2 = 0"])
def test_a_record_that_extends_a_grouped_session_does_not_change_its_earlier_rows(condition):
    source = f"SESSION({TIMED} PARTITION BY k, ts, INTERVAL '10' SECONDS)"
    query = f"SELECT k, extract(epoch FROM window_end)::int AS ended FROM {source} WHERE {condition} GROUP BY k, window_start, window_end"
    view = RunningView(query, partitions=1, functions=STANDARD)
    append_each(view, [("s", time, {"k": 1, "x": time}) for time in range(30)])
    assert view.rows() == [(1, 39)]
    assert view.counts()["WINDOW"] <= 2 * 30


@pytest.mark.parametrize(
    "window", ["TUMBLE({}, ts, '1 hour')", "TABLE(HOP(TABLE {}, DESCRIPTOR(ts), INTERVAL '1' HOUR, INTERVAL '1' DAY))"]
)
def test_the_start_of_a_window_is_its_key_and_the_time_of_its_retention(window):
    query = f"SELECT window_start, window_end, count(*) FROM {window.format(TIMED)} GROUP BY 1, 2"
    plan = plan_of(query, STANDARD, retention_ms=1_000)
    (aggregate,) = (step for step in plan.steps if isinstance(step, AggregateStep))
    assert [column.name for column in plan.schema.keys] == ["WINDOW_START"]
    assert [aggregate.retention.time] == aggregate.inputs[0].keys


@pytest.mark.parametrize(
    "window", ["TUMBLE(s, ts, '1 hour')", "HOP(s, ts, '1 hour', '1 day') w", "SESSION(s PARTITION BY k, ts, '1 hour')"]
)
def test_the_definition_of_a_window_can_be_read_again(window):
    text = format_query(parse_statement(f"SELECT * FROM {window};", dialect=STANDARD.dialect).query)
    assert format_query(parse_statement(text, dialect=STANDARD.dialect).query).count("\n") == text.count("\n")


@pytest.mark.parametrize(
    "condition",
    [
        "now() - ts < interval '1 day'",
        "now() - ts < k * interval '1 day'",
        "extract(epoch FROM now() - ts) / 60 < 5",
        "current_date - ts::date < 7",
        "unix_timestamp() - x < 60000",
    ],
)
def test_a_condition_on_an_age_bounds_the_state(condition):
    (clock,) = (step for step in plan_of(f"SELECT id FROM {TIMED} r WHERE {condition}", STANDARD).steps if isinstance(step, ClockStep))
    assert clock.is_bounded


@pytest.mark.parametrize(
    ("statement", "message", "hint"),
    [
        ("SELECT * FROM s MATCH_RECOGNIZE (PARTITION BY k PATTERN (a b))", "MATCH_RECOGNIZE is not supported", "lag("),
        ("SELECT * FROM s JOIN a FOR SYSTEM_TIME AS OF s.x ON true", "FOR SYSTEM_TIME is not supported", "ASOF JOIN"),
        ("WITH RECURSIVE c AS (SELECT id FROM a UNION SELECT id FROM c) SELECT * FROM c", "WITH RECURSIVE", "LEFT JOIN"),
        ("SELECT h FROM s, generate_series(now() - interval '1 day', now(), interval '1 hour') h", "follows the clock", "fixed series"),
        ("SELECT time_bucket_gapfill('1 hour', to_timestamp(x)), count(*) FROM s GROUP BY 1", "(?i)gapfill", "generate_series"),
        ("SELECT count(*) FROM s GROUP BY tumble(to_timestamp(x), interval '1 minute')", "(?i)tumble", "FROM TUMBLE("),
        ("SELECT last(x ORDER BY id) FROM s", "(?i)last", "last_value"),
        ("SELECT * FROM TABLE(CUMULATE(TABLE s, DESCRIPTOR(ts), '1 hour', '1 day'))", "CUMULATE", "OVER"),
        ("SELECT * FROM TUMBLE(s, ts, INTERVAL '1 month')", "fixed length", "date_trunc"),
        ("SELECT * FROM HOP(s, ts, INTERVAL '1 hour')", "number of arguments", "slide, size"),
        ("SELECT * FROM HOP(s, ts, '1 second', '1 day')", "10,000 windows", "slide"),
        ("SELECT * FROM SESSION(s, t, '1 hour')", "needs a timestamp", "Cast"),
        ("SELECT * FROM TUMBLE((SELECT to_timestamp(x) AS ts, 1 AS window_end FROM s), ts, '1 hour')", "already has a column", "Rename"),
        ("SELECT * FROM TUMBLE((SELECT to_timestamp(x)::date AS d FROM s), d, '1 day')", "not a date", "Cast"),
        ("SELECT first_value(x) FROM s", "needs ORDER BY or OVER", "ORDER BY"),
        ("CREATE FUNCTION f() RETURNS int", "CREATE FUNCTION is not supported", "--functions"),
    ],
)
def test_an_error_names_the_construct_and_shows_what_to_write(statement, message, hint):
    with pytest.raises(SqlError, match=message) as raised:
        plan_of(statement, STANDARD)
    assert hint in raised.value.hint


def test_the_advised_rewrite_fills_gaps():
    hours = "generate_series(timestamptz '2027-01-01', timestamptz '2027-02-01', interval '1 hour') AS h"
    joined = f"{hours} LEFT JOIN {TIMED} r ON date_trunc('hour', ts) = h WHERE h BETWEEN now() - interval '2 hours' AND now()"
    view = RunningView(f"SELECT count(r.id) AS hits FROM {joined} GROUP BY h", functions=STANDARD)
    view.send("s", 1, {"x": view.now_ms // 1_000 - 60})
    assert sorted(view.rows()) == [(0,), (0,), (1,)]
