"""A reused plan gives the rows, columns, warnings and errors of a new one."""

import gc
import json
import weakref
from dataclasses import replace
from types import SimpleNamespace

import pytest

from odradek.serde.registered_schema import Schema
from odradek.sql.language.dialect import Dialect
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import BIGINT
from odradek.sql.serving.reads import plans
from odradek.sql.serving.reads.plans import PlanCache
from tests.sampling import random_seed
from tests.sql.engines.adhoc.plan_comparison import PlanComparison, compare_ksqldb
from tests.sql.engines.adhoc.test_against_duckdb import Table

ROWS = [(1, 3, 0.5, "9"), (2, 0, 1.5, "100"), (3, 1, None, "10")]


def comparison(*, is_standard=True):
    return PlanComparison(Functions(Dialect(is_standard).settings), Table(ROWS))


def test_reused_plans_of_generated_queries_equal_new_plans():
    assert compare_ksqldb(random_seed(), 3)["reused with other literals"] >= 3


@pytest.mark.parametrize(
    ("text", "literals"),
    [
        ("SELECT avg(a) FROM t WHERE a <> {} AND b < 9", ("1", "0", "-7")),
        ("SELECT avg(a) FROM t WHERE a <> {}", ("1.0", "1.50", "100.0")),
        ("SELECT a FROM t WHERE s LIKE {} AND s <> '\0001\0'", ("'1%'", "'%%9%%'")),
        ("SELECT a FROM t WHERE (a * {})::text = '1.0'", ("1.0", "1.00")),
        ("SELECT a FROM t WHERE a / (b + {}) = 0", ("1", "0", "2")),
        ("SELECT greatest(s, '50') FROM t WHERE s > {}", ("'1'", "'0'")),
        ("SELECT x FROM t, LATERAL (SELECT u.b AS x FROM t u WHERE u.a = t.a + {}) l", ("1", "2")),
    ],
)
def test_plan_is_reused_when_a_literal_of_a_filter_changes(text, literals):
    compared = comparison()
    assert [compared.is_reused(text.format(literal)) for literal in literals] == [False] + [True] * (len(literals) - 1)


@pytest.mark.parametrize(
    ("text", "literals"),
    [
        ("SELECT a, b FROM t ORDER BY {}", ("1", "2")),
        ("SELECT a * {} FROM t", ("1.0", "1.00")),
        ("SELECT a FROM t WHERE 1 = {}", ("0", "1")),
        ("SELECT a FROM t WHERE s > {}", ("'x'", "'50'")),
        ("SELECT a FROM t WHERE a > {}", ("1", "'x'", "1.5", "NULL", "4294967296")),
        ("SELECT (SELECT b FROM t WHERE a = 1), (SELECT b FROM t WHERE a = {})", ("1", "2")),
        ("SELECT histogram(s) FROM t WHERE a > {}", ("1", "1")),
    ],
)
def test_query_is_bound_again_when_its_plan_would_differ(text, literals):
    compared = comparison()
    assert not any(compared.is_reused(text.format(literal)) for literal in literals)


@pytest.mark.parametrize(
    ("source_type", "condition", "variants"),
    [
        ("citext", "s {} ANY (ARRAY['10'])", ("=", "<>")),
        ("char(4)", "s = {}", ("'9'", "'10 '")),
        ('enum("100","9","10")', "s {} ANY ('{{9}}')", ("=", "<", ">")),
        (None, "(a / 10.0)::real = {}", ("'0.1'", "'0.3'")),
    ],
)
def test_reused_filter_applies_source_types_to_its_own_literals(source_type, condition, variants):
    compared = comparison()
    compared.table.columns = (*Table.columns[:-1], replace(Table.columns[-1], source_type=source_type))
    texts = [f"SELECT a FROM t WHERE {condition.format(variant)}" for variant in variants]
    assert list(map(compared.is_reused, texts)) == [False] + [True] * (len(texts) - 1)


def test_each_run_reports_its_own_failed_expressions():
    compared = comparison(is_standard=False)
    assert [compared.is_reused(f"SELECT a / b FROM t WHERE a > {low}") for low in (0, 2, 1)] == [False, True, True]


@pytest.mark.parametrize(
    ("text", "is_reused"),
    [
        ("SELECT a FROM t WHERE a > UNIX_DATE()", True),
        ("SELECT a FROM t WHERE a > UNIX_DATE(CURRENT_DATE)", True),
        ("SELECT CURRENT_DATE FROM t", False),
        ("SELECT NOW() FROM t", False),
        ("SELECT x FROM t, LATERAL (SELECT 1 AS x FROM t u WHERE u.a > UNIX_DATE(CURRENT_DATE)) l", False),
    ],
)
def test_each_run_reads_the_clock(text, is_reused, monkeypatch):
    compared = comparison(is_standard=False)
    monkeypatch.setattr("odradek.sql.language.functions.builtin.times.time", SimpleNamespace(time_ns=lambda: day * 86_400 * 10**9))
    day = 1
    compared.is_reused(text)
    day = 2
    assert compared.is_reused(text) == is_reused


@pytest.mark.parametrize("column", [Column("A", BIGINT, label="A"), Column("A", replace(BIGINT, units_per_ms=1000)), Column("Z", BIGINT)])
def test_plan_ends_when_a_schema_changes_any_detail_of_a_column(column):
    compared = comparison()
    compared.is_reused("SELECT * FROM t")
    compared.table.columns = (column, *Table.columns[1:])
    assert not compared.is_reused("SELECT * FROM t")


def test_plan_does_not_keep_its_sources():
    compared = comparison()
    text = "SELECT avg(a), sum(coalesce(a * 1.5, 0)), max(md5(s || (SELECT max(s) FROM t))) FROM t WHERE a / 2 = 1"
    compared.is_reused(text)
    first_table, compared.table = weakref.ref(compared.table), Table(ROWS[:2])
    gc.collect()
    assert first_table() is None
    assert compared.is_reused(text)


def test_least_recently_used_plan_is_evicted(monkeypatch):
    monkeypatch.setattr(plans, "PLANS_MAX", 2)
    compared = comparison()
    assert [compared.is_reused(f"SELECT {name} FROM t") for name in "abadab"] == [False, False, True, False, True, False]
    monkeypatch.setattr(plans, "SIZE_MAX", 10)
    assert [compared.is_reused("SELECT s FROM t") for _ in range(2)] == [False, False]


def test_reused_plan_reads_the_partitions_and_offsets_of_its_own_literals(cluster):
    cluster.fill("pruned", [{"n": number} for number in range(6)], partitions=2)
    cache, text = PlanCache(), "SELECT n FROM pruned WHERE ROWPARTITION = {} AND ROWOFFSET >= {}"
    assert cluster.query(text.format(0, 2), plans=cache) == [(4,)]
    assert cluster.query(text.format(1, 1), plans=cache) == [(3,), (5,)]
    assert cache.reuse_count == 1


def test_plan_sees_new_records_and_ends_when_inferred_columns_change(cluster):
    topic, cache = cluster.kafka.create_topic("growing"), PlanCache()
    for record, reuse_count in (({"n": 1}, 0), ({"n": 2}, 1), ({"n": 2.5}, 1), ({"n": 3, "s": "x"}, 1)):
        topic.send(json.dumps(record))
        assert cluster.query("SELECT * FROM growing", plans=cache)[-1] == tuple(record.values())
        assert cache.reuse_count == reuse_count


def test_plan_ends_when_a_new_schema_is_registered(cluster):
    topic, fields = cluster.kafka.create_topic("evolving"), []
    for name, payload, expected in (("a", b"\x02", (1,)), ("b", b"\x04\x06", (2, 3))):
        fields.append({"name": name, "type": "int", "default": 0})
        schema = Schema(json.dumps({"type": "record", "name": "R", "fields": fields}))
        topic.send(cluster.formats.registry.register("evolving-value", schema).to_bytes(5) + payload)
        found = cluster.query("SELECT * FROM evolving")
        assert found[-1] == expected
