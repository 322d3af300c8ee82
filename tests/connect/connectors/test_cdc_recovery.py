"""CDC sources against real servers, when the configuration, the server or the table is not what the stored offset expects."""

import asyncio
from contextlib import ExitStack, closing, contextmanager
from decimal import Decimal
from functools import cache
from itertools import count

import pg8000.dbapi
import pymysql
import pytest

from odradek.connect.connectors.mysql_changes.source import MySqlChanges
from odradek.connect.connectors.postgres_changes.source import PostgresChanges
from odradek.connect.plugin.errors import ConnectError
from odradek.connect.plugin.harness import SourceRun, try_source
from odradek.connect.plugin.settings import settings_from
from tests.support.database_server import DatabaseServer, missing_reason

pytestmark = [pytest.mark.processes, pytest.mark.timeout(240)]
numbers = count()
only_postgres = pytest.mark.parametrize("server", ["postgresql"], indirect=True)
only_mariadb = pytest.mark.parametrize("server", ["mariadb"], indirect=True)
both = pytest.mark.parametrize("server", ["postgresql", "mariadb"], indirect=True)


@pytest.fixture(scope="module")
def servers():
    with ExitStack() as stack:
        yield cache(lambda kind: stack.enter_context(DatabaseServer(kind)))


@pytest.fixture
def server(request, servers):
    if reason := missing_reason(request.param):
        pytest.skip(reason)
    return servers(request.param)


class Shop:
    """A new schema, and a connector that remembers its offsets."""

    def __init__(self, server):
        self.name, self.offsets, self.is_postgres = f"shop{next(numbers)}", (), "postgresql" in server.jdbc_url
        self.config = {
            "database.hostname": "127.0.0.1", "database.port": str(server.port), "database.user": server.user, "topic.prefix": "db",
            "poll.interval.ms": "10", "table.include.list": rf"{self.name}\.[tu]",
        }  # fmt: skip
        if self.is_postgres:
            self.connection = pg8000.dbapi.connect(server.user, "127.0.0.1", "postgres", server.port)
            self.connection.autocommit = True
            self.sql(f"CREATE SCHEMA {self.name}", f"SET search_path = {self.name}")
            self.sql("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE NOT active")
            self.connector = PostgresChanges
            self.config |= {"database.dbname": "postgres"}
        else:
            self.connection = pymysql.connect(host="127.0.0.1", port=server.port, user="root", autocommit=True)
            self.sql(f"CREATE DATABASE {self.name}", f"USE {self.name}")
            self.connector = MySqlChanges
            self.config |= {"database.server.id": "99", "include.schema.changes": "false"}

    def sql(self, *statements):
        with closing(self.connection.cursor()) as cursor:
            for statement in statements:
                cursor.execute(statement)

    def configure(self, **config):
        self.config |= {name.replace("_", "."): text for name, text in config.items()}

    def read(self, count, *, keep=None):
        """With `keep`, the task crashes after that many records were stored."""
        if keep is None:
            run = try_source(self.connector, self.config, count=count, offsets=self.offsets)
        else:
            with self.running() as poll:
                run = SourceRun(self.config, self.offsets, polled(poll, lambda records: len(records) >= count)[:keep])
        self.offsets = run.next_offsets
        return run.records

    @contextmanager
    def running(self):
        """Yields a function that polls once."""
        source = self.connector(settings_from(self.connector.settings_class, self.config), SourceRun(self.config, self.offsets))
        with asyncio.Runner() as runner:
            try:
                runner.run(source.open())
                yield lambda: runner.run(source.poll())
            finally:
                runner.run(source.close())


def polled(poll, is_done):
    records = []
    for _ in range(300):
        records += poll()
        if is_done(records):
            return records
    raise AssertionError(events(records))


@pytest.fixture
def shop(server):
    shop = Shop(server)
    with closing(shop.connection):
        yield shop


def events(records):
    return [one.value and (one.value["op"], one.value["after"] or one.value["before"]) for one in records]


@only_postgres
def test_two_connectors_cannot_share_a_slot(shop):
    shop.sql("CREATE TABLE t (id INT PRIMARY KEY)")
    with shop.running(), pytest.raises(ConnectError, match="in use"), shop.running():
        pass


@only_postgres
def test_an_offset_from_another_server_does_not_skip_changes(shop):
    shop.sql("CREATE TABLE t (id INT PRIMARY KEY)", "INSERT INTO t VALUES (1)")
    shop.read(1)
    shop.offsets = [({"server": "db"}, {"lsn_commit": 1 << 50, "lsn_proc": 1 << 50, "event": 1})]
    shop.sql("INSERT INTO t VALUES (2)")
    with pytest.raises(ConnectError, match="past the end of the WAL"):
        shop.read(1)
    shop.configure(snapshot_mode="when_needed")
    assert events(shop.read(2)) == [("r", {"id": 1}), ("r", {"id": 2})]


@only_postgres
def test_a_snapshot_that_debezium_left_incomplete_is_repeated(shop):
    shop.sql("CREATE TABLE t (id INT PRIMARY KEY)", "INSERT INTO t VALUES (1)")
    shop.read(1)
    shop.offsets = [({"server": "db"}, {"snapshot": "INITIAL", "snapshot_completed": False, "lsn": 1})]
    assert events(shop.read(1)) == [("r", {"id": 1})]


@only_postgres
def test_an_old_row_without_the_key_is_not_a_key_change(shop):
    shop.sql("CREATE TABLE t (id INT PRIMARY KEY, code INT NOT NULL UNIQUE)", "ALTER TABLE t REPLICA IDENTITY USING INDEX t_code_key")
    shop.sql("INSERT INTO t VALUES (1, 1)")
    shop.read(1)
    shop.sql("UPDATE t SET code = 2")
    (update,) = shop.read(1)
    assert (update.key, update.value["op"], update.value["before"]) == ({"id": 1}, "u", None)


@only_postgres
def test_the_replica_identity_is_the_key_of_a_table_without_a_primary_key(shop):
    shop.sql("CREATE TABLE t (a INT, code INT NOT NULL UNIQUE)", "ALTER TABLE t REPLICA IDENTITY USING INDEX t_code_key")
    shop.sql("INSERT INTO t VALUES (1, 7)")
    records = shop.read(1)
    shop.sql("DELETE FROM t")
    assert [one.key for one in records + shop.read(2)] == [{"code": 7}] * 3


@both
def test_excluding_a_table_inside_a_transaction_loses_no_rows_of_other_tables(shop):
    shop.sql("CREATE TABLE t (id INT PRIMARY KEY)", "CREATE TABLE u (id INT PRIMARY KEY)", "INSERT INTO t VALUES (0)")
    shop.read(1)
    shop.sql("BEGIN", "INSERT INTO t VALUES (1), (2), (3)", "INSERT INTO u VALUES (4), (5), (6)", "COMMIT")
    shop.read(2, keep=2)
    shop.configure(table_include_list=f"{shop.name}.u")
    assert [one.key["id"] for one in shop.read(3)] == [4, 5, 6]


@only_mariadb
@pytest.mark.parametrize(
    ("kind", "literal", "expected"),
    [
        ("DATE", "'2020-02-31'", None), ("DATE", "'2020-02-29'", 18_321), ("DATETIME(3)", "'2020-02-31 01:02:03.5'", None),
        ("VARCHAR(5) CHARACTER SET utf8mb4 COLLATE uca1400_ai_ci", "'é😀'", "é😀"),
        ("VARCHAR(5) CHARACTER SET utf16 COLLATE uca1400_ai_ci", "'é😀'", "é😀"),
        ("VARCHAR(5) CHARACTER SET latin1 COLLATE latin1_swedish_nopad_ci", "'é '", "é "),
        ("VARCHAR(5) CHARACTER SET cp1251", "'я'", "я"), ("VARCHAR(5) CHARACTER SET gbk", "'中'", "中"),
        ("VARCHAR(5) CHARACTER SET ujis", "'あ'", "あ"), ("VARCHAR(5) CHARACTER SET euckr", "'똠'", "똠"),
        ("VARCHAR(5) CHARACTER SET ascii", "0x61", "a"), ("VARCHAR(5) CHARACTER SET latin5", "'ğ'", "ğ"),
        ("DECIMAL(65, 30)", "-1.000000000000000000000000000001", Decimal("-1.000000000000000000000000000001")),
        ("DECIMAL(14, 10)", "-0.0000000001", Decimal("-1e-10")), ("VARBINARY(15)", "0xAEE1BD", b"\xae\xe1\xbd"),
    ],
)  # fmt: skip
def test_the_binlog_and_a_snapshot_agree(shop, kind, literal, expected):
    shop.sql("SET sql_mode = 'ALLOW_INVALID_DATES'", f"CREATE TABLE t (id INT PRIMARY KEY, a {kind})", f"INSERT INTO t VALUES (1, {literal})")
    records = shop.read(1)
    shop.sql(f"INSERT INTO t VALUES (2, {literal})")
    assert [one.value["after"]["a"] for one in records + shop.read(1)] == [expected, expected]


@only_mariadb
def test_an_unsupported_column_in_another_table_does_not_stop_the_stream(shop):
    shop.sql("CREATE TABLE t (id INT PRIMARY KEY)", "CREATE TABLE other (a TEXT COMPRESSED, b VARCHAR(9) COMPRESSED, c CHAR(3), d ENUM('x'))")
    shop.read(1)
    shop.sql("INSERT INTO other VALUES ('a', 'b', 'c', 'x')", "INSERT INTO t VALUES (1)")
    assert events(shop.read(1)) == [("c", {"id": 1})]
