"""Queries in which pruning, inference or NULLs could change the result without a warning."""

import asyncio

import pytest

from odradek.client import Producer
from odradek.sql.engines.adhoc.topics import Topics
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.formats.spec import format_spec
from odradek.sql.language.syntax.parameters import bind
from odradek.sql.language.syntax.parser import parse_statement
from odradek.sql.language.types.schema import Column, Schema
from odradek.sql.language.types.sql_types import BIGINT, STRING
from odradek.sql.serving.postgres.wire.parameter_values import decode_parameter
from odradek.sql.serving.reads.running import run_query

MIDNIGHT_MS = 1_699_920_000_000
COUNT = 2100


@pytest.fixture(scope="module", autouse=True)
def events(cluster):
    values = [{"n": n, "inner": {"a": 1}} for n in range(COUNT)]
    values[1050]["inner"]["b"] = 2
    cluster.fill("events", values, timestamps=[MIDNIGHT_MS - 100 + n for n in range(COUNT)])


@pytest.mark.parametrize(("operator", "count"), [("<", 100), ("=", 1), (">", COUNT - 101)])
def test_date_bounds_rowtime_at_midnight(cluster, operator, count):
    text = f"SELECT COUNT(*) FROM events WHERE ROWTIME {operator} DATE '2023-11-14'"

    assert cluster.query(text) == cluster.query(f"{text} OR FALSE") == [(count,)]


def test_random_value_is_not_a_bound(cluster):
    assert "2,100 of 2,100 records" in cluster.explain("SELECT COUNT(*) FROM events WHERE ROWOFFSET < RANDOM() * 1000")


def test_nested_field_outside_the_sample_is_found(cluster):
    assert cluster.query("SELECT `INNER` FROM events WHERE n = 1050") == [({"A": 1, "B": 2},)]


def test_unsigned_64_bit_numbers_stay_exact(cluster):
    cluster.fill("ids", [{"id": 2**64 - 1}, {"id": 2**64 - 2}])

    assert cluster.query("SELECT id, COUNT(*) FROM ids GROUP BY id ORDER BY id") == [(2**64 - 2, 1), (2**64 - 1, 1)]


def test_any_follows_three_valued_logic(cluster):
    cases = {
        "1 = ANY(ARRAY[1, NULL])": True,
        "2 = ANY(ARRAY[1])": False,
        "2 = ANY(ARRAY[1, NULL])": None,
        "NULL::INT = ANY(ARRAY[1, NULL])": None,
        "NULL::INT = ANY(ARRAY[1])": None,
        "NULL::INT = ANY(ARRAY_REMOVE(ARRAY[1], 1))": False,
        "1 = ANY(CAST(NULL AS ARRAY<INT>))": None,
    }

    assert cluster.query(f"SELECT {', '.join(cases)}") == [tuple(cases.values())]
    with pytest.raises(SqlError, match="cannot contain another"):
        parse_statement("SELECT (1 = ANY(a)) = ANY(b)")


def test_right_join_after_a_comma_is_rejected():
    with pytest.raises(SqlError, match="cannot follow a comma"):
        parse_statement("SELECT * FROM a, b RIGHT JOIN c ON b.x = c.x")


def test_large_computed_values_come_in_small_batches(cluster):
    async def sizes(context):
        async with await run_query(parse_statement("SELECT RPAD(n::STRING, 1000000, 'x') FROM events WHERE n < 30").query, context) as rows:
            return [len(batch) async for batch in rows]

    assert cluster.run(sizes) == [8, 8, 8, 6]


def test_carriage_return_ends_a_comment(cluster):
    assert cluster.query("SELECT COUNT(*) FROM events -- one row\rWHERE n = 1") == [(1,)]


def table_over(topic):
    schema = Schema((Column("K", STRING, "key"), Column("N", BIGINT)))
    return Catalog().with_source(Source("T", "TABLE", schema, topic, format_spec("KAFKA", columns=1, is_key=True), format_spec("JSON")))


def test_latest_record_of_a_key_in_several_partitions_is_used(cluster):
    # Even positions go to partition 0, which has the newer records of a and b.
    values = [{"n": 2}, {"n": 1}, None, {"n": 1}, {"n": 1}, {"n": 2}]
    cluster.fill("moved", values, partitions=2, keys=list("aabbcc"), timestamps=[MIDNIGHT_MS + n for n in (2, 1, 2, 1, 1, 2)])

    assert cluster.query("SELECT k, n FROM t ORDER BY k", catalog=table_over("moved")) == [("a", 2), ("c", 2)]
    assert "also appear in another partition: 3." in cluster.warnings[0]
    assert cluster.query("SELECT k FROM t WHERE ROWPARTITION = 1", catalog=table_over("moved")) == [("c",)]


def test_table_keeps_a_key_that_is_compacted_during_the_scan(cluster, monkeypatch):
    cluster.fill("compacted", [{"n": 1}], keys=["a"])
    records = Topics.records

    async def update():
        async with Producer(cluster.kafka.bootstrap) as producer:
            producer.send("compacted", b'{"n": 2}', key="a")

    def compacted(*arguments):
        """Replace the key's record before the first scan, which then finds nothing."""
        monkeypatch.setattr(Topics, "records", records)
        asyncio.run(update())
        return iter(())

    monkeypatch.setattr(Topics, "records", compacted)

    assert cluster.query("SELECT k, n FROM t", catalog=table_over("compacted")) == [("a", 2)]


def test_parameter_may_be_infinite_or_nan(cluster):
    values = [decode_parameter(text, 701, is_binary=False, number=1) for text in (b"Infinity", b"-Infinity", b"NaN")]

    async def selected(context):
        async with await run_query(bind(parse_statement("SELECT $1, $2, $3, 1 < $1"), values).query, context) as rows:
            return [row async for batch in rows for row in batch]

    assert repr(cluster.run(selected)) == "[(inf, -inf, nan, True)]"


def test_nans_form_one_group(cluster):
    nans = "(SELECT (n + 1) * 1e308 * 10 * 0 AS x FROM events WHERE n < 3)"

    assert repr(cluster.query(f"SELECT x, COUNT(*) FROM {nans} GROUP BY x")) == "[(nan, 3)]"
    assert repr(cluster.query(f"SELECT DISTINCT x FROM {nans}")) == "[(nan,)]"


@pytest.mark.parametrize(("unit", "factor"), [("microseconds", 1_000), ("nanoseconds", 1_000_000)])
def test_time_in_a_finer_unit_is_not_read_as_milliseconds(cluster, unit, factor):
    cluster.fill(f"in_{unit}", [{"t": 1_700_000_000_000 * factor}])
    items = f"EXTRACT(HOUR FROM t), DATE_TRUNC('day', t), DATE_DIFF('second', t, t + {factor}), EXTRACT(HOUR FROM t / {factor})"
    assert cluster.query(f"SELECT {items} FROM in_{unit}") == [(None, None, None, 22)]
    assert f"in {unit}. Divide it by {factor} " in cluster.warnings[0]


def test_limit_applies_above_an_outer_join_that_never_matches(cluster):
    cluster.fill("limited_items", [{"id": 9}, {"id": 12}])
    cluster.fill("never_matched", [{"a": 1}])
    rows = "limited_items i LEFT JOIN never_matched n ON i.id = n.a AND n.a IS NULL WHERE NOT (NOT (i.id <= n.a OR i.id IS NOT NULL))"

    assert cluster.query(f"SELECT i.id FROM {rows} ORDER BY 1 LIMIT 1") == [(9,)]
