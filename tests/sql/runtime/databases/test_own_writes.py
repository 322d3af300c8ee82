"""Read your own writes, on a secured platform that follows PostgreSQL and MariaDB. No read is retried, and none follows a sleep.

ODRADEK_OWN_WRITES_ROUNDS=100 makes a longer run, and `pytest -s` prints the time that the wait adds.
"""

import os
import statistics
import threading
import time
from contextlib import ExitStack, closing, suppress
from types import SimpleNamespace

import psycopg
import pymysql
import pytest

from odradek.sql import SqlError, connect
from tests.console.harness import started
from tests.support.database_server import DatabaseServer, missing_reason
from tests.support.odradek_node import free_port
from tests.support.polling import wait_until
from tests.support.shell_line import run_line

MISSING = missing_reason("postgresql") or missing_reason("mariadb")
pytestmark = [pytest.mark.timeout(600), pytest.mark.skipif(MISSING is not None, reason=MISSING or "")]

SETTING = "ksql.query.read.your.writes"
# A loaded machine must not end a wait.
WAITING = {SETTING: "true", f"{SETTING}.timeout.ms": "200000"}
PASSWORD = "team-password"
ROUNDS = int(os.environ.get("ODRADEK_OWN_WRITES_ROUNDS", "12"))
VIEWS = """
    CREATE MATERIALIZED VIEW {0}_whole WITH (KAFKA_TOPIC = 'app-{0}-whole') AS SELECT sum(n) AS n FROM {0}.counts;
    CREATE MATERIALIZED VIEW {0}_rows WITH (KAFKA_TOPIC = 'app-{0}-rows', CONSISTENCY = 'EVENTUAL') AS SELECT id, n FROM {0}.counts;
    CREATE MATERIALIZED VIEW {0}_stacked WITH (KAFKA_TOPIC = 'app-{0}-stacked', CONSISTENCY = 'EVENTUAL')
        AS SELECT sum(n) AS n FROM {0}_rows"""
READS = {
    "table": "SELECT sum(n) FROM {}.counts",
    "lookup": "SELECT 2 * n FROM {}.counts WHERE id = 1",
    "view": "SELECT 2 * n FROM {}_rows WHERE id = 1",
    "view over a view": "SELECT n FROM {}_stacked",
    "whole transactions": "SELECT n FROM {}_whole",
}


def succeeds(line):
    ran = run_line(f"odradek {line}", f"{PASSWORD}\n".encode())
    assert ran.code == 0, (line, ran)


@pytest.fixture(scope="module")
def platform(tmp_path_factory):
    directory = tmp_path_factory.mktemp("platform")
    port, ports = free_port(), {name: free_port() for name in ("registry", "connect", "sql", "postgres")}
    words = [f"--port={port}", *(f"--{name}-port={number}" for name, number in ports.items())]
    with ExitStack() as stack:
        patch = stack.enter_context(pytest.MonkeyPatch.context())
        patch.chdir(directory)
        patch.setenv("XDG_CONFIG_HOME", str(directory))
        ready = r"(?s:(?=.*serves SQL)(?=.*moves data)).*"
        servers = {kind: stack.enter_context(DatabaseServer(kind)) for kind in ("postgresql", "mariadb")}
        stack.enter_context(started(directory, "up", "--secure", "--data=kafka", "--kafka-acls", *words, ready=ready))
        connect_url = f"http://localhost:{ports['connect']}"
        succeeds(f"context add admin -b localhost:{port} --config kafka.security/client.properties --use --connect {connect_url}")
        for user in ("app", "reader"):
            succeeds(f"user create {user} --password-stdin")
        succeeds("acl create --user app --all 'app-*' --all 'group:app-*' --all 'transactional-id:app-*' --yes")
        succeeds("acl create --user reader --read app-shop-whole --yes")

        def http(user, settings, dialect="standard"):
            certificate = str(directory / "kafka.security/certificate.pem")
            return connect(
                f"https://localhost:{ports['sql']}", user=(user, PASSWORD), tls_ca=certificate, settings=settings, dialect=dialect
            )

        def postgres_port(user, settings, database="standard"):
            options = " ".join(f"-c {name}={value}" for name, value in settings.items())
            address = {"host": "localhost", "port": ports["postgres"], "dbname": database}
            return psycopg.connect(**address, user=user, password=PASSWORD, options=options, autocommit=True)

        urls = {
            "shop": f"postgresql://tester@127.0.0.1:{servers['postgresql'].port}/postgres",
            "my": f"mysql://root@127.0.0.1:{servers['mariadb'].port}/test",
        }
        mariadb = pymysql.connect(host="127.0.0.1", port=servers["mariadb"].port, user="root", database="test", autocommit=True)
        databases = {
            "shop": stack.enter_context(psycopg.connect(urls["shop"], autocommit=True)),
            "my": stack.enter_context(closing(mariadb)),
        }
        owner = stack.enter_context(http("app", {}))
        for name, database in databases.items():
            database.cursor().execute("CREATE TABLE counts (id int PRIMARY KEY, n int)")
            database.cursor().execute("INSERT INTO counts VALUES (1, 0), (2, 0)")
            owner.execute(f"CREATE SOURCE {name} FROM '{urls[name]}' WITH (TOPIC_PREFIX = 'app-{name}'); {VIEWS.format(name)}")
        yield SimpleNamespace(databases=databases, owner=owner, http=http, postgres_port=postgres_port)


def write(platform, source):
    """Return the new total."""
    cursor = platform.databases[source].cursor()
    cursor.execute("UPDATE counts SET n = n + 1")
    cursor.execute("SELECT sum(n) FROM counts")
    return cursor.fetchone()[0]


def timed_read(client, query):
    started_s = time.monotonic()
    rows = list(client.execute(query))
    return rows, time.monotonic() - started_s


@pytest.mark.parametrize("source", ["shop", "my"])
def test_every_read_has_the_write_before_it(platform, source):
    added_s = {name: [] for name in READS}
    with ExitStack() as stack:
        clients = [
            [stack.enter_context(platform.postgres_port("app", settings)) for settings in (WAITING, {})],
            [stack.enter_context(platform.http("app", settings, "ksqldb")) for settings in (WAITING, {})],
        ]
        for number in range(ROUNDS):
            waiting, plain = clients[number % 2]
            for name, query in READS.items():
                total = write(platform, source)
                rows, duration_s = timed_read(waiting, query.format(source))
                assert rows == [(total,)], f"{name} in round {number}"
                added_s[name].append(duration_s - timed_read(plain, query.format(source))[1])
    for name, values in added_s.items():
        median_ms, p90_ms = (1_000 * statistics.quantiles(values, n=10)[index] for index in (4, 8))
        print(f"{source}, {name}: the wait adds a median of {median_ms:.0f} ms, p90 {p90_ms:.0f} ms")


def test_concurrent_readers_need_only_to_read_the_view(platform):
    lacking = []
    turn = threading.Lock()

    def write_and_read():
        with platform.postgres_port("reader", WAITING) as reader:
            for _ in range(8):
                with turn:
                    total = write(platform, "shop")
                lacking.append(max(0, total - reader.execute("SELECT n FROM shop_whole").fetchone()[0]))

    threads = [threading.Thread(target=write_and_read) for _ in range(4)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert lacking == [0] * 32


def test_view_can_use_a_new_table_and_column_immediately(platform):
    database = platform.databases["shop"]
    with platform.postgres_port("app", WAITING) as sql:
        database.execute("CREATE TABLE fresh (id int PRIMARY KEY); INSERT INTO fresh VALUES (7)")
        sql.execute("CREATE VIEW fresh_ids AS SELECT id FROM shop.fresh")
        database.execute("ALTER TABLE fresh ADD COLUMN note text")
        with sql.transaction():
            sql.execute("CREATE VIEW fresh_notes AS SELECT id, note FROM shop.fresh")
        assert sql.execute("SELECT * FROM fresh_notes").fetchall() == [(7, None)]
        sql.execute("DROP VIEW fresh_ids; DROP VIEW fresh_notes")


def test_new_table_is_read_immediately(platform):
    platform.databases["shop"].execute("CREATE TABLE later (id int PRIMARY KEY); INSERT INTO later VALUES (7)")
    with platform.http("app", WAITING) as sql:
        assert list(sql.execute("SELECT id FROM shop.later")) == [(7,)]
        platform.databases["shop"].execute("ALTER TABLE later ADD COLUMN note text DEFAULT 'new'")
        assert list(sql.execute("SELECT * FROM shop.later")) == [(7, "new")]


def test_catalog_of_a_source_shows_only_what_the_user_may_read(platform):
    platform.databases["shop"].execute("""
        CREATE TYPE secret_kind AS ENUM ('a'); CREATE SCHEMA secret; CREATE TABLE secret.parents (id int PRIMARY KEY, kind secret_kind);
        CREATE TABLE kids (id int PRIMARY KEY, parent int REFERENCES secret.parents); CREATE VIEW kid_ids AS SELECT id FROM kids;
        CREATE VIEW secret_pairs AS SELECT kind FROM kids, secret.parents; CREATE VIEW secret_constant AS SELECT 1""")
    succeeds("user create kid --password-stdin")
    succeeds("acl create --user kid --read app-shop.public.kids --yes")
    listing = """
        SELECT relname FROM pg_class UNION ALL SELECT nspname FROM pg_namespace UNION ALL SELECT typname FROM pg_type
        UNION ALL SELECT pg_get_constraintdef(oid) FROM pg_constraint"""
    with platform.postgres_port("app", WAITING, "shop") as owner:
        shown = {name for (name,) in owner.execute(listing)}
        assert shown >= {"secret", "secret_kind", "secret_pairs", "secret_constant", "FOREIGN KEY (parent) REFERENCES secret.parents(id)"}
    with platform.postgres_port("kid", {}, "shop") as kid:
        shown = {name for (name,) in kid.execute(listing)}
        assert shown >= {"kids", "kid_ids"}
        assert [name for name in shown if "secret" in name or "parents" in name or "counts" in name] == []
        assert kid.execute("TABLE kid_ids").fetchall() == []
        with pytest.raises(psycopg.errors.UndefinedTable):
            kid.execute("TABLE secret_pairs")


def test_input_without_a_barrier_is_an_error(platform):
    topic = "app-shop.public.counts"
    platform.owner.execute(f"CREATE TABLE by_hand WITH (KAFKA_TOPIC = '{topic}', FORMAT = 'AVRO', ENVELOPE = 'DEBEZIUM')")
    with platform.postgres_port("app", WAITING) as reader:
        for relation in ("by_hand", f'"{topic}"'):
            with pytest.raises(psycopg.errors.FeatureNotSupported, match=f"cannot wait for the latest writes: the topic {topic}"):
                reader.execute(f"SELECT count(*) FROM {relation}")
        assert reader.execute("SELECT 1").fetchall() == [(1,)]


def test_paused_view_is_an_error(platform):
    (query,) = [row[0] for row in platform.owner.execute("SHOW QUERIES") if "MY_ROWS" in row[0]]
    platform.owner.execute(f"PAUSE {query}")
    with platform.http("app", WAITING) as sql, pytest.raises(SqlError, match="is paused or has failed"):
        list(sql.execute("SELECT * FROM my_stacked"))
    platform.owner.execute(f"RESUME {query}")


def test_wait_for_a_paused_source_times_out_or_is_cancelled(platform):
    def state():
        return platform.owner.execute("DESCRIBE SOURCE shop").entity["source"]

    connector = state()["connector"]
    succeeds(f"connect pause {connector}")
    wait_until(lambda: state()["state"] == "PAUSED")
    with platform.postgres_port("reader", WAITING) as reader:

        def is_answered():
            reader.execute(f"SET {SETTING}.timeout.ms = 1000")
            with suppress(psycopg.errors.ObjectNotInPrerequisiteState):
                return reader.execute("SELECT n FROM shop_whole")

        # The task pauses after its connector.
        wait_until(lambda: not is_answered())
        total = write(platform, "shop")
        with pytest.raises(psycopg.errors.ObjectNotInPrerequisiteState, match="cannot include the latest writes within 1 s"):
            reader.execute("SELECT n FROM shop_whole")

        reader.execute(f"RESET {SETTING}.timeout.ms")
        has_ended = threading.Event()

        def keep_cancelling():
            while not has_ended.wait(0.5):
                reader.cancel()

        canceller = threading.Thread(target=keep_cancelling)
        canceller.start()
        try:
            with pytest.raises(psycopg.errors.QueryCanceled):
                reader.execute("SELECT n FROM shop_whole")
        finally:
            has_ended.set()
            canceller.join()

        succeeds(f"connect resume {connector}")
        assert reader.execute("SELECT n FROM shop_whole").fetchall() == [(total,)]
