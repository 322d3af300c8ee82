"""Which queries count as using the column `odd` of the table `s.t`."""

from types import SimpleNamespace

import pytest

from odradek.sql.reads.used_columns import used_columns
from odradek.sql.syntax.parser import parse_statement
from tests.sql.syntax.test_database_source_parser import DIALECTS

(STANDARD,) = (dialect for dialect in DIALECTS if dialect.is_standard)
VIEWS = {"NARROW": "SELECT id FROM s.t", "WIDE": "SELECT odd AS id FROM s.t"}
COLUMNS = {"S.T": ("ID", "ODD"), "S.ARCHIVE": ("ID", "ODD"), "S.U": ("ODD", "ID")}


def parsed(text):
    statement = parse_statement(text, dialect=STANDARD)
    return getattr(statement, "query", statement)


def uses_odd(text):
    views = {name: SimpleNamespace(query=parsed(query)) for name, query in VIEWS.items()}
    used = used_columns(parsed(text), views, COLUMNS.get)["S.T"]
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
        "SELECT id FROM s.t WHERE EXISTS (SELECT 1 FROM (SELECT odd) x)",
        "SELECT item FROM s.t, unnest(odd) item",
        "SELECT ARRAY(SELECT odd FROM s.t) FROM narrow",
        "SELECT max(id) AS odd FROM s.t GROUP BY odd",
        "SELECT id AS odd FROM s.t ORDER BY odd + 1",
        "SELECT count(*) OVER w FROM s.t WINDOW w AS (PARTITION BY odd)",
        "SELECT t.id FROM s.t JOIN wide USING (id)",
    ],
)
def test_column_is_used(query):
    assert uses_odd(query)
