"""An unchanged CREATE OR REPLACE rebuilds a view that is wrong or whose input types have changed. A folder rebuilds only the latter."""

# ruff: noqa: F811
import pytest

from odradek.sql import SqlError, connect
from odradek.sql.engines.adhoc import topics
from odradek.sql.serving.folders.messages import Folder
from tests.sql.serving.sessions.test_materialized_views import produce, refreshed, server, topic  # noqa: F401

TOTALS = "MATERIALIZED VIEW totals AS SELECT shop, sum(amount) AS total FROM {} GROUP BY shop"
GRAND = "MATERIALIZED VIEW grand AS SELECT sum(total) AS total FROM totals"


@pytest.fixture
def sql(server):
    with connect(server.url, dialect="standard") as sql:
        yield sql


def orders(*amounts):
    return [(None, {"shop": "berlin", "amount": amount}) for amount in amounts]


def total(sql, view):
    (row,) = refreshed(sql, view)
    return float(row[-1])


def planned_steps(sql, *views):
    text = "SET 'ksql.dialect' = 'standard';" + "".join(f"CREATE {view};" for view in views)
    plan = sql.backend.plan_folder(Folder({"views.sql": text}))
    assert plan.problems == []
    return [(step.action, step.name) for step in plan.steps]


def test_first_fraction_rebuilds_a_view_and_its_dependent_follows(broker, sql, topic):
    totals = TOTALS.format(topic)
    produce(broker, topic, *orders(20))
    sql.execute(f"CREATE {totals}; CREATE {GRAND}")
    assert (total(sql, "grand"), planned_steps(sql, totals, GRAND)) == (20, [])

    produce(broker, topic, *orders(2.75))
    assert planned_steps(sql, totals, GRAND) == [("update", "TOTALS"), ("update", "GRAND")]
    assert "changes total from" in " ".join(sql.execute(f"CREATE OR REPLACE {totals}").warnings)
    assert total(sql, "totals") == 22.75
    assert [float(row[0]) for row in sql.execute("SELECT * FROM grand")] == [22.75]
    assert (total(sql, "grand"), planned_steps(sql, totals, GRAND)) == (22.75, [])
    assert "unchanged" in sql.execute(f"CREATE OR REPLACE {totals}").message


def test_fraction_outside_the_sample_widens_a_view_for_good(broker, sql, topic, monkeypatch):
    monkeypatch.setattr(topics, "SAMPLE_RECORDS", 4)
    totals = TOTALS.format(topic)
    produce(broker, topic, *orders(1, 1, 1, 1, 0.5, 1, 1, 1, 1))
    sql.execute(f"CREATE {totals}")
    with pytest.raises(SqlError, match="cannot be read"):
        total(sql, "totals")

    assert planned_steps(sql, totals) == [("update", "TOTALS")]
    sql.execute(f"CREATE OR REPLACE {totals}")
    assert total(sql, "totals") == 8.5
    assert "unchanged" in sql.execute(f"CREATE OR REPLACE {totals}").message

    sql.execute(f"CREATE OR REPLACE {totals.replace('sum(amount)', '2 * sum(amount)')}")
    assert total(sql, "totals") == 17


def test_wrong_view_is_rebuilt_although_its_types_are_unchanged(broker, sql, topic):
    view = "MATERIALIZED VIEW ratios AS SELECT id, 10 / n AS ratio FROM t"
    sql.execute(f"CREATE TABLE t (id INT PRIMARY KEY, n INT) WITH (KAFKA_TOPIC='{topic}', FORMAT='JSON', PARTITIONS=1)")
    sql.execute(f"INSERT INTO t VALUES (1, 0); CREATE {view}; REFRESH MATERIALIZED VIEW ratios")

    assert planned_steps(sql, view) == []
    assert "Replacing" in sql.execute(f"CREATE OR REPLACE {view}").message

    sql.execute("INSERT INTO t VALUES (1, 5)")
    assert refreshed(sql, "ratios") == {(1, 2): 1}
    assert "unchanged" in sql.execute(f"CREATE OR REPLACE {view}").message
