"""The JDBC source reads a row that commits after a later one."""

import asyncio
import re
from contextlib import closing

import pytest
import sqlalchemy

from odradek.connect.connectors.jdbc import source as jdbc_source
from odradek.connect.connectors.jdbc.late_commits import Horizon, Listing
from odradek.connect.connectors.jdbc.new_rows import Position
from odradek.connect.connectors.jdbc.source import JdbcSource
from odradek.connect.core.upgrades import with_former_defaults
from odradek.connect.databases.database import Database
from odradek.connect.plugin.errors import ConnectError, PositionLost
from odradek.connect.plugin.harness import SourceRun, try_source
from odradek.connect.plugin.settings import settings_from
from tests.support.database_server import DatabaseServer, missing_reason

WAIT_S = 60


@pytest.fixture(scope="module", params=["postgresql", "mariadb"])
def server(request):
    if reason := missing_reason(request.param):
        pytest.skip(reason)
    with DatabaseServer(request.param) as running:
        yield running


@pytest.fixture
def app(server, monkeypatch):
    monkeypatch.setattr(jdbc_source, "BRIEF_WAIT_S", 0.3)
    with closing(Database(server.jdbc_url, None, None)) as database:
        stamp = "timestamp(6) DEFAULT current_timestamp(6)"
        execute(database, "DROP TABLE IF EXISTS orders", f"CREATE TABLE orders (id serial PRIMARY KEY, name text, at {stamp})")
        yield database


def execute(database, *statements):
    with database.engine.begin() as connection:
        for statement in statements:
            connection.execute(sqlalchemy.text(statement))


def insert(name):
    return f"INSERT INTO orders (name) VALUES ('{name}')"


def config_of(url, mode="incrementing"):
    stamps = {"timestamp.column.name": "at", "timestamp.delay.interval.ms": "0"}
    return {"connection.url": url, "mode": mode, "table.whitelist": "orders", "poll.interval.ms": "20", **stamps}


def follow(config, steps):
    """`steps` yields conditions on the names that were read and on the source's notice."""

    async def run():
        source, names = JdbcSource(settings_from(JdbcSource.settings_class, config), SourceRun(config)), []
        await source.open()
        try:
            async with asyncio.timeout(WAIT_S):
                for condition in steps:
                    while not condition(names, source.notice or ""):
                        names += [record.value["name"] for record in await source.poll()]
        finally:
            await source.close()
        return names

    return asyncio.run(run())


@pytest.mark.parametrize("mode", ["incrementing", "timestamp", "timestamp+incrementing"])
def test_a_late_commit_is_read_and_named_while_it_is_open(server, app, mode):
    def steps():
        execute(app, insert("first"))
        yield lambda names, notice: names
        with app.engine.begin() as slow:
            session = slow.scalar(sqlalchemy.text("SELECT connection_id()" if app.is_mysql else "SELECT pg_backend_pid()"))
            slow.execute(sqlalchemy.text(insert("late")))
            execute(app, insert("early"))
            yield lambda names, notice: "early" in names or re.search(rf"transaction of the \w+ {session}\b", notice)
        execute(app, insert("last"))
        yield lambda names, notice: "last" in names and not notice

    assert follow(config_of(server.jdbc_url, mode), steps()) == ["first", "late", "early", "last"]


@pytest.mark.parametrize(
    ("mode", "start", "late_insert"),
    [
        ("incrementing", "SELECT nextval('orders_id_seq')", "INSERT INTO orders (id, name) VALUES (lastval(), 'late')"),
        ("timestamp", "SELECT 1", insert("late")),
    ],
)
@pytest.mark.parametrize("server", ["postgresql"], indirect=True)
def test_a_position_can_precede_the_first_write_of_its_transaction(server, app, mode, start, late_insert):
    def steps():
        with app.engine.begin() as slow:
            slow.execute(sqlalchemy.text(start))
            execute(app, insert("early"))
            yield lambda names, notice: names or notice
            slow.execute(sqlalchemy.text(late_insert))
        yield lambda names, notice: "early" in names

    assert follow(config_of(server.jdbc_url, mode), steps()) == ["late", "early"]


def test_an_open_transaction_holds_back_only_the_rows_after_a_gap(server, app):
    def steps():
        execute(app, insert("first"), "CREATE TABLE other (n int)")
        yield lambda names, notice: names
        with app.engine.begin() as slow:
            slow.execute(sqlalchemy.text("INSERT INTO other VALUES (1)"))
            execute(app, insert("second"), "INSERT INTO orders (id, name) VALUES (10, 'tenth')")
            yield lambda names, notice: names == ["first", "second"]
        yield lambda names, notice: "tenth" in names

    assert follow(config_of(server.jdbc_url), steps()) == ["first", "second", "tenth"]


@pytest.mark.parametrize("server", ["mariadb"], indirect=True)
def test_a_missing_privilege_fails_validation_with_its_grant_but_not_a_former_connector(server, app):
    execute(app, insert("first"), "CREATE USER reader@'127.0.0.1'", "GRANT SELECT ON test.* TO reader@'127.0.0.1'")
    config = config_of(server.jdbc_url.replace("user=root", "user=reader"))
    settings = settings_from(JdbcSource.settings_class, config)
    (problem,) = asyncio.run(JdbcSource.validate(settings)).values()
    former = with_former_defaults(JdbcSource, config, 1)
    assert follow(former, [lambda names, notice: names and "GRANT PROCESS" in notice]) == ["first"]
    execute(app, re.search("`(.*)`", problem)[1])
    assert asyncio.run(JdbcSource.validate(settings)) == {}


@pytest.mark.parametrize("server", ["postgresql"], indirect=True)
def test_a_cached_sequence_fails_the_task_with_its_remedy(server, app):
    execute(app, "ALTER SEQUENCE orders_id_seq CACHE 10", insert("first"))
    with pytest.raises(ConnectError) as failure:
        try_source(JdbcSource, config_of(server.jdbc_url), count=1)
    execute(app, re.search("`(.*)`", str(failure.value))[1])
    assert len(try_source(JdbcSource, config_of(server.jdbc_url), count=1).records) == 1


def test_a_horizon_follows_a_transaction_that_is_prepared_and_ignores_later_ones():
    horizon = Horizon(Position(5), seen_s=1.0)
    for listing, obstacle in [
        (Listing(0.5, {}, {}), None),
        (Listing(2.0, {"a": "running"}, {}), "running"),
        (Listing(3.0, {"b": "later"}, {"a2": "prepared"}), "prepared"),
    ]:
        horizon.on_listing(listing)
        assert (horizon.is_settled, horizon.obstacle) == (False, obstacle)
    horizon.on_listing(Listing(4.0, {"b": "later"}, {"c": "later"}))
    assert horizon.is_settled


def test_local_timestamps_of_a_server_that_is_not_in_utc_need_a_time_zone(server, app):
    """Read as UTC, the timestamps of a western server are hours old, so the source would pass a second that can still get rows."""
    execute(app, "INSERT INTO orders (name, at) VALUES ('first', '2020-01-01')")
    west = "init_command=SET%20time_zone%3D'-05:00'" if app.is_mysql else "options=-c%20timezone%3DAmerica/New_York"
    config = {**config_of(f"{server.jdbc_url}&{west}"), "mode": "timestamp", "timestamp.column.name": "at"}
    with pytest.raises(ConnectError, match=r"time zone is (-05:00|America/New_York)\. Set db\.timezone"):
        try_source(JdbcSource, config, count=1)
    assert follow(with_former_defaults(JdbcSource, config, 1), [lambda names, notice: names and "db.timezone" in notice]) == ["first"]
    for remedy in ({"db.timezone": "America/New_York"}, {"db.timezone": "UTC"}, {"mode": "incrementing"}):
        assert len(try_source(JdbcSource, config | remedy, count=1).records) == 1


def test_a_zone_that_is_utc_only_in_winter_needs_a_time_zone_all_year(server, app):
    zone = "init_command=SET%20time_zone%3D'{}'" if app.is_mysql else "options=-c%20timezone%3D{}"
    execute(app, "INSERT INTO orders (name, at) VALUES ('first', '2020-01-01')")
    config = {"mode": "timestamp", "timestamp.column.name": "at"}
    assert len(try_source(JdbcSource, config_of(f"{server.jdbc_url}&{zone.format('%2B00:00')}") | config, count=1).records) == 1
    # MySQL knows zones by name only after an import.
    if not app.is_mysql:
        with pytest.raises(ConnectError, match="time zone is Europe/London"):
            try_source(JdbcSource, config_of(f"{server.jdbc_url}&{zone.format('Europe/London')}") | config, count=1)


def validation_problem(config):
    return "".join(asyncio.run(JdbcSource.validate(settings_from(JdbcSource.settings_class, config))).values())


@pytest.mark.parametrize(
    ("statements", "problem"),
    [
        (["ALTER SEQUENCE orders_id_seq CACHE 10"], "ALTER SEQUENCE orders_id_seq CACHE 1"),
        (["ALTER SEQUENCE orders_id_seq OWNED BY NONE CACHE 10"], "ALTER SEQUENCE orders_id_seq CACHE 1"),
        (["ALTER SEQUENCE orders_id_seq INCREMENT BY 50"], "orders_id_seq has the increment 50"),
        (["ALTER TABLE orders ALTER id DROP DEFAULT", "CREATE SEQUENCE orders_seq INCREMENT BY 50"], "orders_seq has the increment 50"),
    ],
)
@pytest.mark.parametrize("server", ["postgresql"], indirect=True)
def test_ids_that_are_reserved_in_blocks_fail_validation(server, app, statements, problem):
    execute(app, *statements)
    try:
        assert problem in validation_problem(config_of(server.jdbc_url))
        assert validation_problem(config_of(server.jdbc_url, "timestamp+incrementing")) == ""
    finally:
        execute(app, "DROP TABLE orders", "DROP SEQUENCE IF EXISTS orders_seq, orders_id_seq")


@pytest.mark.parametrize("server", ["postgresql"], indirect=True)
def test_a_logical_replica_fails_validation(server, app):
    publisher = f"host=127.0.0.1 port={server.port} user={server.user} dbname={app.engine.url.database}"
    execute(app, "CREATE PUBLICATION own FOR TABLE orders")
    execute(
        app, f"CREATE SUBSCRIPTION own CONNECTION '{publisher}' PUBLICATION own WITH (create_slot=false, enabled=false, slot_name=NONE)"
    )
    try:
        assert "logical replication fills the table public.orders" in validation_problem(config_of(server.jdbc_url, "timestamp"))
    finally:
        execute(app, "DROP SUBSCRIPTION own", "DROP PUBLICATION own")


def insert_at(number, name):
    return f"INSERT INTO orders VALUES ({number}, '{name}', '2020-01-01 00:00:{number // 10:02}')"


@pytest.mark.parametrize("mode", ["incrementing", "timestamp", "timestamp+incrementing"])
def test_a_row_that_appears_before_the_offset_is_delivered_once(server, app, mode, monkeypatch):
    """A delete does not hide it, and it can share its timestamp with a delivered row."""
    monkeypatch.setattr(jdbc_source, "RECHECK_SHARE", 1.0)

    def steps():
        execute(app, insert_at(10, "deleted"), insert_at(20, "second"), insert_at(50, "third"))
        yield lambda names, notice: "third" in names
        execute(app, "DELETE FROM orders WHERE id = 10", insert_at(21, "late"))
        yield lambda names, notice: "late" in names
        execute(app, insert_at(60, "last"))
        yield lambda names, notice: "last" in names

    assert follow(config_of(server.jdbc_url, mode), steps()) == ["deleted", "second", "third", "late", "last"]


@pytest.mark.parametrize("mode", ["incrementing", "timestamp", "timestamp+incrementing"])
def test_a_row_that_appears_before_a_stored_offset_fails_the_task_until_the_remedy(server, app, mode):
    config = config_of(server.jdbc_url, mode)
    execute(app, insert_at(10, "first"), insert_at(11, "second"), insert_at(50, "third"))
    last = try_source(JdbcSource, config, count=3).records[-1]

    def resume(config, offset):
        run = try_source(JdbcSource, config, count=1, offsets=[(last.source_partition, offset)])
        return [record.value["name"] for record in run.records]

    execute(app, insert_at(60, "last"))
    assert resume(config, last.source_offset) == ["last"]
    execute(app, insert_at(20, "late"))
    with pytest.raises(PositionLost, match=r"missed 1 or more rows of the table \w+\.orders.*remove row_count"):
        resume(config, last.source_offset)
    assert resume(config, {name: value for name, value in last.source_offset.items() if name != "row_count"}) == ["last"]
    assert resume(with_former_defaults(JdbcSource, config, 1), last.source_offset) == ["last"]


def test_a_row_before_the_remembered_ones_fails_the_task(server, app, monkeypatch):
    for name, value in {"RECHECK_SHARE": 1.0, "TASK_RECENT_ROWS_MIN": 2, "TABLE_RECENT_ROWS_MIN": 2}.items():
        monkeypatch.setattr(jdbc_source, name, value)

    def steps():
        execute(app, *(insert_at(number, "early") for number in range(10, 20)))
        yield lambda names, notice: len(names) == 10
        execute(app, insert_at(20, "next"))
        yield lambda names, notice: "next" in names
        execute(app, insert_at(5, "late"))
        yield lambda names, notice: False

    with pytest.raises(PositionLost, match="missed 1 or more rows"):
        follow(config_of(server.jdbc_url), steps())


@pytest.mark.parametrize("mode", ["incrementing", "timestamp", "timestamp+incrementing"])
@pytest.mark.parametrize("column_type", ["date", "timestamp"])
@pytest.mark.parametrize(("server", "is_sqlite"), [("postgresql", False), ("postgresql", True), ("mariadb", False)], indirect=["server"])
def test_a_query_gets_its_late_rows_and_keeps_its_count_across_a_restart(server, tmp_path, monkeypatch, mode, column_type, is_sqlite):
    """The last of several timestamp columns can give the position, and rows without one do not count."""
    monkeypatch.setattr(jdbc_source, "RECHECK_SHARE", 1.0)
    url = f"jdbc:sqlite:{tmp_path}/shop.db" if is_sqlite else server.jdbc_url
    config = {
        "connection.url": url, "mode": mode, "query": "SELECT * FROM visits", "topic.prefix": "visits", "poll.interval.ms": "20",
        "incrementing.column.name": "id", "timestamp.column.name": "changed,created",
    }  # fmt: skip

    def visit(number, name):
        return f"INSERT INTO visits (id, name, created) VALUES ({number}, '{name}', '2020-01-{number}')"

    def steps():
        yield lambda names, notice: "second" in names
        execute(database, visit(15, "late"))
        yield lambda names, notice: "late" in names
        execute(database, visit(25, "last"))
        yield lambda names, notice: "last" in names

    with closing(Database(url, None, None)) as database:
        table = f"CREATE TABLE visits (id int, name text, changed {column_type} NULL, created {column_type} NULL)"
        unreachable = "INSERT INTO visits (name) VALUES ('unreachable')"
        execute(database, "DROP TABLE IF EXISTS visits", table, unreachable, visit(10, "first"), visit(20, "second"))
        assert follow(config, steps()) == ["first", "second", "late", "last"]
        last = try_source(JdbcSource, config, count=4).records[-1]
        offsets = [(last.source_partition, last.source_offset)]
        execute(database, visit(30, "next"))
        assert try_source(JdbcSource, config, count=1, offsets=offsets).records[0].source_offset["row_count"] == 5
        execute(database, visit(12, "missed"))
        with pytest.raises(PositionLost):
            try_source(JdbcSource, config, count=1, offsets=offsets)
