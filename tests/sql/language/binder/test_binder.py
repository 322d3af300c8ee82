"""DuckDB and views consume one bound tree, so they accept the same queries and give the same rows."""

import re
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

import odradek.sql
from odradek.sql.engines.adhoc.execution import Execution
from odradek.sql.engines.adhoc.program import Program
from odradek.sql.engines.adhoc.queries import translate_query
from odradek.sql.engines.adhoc.run import Run
from odradek.sql.engines.adhoc.sources import Scan
from odradek.sql.engines.duck.storage import rows_of
from odradek.sql.engines.views.operators.accumulators import OF_DOUBLES
from odradek.sql.errors import SqlError
from odradek.sql.language.binder.queries import Binder
from odradek.sql.language.dialect import Dialect
from odradek.sql.language.functions import registry
from odradek.sql.language.functions.accumulator import Accumulator
from odradek.sql.language.functions.aggregate_forms import FORMS, InView
from odradek.sql.language.functions.registry import FunctionKind, Functions
from odradek.sql.language.functions.signatures import Library
from odradek.sql.language.syntax.formatting import format_expression
from odradek.sql.language.syntax.parser import parse_statement
from odradek.sql.language.types.sql_types import BIGINT, DOUBLE, INTEGER, NUMERIC
from tests.sql.engines.views.circuits import RunningView, find_source, plan_of

KSQLDB = Functions()
STANDARD = Functions(Dialect(is_standard=True).settings)
ROWS = [{"ID": 1, "K": 1, "X": 3}, {"ID": 2, "K": 1, "X": 5}, {"ID": 3, "K": 2, "X": 7}]


def bound(text, functions=KSQLDB, **options):
    return Binder(find_source, functions, **options).bind(parse_statement(text, dialect=functions.dialect).query)


def ad_hoc_rows(text, functions):
    def source(reference):
        table = find_source(reference)

        def scan(used, bounds):
            return Scan("rows", lambda: iter([[tuple(row.get(table.columns[index].name) for index in used) for row in ROWS]]))

        return SimpleNamespace(columns=table.columns, hidden=table.hidden, is_declared=True, scan=scan)

    program = Program(functions, Run())
    query = translate_query(parse_statement(text, dialect=functions.dialect).query, source, program)
    types = [column.type for column in query.columns]
    return sorted((row for table in Execution(query, program, 0).tables() for row in rows_of(table, types)), key=repr)


def view_rows(text, functions):
    view = RunningView(text, 1, functions=functions)
    # The view must later retract this row.
    view.send("a", 1, {"K": 2, "X": 11})
    view.rows()
    for row in ROWS:
        view.send("a", row["ID"], row)
    return sorted(view.rows(), key=repr)


@pytest.mark.parametrize(
    ("functions", "types", "condition"),
    [(KSQLDB, [DOUBLE, BIGINT], "(A.K < A.X)"), (STANDARD, [NUMERIC, INTEGER], "(CAST(A.K AS BIGINT) < A.X)")],
)
def test_the_tree_has_the_overloads_and_casts_of_the_dialect(functions, types, condition):
    select = bound("SELECT AVG(x), GROUPING(k) FROM a WHERE k < x GROUP BY k", functions)
    assert select.types == types
    assert [output.as_input for output in select.outputs] == [call.result for call in select.grouping.calls]
    assert format_expression(select.where[0].expression) == condition


def test_only_a_filter_of_declared_sources_follows_the_null_rule_of_ksqldb():
    text = "SELECT k FROM {} WHERE x > 0 GROUP BY k HAVING k > 0"
    declared = bound(text.format("a"))
    assert (declared.where[0].is_three_valued, declared.having[0].is_three_valued) == (False, True)
    others = bound(text.format("inferred")), bound(text.format("a"), STANDARD), bound(text.format("a"), is_three_valued=True)
    assert [select.where[0].is_three_valued for select in others] == [True, True, True]


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("SELECT id FROM a WHERE 'false'", []),
        ("SELECT 1, k + 1, count(*) FROM a GROUP BY GROUPING SETS (1, 2)", [(1, None, 3), (None, 2, 2), (None, 3, 1)]),
        ("SELECT k FROM a UNION SELECT '02' UNION SELECT '9'", [(1,), (2,), (9,)]),
        ("SELECT id, nth_value(x, 2) OVER (ORDER BY id) FROM a", [(1, None), (2, 5), (3, 5)]),
        ("SELECT k, count(*) FROM a GROUP BY GROUPING SETS ((k), (a.k, t))", [(1, 2), (1, 2), (2, 1), (2, 1)]),
        ('SELECT "V", v FROM (SELECT k AS v, x AS "V" FROM a) s', [(3, 1), (5, 1), (7, 2)]),
    ],
)
def test_a_view_gives_the_rows_of_the_ad_hoc_query(text, expected):
    assert view_rows(text, STANDARD) == ad_hoc_rows(text, STANDARD) == expected


def test_a_view_that_groups_by_a_primary_key_can_use_the_other_columns():
    text = "SELECT a.id, a.x + 1 AS x, sum(o.x + a.k) AS total FROM a JOIN a o ON o.k = a.k GROUP BY a.id"
    assert view_rows(text, STANDARD) == [(1, 4, 10), (2, 6, 10), (3, 8, 9)]
    assert [column.name for column in plan_of(text, STANDARD).schema.keys] == ["ID"]
    with pytest.raises(SqlError, match="must appear in GROUP BY"):
        plan_of("SELECT id, x FROM s GROUP BY id", STANDARD)


def test_a_view_compares_the_largest_rowtime_in_the_unit_of_the_other_side():
    def with_microseconds(reference):
        source, microseconds = find_source(reference), replace(BIGINT, units_per_ms=1000)
        return replace(source, columns=[replace(column, type=microseconds) if column.name == "X" else column for column in source.columns])

    view = RunningView("SELECT x FROM s GROUP BY x HAVING MAX(ROWTIME) > x", 1, sources=with_microseconds)
    view.send("s", 1, {"X": 4000}, time=5)
    view.send("s", 2, {"X": 6000}, time=5)
    assert view.rows() == [(4000,)]


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("SELECT (SELECT MAX(x) FROM b WHERE b.t = a.t) FROM a GROUP BY k", "`T` must appear in GROUP BY"),
        ("SELECT (SELECT MAX(x) FROM b WHERE b.k = a.k) FROM a GROUP BY k + 1", "`K` must appear in GROUP BY"),
        ("SELECT COUNT(*) FROM s WINDOW SESSION (1 HOUR) WHERE x > (SELECT WINDOWSTART)", "only after GROUP BY"),
        ("SELECT SUM(x) OVER (ROWS BETWEEN UNBOUNDED FOLLOWING AND CURRENT ROW) FROM a", "cannot start with"),
    ],
)
def test_the_binder_rejects_an_invalid_query_without_an_executor(text, message):
    with pytest.raises(SqlError, match=message):
        bound(text)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("SELECT (SELECT max((SELECT x FROM a i WHERE i.id = o.id))) FROM a o", "only columns of an outer query"),
        ("SELECT DISTINCT ON (k) k, generate_series(1, 3) FROM a ORDER BY k", "with DISTINCT ON"),
        ("SELECT nth_value(x, 0) OVER (ORDER BY id) FROM a", "greater than zero"),
        ("SELECT 1 UNION SELECT '1.5'", "invalid input"),
    ],
)
def test_a_query_fails_instead_of_differing_from_postgresql(text, message):
    with pytest.raises(SqlError, match=message):
        ad_hoc_rows(text, STANDARD)


def test_an_aggregate_reads_values_in_their_order():
    assert ad_hoc_rows("SELECT string_agg(v, ',') FROM (VALUES ('a'), ('b'), ('c')) g (v)", STANDARD) == [("a,b,c",)]


def test_a_limit_of_duckdb_does_not_apply_to_a_view():
    key = f"CAST(id AS DECIMAL(60, 1)) + {10**50}.0"
    text = f"SELECT id, SUM(x) OVER (ORDER BY {key} RANGE 1 PRECEDING) FROM a"
    assert view_rows(text, KSQLDB) == [(1, 3), (2, 8), (3, 12)]
    with pytest.raises(SqlError, match="at most 38 digits"):
        ad_hoc_rows(text, KSQLDB)


def with_product(monkeypatch, empty):
    """Follows the recipe in CONTRIBUTING.md."""
    library = Library("AGGREGATE", FunctionKind.AGGREGATE)

    def multiply(left, right):
        if left is None:
            return right
        return left if right is None else left * right

    @library.declare("PRODUCT", "BIGINT value -> BIGINT")
    def product(site):
        return Accumulator(BIGINT, BIGINT, lambda: empty, multiply, multiply)

    monkeypatch.setitem(registry._BUILT_IN, "PRODUCT", library.functions["PRODUCT"])
    return Functions()


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (
            "SELECT k, PRODUCT(x), PRODUCT(DISTINCT k + 1), PRODUCT(x) FILTER (WHERE x < 5) FROM a GROUP BY k",
            [(1, 15, 2, 3), (2, 7, 3, None)],
        ),
        ("SELECT id, PRODUCT(x) OVER (ORDER BY id) FROM a", [(1, 3), (2, 15), (3, 105)]),
        ("SELECT id, (SELECT PRODUCT(x) FROM a WHERE k = o.id) FROM a o", [(1, 15), (2, 7), (3, None)]),
    ],
)
def test_one_declaration_adds_an_aggregate_to_ad_hoc_queries_and_views(monkeypatch, text, expected):
    functions = with_product(monkeypatch, empty=None)
    assert view_rows(text, functions) == ad_hoc_rows(text, functions) == expected


def test_a_view_rejects_a_new_aggregate_that_has_a_result_for_no_rows(monkeypatch):
    with pytest.raises(SqlError, match="does not support the aggregate function PRODUCT"):
        plan_of("SELECT PRODUCT(x) FROM a", with_product(monkeypatch, empty=1))


def test_each_form_has_either_a_signature_or_an_accumulator():
    assert {name for name, form in FORMS.items() if form.signature} == {name for name in FORMS if STANDARD.kind(name) is None}
    assert {name for name, form in FORMS.items() if form.in_view is InView.SUMS} == OF_DOUBLES.keys()


def test_no_consumer_of_the_tree_tests_the_dialect():
    root = Path(odradek.sql.__file__).parent
    consumers = [*root.glob("engines/views/**/*.py"), *root.glob("serving/reads/rows/row_*.py")]
    consumers += [root / "serving/reads" / name for name in ("table_scans.py", "projection.py")]
    consumers += [root / "serving/reads/followers" / name for name in ("following.py", "followed_rows.py", "row_transfers.py")]
    consumers += [
        path for path in root.glob("engines/adhoc/*.py") if re.search(r"binder(\.| import )tree", path.read_text(encoding="utf-8"))
    ]
    assert [path.name for path in consumers if "dialect.is_standard" in path.read_text(encoding="utf-8")] == []
