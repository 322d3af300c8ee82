"""One query for each kind of fault that the regression files have shown. The tests do not need those files."""

import pytest

from odradek.sql.errors import LimitExceeded
from odradek.sql.language.dialect import Dialect
from odradek.sql.language.syntax.parser import parse_statement
from tests.sql.standard.regression import verdicts
from tests.sql.standard.regression.engine import EngineQuery
from tests.sql.standard.regression.oracle import Answer, Oracle
from tests.sql.standard.regression.scripts import Statement, read_script

EQUAL = r"""
SELECT 'all' AS scope, k, count(*), 'all'::text FROM t GROUP BY GROUPING SETS (1, 2)
SELECT string_agg(v, ',') FROM (VALUES ('a'), (NULL), ('b'), ('c')) AS s (v)
VALUES (date '2024-01-01', 1.5), ('Feb 3, 2024', '2.25')
SELECT row_to_json(t), to_jsonb(t.*), json_build_array(t, (id, k)), row_to_json(t, true) FROM t
SELECT t.id, json_agg(u ORDER BY u.id), array_to_json(array_agg(u ORDER BY u.id)) FROM t LEFT JOIN t u USING (k) GROUP BY 1
SELECT to_json(u) FROM t u RIGHT JOIN t ON u.k = t.id
SELECT to_json(s), to_json(n), to_json(e) FROM (SELECT id AS value FROM t) s, generate_series(1, 1) n (m), json_array_elements('[1]') e
SELECT (SELECT to_json(k) FROM (SELECT 1) k), (SELECT to_json(s)), (SELECT to_json(s) FROM (SELECT 2 AS b) s) FROM (SELECT 7 AS k) s
SELECT jsonb_set(doc, '{a,5}', '0'), jsonb_insert(doc, '{a,0}', '0', true), doc #- '{a,-1}', doc['a'][0], jsonb_pretty(doc) FROM t
SELECT id, r.* FROM t, jsonb_to_record(doc) AS r (a int[], "B" text, c json)
SELECT * FROM json_to_recordset('[{"a": 1}, {"a": null}]') AS (a numeric), json_each('{"x": 1, "x": [ 2 ]}')
SELECT id, (k, id) > (1, 1), (k, id) IS NOT NULL, (k, id) NOT IN (SELECT k, 3 FROM t), id BETWEEN SYMMETRIC 3 AND 2 FROM t
SELECT id FROM t WHERE (k, id) IN (SELECT k, max(id) FROM t GROUP BY k)
SELECT n, ARRAY(SELECT "Name" FROM t WHERE k = o.k ORDER BY id DESC), ARRAY(SELECT jsonb_array_elements(doc -> 'a')) FROM t o (n)
SELECT -k AS k FROM t ORDER BY k FETCH FIRST 1 ROW WITH TIES
SELECT percentile_cont(ARRAY[0.25, 0.5]) WITHIN GROUP (ORDER BY k) FROM t GROUP BY id
SELECT CASE WHEN 0 = 0 THEN 1 ELSE 1.5 / 0 END, coalesce(1, 1 / 0), '2024-01-01 10:00:00.5'::timestamp(0), ((SELECT 1) UNION SELECT 1)
SELECT to_char(-1234.5, 'FM9,999.00PR'), to_number('$1,234.50', 'L9,999.99'), format('%2$I %1$-3s|', 'a', 'order'), sind(30)
SELECT var_pop(x), stddev(x) FROM (VALUES (1e8::float8 + 3), (1e8 + 4), (1e8 + 6), (1e8 + 7), (NULL)) AS s (x)
SELECT var_samp(id + 1e9::float8) FILTER (WHERE id > 1) OVER (ORDER BY id) FROM t
SELECT bit_or(id), bit_and(id::bigint), bit_xor(k) FROM t
"""
FAILING = r"""
SELECT '"\u0000"'::jsonb
SELECT '["\u0000"]'::json::jsonb
SELECT '{"a": "\ud83d"}'::json ->> 'b'
SELECT nth_value(id, id - 1) OVER () FROM t
SELECT date_bin('200000000 days', timestamp '2024-02-01', timestamp '2024-01-01')
SELECT 1 / (id - 1) FROM t
SELECT ln(0::float8)
SELECT acos(2)
SELECT to_date('x', 'YYYY')
SELECT interval '3000000000 days'
SELECT now() AT TIME ZONE 'Nowhere'
SELECT jsonb_set('{}', '{NULL}', '1')
SELECT no_such_function(1)
SELECT 1 + true
SELECT true::date
SELECT 1::no_such_type
SELECT 1 UNION SELECT true
SELECT 1 WHERE 1
SELECT id FROM t, t u
SELECT u.id FROM t
SELECT 1 FROM t, t
SELECT id, count(*) FROM t
SELECT 1 FROM t WHERE rank() OVER () = 1
SELECT id FROM t ORDER BY 2
SELECT (SELECT 1, 2)
"""
# Each of these once had, or would have, another result than in PostgreSQL.
UNSUPPORTED = """
SELECT (SELECT max((SELECT i.k FROM t i WHERE i.id = o.id))) FROM t o
SELECT k AS a, k AS b FROM t GROUP BY a, ROLLUP (b)
SELECT DISTINCT ON (k) k, generate_series(1, 2) FROM t ORDER BY k
SELECT to_json(u) FROM t FULL JOIN t u ON t.k = u.id
SELECT to_json(u) FROM t u (a)
SELECT (random(), 1) < (0.5, 2)
"""


@pytest.fixture(scope="module")
def database(oracle):
    oracle.execute('CREATE TABLE t (id int, k int, "Name" text, "URL" text, doc jsonb)')
    oracle.execute("""INSERT INTO t VALUES (1, 1, 'x', 'u', '{"a": [2, 1], "B": 1.0}'), (2, 1, NULL, '', '{}'), (3, NULL, '', '', NULL)""")
    return Oracle(oracle)


def judged(database, text):
    return list(verdicts.judge_query(Statement("test", 1, text), database))


@pytest.mark.parametrize("text", EQUAL.strip().splitlines())
def test_query_and_view_have_postgresql_result(database, text):
    for verdict in judged(database, text):
        assert verdict.outcome == verdicts.EQUAL, str(verdict)


@pytest.mark.parametrize("text", FAILING.strip().splitlines())
def test_error_has_postgresql_sqlstate(database, text):
    (verdict,) = judged(database, text)
    assert verdict.outcome == verdicts.SAME_ERROR, str(verdict)


@pytest.mark.parametrize("text", UNSUPPORTED.strip().splitlines())
def test_query_is_rejected_as_unsupported(database, text):
    (verdict,) = judged(database, text)
    assert (verdict.outcome, verdict.ours.sqlstate) == (verdicts.REJECTED, "0A000"), str(verdict)


def test_limit_keeps_the_order_of_a_subquery(database):
    found = judged(database, "WITH s (n) AS (SELECT id FROM t ORDER BY id DESC) SELECT n FROM s LIMIT 1")
    assert [verdict.outcome for verdict in found] == [verdicts.EQUAL, verdicts.EQUAL]


def test_nested_row_comparisons_cannot_grow_exponentially():
    with pytest.raises(LimitExceeded, match="repeated operands"):
        parse_statement("SELECT " + "(" * 30 + "true" + ", 1) < (true, 2)" * 30, dialect=Dialect(True))


@pytest.mark.parametrize(
    ("ids", "outcome"), [("123", verdicts.EQUAL), ("213", verdicts.UNSPECIFIED), ("312", verdicts.DIFFERENT), ("113", verdicts.DIFFERENT)]
)
def test_comparison_allows_only_ties_to_have_another_order(database, monkeypatch, ids, outcome):
    run = EngineQuery.ad_hoc
    rows = [(number, None if number == "3" else "1") for number in ids]
    monkeypatch.setattr(EngineQuery, "ad_hoc", lambda query: Answer(run(query).header, rows))
    assert judged(database, "SELECT id, k FROM t ORDER BY k")[0].outcome == outcome


def test_script_is_split_outside_quotes_and_copy_data(tmp_path):
    (tmp_path / "sql").mkdir()
    (tmp_path / "sql" / "a.sql").write_text("-- it's;\n\\pset null ';'\nCOPY t FROM stdin;\n1;\n\\.\nSELECT $a$;$a$, E'\\';';")
    statements = [Statement("a", 3, "COPY t FROM stdin", "1;\n"), Statement("a", 6, "SELECT $a$;$a$, E'\\';'")]
    assert list(read_script(tmp_path, "a")) == statements
