"""A new PostgreSQL connector publishes generated columns, or `create` names them."""

import json

import pytest

from odradek.connect.cdc.postgres.source import PostgresChanges
from odradek.connect.core.upgrades import with_former_defaults
from tests.connect.cdc.catalog.followed import Followed
from tests.connect.cdc.catalog.test_table_catalog import registry as registry
from tests.connect.cdc.catalog.test_table_catalog import worker as worker
from tests.support.database_server import DatabaseServer, missing_reason
from tests.support.polling import wait_until

pytestmark = [pytest.mark.timeout(240)]

OWN_FUNCTION = "CREATE FUNCTION own(int) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT $1 + 100'"


@pytest.fixture(scope="module", params=[False, pytest.param(True, marks=pytest.mark.slow)], ids=["installed", "latest"])
def server(request):
    if reason := missing_reason("postgresql", is_latest=request.param):
        pytest.skip(reason)
    with DatabaseServer("postgresql", is_latest=request.param) as started:
        yield started


@pytest.fixture
def shop(server, broker, worker, registry):
    followed = Followed(server, broker.bootstrap, worker, registry.url)
    followed.can_send = followed.connection.info.server_version >= 180_000
    yield followed
    worker(f"DELETE /connectors/{followed.name}")
    followed.connection.close()


def create(shop, settings=()):
    """The error, which is empty if the connector was created."""
    status, body = shop.worker(f"PUT /connectors/{shop.name}/config", shop.plain_config() | dict(settings))
    return "" if status == 201 else body["message"]


def await_rows(shop, columns="*"):
    def topic_rows():
        latest = {record.key: record.value for record in shop.records(f"{shop.name}.public.t")}
        rows = [json.loads(value)["after"] for value in latest.values() if value]
        return sorted(filter(None, rows), key=lambda row: row["id"])

    expected = [row for (row,) in shop.sql(f"SELECT to_json(r) FROM (SELECT {columns} FROM t ORDER BY id) r")]
    wait_until(topic_rows, "the table's rows", accept=lambda rows: rows == expected)


def test_the_topic_has_the_generated_columns(shop):
    kind = "VIRTUAL" if shop.can_send else "STORED"
    generated = f"twice int NOT NULL GENERATED ALWAYS AS (n * 2) STORED, size int GENERATED ALWAYS AS (length(body) + n) {kind}"
    shop.sql(f"CREATE TABLE t (id int PRIMARY KEY, n int, {generated}, body text)", "ALTER TABLE t ALTER body SET STORAGE EXTERNAL")
    shop.sql("INSERT INTO t (id, n, body) VALUES (1, 1, repeat('a', 9000)), (2, 2, 'b')")
    assert create(shop, {"topic.repair.check.interval.ms": "100"}) == ""
    await_rows(shop)
    shop.sql("UPDATE t SET n = 7 WHERE id = 1", "DELETE FROM t WHERE id = 2", "INSERT INTO t (id, n) VALUES (3, 3)")
    await_rows(shop)
    shop.sql(f"ALTER TABLE t ADD later int GENERATED ALWAYS AS (-n) {kind}")
    await_rows(shop)


def test_a_column_that_cannot_be_computed_is_sent_or_named(shop):
    shop.sql(OWN_FUNCTION, "CREATE TABLE t (id int PRIMARY KEY, custom int GENERATED ALWAYS AS (own(id)) STORED)")
    shop.sql("INSERT INTO t VALUES (1)")
    if shop.can_send:
        assert create(shop) == ""
    else:
        assert "Add public.t.custom to column.exclude.list" in create(shop)
        assert create(shop, {"column.exclude.list": "public.t.custom"}) == ""
    columns = "*" if shop.can_send else "id"
    await_rows(shop, columns)
    shop.sql("INSERT INTO t VALUES (2)")
    await_rows(shop, columns)


def test_a_column_that_reveals_an_excluded_one_needs_an_approval(shop):
    shop.sql("CREATE TABLE t (id int PRIMARY KEY, secret text, size int GENERATED ALWAYS AS (length(secret)) STORED)")
    shop.sql("INSERT INTO t VALUES (1, 'a')")
    settings = {"column.exclude.list": "public.t.secret", "topic.repair.check.interval.ms": "100"}
    assert "generated column size, because it could reveal secret" in create(shop, settings)
    assert create(shop, settings | {"column.publish.list": "public.t.size"}) == ""
    await_rows(shop, "id, size")
    shop.sql("ALTER TABLE t ADD loud text GENERATED ALWAYS AS (upper(secret)) STORED", "INSERT INTO t VALUES (2, 'bb')")
    await_rows(shop, "id, size")
    wait_until(lambda: "generated column loud" in str(shop.worker(f"GET /connectors/{shop.name}/status")))


def test_a_former_connector_keeps_its_columns_and_validation_names_the_others(shop):
    shop.sql("CREATE TABLE t (id int PRIMARY KEY, twice int GENERATED ALWAYS AS (id * 2) STORED)", "INSERT INTO t VALUES (1)")
    former = with_former_defaults(PostgresChanges, {"topic.repair": "true"}, 1)
    settings = {name: text for name, text in former.items() if not name.startswith("odradek.")}
    config = shop.plain_config() | settings | {"name": shop.name}
    infos = shop.worker("PUT /connector-plugins/postgres-changes/config/validate?warnings=true", config)[1]
    assert "lack the generated column twice" in infos["warnings"][0]["message"]
    assert create(shop, settings) == ""
    await_rows(shop, "id")
    shop.sql("INSERT INTO t VALUES (2)")
    await_rows(shop, "id")
