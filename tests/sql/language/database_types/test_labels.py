"""Which labels need MySQL's collation. `collations/test_real_collations.py` compares the results with MySQL's."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from odradek.sql.engines.views.planning import plan_view
from odradek.sql.engines.views.sources import declared
from odradek.sql.engines.views.stored_plan import dump_plan
from odradek.sql.errors import NotSupported
from odradek.sql.language.binder.queries import Binder
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.dialect import Dialect
from odradek.sql.language.formats.spec import FormatSpec
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax.parser import parse_statement
from odradek.sql.language.types.schema import Column, Schema
from odradek.sql.language.types.sql_types import DATE, INTEGER, STRING
from odradek.sql.serving.reads.bound_queries import bind_query
from tests.sql.engines.views.circuits import OUTPUT

STANDARD = Functions(Dialect(is_standard=True).settings)
COLUMNS = (Column("ID", INTEGER, "key"), Column("DAY", DATE))


def parsed(text):
    return parse_statement(text, dialect=STANDARD.dialect).query


def stored_plan(text, source_type):
    """The plan does not store the source type, which decides whether the table is MySQL's."""
    schema = Schema((*COLUMNS, Column("NAME", STRING, source_type=source_type)))
    table = declared(Source("T", "TABLE", schema, "t", FormatSpec("JSON", unwrap=True), OUTPUT))
    return dump_plan(replace(plan_view(parsed(text), lambda _: table, STANDARD), notices=()))


def is_planned_as_without_mysql(text):
    return stored_plan(text, "mysql text collate utf8mb4_general_ci") == stored_plan(text, None)


def table_named(reference):
    upstream = SimpleNamespace(is_mysql=reference.name == "T")
    return SimpleNamespace(columns=COLUMNS, hidden=frozenset(), is_declared=True, upstream=upstream)


def warnings_of(text):
    binder = Binder(table_named, STANDARD)
    binder.bind(parsed(text))
    return binder.labels.warnings


@pytest.mark.parametrize(
    "query",
    [
        "SELECT CASE WHEN id < 9 THEN 'Small' ELSE 'Very large' END AS size, count(*) FROM t GROUP BY 1",
        "SELECT CASE WHEN id < 9 THEN '小' ELSE '大' END AS size, count(*) FROM t GROUP BY 1",
        "SELECT concat('Invoice ', id) AS title, count(*) FROM t GROUP BY 1",
        "SELECT left(day::text, 7) AS month, count(*) FROM t GROUP BY 1",
        "SELECT to_char(day, 'Mon YYYY') AS month, count(*) FROM t GROUP BY 1",
        "SELECT id, max(concat('INV-', id)) FROM t WHERE concat('INV-', id) > 'INV-5' GROUP BY id",
        "SELECT id, day FROM t WHERE lower(CASE WHEN id < 9 THEN 'Yes' ELSE 'No' END) = 'yes'",
        "SELECT id, day FROM t WHERE CASE WHEN id < 9 THEN 'Yes' ELSE 'No' END = 'yes' COLLATE \"C\"",
    ],
)
def test_labels_that_compare_by_code_point_keep_their_plan(query):
    assert is_planned_as_without_mysql(query)
    assert warnings_of(query) == []


@pytest.mark.parametrize(
    "query",
    [
        "SELECT id, day FROM t WHERE concat('INV-', id) = 'inv-5'",
        "SELECT id, day FROM t WHERE concat('A', id, 'b') < concat('a', id + 1, 'c')",
        "SELECT id, day FROM t WHERE md5(id::text) LIKE 'A%'",
        "SELECT size, count(*) FROM (SELECT 'Small' AS size FROM t UNION ALL SELECT 'small' FROM t) u GROUP BY size",
    ],
)
def test_other_labels_get_the_collation(query):
    assert not is_planned_as_without_mysql(query)
    assert warnings_of(query) == []


@pytest.mark.parametrize(
    "query",
    [
        "SELECT CASE WHEN id < 9 THEN '🟢' ELSE '🔴' END FROM t GROUP BY 1",
        "SELECT 'a' FROM t INTERSECT SELECT 'A' FROM t",
        "SELECT CASE WHEN id < 9 THEN 'a' ELSE 'A' END, count(*) FROM t GROUP BY ROLLUP (1)",
        "SELECT string_agg(DISTINCT CASE WHEN id < 9 THEN 'a' ELSE 'A' END, ',') FROM t",
        "SELECT 1 FROM t WHERE concat('a', id) = 'A1' AND id IN (SELECT id FROM of_postgres)",
    ],
)
def test_labels_that_cannot_get_the_collation_have_a_warning(query):
    assert len(warnings_of(query)) == 1


@pytest.mark.parametrize(
    "query",
    [
        "SELECT id / 2 FROM t",
        "SELECT 1 FROM t WHERE 1 + id / 2 > 3",
        "SELECT avg(id / 2) FROM t",
        "SELECT sum(id) / count(*) FROM t",
        "SELECT id / 2, count(*) FROM t GROUP BY 1",
        "SELECT rank() OVER (ORDER BY id / 2) FROM t",
        "SELECT (SELECT max(id) FROM t) / 2",
    ],
)
def test_division_of_integers_is_noted_and_fails_a_query(query):
    (warning,) = warnings_of(query)
    assert "7 / 2 is 3" in warning
    with pytest.raises(NotSupported, match="keeps the fraction of two integers"):
        bind_query(parsed(query), table_named, STANDARD)


def test_only_a_stored_view_may_divide_integers():
    schema = Schema((*COLUMNS, Column("NAME", STRING, source_type="mysql text collate utf8mb4_general_ci")))
    table, query = declared(Source("T", "TABLE", schema, "t", FormatSpec("JSON", unwrap=True), OUTPUT)), parsed("SELECT id / 2 AS h FROM t")

    assert "7 / 2 is 3" in plan_view(query, lambda _: table, STANDARD).notices[0]
    with pytest.raises(NotSupported, match="keeps the fraction of two integers"):
        plan_view(query, lambda _: table, STANDARD, rejects_differences=True)


@pytest.mark.parametrize("query", ["SELECT id * 1.0 / 2 FROM t", "SELECT div(id, 2) FROM t", "SELECT id / 2 FROM of_postgres"])
def test_other_divisions_have_no_warning(query):
    assert warnings_of(query) == []


def test_division_does_not_hide_the_warning_of_labels():
    assert len(warnings_of("SELECT id / 2, CASE WHEN id < 9 THEN '🟢' ELSE '🔴' END FROM t GROUP BY 1, 2")) == 2


@pytest.mark.parametrize(
    "search",
    [
        "position('A' in concat('a', id))",
        "position('b' in CASE WHEN id = 1 THEN 'ABC' END)",
        "strpos(concat('é', id), 'e')",
        "instr(concat('a', id), 'A')",
        "starts_with(concat('a', id), 'A')",
        "ends_with(concat(id, 'a'), 'A')",
        "field(concat('a', id), 'A1', 'A2')",
        "concat('a', id) ~ '^A'",
        "concat('b', id) !~ '[A-Z]'",
        "concat('a', id) SIMILAR TO 'A%'",
        "concat('a', id) LIKE 'A!%%' ESCAPE '!'",
        "regexp_like(concat('a', id), 'A')",
        "regexp_replace(concat('a', id), 'A', 'x')",
        "regexp_matches(concat('a', id), 'A')",
        "regexp_extract('[A-Z]', concat('b', id))",
        "substring(concat('a', id) from 'A.')",
    ],
)
def test_search_that_would_ignore_case_in_mysql_has_a_warning(search):
    (warning,) = warnings_of(f"SELECT {search} FROM t")
    assert "compares by code point" in warning
    assert warnings_of(f"SELECT {search} FROM of_postgres") == []


@pytest.mark.parametrize(
    "search",
    [
        "position('-' in concat('Alpha-', id))",
        "position('a' in lower(concat('A', id)))",
        "position('A' in concat('a', id) COLLATE \"C\")",
        "replace(concat('a', id), 'A', 'x')",
        "substring(concat('Aa', id), 2)",
        "concat('D-', id) ~ '^D-\\d[0-9]*$'",
        "concat('a', id) ~* 'A'",
        "id::text ~ '[a-z]'",
    ],
)
def test_search_with_the_result_of_mysql_has_no_warning(search):
    assert warnings_of(f"SELECT {search} FROM t") == []
