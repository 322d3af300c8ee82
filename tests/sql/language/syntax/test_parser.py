from decimal import Decimal

import pytest

from odradek.sql.errors import LimitExceeded, NotSupported, SqlError
from odradek.sql.language.syntax import statements as s
from odradek.sql.language.syntax.formatting import format_expression, format_statement
from odradek.sql.language.syntax.parser import ends_with_semicolon, parse, parse_expression, parse_statement, parse_type, split_statements
from odradek.sql.language.types.sql_types import BIGINT, DOUBLE, INTEGER, ArrayType, DecimalType


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("a + b * -c - 1", "((A + (B * -C)) - 1)"),
        ("a || b + c", "(A || (B + C))"),
        ("not a = 1 and b or c", "(((NOT (A = 1)) AND B) OR C)"),
        ("a not between 1 and 2 and b", "((NOT (A BETWEEN 1 AND 2)) AND B)"),
        ("t.s->f[1]::string", "CAST(T.S->F[1] AS STRING)"),
        ("reduce(m, 0, (s, k, v) => s + v + x)", "REDUCE(M, 0, (S, K, V) => ((S + V) + X))"),
        ("dateadd(days, day, d)", "DATEADD(DAYS, DAY, D)"),
        ("extract(year from ts)", "DATE_PART('YEAR', TS)"),
        ("ts - interval '1 day 2 hours'", "(TS - INTERVAL '93600000' MILLISECONDS)"),
        ("count(distinct `a``b`) + count(*)", "(COUNT(DISTINCT a`b) + COUNT(*))"),
        ("x is not true", "(X IS DISTINCT FROM true)"),
    ],
)
def test_expressions(text, expected):
    assert format_expression(parse_expression(text)) == expected


@pytest.mark.parametrize(
    ("text", "value", "sql_type"),
    [
        ("-2147483648", -(2**31), INTEGER),
        ("2147483648", 2**31, BIGINT),
        ("5e0", 5.0, DOUBLE),
        (".005", Decimal("0.005"), DecimalType(4, 3)),
        ("10.50", Decimal("10.50"), DecimalType(4, 2)),
    ],
)
def test_number_literals(text, value, sql_type):
    literal = parse_expression(text)
    assert (literal.value, literal.type) == (value, sql_type)


@pytest.mark.parametrize(
    "text",
    [
        "CREATE OR REPLACE STREAM s (k STRING KEY, `v` STRUCT<a ARRAY<DECIMAL(4,2)>>, h BYTES HEADER('x')) WITH (kafka_topic='it''s')",
        "CREATE TABLE t AS SELECT a, COUNT(*) n FROM s WINDOW HOPPING (SIZE 1 HOUR, ADVANCE BY 5 MINUTES) GROUP BY (a, b) EMIT FINAL",
        "INSERT INTO o SELECT l.*, r.s->* FROM l LEFT JOIN r WITHIN (1 SECOND, 2 DAYS) GRACE PERIOD 0 SECONDS ON l.k = r.k PARTITION BY x",
        "WITH c AS (SELECT 1 AS x) SELECT DISTINCT x FROM c, `a-b` UNION ALL SELECT 2e3 ORDER BY 1 DESC NULLS LAST LIMIT 3 OFFSET 1",
        "SELECT CASE WHEN a IN (SELECT b FROM t) THEN MAP('a' := 1.0) END FROM (SELECT * FROM s) q EMIT CHANGES LIMIT 1",
    ],
)
def test_formatted_statements_parse_to_the_same_tree(text):
    statement = parse_statement(text)
    assert parse_statement(format_statement(statement)) == statement


def test_scripts_split_only_at_real_semicolons():
    pieces = split_statements("\ufeff--@test: one\r\nSELECT ';' /* ; */;;\r\n  SHOW STREAMS -- ;")
    assert pieces == [("SELECT ';' /* ; */;", 2, 1, ("test: one",)), ("SHOW STREAMS", 3, 3, ())]
    assert ends_with_semicolon("SELECT 1; -- done")
    assert not ends_with_semicolon("SELECT ';")


def test_variables_and_types_apply_to_later_statements():
    *_, create = parse("DEFINE n = 'orders'; CREATE TYPE ids AS INT ARRAY; CREATE STREAM ${n} (a ids) WITH (kafka_topic='${N}-${other}')")
    assert (create.name, create.columns[0].type) == ("ORDERS", ArrayType(INTEGER))
    assert create.properties["KAFKA_TOPIC"].value == "orders-${other}"


def test_a_variable_cannot_add_sql():
    assert parse_statement("SET 'a' = '${v}'", {"v": "'; DROP STREAM s; --"}) == s.SetProperty("a", "'; DROP STREAM s; --")
    assert parse_statement("SELECT 1-${v} FROM s", {"v": "-1"}).query.source.name == "S"
    with pytest.raises(SqlError, match="one name, number"):
        parse_statement("SELECT * FROM s WHERE a = ${v}", {"v": "1 OR TRUE"})


def test_errors_point_at_the_token_and_suggest_a_word():
    text = "SHOW TABLES;\nSHOW STREMS;"
    with pytest.raises(SqlError) as caught:
        parse(text)
    assert caught.value.render(text).endswith("  SHOW STREMS;\n       ^^^^^^\nDid you mean `STREAMS`?")
    with pytest.raises(SqlError, match="Did you mean `WHERE`"):
        parse("SELECT * FROM s WHER a = 1")


@pytest.mark.parametrize(
    "text",
    [
        "SELECT " + "(" * 5000 + "1",
        "SELECT " + "NOT " * 5000 + "a",
        "SELECT 1" + " + 1" * 5000,
        "SELECT " + "f(" * 5000,
        "SELECT * FROM " + "(SELECT * FROM " * 500,
        "SELECT * FROM a" + ", a" * 500,
        "SELECT 1" + " UNION SELECT 1 UNION ALL SELECT 1" * 500,
        "CREATE TYPE t AS INT" + " ARRAY" * 5000,
        "CREATE TYPE t0 AS INT;" + "".join(f"CREATE TYPE t{n + 1} AS STRUCT<a t{n}, b t{n}>;" for n in range(40)),
        "SELECT '" + "x" * 1_000_000 + "'",
    ],
    ids=lambda text: text[:30],
)
def test_oversized_statements_are_rejected(text):
    with pytest.raises(LimitExceeded):
        parse(text)


@pytest.mark.parametrize("query", ["SELECT 1, 2 FROM s", "(SELECT 1, 2 FROM s)", "WITH w AS (SELECT 1, 2) SELECT * FROM w"])
def test_insert_of_a_query_with_a_list_of_columns_names_the_remedy(query):
    with pytest.raises(NotSupported, match=r"a list of columns\.\nOmit the list"):
        parse_statement(f"INSERT INTO t (a, b) {query};")


def test_long_conditions_are_allowed():
    assert format_expression(parse_expression(" OR ".join(f"a = {n}" for n in range(2000)))).count("OR") == 1999


def test_types():
    assert str(parse_type("map<varchar(10), struct<a int, `b` double[]>>")) == "MAP<STRING, STRUCT<`A` INTEGER, `b` ARRAY<DOUBLE>>>"
