"""Changes of PostgreSQL's tables, with PostgreSQL itself."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import closing
from decimal import Decimal
from typing import Any

import pytest
import sqlalchemy

from odradek.connect.connectors.jdbc.database import Database
from odradek.connect.connectors.postgres_changes.replication import Replication
from odradek.connect.connectors.postgres_changes.settings import ChangesSettings
from odradek.connect.connectors.postgres_changes.source import PostgresChanges
from odradek.connect.data.record import ConnectRecord
from odradek.connect.plugin.errors import ConnectError
from odradek.connect.plugin.harness import SourceRun, try_source
from odradek.connect.plugin.settings import settings_from
from tests.support.database_server import DatabaseServer, missing_reason

pytestmark = [
    pytest.mark.processes,
    pytest.mark.timeout(240),
    pytest.mark.skipif(missing_reason("postgresql") is not None, reason=str(missing_reason("postgresql"))),
]


@pytest.fixture(scope="module")
def server() -> Iterator[DatabaseServer]:
    with DatabaseServer("postgresql") as server:
        yield server


@pytest.fixture(scope="module")
def database(server: DatabaseServer) -> Iterator[Database]:
    database = Database(server.jdbc_url, None, None)
    yield database
    database.close()


def run(database: Database, *statements: str) -> None:
    """One transaction."""
    with database.engine.begin() as connection:
        for statement in statements:
            connection.execute(sqlalchemy.text(statement))


def changes(server: DatabaseServer, table: str, count: int, after: SourceRun | None = None, **settings: str) -> SourceRun:
    config = {
        "database.hostname": "127.0.0.1", "database.port": str(server.port), "database.user": server.user, "database.dbname": "postgres",
        "topic.prefix": "shop", "table.include.list": f"public.{table}", "slot.name": f"slot_{table}", "plugin.name": "pgoutput",
        "poll.interval.ms": "20", **{name.replace("_", "."): text for name, text in settings.items()},
    }  # fmt: skip
    return try_source(PostgresChanges, config, count=count, offsets=after.next_offsets if after else ())


def told(records: list[ConnectRecord]) -> list[Any]:
    """Operation, key, old and new row of each."""
    return [one.value and (one.value["op"], one.key, one.value["before"], one.value["after"]) for one in records]


def test_rows_come_first_and_then_every_change_across_restarts(server: DatabaseServer, database: Database) -> None:
    run(
        database,
        "CREATE TABLE orders (id INT PRIMARY KEY, name TEXT, price NUMERIC(6, 2))",
        "INSERT INTO orders VALUES (1, 'a', 1.5), (2, 'ü', NULL)",
    )

    first = changes(server, "orders", 2)
    run(database, "INSERT INTO orders VALUES (3, 'c', 3)", "UPDATE orders SET name = 'b' WHERE id = 1", "DELETE FROM orders WHERE id = 2")
    run(database, "UPDATE orders SET id = 4 WHERE id = 3")
    second = changes(server, "orders", 7, after=first)
    run(database, "INSERT INTO orders VALUES (5, 'e', 5)")
    third = changes(server, "orders", 1, after=second)

    price = Decimal("1.50")
    assert told(first.records) == [
        ("r", {"id": 1}, None, {"id": 1, "name": "a", "price": price}),
        ("r", {"id": 2}, None, {"id": 2, "name": "ü", "price": None}),
    ]
    assert told(second.records) == [
        ("c", {"id": 3}, None, {"id": 3, "name": "c", "price": Decimal("3.00")}),
        ("u", {"id": 1}, None, {"id": 1, "name": "b", "price": price}),
        ("d", {"id": 2}, {"id": 2, "name": None, "price": None}, None),
        None,
        ("d", {"id": 3}, {"id": 3, "name": None, "price": None}, None),
        None,
        ("c", {"id": 4}, None, {"id": 4, "name": "c", "price": Decimal("3.00")}),
    ]
    assert [(one[0], one[1]) for one in told(third.records)] == [("c", {"id": 5})]
    assert (second.records[0].topic, second.records[0].value["source"]["table"]) == ("shop.public.orders", "orders")
    assert second.records[0].value_schema is not None
    assert second.records[0].value_schema.name == "shop.public.orders.Envelope"


def test_columns_have_the_types_of_debezium(server: DatabaseServer, database: Database) -> None:
    run(
        database,
        "CREATE TABLE typed (id BIGINT PRIMARY KEY, flag BOOL, day DATE, at TIME, moment TIMESTAMP, zoned TIMESTAMPTZ, raw BYTEA,"
        " tags TEXT[], extra JSONB, ratio FLOAT8, free NUMERIC)",
        "ALTER TABLE typed REPLICA IDENTITY FULL",
    )
    run(
        database,
        "INSERT INTO typed VALUES (1, TRUE, '1970-01-02', '00\\:00\\:01', '1970-01-01 00\\:00\\:01.5', '2024-01-01 01\\:00\\:00+01',"
        " '\\x00ff', '{a,b}', '{}', 0.5, 12.345)",
    )
    row = {
        "id": 1, "flag": True, "day": 1, "at": 1_000_000, "moment": 1_500_000, "zoned": "2024-01-01T00:00:00Z", "raw": b"\x00\xff",
        "tags": "{a,b}", "extra": "{}", "ratio": 0.5, "free": "12.345",
    }  # fmt: skip
    first = changes(server, "typed", 1)
    run(database, "DELETE FROM typed")
    second = changes(server, "typed", 1, after=first, tombstones_on_delete="false")
    assert (first.records[0].value["after"], second.records[0].value["before"]) == (row, row)


def test_slot_follows_what_is_safe(server: DatabaseServer, database: Database) -> None:
    run(database, "CREATE TABLE moved (id INT PRIMARY KEY)")
    first = changes(server, "moved", 0, snapshot_mode="never")
    with database.engine.connect() as connection:
        query = sqlalchemy.text("SELECT confirmed_flush_lsn FROM pg_replication_slots WHERE slot_name = 'slot_moved'")
        before = connection.execute(query).scalar()
        run(database, "INSERT INTO moved VALUES (1), (2)")
        found = changes(server, "moved", 2, after=first, snapshot_mode="never")
        assert [one.key for one in found.records] == [{"id": 1}, {"id": 2}]
        assert connection.execute(query).scalar() != before


def test_reading_rows_goes_on_behind_the_last_key_when_it_was_interrupted(server: DatabaseServer, database: Database) -> None:
    """Numbers in text are no numbers to the server: '10' stands before '9'."""
    run(
        database,
        'CREATE TABLE many (half INT, id TEXT, "per%cent" INT, PRIMARY KEY (half, id))',
        "INSERT INTO many SELECT n / 50, n, n FROM generate_series(1, 100) n",
        "CREATE TABLE zero (id INT)",
    )
    settings = {"max_batch_size": "20", "table_include_list": r"public\.(many|zero)", "exactly_once_support": "required"}
    with pytest.raises(ConnectError, match=r"public.zero has no primary key"):
        changes(server, "many", 1, None, **settings)
    settings["table_include_list"] = "public.many"

    first = changes(server, "many", 40, None, **settings)
    second = changes(server, "many", 60, after=first, **settings)

    keys = [one.key for one in first.records + second.records]
    assert len(first.records) == 40
    assert keys == sorted(({"half": number // 50, "id": str(number)} for number in range(1, 101)), key=lambda key: (key["half"], key["id"]))
    assert second.next_offsets == [({"server": "shop"}, {"snapshot": False})]


def test_connection_is_made_anew_and_quietly_when_the_server_has_ended_it(
    server: DatabaseServer, database: Database, caplog: pytest.LogCaptureFixture
) -> None:
    """What is done on the next one counts at once, as on the first: a pool would hand out one in a transaction that nobody ends."""
    run(database, "DROP TABLE IF EXISTS cut", "CREATE TABLE cut (id INT PRIMARY KEY)", "INSERT INTO cut SELECT generate_series(1, 100000)")
    config = {
        "database.hostname": "127.0.0.1", "database.port": str(server.port), "database.user": server.user, "database.dbname": "postgres",
        "topic.prefix": "shop", "table.include.list": "public.cut", "slot.name": "cut", "publication.name": "after_the_cut",
    }  # fmt: skip
    with closing(Replication(settings_from(ChangesSettings, config))) as replication:
        (table,) = replication.tables()
        reading = replication.rows(table, ["id"], (), 10)
        assert next(reading)[0] == ("1",)
        # Not those of other tests, whose pools would tell of it here.
        run(database, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE pid <> pg_backend_pid() AND query LIKE '%cut%'")
        reading.close()
        replication.disconnect()

        assert sum(len(rows) for rows in replication.rows(table, ["id"], (), 10_000)) == 100_000
        assert replication.prepare()
        with database.engine.connect() as connection:
            assert connection.exec_driver_sql("SELECT 1 FROM pg_publication WHERE pubname = 'after_the_cut'").all() == [(1,)]
    assert caplog.records == []


@pytest.mark.parametrize("wrong", [{"snapshot.mode": "always"}, {"slot.drop.on.stop": "true"}])
def test_settings_are_refused_when_each_record_is_to_come_once(wrong: dict[str, str]) -> None:
    needed = {"database.hostname": "h", "database.user": "u", "database.dbname": "d", "topic.prefix": "p"}

    def problems(**more: str) -> dict[str, str]:
        return dict(asyncio.run(PostgresChanges.validate(settings_from(ChangesSettings, {**needed, **wrong, **more}))))

    assert (problems(), problems(**{"exactly.once.support": "required"}).keys()) == ({}, wrong.keys())
