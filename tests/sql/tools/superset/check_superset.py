"""Apache Superset browses, adds and charts every kind of object, with the results that it gets from PostgreSQL.

`make superset` installs Superset and runs this file, which is too large a download for CI.
"""

import json
import os
import subprocess
from pathlib import Path

import psycopg
import pytest
from confluent_kafka import Producer

from tests.sql.runtime.databases import test_real_databases

platform = test_real_databases.platform

COLUMNS = "item text, cents bigint, paid timestamptz"
ROWS = [
    (1, "tea", 100, "2026-03-01T20:00:30Z"),
    (2, "jam", 50, "2026-03-02T02:00:00Z"),
    (3, "tea", 7, "2026-04-02T02:10:00Z"),
    (4, "Käse", 900, "2025-12-31T23:59:59Z"),
]
VALUES = "VALUES " + ", ".join(map(repr, ROWS))
OBJECTS = (
    "CREATE VIEW plain AS SELECT * FROM shop.orders",
    "CREATE MATERIALIZED VIEW maintained AS SELECT * FROM shop.orders",
    f"CREATE TABLE keyed (id bigint PRIMARY KEY, {COLUMNS}); INSERT INTO keyed {VALUES}",
    f"CREATE TABLE appended (id bigint, {COLUMNS}); INSERT INTO appended {VALUES}",
)
RELATIONS = {
    "standard": ["shop.orders", "public.plain", "public.maintained", "public.keyed", "public.appended", "public.undeclared"],
    "shop": ["shop.orders"],
}


@pytest.fixture(scope="module")
def outcomes(platform, tmp_path_factory):
    tables = f"CREATE TABLE orders (id bigint PRIMARY KEY, {COLUMNS}); INSERT INTO orders {VALUES}"
    database, original = test_real_databases.new_database(platform, "shop", tables)
    database.close()
    server = f"postgresql://me@127.0.0.1:{platform.postgres_port}"
    with psycopg.connect(f"{server}/standard", autocommit=True) as connection:
        for statement in (f"CREATE SOURCE shop FROM '{original}'", *OBJECTS):
            connection.execute(statement)
    producer = Producer({"bootstrap.servers": platform.bootstrap})
    for row in ROWS:
        producer.produce("undeclared", json.dumps(dict(zip(("id", "item", "cents", "paid"), row, strict=True))))
    assert producer.flush(30) == 0

    home = tmp_path_factory.mktemp("superset")
    (home / "settings.py").write_text(
        "SECRET_KEY = 'only for this test'\nWTF_CSRF_ENABLED = TALISMAN_ENABLED = RATELIMIT_ENABLED = False\n"
    )
    databases = {name: (f"{server}/{name}", relations) for name, relations in RELATIONS.items()}
    databases["original"] = (original.replace("postgres:", "postgresql:"), ["public.orders"])
    environment = os.environ | {"SUPERSET_HOME": str(home), "SUPERSET_CONFIG_PATH": str(home / "settings.py")}
    command = [os.environ["SUPERSET_PYTHON"], Path(__file__).with_name("session.py"), json.dumps(databases), home / "outcomes.json"]
    subprocess.run(command, env=environment, check=True)
    return json.loads((home / "outcomes.json").read_text())


@pytest.mark.timeout(900)
@pytest.mark.parametrize("relation", [f"{name}: {relation}" for name, relations in RELATIONS.items() for relation in relations])
def test_superset_gets_postgresql_results(outcomes, relation):
    expected = outcomes["original: public.orders"]
    assert '"error"' not in json.dumps(expected)
    assert outcomes[relation] == expected
