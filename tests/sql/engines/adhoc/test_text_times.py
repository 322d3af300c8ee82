"""ISO times in a topic must sort, group and compare as DuckDB's timestamps do."""

import itertools
from datetime import UTC, datetime

import duckdb
import pyarrow as pa
import pytest

from odradek.sql.engines.adhoc.text_times import MACRO
from odradek.sql.language.functions.iso_time import sortable_time
from odradek.sql.testing.engine import MemoryEngine

TIMES = [
    *("2026-01-06T08:00:00Z", "2026-01-06 08:00", "2026-01-06T09:30:00+02:00", None, "2026-01-06T08:00:00.5Z"),
    *("2026-01-06T10:00:00.000+0200", "2026-01-05T23:45:00-09", None, "2026-01-06 07:30:00", "2026-01-06T11:00:00+05:30"),
]
QUERIES = [
    "SELECT id FROM times ORDER BY t DESC, id",
    "SELECT min(t), max(t), count(DISTINCT t), max_by(id, t), quantile_disc(t, 0.2), max(t || '') FILTER (WHERE id < 5) FROM times",
    "SELECT t, count(*), array_agg(id), (SELECT count(*) FROM times WHERE t = a.t) FROM times a GROUP BY t ORDER BY t",
    "SELECT t, grouping(t), count(*), min(t) FROM times GROUP BY ROLLUP (t) ORDER BY 1, 2",
    "SELECT DISTINCT t, id > 6 FROM times ORDER BY 1, 2",
    "SELECT DISTINCT ON (t) id FROM times ORDER BY t, id",
    "SELECT rank() OVER (ORDER BY t), count(*) OVER (PARTITION BY t), max(t) OVER (ORDER BY id) FROM times ORDER BY id",
    "SELECT a.id, b.id FROM times a FULL JOIN times b USING (t) ORDER BY 1, 2",
    "SELECT a.id, b.t FROM times a ASOF JOIN times b ON a.t > b.t ORDER BY 1",
    "SELECT t IN (SELECT t FROM times WHERE id = 0), t = (SELECT t FROM times WHERE id = 2) FROM times ORDER BY id",
    "SELECT array_agg(id ORDER BY t, id) FROM times",
    *(
        f"SELECT t FROM times WHERE id < 5 {operator} SELECT t FROM times WHERE id > 4 {operator} "
        "SELECT t FROM times WHERE id IN (3, 8) ORDER BY 1"
        for operator in ("UNION", "INTERSECT", "INTERSECT ALL", "EXCEPT", "EXCEPT ALL")
    ),
]


def instant(value):
    if not isinstance(value, str):
        return value
    parsed = datetime.fromisoformat(value)
    return parsed.astimezone(UTC).replace(tzinfo=None) if parsed.tzinfo else parsed


@pytest.fixture(scope="module")
def oracle(cluster):
    cluster.fill("times", [{"id": number, "t": one} for number, one in enumerate(TIMES)])
    with duckdb.connect(config={"threads": 1}) as database:
        database.from_arrow(pa.table({"id": range(len(TIMES)), "t": list(map(instant, TIMES))})).create("times")
        yield database


@pytest.mark.parametrize("text", QUERIES)
def test_query_agrees_with_timestamps_and_keeps_the_spelling(cluster, oracle, text):
    rows = cluster.query(text)

    assert [list(map(instant, row)) for row in rows] == [list(map(instant, row)) for row in oracle.execute(text).fetchall()]
    assert {one for row in rows for one in row if isinstance(one, str)} <= set(TIMES)


def test_declared_string_stays_text_as_in_a_persistent_query(cluster, oracle):
    engine = MemoryEngine()
    engine.run("CREATE STREAM s (t STRING) WITH (KAFKA_TOPIC = 'times', VALUE_FORMAT = 'JSON')")

    assert cluster.query("SELECT count(*), max(t) FROM (SELECT t FROM s GROUP BY t)", catalog=engine.catalog) == [(9, TIMES[-1])]


def test_macro_equals_the_python_function(oracle):
    days = ["2024-02-29", "2026-02-29", "0000-12-31", "0001-01-01", "9999-12-31", "1969-12-31", "2026-13-01", "x2026-01-01"]
    clocks = ["", "T00:00", " 23:59:59", "T24:00:00", "T23:59:59.999999999", "T01:02:03.", "T01:02:03.5", "T01:02:60"]
    texts = list(map("".join, itertools.product(days, clocks, ["", "Z", "+01", "-00:30", "+1745", "+19:00", "\n"])))

    found = oracle.execute(MACRO).execute("SELECT t, sortable_time(t) FROM unnest(?) u(t)", [texts]).fetchall()
    assert dict(found) == {one: sortable_time(one) or one for one in texts}
