"""Damaged statements must raise SqlError or parse to a tree that formats back to itself. ODRADEK_SQL_SEED repeats a run."""

import os
import random

import pytest

from odradek.sql.errors import SqlError
from odradek.sql.language.syntax.formatting import format_statement
from odradek.sql.language.syntax.parser import parse, parse_statement
from odradek.sql.language.syntax.tokens import scan
from tests.sampling import random_seed

SEED = int(os.environ.get("ODRADEK_SQL_SEED") or random_seed())
ROUNDS = int(os.environ.get("ODRADEK_SQL_QUERIES") or 2000)
STATEMENTS = (
    "WITH c AS (SELECT DISTINCT a, s->f FROM t) SELECT c.*, -x::INT FROM c LEFT JOIN u v ON c.a = v.a ORDER BY 1 DESC LIMIT 3 OFFSET 1",
    "SELECT COUNT(DISTINCT a), CASE WHEN a IN (1, 2.5) THEN 'x' ELSE b || $1 END FROM t GROUP BY a HAVING a BETWEEN 1 AND 2e3",
    "SELECT a FROM t WHERE EXISTS (SELECT 1) AND a = ANY(ARRAY[1]) OR b NOT LIKE 'x%' ESCAPE '!' UNION ALL SELECT m['k'] FROM u",
    "CREATE TABLE n WITH (PARTITIONS=1) AS SELECT k FROM s WINDOW HOPPING (SIZE 2 HOURS, ADVANCE BY 1 HOUR) GROUP BY k EMIT FINAL",
    "CREATE STREAM s (k STRING KEY, v MAP<STRING, STRUCT<a DECIMAL(4, 2)>>, h BYTES HEADER('h')) WITH (KAFKA_TOPIC='t')",
    "INSERT INTO s SELECT TRANSFORM(a, x => x + INTERVAL '1' DAY) FROM a JOIN b WITHIN 1 HOUR GRACE PERIOD 1 MINUTE ON a.k = b.k",
    "INSERT INTO s (a, b) VALUES (MAP('k' := 1), STRUCT(`f` := DATE '2020-01-01')); DEFINE x = '1'; EXPLAIN ANALYZE SELECT ${x}",
    "DROP STREAM IF EXISTS s DELETE TOPIC; PRINT 't' FROM BEGINNING LIMIT 1; ASSERT TOPIC t TIMEOUT 1 SECOND; SHOW ALL TOPICS",
)
ODD = ("'", '"', "/*", "--", "\0", "ß", "²", "9" * 30, "1e999", "-0.0", "$0", "${", "``", "\n", "(", ")", "NULL", "-", "0")


def test_distinct_needs_an_argument():
    with pytest.raises(SqlError, match="Expected an expression"):
        parse("SELECT COUNT(DISTINCT) FROM t")


def test_damaged_statements_fail_cleanly_or_round_trip():
    rng = random.Random(SEED)
    corpus = [[token.text for token in scan(text)] for text in STATEMENTS]
    words = [*ODD, *(word for statement in corpus for word in statement)]
    for _ in range(ROUNDS):
        tokens = list(rng.choice(corpus))
        for _ in range(rng.choice([1, 1, 2, 4])):
            start = rng.randrange(len(tokens) + 1)
            tokens[start : start + rng.choice([0, 1, 1, 3])] = rng.choices(words, k=rng.choice([0, 1, 1, 2]))
        text = " ".join(tokens)
        try:
            try:
                statements = parse(text)
            except SqlError as error:
                error.render(text)
                continue
            assert [parse_statement(format_statement(one)) for one in statements] == statements
        except Exception as error:
            raise AssertionError(f"seed {SEED}: {text!r}") from error
