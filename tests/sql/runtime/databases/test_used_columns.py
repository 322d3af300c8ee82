"""Which queries count as using the column `odd` of the table `s.t`."""

import pytest

from odradek.sql.language.dialect import Dialect
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax.parser import parse_statement
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import INTEGER
from odradek.sql.serving.reads.bound_queries import BoundTable, bind_query, used_columns

STANDARD = Functions(Dialect(is_standard=True).settings)
VIEWS = "WITH narrow AS (SELECT id FROM s.t), wide AS (SELECT odd AS id FROM s.t)"
COLUMNS = {"S.T": ("ID", "ODD"), "S.ARCHIVE": ("ID", "ODD"), "S.U": ("ODD", "ID")}


def table(reference):
    return BoundTable(reference, [Column(name, INTEGER) for name in COLUMNS[reference.full_name]], frozenset(), True, ())


def used_of(text):
    """The columns of `s.t`, or None for all that it has or gains."""
    query = parse_statement(f"{VIEWS} SELECT * FROM ({text}) whole", dialect=STANDARD.dialect).query
    return used_columns(bind_query(query, table, STANDARD))["S.T"]


def uses_odd(text):
    used = used_of(text)
    return used is None or "ODD" in used


@pytest.mark.parametrize(
    "query",
    [
        "SELECT id FROM (SELECT * FROM s.t) x",
        "SELECT count(*) FROM (SELECT *, row_number() OVER (ORDER BY id) AS n FROM s.t) x WHERE n = 1",
        "WITH a AS (SELECT * FROM s.t), t AS (SELECT id FROM a) SELECT * FROM t",
        "SELECT * FROM s.u WHERE EXISTS (SELECT * FROM s.t WHERE t.id = u.id)",
        "SELECT id AS odd FROM s.t ORDER BY odd",
        "SELECT odd FROM (SELECT id AS odd FROM s.t) x",
        "SELECT odd.id FROM s.t odd",
        "SELECT u.*, u.odd FROM s.t JOIN s.u USING (id)",
        "SELECT * FROM narrow",
        "SELECT id FROM (SELECT id, odd + 1 AS later FROM s.t) x",
        "SELECT a FROM (SELECT * FROM s.t) x (a, b)",
        "SELECT id FROM (SELECT * FROM s.t JOIN s.u USING (id)) x",
        "SELECT n FROM (SELECT 1 AS n, u.*, t.* FROM s.t, s.u) x",
        "SELECT id FROM (SELECT * FROM s.t UNION ALL SELECT * FROM s.u) x",
        "SELECT id, age FROM (SELECT *, 'old' AS age FROM s.archive UNION ALL SELECT *, 'new' FROM s.t) x",
    ],
)
def test_column_is_not_used(query):
    assert not uses_odd(query)


@pytest.mark.parametrize(
    "query",
    [
        "SELECT * FROM (SELECT * FROM s.t) x",
        "SELECT x.odd FROM (SELECT * FROM s.t) x",
        "SELECT id FROM (SELECT DISTINCT * FROM s.t) x",
        "SELECT id FROM (SELECT * FROM s.t ORDER BY 2 LIMIT 1) x",
        "SELECT b FROM (SELECT * FROM s.t) x (a, b)",
        "SELECT b FROM s.t x (a, b)",
        "WITH x (a, b) AS (SELECT * FROM s.t) SELECT b FROM x",
        "WITH x AS (SELECT * FROM s.t) SELECT id FROM x WHERE id IN (SELECT max(odd) FROM x)",
        "SELECT id FROM (SELECT * FROM s.u UNION ALL SELECT * FROM s.t) x",
        "SELECT id FROM (SELECT * FROM s.archive UNION SELECT * FROM s.t) x",
        "SELECT id FROM (SELECT * FROM s.t EXCEPT ALL SELECT * FROM s.archive) x",
        "SELECT id FROM (SELECT * FROM s.t UNION ALL SELECT * FROM s.archive ORDER BY 2 LIMIT 1) x",
        "SELECT id FROM (SELECT 1 AS n, * FROM s.archive UNION ALL SELECT *, 2 FROM s.t) x",
        "SELECT odd_1 FROM (SELECT * FROM s.u JOIN s.t USING (id)) x",
        "SELECT to_json(x) FROM (SELECT * FROM s.t) x",
        "SELECT id FROM s.t NATURAL JOIN s.u",
        "SELECT u.id FROM s.t JOIN s.u USING (odd)",
        "SELECT u.id FROM s.t JOIN s.u ON t.odd = 1",
        "SELECT id FROM s.t WHERE EXISTS (SELECT 1 FROM (SELECT odd AS v) x WHERE v = 1)",
        "SELECT item FROM s.t, unnest(ARRAY[odd]) item",
        "SELECT ARRAY(SELECT odd FROM s.t) FROM narrow",
        "SELECT max(id) AS odd FROM s.t GROUP BY odd",
        "SELECT id AS odd FROM s.t ORDER BY odd + 1",
        "SELECT id FROM (SELECT id, unnest(ARRAY[odd]) AS item FROM s.t) x",
        "SELECT count(*) FILTER (WHERE odd = 1) FROM s.t",
        "SELECT 1 FROM s.t WHERE odd IN (SELECT id FROM s.u)",
        "SELECT count(*) OVER w FROM s.t WINDOW w AS (PARTITION BY odd)",
        "SELECT t.id FROM s.t JOIN wide USING (id)",
    ],
)
def test_column_is_used(query):
    assert uses_odd(query)


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        ("SELECT id, odd FROM s.t", {"ID", "ODD"}),
        ("SELECT id, odd FROM (SELECT * FROM s.t) x", {"ID", "ODD"}),
        ("SELECT count(*) FROM s.t", set()),
        ("SELECT * FROM s.t", None),
        ("SELECT x.* FROM (SELECT * FROM s.archive UNION ALL SELECT * FROM s.t) x", None),
        ("SELECT count(*) FROM (SELECT DISTINCT * FROM s.t) x", None),
        ("SELECT to_json(t) FROM s.t", None),
        ("SELECT 1 FROM s.t NATURAL JOIN s.u", None),
    ],
)
def test_only_a_whole_row_uses_the_columns_that_a_table_gains(query, expected):
    assert used_of(query) == expected
