"""The keys, repartitions and descriptions of plans, and the queries that a view rejects."""

import pytest

from odradek.sql.errors import SqlError
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.functions.user_functions import scalar_function
from tests.sql.engines.views.circuits import plan_of


@pytest.mark.parametrize(
    ("query", "key", "depth"),
    [
        ("SELECT x, id FROM a", ["ID"], 1),
        ("SELECT x, id FROM s", ["_ROW_ID"], 1),
        ("SELECT k, t, COUNT(*) FROM a GROUP BY t, k", ["K", "T"], 2),
        ("SELECT f, COUNT(*) FROM s GROUP BY f", ["_ROW_ID"], 1),
        ("SELECT a.id, b.t FROM a JOIN b ON a.id = b.id", ["ID"], 1),
        ("SELECT a.id, b.t FROM a JOIN b ON a.k = b.id", ["ID"], 3),
        ("SELECT a.id, b.t FROM a JOIN b ON a.k = b.k", ["_ROW_ID"], 3),
        ("SELECT b.id, COUNT(a.x) FROM b LEFT JOIN a ON a.k = b.id GROUP BY b.id", ["ID"], 2),
        ("SELECT k, x FROM s QUALIFY ROW_NUMBER() OVER (PARTITION BY k ORDER BY x) = 1", ["K"], 1),
    ],
)
def test_the_key_and_the_number_of_repartitions(query, key, depth):
    plan = plan_of(query)
    assert ([column.name for column in plan.schema.keys], plan.depth) == (key, depth)


def test_explain_shows_pruned_columns_pushed_filters_and_growth():
    plan = plan_of("SELECT COUNT(*) FROM s, a WHERE s.k = a.id AND s.x = 1 OR s.k = a.id AND s.x = 2")
    assert [line.strip(" >") for line in plan.explain().splitlines()] == [
        "[ VIEW ] key _ROW_ID | stores: the rows of the result; bounded by the size of its input",
        "[ AGGREGATE ] COUNT(*) | stores: one entry",
        "[ JOIN ] inner on K = ID | stores: one entry per distinct row of each input; grows without limit, with each new row"
        " | sent to one task",
        "[ AGGREGATE ] COUNT(*) by K | stores: one entry per group; grows without limit, with each new group"
        " | to bound it, run ALTER STREAM"
        " S ADD WATERMARK FOR ts AS ts - INTERVAL '5 minutes', and use a window of the watermark's column in GROUP BY"
        ", as TUMBLE(stream, ts, INTERVAL '1 minute') gives",
        "[ FILTER ] ((X = 1) OR (X = 2))",
        "[ SOURCE ] S from topic s, columns: K, X | stores: nothing | repartitioned",
        "[ TABLE ] latest row by ID | stores: one entry per key; grows with each new key, and keeps deleted keys without limit",
        "[ SOURCE ] A from topic a, columns: ID | stores: nothing | repartitioned",
    ]


@pytest.mark.parametrize(
    ("query", "construct"),
    [
        ("SELECT RANDOM() FROM a", "RANDOM"),
        ("SELECT COVAR_POP(x, k) FROM a", "COVAR_POP"),
        ("SELECT MODE(x) OVER () FROM a", "MODE with OVER"),
        ("SELECT id, NOW() FROM a", "current time"),
        ("SELECT id FROM a WHERE UNIX_TIMESTAMP() % x < 5", "current time"),
        ("SELECT FILTER(ARRAY[x], n => n > UNIX_TIMESTAMP()) FROM a", "current time"),
        ("SELECT a.id FROM a FULL JOIN b ON a.x + b.x > UNIX_TIMESTAMP()", "both sides"),
        ("SELECT SUM(x) OVER (ORDER BY id ROWS k PRECEDING) FROM a", "distance"),
        ("SELECT SUM(x) OVER (ORDER BY id ROWS -1 PRECEDING) FROM a", "distance"),
        ("SELECT COUNT(*) FROM s WINDOW SESSION (1 HOUR) WHERE WINDOWSTART > 0", "after GROUP BY"),
        ("SELECT id FROM a LIMIT 10001", "top 10,000"),
        ("SELECT id FROM a ORDER BY id OFFSET 1", "OFFSET without"),
        ("SELECT (SELECT SUM(x) FROM b WHERE b.f <> a.f) FROM a", "column of type DOUBLE"),
        ("SELECT id FROM a WHERE EXISTS (SELECT 1 FROM b WHERE EXISTS (SELECT 1 FROM s WHERE s.f = a.f))", "column of type DOUBLE"),
        ("SELECT id FROM a WHERE EXISTS (SELECT 1 FROM b LEFT JOIN s ON s.k = a.k)", "outer query"),
        ("SELECT id FROM a WHERE EXISTS (SELECT 1 FROM b RIGHT JOIN s ON s.x IN (SELECT x FROM b o WHERE o.k = a.k))", "RIGHT JOIN"),
        ("SELECT id FROM a WHERE EXISTS (SELECT 1 FROM b RIGHT JOIN s ON b.x IN (SELECT x FROM b o WHERE o.k = a.k))", "outer query"),
        ("SELECT a.id FROM a FULL JOIN b ON a.k = b.k AND a.x IN (SELECT x FROM s WHERE s.t = b.t)", "FULL JOIN"),
        ("SELECT a.id FROM a ASOF FULL JOIN b ON a.x >= b.x", "ASOF FULL JOIN"),
        ("SELECT a.id FROM a ASOF JOIN b ON a.x >= b.x AND a.k > b.k", "this condition of an ASOF JOIN"),
        ("SELECT COUNT(*) FROM s WINDOW SESSION (1 HOUR, RETENTION 1 DAY)", "SESSION"),
        ("SELECT COUNT(*) FROM s WINDOW TUMBLING (SIZE 1 HOUR, GRACE PERIOD 1 HOUR)", "GRACE"),
        ("SELECT COUNT(*) FROM s WINDOW HOPPING (SIZE 1 DAY, ADVANCE BY 1 SECOND)", "10,000 windows"),
        ("SELECT COUNT(*) FROM a WINDOW TUMBLING (SIZE 1 HOUR, RETENTION 1 DAY)", "rows that can change"),
        ("WITH RECURSIVE c AS (SELECT id FROM a UNION SELECT id FROM c) SELECT * FROM c", "RECURSIVE"),
        ("SELECT COUNT(*) FROM a GROUP BY CUBE (id, k, x, t, f, d, -k, -x)", "200 steps"),
        ("SELECT 1", "without a source"),
    ],
)
def test_a_rejection_names_the_construct_and_an_alternative(query, construct):
    with pytest.raises(SqlError, match=construct) as raised:
        plan_of(query)
    assert raised.value.hint


def test_a_retention_without_a_time_is_rejected():
    with pytest.raises(SqlError, match="applies to nothing"):
        plan_of("SELECT k, COUNT(*) FROM s GROUP BY k", retention_ms=1)


def test_a_user_function_is_accepted_only_where_no_row_is_computed_twice():
    @scalar_function
    def doubled(value: int) -> int:
        return 2 * value

    functions = Functions()
    functions.add(doubled)
    assert plan_of("SELECT SUM(DOUBLED(x)) FROM s", functions).sources == ("S",)
    with pytest.raises(SqlError, match="the user function DOUBLED"):
        plan_of("SELECT a.id FROM a LEFT JOIN b ON DOUBLED(a.x + b.x) = 4", functions)
    with pytest.raises(SqlError, match="the user function DOUBLED"):
        plan_of("SELECT x FROM s QUALIFY ROW_NUMBER() OVER (ORDER BY x) = 1 AND RANK() OVER (ORDER BY DOUBLED(x)) = 1", functions)


@pytest.mark.parametrize(
    "query",
    [
        "SELECT id FROM a WHERE EXISTS (SELECT 1 FROM b WHERE EXISTS (SELECT 1 FROM s WHERE s.id = b.id AND s.x = a.x) AND b.k = a.k)",
        "SELECT a.id FROM a LEFT JOIN b ON b.x IN (SELECT x FROM s WHERE s.t = a.t) AND a.k = b.k",
        "SELECT a.id FROM a, b WHERE EXISTS (SELECT 1 FROM s WHERE k = a.x UNION SELECT 1 FROM s WHERE x = b.x) AND a.k = b.k",
    ],
)
def test_a_domain_is_joined_on_the_equalities_that_follow_its_subquery(query):
    assert " on true" not in plan_of(query).explain()
