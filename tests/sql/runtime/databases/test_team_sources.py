"""A role owns a source, a sink, a folder's definitions and dbt's models on a secured platform, and shares them."""

import json
import os
import runpy
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from pathlib import Path

import psycopg
import pytest

from tests.console.harness import started
from tests.sql.runtime.databases.test_source_owners import copied, rejection, sql, succeeds
from tests.support.database_server import DatabaseServer, missing_reason
from tests.support.odradek_node import free_port
from tests.support.polling import wait_until
from tests.support.shell_line import run_line

pytestmark = [
    pytest.mark.slow,
    pytest.mark.timeout(900),
    pytest.mark.skipif(missing_reason("postgresql") is not None, reason="PostgreSQL is not installed"),
]

RECIPES = Path(__file__).resolve().parents[4] / "examples/run.py"
TEAMS = """
roles:
  shop: {members: [ann, ben], prefixes: [shop-]}
  support: {members: [sam]}
owner: shop
connectors:
  shop-feed:
    config: {connector.class: sample-source, kafka.topic: shop-feed, iterations: 1}
"""


@pytest.fixture(scope="module")
def port(tmp_path_factory):
    """The PostgreSQL port of a platform whose roles come from a folder."""
    home, port, kafka_port = tmp_path_factory.mktemp("platform"), free_port(), free_port()
    ports = {name: free_port() for name in ("registry", "connect", "sql")}
    words = [f"--port={kafka_port}", f"--postgres-port={port}", *(f"--{name}-port={number}" for name, number in ports.items())]
    urls = " ".join(f"--{name} {'http' if name == 'connect' else 'https'}://localhost:{number}" for name, number in ports.items())
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(home)
        patch.setenv("XDG_CONFIG_HOME", str(home))
        with started(home, "up", "--secure", "--data=kafka", "--kafka-acls", *words, ready=r"(?s:(?=.*serves SQL)(?=.*moves data)).*"):
            succeeds(f"context add admin -b localhost:{kafka_port} --config kafka.security/client.properties {urls} --use")
            for user in ("ann", "ben", "sam"):
                succeeds(f"user create {user} --password-stdin")
                login = f"--user {user} --password-stdin --tls-ca kafka.security/certificate.pem"
                succeeds(f"context add {user} -b localhost:{kafka_port} {login} {urls}")
            Path("teams").mkdir()
            Path("teams/teams.yaml").write_text(TEAMS)
            Path("teams/first.sql").write_text("CREATE VIEW first AS SELECT 1 AS n; SET ROLE support; CREATE VIEW second AS SELECT 2 AS n;")
            assert succeeds("apply teams --yes --timeout 2m").count("owner: Role:shop") == 2
            yield port


def rows(port, user, query, database="standard"):
    with psycopg.connect(host="localhost", port=port, user=user, password="team-password", dbname=database, autocommit=True) as connection:
        cursor = connection.execute(query)
        return cursor.fetchall() if cursor.description else None


def test_folder_gives_its_definitions_to_its_roles(port):
    succeeds("apply teams --check")
    assert rows(port, "sam", "SELECT viewname, viewowner FROM pg_views WHERE viewname IN ('first', 'second')") == [("second", "support")]
    assert "shop-feed" in succeeds("connect list --context ben")
    Path("own").mkdir()
    Path("own/feed.yaml").write_text(TEAMS[TEAMS.index("owner:") :])
    succeeds("apply own --check --context ben")


def check_commits_are_whole(port, database):
    """A shared view and a table show the same commit, although they are read by separate queries."""
    is_done = threading.Event()

    def write():
        for number in count(10):
            if is_done.wait(0.005):
                return
            database.execute(f"INSERT INTO orders VALUES ({number}); INSERT INTO items VALUES ({number})")

    with ThreadPoolExecutor(1) as pool:
        writing = pool.submit(write)
        try:
            counts = [rows(port, "sam", "SELECT (SELECT count(*) FROM ids), (SELECT count(*) FROM db.items)")[0] for _ in range(60)]
        finally:
            is_done.set()
        writing.result()
    assert [pair for pair in counts if pair[0] != pair[1]] == []
    assert len(set(counts)) > 1


def test_team_shares_a_source_that_outlives_its_creator(port):
    with DatabaseServer("postgresql") as server:
        url = f"postgresql://{server.user}:s3cret@127.0.0.1:{server.port}/postgres"
        target = f"{url.removesuffix('postgres')}copies"
        with psycopg.connect(url, autocommit=True) as database:
            database.execute("CREATE TABLE orders (id int PRIMARY KEY, card text); INSERT INTO orders VALUES (1, '4111')")
            database.execute("CREATE TABLE items (id int PRIMARY KEY); INSERT INTO items VALUES (1)")
            database.execute("CREATE DATABASE copies")
            sql("ann", f"CREATE SOURCE db FROM '{url}' WITH (TOPIC_PREFIX = 'shop-db')")
            sql("ann", "CREATE VIEW ids AS SELECT id FROM db.orders; GRANT SELECT ON ids TO support; CREATE TYPE money_pair AS ARRAY<INT>")
            sql("ann", f"CREATE SINK mine FROM db INTO '{target}' WITH (CONNECTOR_PREFIX = 'shop')")
            rows(port, "ann", "GRANT SELECT ON items TO support", "db")
            joined = "SELECT * FROM ids JOIN db.items USING (id)"
            assert rows(port, "sam", joined) == [(1,)]
            assert "does not exist" in rejection("sam", "SELECT * FROM db.orders")
            assert '"id"' in succeeds("consume shop-db.public.items -e --context sam")

            assert "leaves the view ids" in succeeds("user revoke ann --dry-run")
            assert "Nothing was reassigned, because of the source db" in run_line("odradek user revoke ann --reassign-to support --yes").err
            revoked = run_line("odradek user revoke ann --reassign-to shop --yes -o json")
            assert [tuple(work.values()) for work in json.loads(revoked.out)["reassigned"]] == [
                ("type", "MONEY_PAIR"),
                ("source", "DB"),
                ("view", "IDS"),
                ("sink", "MINE"),
            ]
            database.execute("INSERT INTO orders VALUES (2, '4222'); INSERT INTO items VALUES (2)")
            # The transfer restarts the connector, and reads fail until it has caught up.
            wait_until(lambda: "2" in run_line(f"odradek sql --context sam -e '{joined}'").out)
            wait_until(lambda: copied(target, "orders") == [1, 2])

            check_commits_are_whole(port, database)
            sql("ben", "DROP SINK mine")
            database.execute("CREATE DATABASE copies2")
            sql("ben", f"SET ROLE shop; CREATE SINK ours FROM db INTO '{target}2' WITH (CONNECTOR_PREFIX = 'shop')")
            assert "gives" not in succeeds("user revoke ben --reassign-to shop --dry-run")
            assert "stops" not in succeeds("user revoke ben --dry-run")
            sql("ben", "DROP SINK ours; DROP SOURCE db CASCADE")
            assert "shop-db" not in succeeds("acl list")


@pytest.mark.parametrize("materialized", ["view", "table", "materialized_view", "seed"])
def test_dbt_grants_follow_their_model(port, tmp_path, materialized):
    dbt, model = runpy.run_path(str(RECIPES))["install"]("dbt") / "bin/dbt", f"as_{materialized}"
    output = {"type": "postgres", "host": "localhost", "port": port, "user": "ben", "password": "team-password", "role": "shop"}
    profile = {"target": "team", "outputs": {"team": output | {"dbname": "standard", "schema": "public"}}}
    (tmp_path / "profiles.yml").write_text(json.dumps({"shop": profile}))
    flags = {"send_anonymous_usage_stats": False, "version_check": False}
    (tmp_path / "dbt_project.yml").write_text(json.dumps({"name": "shop", "profile": "shop", "flags": flags}))
    (tmp_path / "models").mkdir()
    (tmp_path / "seeds").mkdir()
    rows(port, "ben", f"SET ksql.output.topic.name.prefix = 'shop-'; CREATE TABLE for_{model} AS SELECT 1 AS n")

    for readers in (["support"], ["support"], []):
        config = f"{{{{ config(materialized='{materialized}', grants={{'select': {readers}}}) }}}}"
        if materialized == "seed":
            (tmp_path / f"seeds/{model}.csv").write_text("n\n1\n")
            (tmp_path / "seeds/seeds.yml").write_text(json.dumps({"seeds": [{"name": model, "config": {"grants": {"select": readers}}}]}))
        else:
            (tmp_path / f"models/{model}.sql").write_text(f"{config} SELECT count(*) AS n FROM for_{model}")
        # Also in PostgreSQL, dbt revokes nothing on a materialized view that it keeps.
        rebuild = ["--full-refresh"] if materialized == "materialized_view" and not readers else []
        environment = os.environ | {"PGOPTIONS": "-c ksql.output.topic.name.prefix=shop-", "PYTHONPATH": str(dbt.parents[1])}
        # The script's first line names the Python of whichever checkout filled the cache.
        command = [sys.executable, dbt, "build", *rebuild]
        built = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)
        assert built.returncode == 0, built.stdout + built.stderr
        if readers:
            assert rows(port, "sam", f"SELECT n FROM {model}") == [(1,)]
    with pytest.raises(psycopg.errors.UndefinedTable):
        rows(port, "sam", f"SELECT n FROM {model}")
