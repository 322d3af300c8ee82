"""The statements of database sources on two SQL servers, with a scripted connector."""

import asyncio
import itertools
import re
from contextlib import ExitStack
from types import SimpleNamespace

import httpx
import psycopg
import pytest
import sqlalchemy
from msgspec.structs import replace

from odradek.changes.catalog import CatalogProgress, SourcePhase, TableStatus
from odradek.sql import SqlError, connect
from odradek.sql.runtime.databases import database_sources
from odradek.sql.serving.reads import client_queries
from odradek.sql.serving.reads.read_check import ReadCheck
from odradek.testing import Kafka
from tests.registry.registry_server import RegistryServer
from tests.sql.runtime.databases.scripted_connect import FAR_FUTURE_MS, scripted_connect, table
from tests.support.polling import eventually, wait_until
from tests.support.sql_server import BROKER_SETTINGS, sql_server

pytestmark = pytest.mark.timeout(300)

URL = "postgresql://app:s3cret@db.example/shop"
COLUMNS = {"note": "string", "id": "int", "cents": "long"}
NUMBERS = itertools.count()


@pytest.fixture(scope="module")
def platform(tmp_path_factory):
    with ExitStack() as stack:
        bootstrap = stack.enter_context(Kafka(BROKER_SETTINGS)).bootstrap
        registry, worker = stack.enter_context(RegistryServer(bootstrap)), stack.enter_context(scripted_connect(bootstrap))
        settings = {"ksql.schema.registry.url": registry.url, "ksql.connect.url": worker.url}
        servers = [stack.enter_context(sql_server(bootstrap, tmp_path_factory.mktemp("sql"), settings, postgres_port=0)) for _ in range(2)]
        yield SimpleNamespace(bootstrap=bootstrap, worker=worker, servers=servers, settings=settings, registry=registry)


class Shop:
    """In a statement, @ before a dot or a space stands for the name of this test's source."""

    def __init__(self, platform, sql):
        self.name, self.sql, self.worker, self._platform = f"shop{next(NUMBERS)}", sql, platform.worker, platform
        self.orders = table(self.name, "orders", COLUMNS)
        self.worker.tables[self.name] = [self.orders]

    def run(self, text):
        return self.sql.execute(text.replace("@.", f"{self.name}.").replace("@ ", f"{self.name} ").replace("@_", f"{self.name}_"))

    def create(self, *tables, clauses=""):
        self.worker.tables[self.name] += tables
        return self.run(f"CREATE SOURCE @ FROM '{URL}' {clauses}")

    def publish(self, *tables):
        self.worker.publish(self.name, *tables)

    def columns(self, query):
        with self.run(query) as result:
            return [column.standard_name for column in result.columns]

    def state(self):
        return next((row["STATE"] for row in self.run("SHOW SOURCES").dicts() if row["NAME"] == self.name), None)

    @property
    def servers(self):
        return self._platform.servers

    def catalog(self):
        return self.servers[0].engine.services.state.catalog

    def configs(self):
        return [config for config in self.worker.connectors.values() if config["topic.prefix"] == self.name]

    def topics(self):
        return [topic for topic in self.on_server(lambda cluster: cluster.topic_names()) if topic.startswith(f"{self.name}.")]

    def commands(self):
        topic = self._platform.servers[0].engine.services.commands.topic
        return [record.value for record in self.on_server(lambda cluster: cluster.all_records(topic))]

    def on_server(self, call):
        services = self._platform.servers[0].engine.services
        return asyncio.run_coroutine_threadsafe(call(services.cluster), services.loop).result(60)


@pytest.fixture
def shop(platform):
    with connect(platform.servers[0].url, dialect="standard") as sql:
        shop = Shop(platform, sql)
        yield shop
        platform.worker.problems, platform.worker.task = [], {"id": 0, "state": "RUNNING"}
        shop.run("DROP SOURCE IF EXISTS @ CASCADE")


def test_tables_have_the_columns_of_the_catalog(shop):
    created = shop.create(table(shop.name, "Items", COLUMNS, schema="sales"), table(shop.name, "log", {"line": "string"}, key=None))
    assert (created.message, created.warnings) == (f"Created source {shop.name}. It has 3 tables.", [])
    assert shop.columns("SELECT * FROM @.orders") == shop.columns('SELECT * FROM @_sales."Items"') == list(COLUMNS)
    assert shop.columns("SELECT * FROM @.log") == ["line"]
    assert shop.columns("SELECT @.orders.id, @.log.* FROM standard.@.orders, @.log") == ["id", "line"]
    assert [row[0] for row in shop.run("DESCRIBE @.orders")] == ["note", "id", "cents"]
    described = shop.run("DESCRIBE SOURCE @ ").entity["source"]
    assert (described["state"], described["retainedWalBytes"], len(described["tables"])) == ("RUNNING", 4_096, 3)


def test_password_reaches_only_the_connector(shop, platform, caplog):
    shown = [shop.create().entity, shop.run("SHOW SOURCES").entity, shop.run("DESCRIBE SOURCE @ ").entity, shop.commands()]
    shop.worker.failures["PUT"] = 400
    for text in (
        f"CREATE OR REPLACE SOURCE {shop.name} FROM '{URL}2'",
        f"CREATE OR REPLACE SOURCE {shop.name} FROM '{URL.replace('s3cret', 's3cret2')}'",
        f"CREATE SOURCE other FROM '{URL}' WITH (COLOR = 1); SHOW SOURCES",
        f'CREATE SOURCE other FROM "{URL}"',
        f"CREATE SORCE other FROM '{URL}'",
        "CREATE SOURCE other FROM 'postgresql://app@db.example/shop' WITH (PASSWORD = 'a's3cret')",
    ):
        response = httpx.post(f"{platform.servers[0].url}/ksql", json={"ksql": text}, trust_env=False)
        assert response.status_code == 400
        shown.append(response.text)
    shown.append(shop.sql.backend.export_folder())
    assert "s3cret" not in f"{shown} {caplog.text}"
    assert shop.configs()[0]["database.password"] == "s3cret"


def test_source_of_release_0_4_keeps_publishing_defaults_when_its_statement_is_repeated(shop):
    shop.create()
    (config,) = shop.configs()
    del config["table.catalog.defaults"], config["snapshot.while.streaming"]
    released = dict(config)
    shop.run(f"CREATE SOURCE @ FROM '{URL}'")
    shop.run(f"CREATE OR REPLACE SOURCE @ FROM '{URL}' WITH (STALENESS_LIMIT = '1 MINUTE')")
    assert shop.configs() == [released]

    shop.run(f"CREATE OR REPLACE SOURCE @ FROM '{URL}' WITH (PUBLISH_DEFAULTS = TRUE)")
    assert shop.configs() == [released]

    enabled = released | {"table.catalog.defaults": "true"}
    disabled = enabled | {"table.catalog.defaults.publish": "false"}
    for clause, expected in (("WITH (PUBLISH_DEFAULTS = FALSE)", disabled), ("", disabled), ("WITH (PUBLISH_DEFAULTS = TRUE)", enabled)):
        shop.run(f"CREATE OR REPLACE SOURCE @ FROM '{URL}' {clause}")
        assert shop.configs() == [expected]


def test_source_warns_of_a_default_that_its_events_lack(shop):
    shop.create()
    shop.publish(replace(shop.orders, unpublished=("cents",)))
    for statement in ("SHOW SOURCES", "DESCRIBE SOURCE @ "):
        (warning,) = shop.run(statement).warnings
        assert re.search(r"lack the default of public\.orders\.cents.*PUBLISH_DEFAULTS", warning)


def test_union_all_uses_only_the_selected_columns_of_its_stars(shop):
    archive = table(shop.name, "archive", COLUMNS, status=TableStatus.BLOCKED, problem="it has NaN", filling=("cents",))
    shop.create(archive)
    rows = "(SELECT * FROM @.orders UNION ALL SELECT * FROM @.archive) x"
    assert list(shop.run(f"SELECT id FROM {rows}")) == []
    with pytest.raises(SqlError, match="it has NaN"):
        list(shop.run(f"SELECT cents FROM {rows}"))


def test_missing_prerequisite_creates_nothing(shop):
    shop.worker.problems = [{"problem": "wal_level is replica.", "remedy": "Run ALTER SYSTEM SET wal_level = logical."}]
    count = len(shop.commands())
    with pytest.raises(SqlError, match=r"(?s)wal_level is replica.*ALTER SYSTEM"):
        shop.create()
    shop.worker.problems = []
    with pytest.raises(SqlError, match=r"no table public\.order "):
        shop.create(clauses='FOR TABLES (orders, "order")')
    assert (len(shop.commands()), shop.configs()) == (count, [])


def test_failed_connector_is_removed(shop):
    shop.worker.task = {"id": 0, "state": "FAILED", "trace": "all replication slots are in use"}
    with pytest.raises(SqlError, match=r"(?s)slots are in use.*Nothing was created"):
        shop.create()
    assert (shop.state(), shop.configs(), shop.topics()) == (None, [], [])


def test_interrupted_statements_are_completed_by_repeating_them(shop, monkeypatch):
    shop.worker.failures |= {"PUT": 503, "DELETE": 503}
    with pytest.raises(SqlError, match="Run the statement again"):
        shop.create()
    assert shop.state() == "INCOMPLETE"
    assert "1 table" in shop.create().message
    assert "unchanged" in shop.create().message
    assert (shop.state(), len(shop.configs())) == ("RUNNING", 1)

    async def fail(*_):
        raise SqlError("the brokers are gone")

    monkeypatch.setattr(database_sources.DatabaseSources, "_delete_topics", fail)
    with pytest.raises(SqlError, match="Run the statement again"):
        shop.run("DROP SOURCE @ ")
    monkeypatch.undo()
    assert shop.state() == "DROPPING"
    assert shop.run("DROP SOURCE @ ").warnings == []
    assert (shop.state(), shop.topics()) == (None, [])


def test_existing_topics_are_neither_used_nor_deleted(shop):
    shop.run(f"CREATE STREAM @_own (a INT) WITH (KAFKA_TOPIC = '{shop.name}.my.events', FORMAT = 'JSON', PARTITIONS = 1)")
    with pytest.raises(SqlError, match="TOPIC_PREFIX"):
        shop.create()
    shop.run("DROP STREAM @_own DELETE TOPIC")
    eventually(shop.topics, [])
    shop.create()
    shop.run(f"CREATE STREAM @_own (a INT) WITH (KAFKA_TOPIC = '{shop.name}.my.events', FORMAT = 'JSON', PARTITIONS = 1)")
    shop.run("DROP SOURCE @ ")
    assert shop.topics() == [f"{shop.name}.my.events"]


def test_drop_needs_cascade_for_views_and_force_for_an_unreachable_database(shop):
    shop.create()
    shop.run("CREATE VIEW @_plain AS SELECT id FROM @.orders")
    with pytest.raises(SqlError, match=r"(?s)_plain.*CASCADE"):
        shop.run("DROP SOURCE @ ")
    shop.worker.failures["DELETE"] = 502
    with pytest.raises(SqlError, match="FORCE"):
        shop.run("DROP SOURCE @ CASCADE")
    assert shop.state() == "RUNNING"
    assert "pg_drop_replication_slot" in shop.run("DROP SOURCE @ CASCADE FORCE").warnings[-1]
    assert (shop.state(), shop.configs(), shop.topics()) == (None, [], [])


def test_replacement_changes_the_password_and_the_tables(shop):
    shop.create(table(shop.name, "items", COLUMNS))
    with pytest.raises(SqlError, match="OR REPLACE"):
        shop.run(f"CREATE SOURCE @ FROM '{URL.replace('s3cret', 'other')}'")
    shop.run(f"CREATE OR REPLACE SOURCE @ FROM '{URL.replace('s3cret', 'other')}'")
    shop.run("CREATE VIEW @_plain AS SELECT id FROM @.orders")
    without_password = "CREATE OR REPLACE SOURCE @ FROM 'postgresql://app@db.example/shop'"
    with pytest.raises(SqlError, match="_plain"):
        shop.run(f"{without_password} FOR TABLES (items)")
    shop.run(f"{without_password} FOR TABLES (orders)")
    assert shop.configs()[0]["database.password"] == "other"
    with pytest.raises(SqlError, match="does not exist"):
        shop.run("SELECT * FROM @.items")
    shop.run(without_password.replace("db.example", "elsewhere.example"))
    assert "database.password" not in shop.configs()[0]


def test_two_servers_declare_200_tables_and_each_migration_once(shop, platform):
    count = len(shop.commands())
    shop.create(*(table(shop.name, f"t{number}", COLUMNS) for number in range(199)))
    # The lookup of a heartbeat can time out while the broker creates that many topics.
    shop.publish(CatalogProgress(SourcePhase.STREAMING, FAR_FUTURE_MS, "0/0", FAR_FUTURE_MS))
    shop.publish(table(shop.name, "orders", COLUMNS | {"added": "int"}), replace(shop.orders, name="t0", status=TableStatus.DROPPED))
    eventually(lambda: [len(server.engine.services.state.catalog.tables_of(shop.name.upper())) for server in platform.servers], [199, 199])
    assert shop.columns("SELECT * FROM @.orders") == [*COLUMNS, "added"]
    committed = platform.servers[0].engine.services.state.command_count
    shop.publish(table(shop.name, "orders", COLUMNS | {"added": "int"}, rows=5))
    shop.columns("SELECT * FROM @.orders")
    assert platform.servers[0].engine.services.state.command_count == committed
    # The statement, the listing, and the two records of the migration. An aborted command also takes a record.
    assert len(shop.commands()) - count <= 6
    with connect(bootstrap=platform.bootstrap, settings=platform.settings, dialect="standard") as embedded:
        assert len(list(embedded.execute(f"DESCRIBE {shop.name}.orders"))) == 4


def test_table_that_differs_from_its_database_is_not_read(shop):
    blocked = replace(table(shop.name, "log", {}), status=TableStatus.BLOCKED, problem="Set REPLICA IDENTITY FULL")
    parent = table(shop.name, "cities", COLUMNS, children=("public.capitals",))
    shop.create(blocked, parent, table(shop.name, "sums", {"id": "int", "total": None}))
    for query, cause in {"@.log": "REPLICA IDENTITY", "@.cities": "CAPITALS, which is not available", "@.sums": "is generated"}.items():
        with pytest.raises(SqlError, match=cause):
            list(shop.run(f"SELECT * FROM {query}"))
    assert list(shop.run("SELECT id FROM @.sums")) == []
    shop.publish(replace(shop.orders, status=TableStatus.BLOCKED, problem="Correct the NaN"))
    with pytest.raises(SqlError, match="Correct the NaN"):
        shop.run("SELECT * FROM @.orders")
    shop.publish(replace(shop.orders, status=TableStatus.SNAPSHOTTING, rows=30, estimated_rows=120, seconds_left=90))
    shop.run("SET 'ksql.query.allow.incomplete' = 'true'")
    result = shop.run("SELECT * FROM @.orders")
    assert list(result) == []
    assert "(25%)" in result.warnings[0]
    assert "about 1 min 30 s left" in str(list(shop.run("DESCRIBE SOURCE @ ")))
    assert shop.state() == "SNAPSHOTTING"


def test_read_keeps_its_columns_if_they_change_after_it_was_planned(shop, monkeypatch):
    shop.create()
    run_query, columns = client_queries.run_query, dict(COLUMNS)

    async def plan_and_migrate(query, context):
        rows = await run_query(query, context)
        await asyncio.to_thread(shop.publish, table(shop.name, "orders", columns))
        return rows

    monkeypatch.setattr(client_queries, "run_query", plan_and_migrate)
    columns["coupon"] = "string"
    assert shop.columns("SELECT * FROM @.orders") == list(COLUMNS)
    del columns["coupon"]
    assert list(shop.run("SELECT count(coupon) FROM @.orders")) == [(0,)]
    assert shop.columns("SELECT * FROM @.orders") == list(COLUMNS)


def test_read_fails_only_if_it_may_use_a_column_that_changed_before_it_got_its_version(shop, monkeypatch):
    shop.create()
    before_read, columns = ReadCheck.before_read, dict(COLUMNS)

    async def migrate_and_check(check):
        await asyncio.to_thread(shop.publish, table(shop.name, "orders", columns))
        await before_read(check)

    monkeypatch.setattr(ReadCheck, "before_read", migrate_and_check)
    columns["coupon"] = "string"
    assert list(shop.run("SELECT count(*), sum(cents) FROM @.orders")) == [(0, None)]
    for column, query in (("gift", "SELECT * FROM @.orders"), ("box", "SELECT a.id FROM @.orders a NATURAL JOIN @.orders b")):
        columns[column] = "string"
        with pytest.raises(SqlError, match="have changed during this query"):
            list(shop.run(query))


def test_view_fails_only_while_a_column_that_it_uses_differs(shop):
    shop.create()
    shop.run("CREATE MATERIALIZED VIEW @_total AS SELECT sum(cents) AS total, count(id) FROM @.orders")
    shop.run("CREATE VIEW @_plain AS SELECT id FROM @.orders")
    shop.publish(table(shop.name, "orders", {"id": "long", "cents": "long"}))
    assert list(shop.run("SELECT * FROM @_total")) == [(None, 0)]
    assert list(shop.run("SELECT * FROM @_plain")) == []
    shop.run("REFRESH MATERIALIZED VIEW @_total")
    for changed, cause in (
        (table(shop.name, "orders", {"id": "int", "cents": "string"}), "changed from BIGINT to STRING"),
        (table(shop.name, "orders", {"id": "int", "amount": "long"}), "cents of .* was dropped or renamed"),
        (replace(shop.orders, status=TableStatus.DROPPED), "dropped"),
    ):
        shop.publish(changed)
        shop.run("DESCRIBE SOURCE @ ")
        with pytest.raises(SqlError, match=cause):
            shop.run("SELECT * FROM @_total")
    shop.publish(table(shop.name, "orders", {"id": "int", "amount": "long"}))
    shop.columns("SELECT * FROM @.orders")
    shop.run("CREATE OR REPLACE MATERIALIZED VIEW @_total AS SELECT sum(amount) AS total, count(id) FROM @.orders")
    shop.run("REFRESH MATERIALIZED VIEW @_total")
    assert list(shop.run("SELECT * FROM @_total")) == [(None, 0)]


@pytest.mark.parametrize("database", ["standard", "ksql"])
def test_postgres_clients_see_a_schema(shop, platform, database):
    name, port = shop.name, platform.servers[1].postgres_port
    shop.worker.tables[name].append(table(name, "log", {"line": "string"}, key=None))
    with psycopg.connect(host="127.0.0.1", port=port, user="me", dbname=database, autocommit=True) as connection:
        assert connection.execute(f"CREATE SOURCE {name} FROM '{URL}'").statusmessage == "CREATE SOURCE"
        assert (name if database == "standard" else name.upper()) in [row[0] for row in connection.execute("SHOW SOURCES")]
        assert connection.execute(f'SELECT id FROM "{database}"."{name}"."orders" WHERE id = %s', [1]).fetchall() == []
    engine = sqlalchemy.create_engine(f"postgresql+psycopg://me@127.0.0.1:{port}/{database}", poolclass=sqlalchemy.NullPool)
    inspector = sqlalchemy.inspect(engine)
    assert name in inspector.get_schema_names()
    assert sorted(inspector.get_table_names(name)) == ["log", "orders"]
    assert not [shown for shown in inspector.get_table_names() if shown == "orders" or shown.startswith(f"{name}.")]
    orders = sqlalchemy.Table("orders", sqlalchemy.MetaData(), schema=name, autoload_with=engine)
    assert (orders.c.keys(), orders.primary_key.columns.keys()) == (list(COLUMNS), ["id"])
    with engine.connect() as connection:
        assert connection.execute(orders.select().where(orders.c.cents > 1)).all() == []


def test_table_is_read_by_its_key(shop):
    shop.create()
    assert "by key (id)" in str(shop.run("EXPLAIN SELECT note FROM @.orders WHERE id = 7").fetchall())


def test_reused_plan_fails_as_soon_as_the_source_reports_a_difference(platform, tmp_path):
    # A service with one server runs all tasks of the view there.
    settings = platform.settings | {"ksql.service.id": "single_"}
    with ExitStack() as stack:
        server = stack.enter_context(sql_server(platform.bootstrap, tmp_path, settings, postgres_port=0))
        address = {"host": "127.0.0.1", "port": server.postgres_port, "user": "me", "dbname": "standard"}
        shop = Shop(platform, stack.enter_context(psycopg.connect(**address, autocommit=True, prepare_threshold=None)))
        shop.create()
        shop.run("CREATE MATERIALIZED VIEW @_notes AS SELECT id, note FROM @.orders")
        queries, lookup = server.engine.client_queries, "SELECT note FROM @_notes WHERE id = 7"
        wait_until(lambda: shop.run(lookup).fetchall() == [] and queries.at_hand_count)
        shop.publish(replace(shop.orders, status=TableStatus.BLOCKED, problem="Correct the NaN"))
        wait_until(lambda: "NaN" in str(queries.databases.evidence(f"{shop.name}_notes".upper())))
        with pytest.raises(psycopg.Error, match="Correct the NaN"):
            shop.run(lookup)
        shop.run("DROP SOURCE @ CASCADE")


def test_passwords_are_kept_only_for_the_same_servers(shop):
    def passwords(url):
        shop.run(f"CREATE OR REPLACE SOURCE @ FROM '{url}'")
        assert "k3y" not in str(shop.run("DESCRIBE SOURCE @ ").entity)
        return [shop.configs()[0].get(name) for name in ("database.password", "tls.key.password")]

    for other in ("db.example,other.example/shop", "db.example/shop?hostaddr=127.0.0.2"):
        assert passwords(f"{URL}?sslpassword=k3y") == passwords("postgresql://app@db.example/shop") == ["s3cret", "k3y"]
        assert passwords(f"postgresql://app@{other}") == [None, None]
