"""Every operator gives DuckDB's result if its jobs are interrupted after each page, its task restarts, and its input is reordered."""

from collections import Counter

import duckdb
import pytest

from odradek.sql.engines.views import scheduling
from odradek.sql.engines.views.encoding import unpack
from odradek.sql.engines.views.operators import join, result, top
from odradek.sql.engines.views.plan import TableStep
from tests.sql.engines.views.circuits import REPARTITION, RunningView

QUERIES = """
SELECT k, t FROM a WHERE NOT (x = 1)
SELECT id, id AS again, x + 1 FROM a
SELECT COUNT(*), SUM(x), AVG(x), SUM(f), SUM(d), MIN(t), MAX(d), MIN(f) FROM a
SELECT f, d, COUNT(x) FILTER (WHERE k > 0), SUM(d), AVG(f), VAR_POP(x) FROM a GROUP BY 1, 2 HAVING COUNT(*) < 3
SELECT k, COUNT(DISTINCT t), SUM(DISTINCT x), MAX(t), BOOL_OR(x > 1), ARG_MAX(t, id) FROM a GROUP BY k
SELECT t, MIN(x), MAX(f), COUNT(*) FROM s GROUP BY t
SELECT k, t, GROUPING(k, t), SUM(x) FROM a GROUP BY ROLLUP (k, t)
SELECT DISTINCT k, t FROM a
SELECT k FROM a EXCEPT ALL SELECT x FROM b
SELECT k, t FROM a INTERSECT ALL SELECT k, t FROM s
SELECT k, NULL FROM a UNION SELECT d, t FROM b UNION SELECT 7, 'z'
SELECT x FROM a EXCEPT SELECT k FROM b
SELECT a.id, b.t FROM a JOIN b ON a.k = b.id
SELECT a.t, b.t FROM a, s, b WHERE a.k = b.d AND (b.x = s.x AND s.k = 1 OR b.x = s.x AND a.x = 2)
SELECT b.t, COUNT(*), COUNT(a.t), SUM(a.x), SUM(a.d) FROM a JOIN b ON a.k = b.k GROUP BY 1
SELECT COUNT(*), SUM(s.x) FROM b JOIN s ON s.k = b.id
SELECT a.id, b.id FROM a LEFT JOIN b ON a.k = b.k AND a.f < b.f
SELECT a.t, b.id FROM a FULL JOIN b ON a.k IS NOT DISTINCT FROM b.k AND a.x <> b.x
SELECT k, COUNT(a.id) FROM a RIGHT JOIN b USING (k) GROUP BY k
SELECT a.id, b.id FROM a FULL JOIN b ON a.t >= b.t WHERE b.x > 0
SELECT id FROM a WHERE x NOT IN (SELECT x FROM b WHERE b.k = a.k)
SELECT id, x IN (SELECT k FROM b WHERE id < 3), x > ALL (SELECT x FROM b WHERE b.t = a.t) FROM a
SELECT id FROM a WHERE NOT EXISTS (SELECT 1 FROM a o WHERE o.k = a.k AND o.x <> a.x)
SELECT id FROM a WHERE (SELECT COUNT(*) FROM b WHERE b.k = a.x) = 0
SELECT id, (SELECT COUNT(*) + a.x FROM b WHERE b.k = a.k HAVING COUNT(*) < 2), (SELECT a.x + x FROM b WHERE b.id = a.k) FROM a
SELECT id, (SELECT t FROM b WHERE b.k = a.k ORDER BY id DESC LIMIT 1), (SELECT t FROM b WHERE id = 1) FROM a
SELECT id, x FROM a WHERE x > (SELECT AVG(x) FROM a)
WITH c AS (SELECT k, SUM(x) AS n FROM a GROUP BY k) SELECT k FROM c WHERE n = (SELECT MAX(n) FROM c)
SELECT id, t FROM a ORDER BY t DESC NULLS FIRST, d, id LIMIT 3 OFFSET 1
SELECT k, x, ROW_NUMBER() OVER (PARTITION BY k ORDER BY x DESC) AS n FROM s QUALIFY n <= 3
SELECT id, RANK() OVER (ORDER BY k) AS n FROM a QUALIFY n BETWEEN 2 AND 6
SELECT t FROM a QUALIFY DENSE_RANK() OVER (PARTITION BY k ORDER BY f DESC) < 3
SELECT DISTINCT ON (k) k, id FROM a ORDER BY k, id
SELECT id, n FROM a, UNNEST(ARRAY[k, x]) AS u(n)
SELECT a.id, l.id FROM a LEFT JOIN LATERAL (SELECT id FROM b WHERE b.k = a.k ORDER BY id LIMIT 2) l ON true
SELECT k, x, ROW_NUMBER() OVER w AS n, RANK() OVER w, DENSE_RANK() OVER w FROM s WINDOW w AS (PARTITION BY k ORDER BY x) QUALIFY n IN (2, 4)
SELECT id, RANK() OVER (ORDER BY f) AS r, ROW_NUMBER() OVER (PARTITION BY k ORDER BY id) AS n FROM a QUALIFY n <= 3 AND r BETWEEN 2 AND 9
SELECT id FROM a QUALIFY ROW_NUMBER() OVER (PARTITION BY k ORDER BY id) <= 2 AND ROW_NUMBER() OVER (PARTITION BY t ORDER BY -id) <= 2
SELECT a.id, b.id FROM a LEFT JOIN b ON b.x IN (SELECT x FROM b o WHERE o.t = a.t AND o.id <> b.id) AND a.k = b.k
SELECT a.id, b.id FROM a RIGHT JOIN b ON a.k = b.k AND (SELECT COUNT(*) FROM b o WHERE o.t = a.t AND o.x = b.x) = 0
SELECT a.id, b.id FROM a FULL JOIN b ON a.k = b.k AND NOT EXISTS (SELECT 1 FROM a o WHERE o.k = a.k AND o.x = b.x)
SELECT id FROM a WHERE EXISTS (SELECT 1 FROM b WHERE b.k = a.k AND b.x = (SELECT MAX(x) FROM b o WHERE o.k = a.k))
SELECT id, (SELECT COUNT(*) FROM b WHERE NOT EXISTS (SELECT 1 FROM a o WHERE o.x = b.x AND o.t = a.t) AND b.k = a.k) FROM a
SELECT id, x IN (SELECT x FROM b WHERE b.k = a.k UNION SELECT k FROM b WHERE b.t = a.t) FROM a
SELECT id, (SELECT COUNT(*) FROM (SELECT x FROM b WHERE b.k = a.k EXCEPT ALL SELECT x FROM a o WHERE o.k = a.k) u) FROM a
SELECT id, (SELECT MIN(n) FROM (SELECT COUNT(*) AS n FROM b WHERE b.k = a.k UNION ALL SELECT a.x) u) FROM a
""".strip().splitlines()
VALUES = {"K": [0, 1, 2], "X": [-1, 0, 1, 2, 5], "T": ["", "a", "ab", "é"], "F": [-1.5, -0.0, 0.0, 2.25], "D": [-3, -0.5, 1, 1.0, 300]}


@pytest.fixture(scope="module")
def oracle():
    with duckdb.connect(config={"threads": 1}) as connection:
        yield connection


def bag(rows):
    return Counter(tuple(round(one, 9) if isinstance(one, float) else one for one in row) for row in rows)


def reorder(view):
    """Removals can then overtake their insertions. Only the records of a table need their order."""
    for partition in range(3):
        view.waiting[REPARTITION, partition].sort(
            key=lambda record: 0 if isinstance(view.plan.steps[unpack(record.key)[1] - 1], TableStep) else view.rng.random()
        )


@pytest.mark.parametrize(("seed", "query"), list(enumerate(QUERIES)))
def test_a_view_equals_its_query(query, oracle, monkeypatch, seed):
    for module in (join, result, top):
        monkeypatch.setattr(module, "PAGE_ROWS", 2)
    monkeypatch.setattr(scheduling, "ROWS_PER_RUN", 3)
    view, tables = RunningView(query, seed=seed), {"a": {}, "b": {}, "s": {}}
    rng = view.rng
    for change_count in (0, 50, 50):
        for _ in range(change_count):
            topic = rng.choice(view.plan.topics)
            key = len(tables["s"]) if topic == "s" else rng.randrange(14)
            row = tables[topic][key] = {name: rng.choice([*each, None]) for name, each in VALUES.items()} if rng.random() < 0.8 else None
            view.send(topic, key, row)
            for _ in range(rng.randrange(4)):
                reorder(view)
                view.step(rng.randint(1, 4), restarts=rng.random() < 0.05)
        for topic in view.plan.topics:
            oracle.execute(f"CREATE OR REPLACE TABLE {topic} (id BIGINT, k INT, x BIGINT, t TEXT, f DOUBLE, d DECIMAL(6, 2))")
            if rows := [repr((key, *row.values())).replace("None", "NULL") for key, row in tables[topic].items() if row]:
                oracle.execute(f"INSERT INTO {topic} VALUES {', '.join(rows)}")
        assert bag(view.rows()) == bag(oracle.execute(query).fetchall()), f"seed {seed}"
    assert view.warnings() == []
