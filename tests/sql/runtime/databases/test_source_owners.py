"""A team's source and sinks on a secured platform: who sees them, who may change them, and where their passwords go."""

import json
import re
from pathlib import Path

import psycopg
import pytest

from tests.console.harness import started
from tests.support.database_server import DatabaseServer, missing_reason
from tests.support.odradek_node import free_port
from tests.support.polling import wait_until
from tests.support.shell_line import run_line

pytestmark = [pytest.mark.timeout(600), pytest.mark.skipif(missing_reason("postgresql") is not None, reason="PostgreSQL is not installed")]


def succeeds(line):
    ran = run_line(f"odradek {line}", b"team-password\n")
    assert ran.code == 0, (line, ran)
    return ran.out + ran.err


def sql(user, text):
    return succeeds(f'sql --context {user} -e "{text}"')


def rejection(user, text):
    ran = run_line(f'odradek sql --context {user} -e "{text}"')
    assert ran.code != 0, (text, ran)
    assert "s3cret" not in ran.out + ran.err
    return ran.err


def check_folder(create):
    """An administrator applies a folder that gives the source to the team."""
    Path("folder").mkdir()
    Path("folder/db.sql").write_text(f"SET 'ksql.owner' = 'shop'; {create}; CREATE VIEW every AS SELECT * FROM db.orders;")
    assert succeeds("apply folder --yes --require-running --timeout 2m").count("owner: User:shop") == 2
    connector = re.search(r"shop-db-source-\w+", succeeds("connect list"))[0]

    for command in ("delete shop-db.public.orders", "truncate shop-db.public.orders", "delete shop-db.transaction"):
        for flag, code in (("--dry-run", 0), ("--yes", 1)):
            ran = run_line(f"odradek topic {command} {flag}")
            assert (ran.code, "of source db" in ran.err) == (code, True), ran
    Path("grown").mkdir()
    Path("grown/topics.yaml").write_text("topics: {shop-db.public.orders: {partitions: 3, config: {cleanup.policy: compact}}}")
    assert "holds the rows of source db" in run_line("odradek apply grown --dry-run").err

    succeeds(f"connect transfer {connector} --to admin")
    assert "belongs to User:admin; elsewhere it will belong to User:shop" in succeeds("export transferred")
    assert "owner: User:admin -> User:shop" in succeeds("apply folder --yes")

    succeeds(f"connect pause {connector}")
    wait_until(lambda: "PAUSED" in sql("admin", "SHOW SOURCES"))
    assert "source db has the state PAUSED" in succeeds("apply folder --check")
    assert run_line("odradek apply folder --check --require-running").code == 1
    assert "source db is paused" in succeeds("export paused")
    succeeds(f"connect resume {connector}")
    sql("admin", "DROP VIEW every")


def copied(url, table):
    with psycopg.connect(url) as database:
        exists = database.execute("SELECT to_regclass(%s)", [table]).fetchone()[0]
        return exists and sorted(row[0] for row in database.execute(f"SELECT id FROM {table}"))


def check_sinks(target):
    """The team ads may read the source's table and has a view of it, but may not read the source's catalog."""
    create = f"CREATE SINK mine FROM db INTO '{target}'"
    assert "CONNECTOR_PREFIX = 'shop'" in rejection("shop", create)
    assert "Alter on the cluster" in rejection("shop", f"{create[:-1]}?sslrootcert=/ca.pem' WITH (CONNECTOR_PREFIX = 'shop')")
    sql("shop", f"{create} WITH (CONNECTOR_PREFIX = 'shop')")
    as_ads = f"INTO '{target}' WITH (CONNECTOR_PREFIX = 'ads', TABLE_NAME = 'of_ads')"
    sql("ads", f"CREATE SINK shared FROM db.orders {as_ads.replace('of_ads', 'shared')}")
    wait_until(lambda: copied(target, "shared") == [4711])
    sql("ads", "DROP SINK shared")
    sql("ads", f"CREATE SINK theirs FROM ids {as_ads}")
    wait_until(lambda: copied(target, "orders") == copied(target, "of_ads") == [4711])

    assert "mine" not in sql("ads", "SHOW SINKS").lower()
    for text in ("DROP SINK mine", "PAUSE SINK mine", "DESCRIBE SINK mine", "ALTER SINK mine OWNER TO ads"):
        rejection("ads", text)
    assert "another user" in rejection("ads", f"CREATE OR REPLACE SINK mine FROM ids {as_ads}")
    assert run_line("odradek sink compare mine --context ads").code == 1
    succeeds("sink compare mine --context shop")
    assert "s3cret" not in succeeds("export with-sinks") + "".join(path.read_text() for path in Path("with-sinks").rglob("*.*"))
    assert "may not" in rejection("admin", "ALTER SINK mine OWNER TO ads")
    assert "the sink mine" in rejection("shop", "DROP SOURCE db")
    sql("shop", "DROP SINK mine")

    succeeds("acl create --context admin --user shop --read ads-ids --yes")
    borrowed = f"CREATE SINK borrowed FROM ids INTO '{target}' WITH (CONNECTOR_PREFIX = 'shop')"
    wait_until(lambda: run_line(f'odradek sql --context shop -e "{borrowed}"').code == 0)


def check_catalog(port):
    """The reader of one table sees the source's owner, and exports none of its indexes."""
    sql("shop", "CREATE INDEX by_id ON db.orders (id)")
    assert "by_id" in succeeds("export of-reader --context ads")
    assert not Path("of-reader/sql/by_id.sql").exists()
    login = {"user": "ads", "password": "team-password", "sslmode": "require"}
    for database in ("db", "standard"):
        with psycopg.connect(host="localhost", port=port, dbname=database, **login) as reader:
            query = """
                SELECT pg_get_userbyid(relowner), has_table_privilege(oid, 'SELECT'), has_table_privilege(oid, 'INSERT')
                FROM pg_class WHERE relname = 'orders'"""
            assert reader.execute(query).fetchall() == [("shop", True, False)]
    sql("shop", "DROP INDEX by_id")


def check_revocation(url):
    """The team shop loses its source and its view, which the team ads reads."""
    succeeds("acl create --context admin --user ads --read shop-total --yes")
    created = sql("shop", f"CREATE SOURCE db FROM '{url}' WITH (TOPIC_PREFIX = 'shop-db')")
    assert "already let other users read topics that start with shop-db." in created
    sql("shop", "CREATE MATERIALIZED VIEW total WITH (KAFKA_TOPIC = 'shop-total') AS SELECT count(*) AS n FROM db.orders")
    feed = {"connector.class": "sample-source", "kafka.topic": "shop-feed", "iterations": "1"}
    Path("shop-feed.json").write_text(json.dumps({"name": "shop-feed", "config": feed}))
    succeeds("connect create shop-feed.json --context shop")
    sql("ads", "CREATE MATERIALIZED VIEW twice WITH (KAFKA_TOPIC = 'ads-twice', CONSISTENCY = 'EVENTUAL') AS SELECT 2 * n AS n FROM total")

    ran = run_line("odradek user revoke shop --yes -o json")
    assert [tuple(work.values()) for work in json.loads(ran.out)["stops"]] == [
        ("source", "DB", "User:shop"),
        ("materialized view", "TOTAL", "User:shop"),
        ("materialized view", "TWICE", "User:ads"),
        ("connector", "shop-feed", "User:shop"),
    ], ran
    assert "stops the source db; its replication slot retains" in ran.err

    listed = wait_until(lambda: sql("admin", "DESCRIBE SOURCE db"), accept=lambda text: "FAILED" in text)
    assert "bytes of WAL retained" in listed
    # The SQL server checks the owners independently of Connect.
    query = "SET 'ksql.dialect' = 'standard'; SELECT * FROM total"
    wait_until(lambda: run_line(f'odradek sql --context admin -e "{query}"').code != 0)
    error = rejection("admin", query)
    assert ["its owner shop was deleted" in error, "REFRESH" in error] == [True, False], error


def test_source_belongs_to_its_team(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    port, ports = free_port(), {name: free_port() for name in ("registry", "connect", "sql")}
    postgres_port = free_port()
    urls = "".join(f" --{name} {'http' if name == 'connect' else 'https'}://localhost:{number}" for name, number in ports.items())
    words = [f"--port={port}", *(f"--{name}-port={number}" for name, number in ports.items()), "--set=odradek.audit.file=audit.jsonl"]
    ready = r"(?s:(?=.*serves SQL)(?=.*moves data)).*"
    with (
        DatabaseServer("postgresql") as server,
        started(tmp_path, "up", "--secure", "--data=kafka", "--kafka-acls", f"--postgres-port={postgres_port}", *words, ready=ready),
    ):
        url = f"postgresql://{server.user}:s3cret@127.0.0.1:{server.port}/postgres"
        with psycopg.connect(url) as database:
            database.execute("CREATE TABLE orders (id int PRIMARY KEY); INSERT INTO orders VALUES (4711)")
        with psycopg.connect(url, autocommit=True) as database:
            database.execute("CREATE DATABASE copies")
        succeeds(f"context add admin -b localhost:{port} --config kafka.security/client.properties --use{urls}")
        for team in ("shop", "ads"):
            succeeds(f"user create {team} --password-stdin")
            succeeds(f"acl create --user {team} --all '{team}-*' --all 'group:{team}-*' --all 'transactional-id:{team}-*' --yes")
            succeeds(f"context add {team} -b localhost:{port} --user {team} --tls-ca kafka.security/certificate.pem --password-stdin{urls}")

        assert "TOPIC_PREFIX" in rejection("shop", f"CREATE SOURCE db FROM '{url}'")
        create = f"CREATE SOURCE db FROM '{url}' WITH (TOPIC_PREFIX = 'shop-db')"
        sql("shop", create)
        assert "4711" in sql("shop", "SELECT * FROM db.orders")
        assert "shop-db" not in sql("ads", "SHOW SOURCES; SHOW TABLES") + rejection("ads", "SELECT * FROM db.orders")
        for text in ("DROP SOURCE db", "DESCRIBE SOURCE db", "ALTER SOURCE db OWNER TO ads", create.replace("shop-db", "ads-db")):
            rejection("ads", text)

        succeeds("acl create --context admin --user ads --read shop-db.public.orders --yes")
        wait_until(lambda: "4711" in run_line('odradek sql --context ads -e "SELECT * FROM db.orders"').out)
        check_catalog(postgres_port)
        view = "CREATE MATERIALIZED VIEW ids WITH (KAFKA_TOPIC = 'ads-ids'{}) AS SELECT id FROM db.orders"
        # The team may not read the source's transaction topic.
        sql("ads", view.format(""))
        assert "4711" in sql("ads", "SELECT * FROM ids")
        sql("ads", "DROP MATERIALIZED VIEW ids")
        assert "always shows whole transactions" in sql("ads", view.format(", CONSISTENCY = 'EVENTUAL'"))
        assert "4711" in sql("ads", "SELECT * FROM ids")
        check_sinks(url.removesuffix("postgres") + "copies")
        assert "other users" in sql("shop", "DROP SOURCE db")
        assert "dropped" in rejection("ads", "SELECT * FROM ids")
        assert "other users" in sql("ads", "DROP MATERIALIZED VIEW ids CASCADE")
        assert ["DETACHED" in sql("shop", "SHOW SINKS"), "ads-theirs" in succeeds("connect list")] == [True, False]
        sql("shop", "DROP SINK borrowed")

        check_folder(create)
        assert "shop-db-source" in succeeds("connect list --context shop")
        succeeds("acl create --context admin --user ads --all 'shop-*' --all 'group:shop-*' --yes")
        sql("admin", "ALTER SOURCE db OWNER TO ads")
        assert "shop-db-source" not in succeeds("connect list --context shop") + sql("shop", "SHOW SOURCES")
        sql("ads", "DROP SOURCE db")
        check_revocation(url)
    audit = Path("audit.jsonl").read_text()
    assert '"SOURCE"' in audit
    assert '"SINK"' in audit
    assert "s3cret" not in audit
