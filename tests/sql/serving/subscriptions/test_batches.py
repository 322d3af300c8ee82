"""What a subscription delivers: snapshots, commits, types and faults."""

from dataclasses import dataclass
from datetime import date
from decimal import Decimal

import pytest

from odradek.base.errors import Misuse
from odradek.sql import SqlError, Update, subscribe
from tests.sql.serving.subscriptions.support import Copy, event_table, next_batch


def changes(batch):
    return batch.inserted, batch.updated, batch.deleted


def test_view_gives_a_snapshot_and_then_its_changes(server, table, view):
    table.commit({1: {"team": "a", "n": 1}, 2: {"team": None, "n": 2}})
    with subscribe(server.url, view) as subscription:
        batches = Copy().follow_until(subscription, [("a", 1), (None, 2)])
        assert [batch.is_snapshot for batch in batches] == [True] + [False] * (len(batches) - 1)
        assert batches[0].key == ("team",)

        table.commit({1: {"team": "a", "n": 5}, 2: {"team": "b", "n": None}})
        batch = next_batch(subscription)

    update = Update({"team": "a", "total": 1}, {"team": "a", "total": 5})
    assert changes(batch) == ([{"team": "b", "total": None}], [update], [{"team": None, "total": 2}])
    assert (batch.is_snapshot, batch.warnings, subscription.position) == (False, [], batch.position)


def test_view_without_a_key_has_duplicates_and_nulls(server, sql, table):
    sql.execute(f"CREATE MATERIALIZED VIEW {table.name}_all AS SELECT team, n FROM {table.name}")
    empty, copy = {"team": None, "n": None}, Copy()
    with subscribe(server.url, f"{table.name}_all") as subscription:
        table.commit(dict.fromkeys((1, 2, 3), empty))
        assert copy.follow_until(subscription, [(None, None)] * 3)[-1].key == ()
        table.commit({2: None})
        assert changes(next_batch(subscription)) == ([], [], [empty])
    sql.execute(f"DROP MATERIALIZED VIEW {table.name}_all")


@pytest.mark.parametrize("partitions", [1, 3])
def test_each_commit_is_one_batch_and_an_aborted_one_is_none(broker, server, partitions):
    with event_table(broker.bootstrap, server.url, partitions=partitions) as table, subscribe(server.url, table.name) as subscription:
        assert changes(next_batch(subscription)) == ([], [], [])
        # The first transaction takes several polls.
        table.commit({key: {"team": "a", "n": 0} for key in range(1_300)})
        table.abort({0: None})
        for n in range(1, 21):
            table.commit({key: {"team": "a", "n": n} for key in range(3)})

        assert len(next_batch(subscription).inserted) == 1_300
        assert [[update.new["n"] for update in next_batch(subscription).updated] for _ in range(20)] == [[n] * 3 for n in range(1, 21)]


def test_view_with_several_partitions_is_followed_and_resumed(server, sql, table):
    name = f"{table.name}_wide"
    sql.execute(f"CREATE MATERIALIZED VIEW {name} WITH (PARTITIONS = 3) AS SELECT id, n FROM {table.name}")
    copy = Copy()
    with subscribe(server.url, name) as subscription:
        for n in range(3):
            table.commit({key: {"team": "a", "n": n} for key in range(30)})
            copy.follow_until(subscription, [(key, n) for key in range(30)])
    with subscribe(server.url, name, after=copy.position) as subscription:
        assert changes(next_batch(subscription)) == ([], [], [])
    sql.execute(f"DROP MATERIALIZED VIEW {name}")


def test_values_equal_those_of_a_query(server, sql, table):
    columns = """id, 9007199254740993 AS big, CAST(n AS NUMERIC(30, 8)) AS exact, CAST(n AS NUMERIC) / 8 AS free, DATE '2024-02-29' AS day,
        CAST('-Infinity' AS DOUBLE PRECISION) AS low, n / CAST(3 AS DOUBLE PRECISION) AS third, team AS "A `name`", n > 0 AS flag,
        TIMESTAMP '2024-02-29 01:02:03.456789' AS local, TIMESTAMPTZ '2024-02-29 01:02:03+02' AS instant, TIME '01:02:03.000004' AS clock,
        INTERVAL '90 minutes' AS span, CAST(team AS BYTEA) AS data, ARRAY[n, NULL] AS items, CAST('{"a": [1.5]}' AS JSONB) AS document"""
    name = f"{table.name}_typed"
    table.commit({1: {"team": "ü\n\ndata: x\r\u2028", "n": 1}, 2: {"team": None, "n": None}})
    sql.execute(f"CREATE MATERIALIZED VIEW {name} AS SELECT {columns} FROM {table.name}; REFRESH MATERIALIZED VIEW {name}")
    expected = list(sql.execute(f"SELECT * FROM {name} ORDER BY id").dicts())
    with subscribe(server.url, name) as subscription:
        found = sorted(next_batch(subscription).inserted, key=lambda row: row["id"])
    assert (len(found), repr(found)) == (2, repr(expected))
    sql.execute(f"DROP MATERIALIZED VIEW {name}")


def test_rows_are_instances_of_the_model(broker, server):
    pydantic = pytest.importorskip("pydantic")

    @dataclass
    class Order:
        id: int
        amount: Decimal
        day: date | None

    @dataclass
    class Other:
        missing: int

    model = pydantic.create_model("Model", id=int, amount=Decimal)
    with event_table(broker.bootstrap, server.url, columns="amount DECIMAL(6, 2), day DATE") as table:
        table.commit({1: {"amount": 1.5, "day": 20513}})
        with subscribe(server.url, table.name, Order) as orders, subscribe(server.url, table.name, model) as models:
            assert next_batch(orders).inserted == [Order(1, Decimal("1.50"), date(2026, 3, 1))]
            assert next_batch(models).inserted == [model(id=1, amount=Decimal("1.50"))]
        with pytest.raises(Misuse, match=r"Other\.missing has no column"):
            next_batch(subscribe(server.url, table.name, Other))


def test_wrong_result_is_an_error_or_a_warning_that_ends(server, sql, table):
    name = f"{table.name}_shares"
    sql.execute(f"CREATE MATERIALIZED VIEW {name} AS SELECT id, 100 / n AS share FROM {table.name}")
    with subscribe(server.url, name) as strict, subscribe(server.url, name, allow_incomplete=True) as lenient:
        assert next_batch(strict).inserted == next_batch(lenient).inserted == []
        table.commit({1: {"team": "a", "n": 0}})

        with pytest.raises(SqlError, match="wrong or incomplete") as raised:
            next_batch(strict)
        with pytest.raises(SqlError) as of_query:
            sql.execute(f"SELECT * FROM {name}").fetchall()
        assert (raised.value.sqlstate, list(strict)) == (of_query.value.sqlstate, [])
        while not next_batch(lenient).warnings:
            pass
        table.commit({1: {"team": "a", "n": 5}})
        while next_batch(lenient).warnings:
            pass
    sql.execute(f"DROP MATERIALIZED VIEW {name}")


def test_wrong_batch_has_its_warning(server, sql, table):
    """A view with several threads cannot keep a wrong result out of its topic."""
    name = f"{table.name}_shares"
    sql.execute("SET 'num.stream.threads' = '2'")
    sql.execute(f"CREATE MATERIALIZED VIEW {name} AS SELECT id, 100 / n AS share FROM {table.name}")
    with subscribe(server.url, name, allow_incomplete=True) as subscription:
        next_batch(subscription)
        for n in (5, 0, 4, 0, 2, 0):
            table.commit({1: {"team": "a", "n": n}})
            while not any(changes(batch := next_batch(subscription))):
                pass
            assert batch.warnings or n != 0, batch
    sql.execute(f"DROP MATERIALIZED VIEW {name}")


def test_dropped_view_is_an_error(server, sql, view):
    with subscribe(server.url, view) as subscription:
        next_batch(subscription)
        sql.execute(f"DROP MATERIALIZED VIEW {view}")
        with pytest.raises(SqlError, match="was dropped"):
            list(subscription)


@pytest.mark.parametrize(
    ("name", "message"),
    [
        ("missing", "missing does not exist"),
        ("", "is not the name of a view"),
        ("@ WHERE n > 0", "is not the name of a view"),
        ("@ other", "is not the name of a view"),
        ("@; DROP TABLE @; SELECT * FROM @", "is not the name of a view"),
        ("ksql_processing_log", "is a stream, but a subscription needs"),
    ],
)
def test_other_names_are_rejected(server, table, name, message):
    with pytest.raises(SqlError, match=message):
        next_batch(subscribe(server.url, name.replace("@", table.name)))
