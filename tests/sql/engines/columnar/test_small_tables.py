"""Reads of followed tables that no constant narrows: those of small tables, and those that a subquery narrows."""

import pytest

from odradek.sql.serving.reads.planning import SMALL_TABLE_ROWS_MAX
from odradek.sql.serving.reads.plans import PlanCache, Route
from odradek.sql.serving.reads.rows.row_runs import NotSmall
from tests.sql.engines.columnar.indexed_tables import IndexedTable
from tests.sql.engines.columnar.test_table_indexes import ORDERS


def orders(path, count):
    table = IndexedTable(path, ORDERS, ["customer"])
    table.write([({"id": number, "customer": number // 2, "note": f"n{number % 3}"}, "c") for number in range(count)])
    return table


@pytest.mark.parametrize(
    ("text", "rows"),
    [
        ("SELECT id FROM t", [(0,), (1,), (2,), (3,)]),
        ("SELECT note, count(*) FROM t GROUP BY note ORDER BY note DESC", [("n2", 1), ("n1", 1), ("n0", 2)]),
        ("SELECT id FROM t ORDER BY note, id DESC LIMIT 2", [(3,), (0,)]),
        ("SELECT a.id, b.id FROM t a JOIN t b ON a.note = b.note AND a.id < b.id", [(0, 3)]),
        ("SELECT a.id FROM t a LEFT JOIN t b ON a.note < b.note WHERE b.id IS NULL", [(2,)]),
        ("SELECT id FROM t WHERE id NOT IN (SELECT customer FROM t)", [(2,), (3,)]),
    ],
)
def test_small_table_is_read_without_duckdb(tmp_path, text, rows):
    table = orders(tmp_path, 4)
    planned = table.plan(text, knows_size=True)
    assert (planned.plan.route, table.read(planned)) == (Route.SMALL_TABLE, rows)


def test_plan_follows_the_size_of_its_table(tmp_path):
    table, plans, text = orders(tmp_path, SMALL_TABLE_ROWS_MAX), PlanCache(), "SELECT count(*) FROM t"
    small = table.plan(text, knows_size=True, plans=plans)
    assert table.read(small) == [(SMALL_TABLE_ROWS_MAX,)]
    assert table.plan("SELECT id FROM t WHERE id = 1", knows_size=True).plan.route is Route.LOOKUP
    added = {"id": -1, "customer": 0, "note": ""}
    table.write([(added, "c")])
    assert table.plan(text, knows_size=True, plans=plans).plan.route is Route.DUCKDB
    with pytest.raises(NotSmall):
        table.read(small, SMALL_TABLE_ROWS_MAX)
    table.write([(added, "d")])
    assert table.plan(text, knows_size=True, plans=plans).plan is small.plan


@pytest.mark.parametrize(
    ("condition", "ids"),
    [
        ("id IN (SELECT customer FROM t WHERE id BETWEEN 10 AND 13)", [5, 6]),
        ("customer IN (SELECT id FROM t WHERE id IN (SELECT customer FROM t WHERE id = 8))", [8, 9]),
        ("customer = (SELECT max(id) FROM t WHERE id < 3)", [4, 5]),
        ("id < 7 AND id NOT IN (SELECT id FROM t WHERE id < 5)", [5, 6]),
    ],
)
def test_subquery_runs_once_and_narrows_a_large_table(tmp_path, condition, ids):
    table = orders(tmp_path, 2 * SMALL_TABLE_ROWS_MAX)
    with pytest.raises(NotSmall):
        table.read(table.plan("SELECT id FROM t WHERE customer = 1"), 12)
    table.settle()
    assert table.read(table.plan(f"SELECT id FROM t WHERE {condition} ORDER BY id"), 12) == [(number,) for number in ids]
