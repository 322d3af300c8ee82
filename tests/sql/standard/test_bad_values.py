"""TRY_CAST gives PostgreSQL's cast or NULL, and IS JSON is true where its cast to json succeeds. PostgreSQL 15 has neither."""

import random

import psycopg
import pytest

from odradek.sql import SqlError, connect
from odradek.sql.language.dialect import Dialect
from odradek.sql.language.syntax.formatting import format_statement
from odradek.sql.language.syntax.parser import parse_statement
from odradek.testing import Kafka
from tests.sampling import random_seed
from tests.sql.engines.views.circuits import RunningView
from tests.sql.standard.test_views import standard
from tests.support.sql_server import BROKER_SETTINGS

TEXTS = (
    *(
        "1",
        " -7 ",
        "1.5",
        "40000",
        "3000000000",
        "1e400",
        "NaN",
        "t",
        "no",
        "",
        "n/a",
        "2024-02-29",
        "2023-02-29",
        "2024-03-01 10:00:00.126",
    ),
    *("1 day", "{1,2}", "{1,x}", '{"a": 1}', '{"a": ', "A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11"),
)
TYPES = ("int", "smallint", "bigint", "numeric(3, 1)", "float8", "bool", "date", "timestamp(2)", "jsonb", "int[]", "uuid", "varchar(2)")
JSON_PIECES = ("{", "}", "[", "]", ":", ",", '"a"', '"', "1", "-", "01", "1e999999999999999999999", "true", "null", "NaN", " ", "\\", "\t")


@pytest.fixture(scope="module")
def sql(tmp_path_factory):
    settings = {"state.dir": str(tmp_path_factory.mktemp("state"))}
    with Kafka(BROKER_SETTINGS) as kafka, connect(bootstrap=kafka.bootstrap, dialect="standard", settings=settings) as sql:
        yield sql


def in_postgres(oracle, expression, text):
    try:
        return oracle.execute(f"SELECT {expression} FROM CAST(%s AS text) t", [text]).fetchone()[0]
    except psycopg.DataError:
        return None


def in_view(expression, texts):
    view = RunningView(f"SELECT id, {expression} FROM s", 1, functions=standard())
    for number, text in enumerate(texts):
        view.send("s", number, {"T": text})
    values = [value for _, value in sorted(view.rows(), key=lambda row: row[0])]
    assert view.warnings() == []
    return values


def ad_hoc(sql, expression, texts):
    rows = ", ".join(f"({number}, '{text}')" for number, text in enumerate(texts))
    return [value for (value,) in sql.execute(f"SELECT {expression} FROM (VALUES {rows}) s(id, t) ORDER BY id")]


@pytest.mark.parametrize("target", TYPES)
def test_try_cast_is_null_where_postgres_fails(oracle, sql, target):
    # Only PostgreSQL has NaN among its numerics.
    texts = [text for text in TEXTS if (target, text) != ("numeric(3, 1)", "NaN")]
    expected = [in_postgres(oracle, f"t::{target}::text", text) for text in texts]
    expression = f"TRY_CAST(t AS {target})::text"

    assert in_view(expression, texts) == expected
    assert ad_hoc(sql, expression, texts) == expected
    assert list(sql.execute("SELECT " + ", ".join(f"TRY_CAST('{text}' AS {target})::text" for text in texts))) == [tuple(expected)]


def test_try_cast_hides_neither_a_failed_operand_nor_an_impossible_cast(sql):
    with pytest.raises(SqlError, match="division by zero"):
        ad_hoc(sql, "TRY_CAST(1 / id AS text)", ["a"])
    with pytest.raises(SqlError, match="invalid input syntax"):
        ad_hoc(sql, "TRY_CAST(t::int AS bigint)", ["a"])
    with pytest.raises(SqlError, match="Cannot cast type integer to date"):
        ad_hoc(sql, "TRY_CAST(id AS date)", ["a"])


def test_try_cast_can_be_grouped_and_keeps_the_name_of_its_column(sql):
    result = sql.execute(
        "SELECT TRY_CAST(t AS int), count(*) FROM (VALUES ('1'), ('x'), ('y')) s(t) GROUP BY TRY_CAST(t AS int) ORDER BY 1"
    )
    assert (list(result), result.columns[0].label) == ([(1, 1), (None, 2)], "t")


@pytest.mark.parametrize("expression", ["TRY_CAST(t AS int)", "TRY_CAST(t AS smallint)", "t IS NOT JSON ARRAY WITH UNIQUE KEYS"])
def test_stored_definition_parses_again(expression):
    statement = parse_statement(f"SELECT {expression} AS x FROM s;", dialect=Dialect(True))
    assert parse_statement(format_statement(statement), dialect=Dialect(True)) == statement


def test_is_json_agrees_with_the_cast_of_postgres(oracle, sql):
    rng = random.Random(random_seed())
    texts = ["".join(rng.choices(JSON_PIECES, k=rng.randrange(6))) for _ in range(300)] + ['{"a":1}', "[[]]"]
    kinds = [in_postgres(oracle, "json_typeof(t::json)", text) for text in texts]
    expected = {
        "JSON": [kind is not None for kind in kinds],
        "NOT JSON VALUE": [kind is None for kind in kinds],
        "JSON OBJECT": [kind == "object" for kind in kinds],
        "JSON ARRAY": [kind == "array" for kind in kinds],
        "JSON SCALAR": [kind not in (None, "object", "array") for kind in kinds],
    }
    for test, results in expected.items():
        assert in_view(f"t IS {test}", texts) == ad_hoc(sql, f"t IS {test}", texts) == results, test


def test_is_json_takes_other_types_and_checks_keys(sql):
    tests = {
        "NULL IS JSON": None,
        "'[]'::jsonb IS JSON ARRAY": True,
        r"'\x7b7d'::bytea IS JSON": True,
        r"'\x22ff22'::bytea IS JSON": False,
        """'[{"a": 1, "a": 2}]' IS JSON WITH UNIQUE KEYS""": False,
        """'[{"a": 1, "a": 2}]' IS JSON WITHOUT UNIQUE""": True,
    }
    assert list(sql.execute(f"SELECT {', '.join(tests)}")) == [tuple(tests.values())]
