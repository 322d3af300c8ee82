"""Standard SQL must return what DuckDB returns for the same text, and DuckDB's operators must agree with the engine's Python."""

import random

import duckdb
import pyarrow as pa
import pytest

from odradek.sql import scalar_function
from odradek.sql.engines.adhoc.native import NativeWriter, NotNative
from odradek.sql.errors import SqlError
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax.formatting import format_query
from odradek.sql.language.syntax.parser import parse_statement
from odradek.sql.testing.engine import MemoryEngine
from tests.sql.engines.adhoc.release_comparison import comparable, expanded, records

TABLES = {
    "sales": [{"id": n, "shop": ["a", "b", None][n % 3], "n": [4, None, 1, 7, 4][n % 5], "tags": ["x", "y"][: n % 3]} for n in range(14)],
    "rates": [{"id": 4 * n, "shop": "abc"[n % 3], "rate": n / 2} for n in range(6)],
}
QUERIES = [
    "SELECT id, rank() OVER w, sum(n) OVER (w RANGE 3 PRECEDING), cume_dist() OVER w FROM sales WINDOW w AS (PARTITION BY shop ORDER BY n)",
    "SELECT lag(n, 2, 0) OVER w, last_value(n IGNORE NULLS) OVER w, array_agg(n) OVER w FROM sales WINDOW w AS (ORDER BY id)",
    "SELECT id, avg(n) OVER (ORDER BY id ROWS BETWEEN 1 PRECEDING AND 2 FOLLOWING EXCLUDE CURRENT ROW) FROM sales",
    "SELECT id, count(*) OVER (PARTITION BY shop), max(n) OVER (), ntile(3) OVER (ORDER BY id) FROM sales",
    "SELECT id FROM sales QUALIFY row_number() OVER (PARTITION BY shop ORDER BY id DESC) = 1",
    "SELECT id FROM sales QUALIFY count(*) OVER (PARTITION BY n) > 3",
    "SELECT shop, sum(count(*)) OVER (), count(*) FILTER (WHERE n > 1), string_agg(id::text, ',' ORDER BY id DESC) FROM sales GROUP BY 1",
    "SELECT shop, array_agg(n), string_agg(shop, ''), count(DISTINCT n), count(DISTINCT id) FROM sales GROUP BY 1",
    "SELECT DISTINCT ON (shop) shop, id FROM sales ORDER BY shop, id DESC",
    "SELECT shop, n % 2, grouping(shop, n % 2), count(DISTINCT n), min(shop) FROM sales GROUP BY CUBE (shop, n % 2)",
    "SELECT shop, n, count(*) FROM sales GROUP BY n, GROUPING SETS (ROLLUP (shop), ())",
    "SELECT percentile_cont(0.3) WITHIN GROUP (ORDER BY id DESC), percentile_disc(0.5) WITHIN GROUP (ORDER BY id DESC) FROM sales",
    "SELECT mode() WITHIN GROUP (ORDER BY n), arg_max(shop, id), count_if(n > 1), covar_pop(id, n) FROM sales",
    "SELECT * FROM sales FULL JOIN rates USING (id)",
    "SELECT id, shop, rate FROM sales NATURAL RIGHT JOIN rates",
    "SELECT s.id, rate FROM sales s ASOF LEFT JOIN rates r ON s.shop = r.shop AND s.id >= r.id",
    "SELECT s.id, rate FROM sales s ASOF JOIN rates r ON s.n >= r.rate",
    "SELECT id FROM sales UNION ALL SELECT id FROM rates",
    "SELECT sum(id) FROM sales UNION ALL SELECT sum(id) FROM rates",
    "SELECT n FROM sales EXCEPT ALL SELECT id FROM rates INTERSECT SELECT 4",
    "SELECT id FROM sales WHERE id > ALL (SELECT rate FROM rates) AND n < ANY (SELECT id FROM rates)",
    "SELECT id, (SELECT rate FROM rates r WHERE r.id + 1 < s.id * 2 ORDER BY id DESC LIMIT 1) FROM sales s",
    "SELECT shop, (SELECT count(*) FROM rates WHERE shop > s.shop) FROM sales s GROUP BY shop HAVING count(*) IN (SELECT n FROM sales)",
    "SELECT id, tag FROM sales LEFT JOIN unnest(tags) t(tag) ON true",
    "SELECT s.id, m FROM sales s, LATERAL (SELECT max(rate) m FROM rates WHERE id < s.id) x",
    "WITH v(k, w) AS (VALUES (1, 'a'), (2, NULL)) SELECT * FROM v, generate_series(1, 2) g(x) ORDER BY 1, 3 FETCH FIRST 3 ROWS ONLY",
    "WITH RECURSIVE t(n) AS (VALUES (1), (7) UNION ALL SELECT n + 1 FROM t WHERE n < 9) SELECT * FROM t a JOIN t b USING (n)",
    "WITH RECURSIVE t AS (SELECT 13 id UNION SELECT n FROM sales JOIN t USING (id)) SELECT * FROM t",
    "WITH RECURSIVE s AS (SELECT * FROM sales), t(id, path) AS (SELECT id, shop FROM rates WHERE id = 0 UNION ALL "
    "SELECT s.id, path || reverse(s.id::text) FROM s, t WHERE s.id IN (2 * t.id + 1, 2 * t.id + 2)) SELECT * FROM t",
    "SELECT id, (WITH RECURSIVE t(k) AS (SELECT s.n UNION ALL SELECT k - 1 FROM t WHERE k > 0) SELECT sum(k) FROM t) FROM sales s",
    "SELECT extract(day FROM DATE '2024-01-31' + INTERVAL 1 MONTH), substring('hello' FROM position('l' IN 'hello') FOR 2)",
]


@pytest.fixture(scope="module")
def oracle(cluster):
    with duckdb.connect(config={"threads": 1}) as database:
        for name, rows in TABLES.items():
            cluster.fill(name, rows)
            database.from_arrow(pa.Table.from_pylist(rows)).create(name)
        yield database


@pytest.mark.parametrize("text", QUERIES)
def test_query_agrees_with_duckdb(cluster, oracle, text):
    query, found = parse_statement(text).query, cluster.query(text)

    assert sorted(comparable(found), key=repr) == sorted(comparable(oracle.execute(text).fetchall()), key=repr)
    if query.limit is None:
        # A LIMIT changes how the sources are read.
        assert sorted(map(repr, cluster.query(f"{text} LIMIT 1000"))) == sorted(map(repr, found))
    assert parse_statement(format_query(query)).query == query


@pytest.mark.parametrize(
    ("body", "message"),
    [
        ("SELECT 1 UNION ALL SELECT n + 1 FROM t WHERE n < 60", "did not end within"),
        ("SELECT 1.5 UNION ALL SELECT n + 1 FROM t", "grow with each iteration"),
        ("SELECT n FROM t UNION SELECT 1", "only the last part reads it"),
    ],
)
def test_invalid_recursion_is_an_error(cluster, monkeypatch, body, message):
    monkeypatch.setattr("odradek.sql.engines.adhoc.queries.ITERATIONS_MAX", 50)
    with pytest.raises(SqlError, match=message):
        cluster.query(f"WITH RECURSIVE t(n) AS ({body}) SELECT count(*) FROM t")


def test_user_functions_run_for_each_row(cluster, oracle):
    @scalar_function
    def twice(n: int) -> int:
        return 2 * n

    functions = Functions()
    functions.add(twice)

    assert cluster.query("SELECT SUM(twice(id)), COUNT(DISTINCT UUID()) FROM rates", functions=functions) == [(120, 6)]


def test_native_expressions_agree_with_python(cluster, monkeypatch):
    rng = random.Random(1)
    cluster.fill("awkward", records(rng))
    texts = [expanded("SELECT {I}, {I}, {N}, {N}, {S}, {T}, {B}, {B}, SORTABLE_TIME(t) FROM awkward", rng) for _ in range(12)]
    native = [repr(cluster.query(text)) for text in texts]

    def reject(*arguments, **options):
        raise NotNative

    monkeypatch.setattr(NativeWriter, "write", reject)

    assert [repr(cluster.query(text)) for text in texts] == native


@pytest.mark.parametrize(
    "query",
    [
        "SELECT k, COUNT(*) FILTER (WHERE n > 1) FROM s GROUP BY k",
        "SELECT k, COUNT(*) FROM s GROUP BY ROLLUP (k)",
        "SELECT DISTINCT ON (n) * FROM s",
        "SELECT * FROM (SELECT * FROM s QUALIFY n > 1)",
        "SELECT * FROM (SELECT * FROM s) x(a, b)",
        "SELECT * FROM s ASOF JOIN s t ON s.k = t.k",
    ],
)
def test_streaming_query_rejects_batch_features(query):
    engine = MemoryEngine()
    engine.execute(parse_statement("CREATE STREAM s (k INT KEY, n INT) WITH (KAFKA_TOPIC = 's', FORMAT = 'JSON', PARTITIONS = 1)"))

    with pytest.raises(SqlError, match="not supported in a streaming query"):
        engine.execute(parse_statement(f"CREATE STREAM out AS {query}"))


@pytest.mark.parametrize("call", ["RANDOM()", "UUID()", "CONCAT('id-', UUID())"])
@pytest.mark.parametrize(("order", "index"), [("a", 0), ("b", 1), ("2", 1)])
def test_repeated_volatile_expression_is_evaluated_for_each_column(cluster, call, order, index):
    rows = cluster.query(f"SELECT DISTINCT {call} AS a, {call} AS b FROM GENERATE_SERIES(1, 20) g(x) ORDER BY {order}")
    assert len({value for row in rows for value in row}) == 40
    assert rows == sorted(rows, key=lambda row: row[index])


def test_aggregate_of_only_outer_columns_is_rejected(cluster):
    with pytest.raises(SqlError, match="only columns of an outer query"):
        cluster.query("SELECT (SELECT ARRAY_AGG(s.n) FROM rates LIMIT 1) FROM sales s")
