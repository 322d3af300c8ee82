"""Views in the standard dialect: conditions on now() while the clocks change, and results after removals."""

import random
from datetime import UTC, datetime, timedelta
from decimal import Decimal

import pytest

from odradek.sql.errors import SqlError
from odradek.sql.language.dialect import Dialect
from odradek.sql.language.functions.registry import Functions
from tests.sampling import random_seed
from tests.sql.engines.views.circuits import NOW_MS, RunningView, plan_of

# Daylight saving time starts and ends in Berlin, each near the end of a month.
CHANGES = (datetime(2027, 3, 28, 1, tzinfo=UTC), datetime(2027, 10, 31, 1, tzinfo=UTC))
CONDITIONS = (
    "{at} > {now} - interval '15 minutes'",
    "{at} > {now} - interval '1 day'",
    "{now} - '1 month'::interval <= {at}",
    "{at} BETWEEN date_trunc('day', {now}) AND {now}",
    "{at}::timestamp >= {now}::timestamp",
    "{at}::timestamp < {now}",
    "{at}::date IN ({now}::date, {now}::date - 1)",
    "({at} AT TIME ZONE 'Europe/London') > ({now} AT TIME ZONE 'Europe/London')",
    "{at} >= date_bin('30 minutes', {now}, timestamptz '2020-01-01')",
    "extract(epoch FROM {at}) > extract(epoch FROM {now}) - 900",
)


def standard(zone="UTC"):
    return Functions(Dialect(True, zone).settings)


@pytest.mark.parametrize("zone", ["UTC", "Europe/Berlin"])
@pytest.mark.parametrize("condition", CONDITIONS)
def test_a_condition_on_now_selects_the_rows_that_postgres_selects(oracle, zone, condition):
    def around(*days):
        return [one + timedelta(days=day, minutes=20 * step) for one in CHANGES for day in days for step in range(-10, 5)]

    texts, rng = [one.isoformat() for one in around(-31, -28, -1, 0, 1)], random.Random(random_seed())
    view = RunningView(f"SELECT t FROM s WHERE {condition.format(at='t::timestamptz', now='now()')}", 1, functions=standard(zone))
    for text in texts:
        view.send("s", 0, {"T": text})
    oracle.execute(f"SET TIME ZONE '{zone}'")
    query = f"SELECT t FROM unnest(%(texts)s::text[]) t WHERE {condition.format(at='t::timestamptz', now='%(now)s')}"
    for now in sorted(rng.sample(around(0, 1), 40)):
        assert sorted(view.at(int(now.timestamp()) * 1_000).rows()) == sorted(oracle.execute(query, {"texts": texts, "now": now})), now
    assert "can fall" not in view.plan.explain()


def test_a_discrete_percentile_rounds_as_in_postgres(oracle):
    query = "SELECT percentile_disc(0.28) WITHIN GROUP (ORDER BY id) FROM "
    view = RunningView(f"{query} s", functions=standard())
    for number in range(1, 26):
        view.send("s", number, {})
    assert view.rows() == oracle.execute(f"{query} generate_series(1, 25) id").fetchall()


def test_the_scale_of_a_sum_follows_the_remaining_values():
    view = RunningView("SELECT sum(t::numeric)::text, sum(DISTINCT t::numeric) = 1 FROM a", functions=standard())
    view.send("a", 1, {"T": "1.000"})
    view.send("a", 2, {"T": "1.0"})
    assert view.rows() == [("2.000", True)]
    view.send("a", 1, None)
    assert view.rows() == [("1.0", True)]


def test_a_table_function_can_have_ordinality_and_be_filtered_with_any():
    query = "SELECT v, n FROM a, unnest(ARRAY[k, 7]) WITH ORDINALITY AS u(v, n) WHERE v = ANY(ARRAY[7, 8])"
    view = RunningView(query, functions=standard())
    view.send("a", 1, {"K": 3})
    assert view.rows() == [(7, 2)]


def test_a_frame_of_months_is_rejected_with_its_position():
    with pytest.raises(SqlError, match="does not fit") as raised:
        plan_of("SELECT count(*) OVER (ORDER BY t::date RANGE interval '1 month' PRECEDING) FROM s", standard())
    assert raised.value.position


def test_a_retention_applies_to_a_bucket_with_a_time_zone():
    query = "SELECT sum(x) FROM s GROUP BY date_trunc('hour', rowtime::timestamptz)"
    view = RunningView(query, functions=standard("Asia/Kathmandu"), retention_ms=3_600_000)
    for hours in (2, 1, 0):
        view.send("s", 0, {"X": hours}, time=NOW_MS - hours * 3_600_000)
    assert sorted(view.rows()) == [(Decimal(0),), (Decimal(1),)]


@pytest.mark.parametrize(
    "query",
    [
        "SELECT k, x FROM (SELECT k, x, row_number() OVER (PARTITION BY k ORDER BY x) AS n FROM s) r WHERE n = 1",
        "SELECT b.t, sum(s.x) FROM s JOIN b ON s.k = b.id GROUP BY 1",
        "SELECT a.id, n FROM a JOIN (SELECT k, count(*) AS n FROM b GROUP BY k) c ON a.x = c.k",
    ],
)
def test_the_dialects_have_the_same_steps_and_keys(query):
    own, released = plan_of(query, standard()), plan_of(query)
    assert ([one.id for one in own.steps], own.schema.keys) == ([one.id for one in released.steps], released.schema.keys)
