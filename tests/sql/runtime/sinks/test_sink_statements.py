"""The statements of sinks on a SQL server, with scripted connectors."""

import asyncio
import itertools
import json
from contextlib import ExitStack
from types import SimpleNamespace

import httpx
import psycopg
import pytest
from msgspec.structs import replace

from odradek.changes.catalog import TableIdentity, TableStatus
from odradek.changes.view_description import ViewColumn, ViewDescription
from odradek.cli.sink import jobs
from odradek.services.upstream.view_descriptions import description_group, read_view_description, write_view_description
from odradek.sql import SqlError, connect
from odradek.sql.runtime.server.view_descriptions import refresh_descriptions
from odradek.sql.serving.folders.messages import Folder
from odradek.testing import Kafka
from tests.registry.registry_server import RegistryServer
from tests.sql.runtime.databases.scripted_connect import scripted_connect, table
from tests.sql.runtime.sinks.scripted_sinks import ScriptedSinks
from tests.support.polling import wait_until
from tests.support.shell_line import run_line
from tests.support.sql_server import BROKER_SETTINGS, sql_server

pytestmark = pytest.mark.timeout(300)

TARGET = "clickhouse://writer:s3cret@olap.example/reports"
SHOWN = "clickhouse://writer@olap.example/reports"
COLUMNS = {"id": "int", "note": "string", "cents": "long"}
NUMBERS = itertools.count()


@pytest.fixture(scope="module")
def platform(tmp_path_factory):
    with ExitStack() as stack:
        bootstrap = stack.enter_context(Kafka(BROKER_SETTINGS)).bootstrap
        registry = stack.enter_context(RegistryServer(bootstrap))
        worker = stack.enter_context(scripted_connect(bootstrap, ScriptedSinks))
        settings = {"ksql.schema.registry.url": registry.url, "ksql.connect.url": worker.url}
        server = stack.enter_context(sql_server(bootstrap, tmp_path_factory.mktemp("sql"), settings, postgres_port=0))
        yield SimpleNamespace(bootstrap=bootstrap, worker=worker, server=server, settings=settings)


class Shop:
    """In a statement, # stands for the name of this test's source, which follows a database of that name."""

    def __init__(self, platform, sql):
        self.name, self.sql, self.worker, self.platform = f"shop{next(NUMBERS)}", sql, platform.worker, platform
        self.services = platform.server.engine.services

    def run(self, text):
        return self.sql.execute(text.replace("#", self.name))

    def follow(self, suffix="", clauses="", **fields):
        name = self.name + suffix
        self.worker.tables[name] = [table(name, "orders", COLUMNS, **fields)]
        self.run(f"CREATE SOURCE {name} FROM 'postgresql://app@db.example/{name}' {clauses}")

    def error(self, text):
        with pytest.raises(SqlError) as caught:
            self.run(text)
        return f"{caught.value.message} {caught.value.hint or ''}".replace(self.name.upper(), "#").replace(self.name, "#").strip()

    def sinks(self):
        return {row["NAME"]: row for row in self.run("SHOW SINKS").dicts()}

    def config(self):
        (config,) = self.worker.sinks.values()
        return config

    def on_server(self, coroutine):
        return asyncio.run_coroutine_threadsafe(coroutine, self.services.loop).result(60)

    def description(self, topic):
        return self.on_server(read_view_description(self.services.cluster.admin, topic))

    def plan(self, text, **options):
        return self.sql.backend.plan_folder(Folder({"sinks.sql": text.replace("#", self.name)}, **options))


@pytest.fixture
def shop(platform):
    with connect(platform.server.url, dialect="standard") as sql:
        shop = Shop(platform, sql)
        yield shop
        platform.worker.reset()
        for name in list(shop.services.state.catalog.databases):
            shop.run(f"DROP SOURCE {name} CASCADE")
        assert (shop.sinks(), platform.worker.sinks) == ({}, {})


def test_each_kind_of_relation_gets_its_connector(shop):
    shop.follow()
    shop.run('CREATE MATERIALIZED VIEW #_totals AS SELECT sum(cents) AS "inCents", note FROM #.orders GROUP BY note')
    assert shop.run(f"CREATE SINK a FROM #_totals INTO '{TARGET}'").message == "Created sink a."
    shop.run("CREATE SINK b FROM #.orders INTO 'redis://cache.example' WITH (TABLE_NAME = 'order')")
    shop.run("CREATE SINK c FROM # INTO 'postgresql://app:pw@replica.example/copy?sslmode=require&schema=raw' WITH (TAKE_OVER = TRUE)")

    view, of_table, of_source = shop.worker.sinks.values()
    topic = f"{shop.name}_totals".upper()
    assert view.items() >= {"copy.view": topic.lower(), "topics": topic, "password": "s3cret"}.items()
    assert of_table.items() >= {"copy.source": shop.name, "copy.table": "public.orders", "copy.name": "order"}.items()
    assert of_source.items() >= {"copy.schema": "raw", "copy.take.over": "true", "tls.mode": "require"}.items()
    assert (of_source["connection.url"], of_source["connection.password"]) == ("jdbc:postgresql://replica.example:5432/copy", "pw")
    described = [(column.name, column.field, column.type, column.is_key) for column in shop.description(topic).columns]
    assert described == [("inCents", "inCents", "DECIMAL(38, 0)", False), ("note", "note", "STRING", True)]
    assert list(shop.sinks()["a"].values()) == ["a", topic.lower(), SHOWN, "RUNNING", "1.2", None, None]

    assert shop.error("DROP MATERIALIZED VIEW #_totals").startswith("Cannot drop #_totals, because these sinks depend on it: a.")
    assert "#_totals, the sink a, the sink b, the sink c." in shop.error("DROP SOURCE #")
    plan = shop.run("EXPLAIN DROP SOURCE # CASCADE").fetchall()
    dependents = [("drop", "materialized view", topic.lower()), *(("drop", "sink", name) for name in "abc"), ("delete", "topic", topic)]
    assert set(plan) >= {("drop", "source", shop.name), *dependents}
    assert f"{shop.name}.orders" in [name for _, _, name in plan]
    kept = f"Its data stays in {SHOWN}, and is no longer updated."
    assert shop.run("DROP MATERIALIZED VIEW #_totals CASCADE").warnings[0] == f"CASCADE dropped the sink a. {kept}"
    assert shop.run("DROP SINK b").message == "Dropped sink b. Its data stays in redis://cache.example, and is no longer updated."
    assert (list(shop.sinks()), shop.config()) == (["c"], of_source)


def test_replacement_publishes_its_columns_with_its_rows(shop):
    shop.follow()
    old_topic = f"{shop.name}_v".upper()
    shop.run("CREATE MATERIALIZED VIEW #_v AS SELECT id, note FROM #.orders")
    shop.run(f"CREATE SINK a FROM #_v INTO '{TARGET}'")
    shop.run("CREATE OR REPLACE MATERIALIZED VIEW #_v AS SELECT id, cents FROM #.orders")
    shop.run("REFRESH MATERIALIZED VIEW #_v")
    assert [column.name for column in shop.description(old_topic).columns] == ["id", "cents"]

    shop.run("CREATE OR REPLACE MATERIALIZED VIEW #_v AS SELECT note FROM #.orders")
    shop.run("REFRESH MATERIALIZED VIEW #_v")
    moved = shop.description(old_topic)
    assert moved.topic != old_topic
    assert [(column.field, column.is_key, column.is_hidden) for column in moved.columns] == [
        ("note", False, False),
        ("_row_id", True, True),
    ]
    assert shop.description(moved.topic) == moved

    shop.on_server(shop.services.cluster.admin.delete_groups([description_group(old_topic), description_group(moved.topic)]))
    shop.on_server(refresh_descriptions(shop.services))
    assert shop.description(old_topic) == shop.description(moved.topic) == moved

    shop.run("ALTER MATERIALIZED VIEW #_v RENAME TO #_w")
    shop.run(f"CREATE OR REPLACE SINK a FROM #_w INTO '{SHOWN}'")
    assert shop.config().items() >= {"copy.view": old_topic.lower(), "topics": moved.topic, "password": "s3cret"}.items()


def test_long_description_continues_in_further_groups(shop):
    admin, topic = shop.services.cluster.admin, shop.services.commands.topic
    columns = tuple(ViewColumn(f"c{number**7}", f"C{number**5}", "STRING") for number in range(1_600))
    for description in (ViewDescription(topic, "JSON", "JSON", columns), ViewDescription(topic, "JSON", "JSON", columns[:1])):
        shop.on_server(write_view_description(admin, topic, description, 1))
        assert shop.description(topic) == description


def test_secrets_reach_only_the_connector(shop, caplog):
    shop.follow()
    hook = "https://hooks.example/s3cret"
    shown = [
        shop.run(f"CREATE SINK a FROM # INTO '{TARGET}'").entity,
        shop.run(f"CREATE SINK b FROM # INTO '{SHOWN}' WITH (PASSWORD = 's3cret', TABLE_PREFIX = 'b_')").entity,
        shop.run(f"CREATE SINK c FROM # INTO '{hook}'").entity,
        shop.run("SHOW SINKS EXTENDED").entity,
        shop.run("DESCRIBE SINK c").entity,
        shop.sql.backend.export_folder(),
    ]
    for text in (
        f"CREATE OR REPLACE SINK c FROM # INTO '{hook}2'",
        f"CREATE OR REPLACE SINK a FROM # INTO '{TARGET.replace('s3cret', 's3cret2')}'",
        f"CREATE SINK d FROM # INTO '{TARGET}' WITH (COLOR = 1); SHOW SINKS",
        f'CREATE SINK d FROM # INTO "{TARGET}"',
        f'CREATE SINK d FROM "{TARGET}"',
        f"CREATE SINK d INTO '{hook}'",
        f"CREATE SNK d FROM # INTO '{hook}'",
        f"EXPLAIN CREATE SINK d FROM # INTO '{hook}'",
        f"CREATE SINK d FROM # INTO '{SHOWN}' WITH (PASSWORD = 'a's3cret')",
    ):
        shop.worker.failures["PUT"] = 400
        response = httpx.post(f"{shop.platform.server.url}/ksql", json={"ksql": text.replace("#", shop.name) + ";"}, timeout=60)
        assert response.status_code == 400, text
        shown.append(response.text)
    shown += [record.value for record in shop.on_server(shop.services.cluster.all_records(shop.services.commands.topic))]
    assert [text for text in map(str, [*shown, caplog.text]) if "s3cret" in text] == []
    assert ["s3cret" in str(config) for config in shop.worker.sinks.values()] == [True, True, True]


def test_address_and_password_change_without_another_copy(shop):
    shop.follow()
    shop.run(f"CREATE SINK a FROM #.orders INTO '{TARGET}'")
    first = shop.config()
    assert shop.run(f"CREATE SINK a FROM #.orders INTO '{SHOWN}'").message == "The sink a is unchanged."
    assert shop.run("CREATE SINK IF NOT EXISTS a FROM # INTO 'redis://other.example'").message == "The sink a already exists."
    assert "Use CREATE OR REPLACE SINK" in shop.error(f"CREATE SINK a FROM #.orders INTO '{SHOWN}' WITH (PASSWORD = 'next')")
    assert shop.run(f"CREATE OR REPLACE SINK a FROM #.orders INTO '{SHOWN}' WITH (PASSWORD = 'next')").message == "Changed sink a."
    assert shop.config() == first | {"password": "next"}

    shop.run("CREATE OR REPLACE SINK a FROM #.orders INTO 'clickhouse://writer@other.example/reports'")
    assert (shop.config()["copy.id"], shop.config()["hostname"], shop.config().get("password")) == (first["copy.id"], "other.example", None)
    for change in (f"# INTO '{TARGET}'", f"#.orders INTO '{TARGET}2'", f"#.orders INTO '{TARGET}' WITH (TABLE_NAME = 'x')"):
        assert "of the sink a cannot change" in shop.error(f"CREATE OR REPLACE SINK a FROM {change}")


def test_rejected_statement_leaves_nothing(shop):
    shop.follow()
    shop.run("CREATE VIEW #_plain AS SELECT id FROM #.orders")
    for text, expected in {
        f"#_plain INTO '{TARGET}'": "#_plain is a view. A sink copies a materialized view",
        f"#.order INTO '{TARGET}'": "#.order does not exist. Did you mean",
        f"# INTO '{TARGET}' WITH (TAKEOVER = TRUE)": "TAKEOVER Did you mean `TAKE_OVER`",
        f"# INTO '{TARGET}?color=1'": "unknown option color",
        "# INTO 'postgresql://app@h/d?color=1'": "unknown option (color)",
        "# INTO 'mongodb://h/d'": "unknown scheme. Write it as postgresql://",
        "# INTO 'https://hooks.example/...'": "Write the whole URL",
        f"# INTO '{TARGET}' WITH (PASSWORD = 'other')": "set twice",
        f"# INTO '{SHOWN}' WITH (TOKEN = 'other')": "has no TOKEN",
        f"# INTO '{TARGET}' WITH (TABLE_NAME = 'x')": "Use TABLE_PREFIX",
    }.items():
        assert expected in shop.error(f"CREATE SINK a FROM {text}")

    checked = shop.run(f"CREATE SINK a FROM # INTO '{TARGET}' WITH (CHECK_ONLY = TRUE)")
    assert (checked.message, checked.warnings) == ("The check has passed. Nothing was changed.", ["It creates public.copy."])
    create = f"CREATE SINK a FROM # INTO '{TARGET}'"
    shop.worker.sink_task = {"id": 0, "state": "FAILED", "trace": "no route\nmore"}
    assert shop.error(create) == "The connector of the sink a has failed: no route\nThe sink was not created."
    shop.worker.sink_problems = [{"problem": "orders has rows", "remedy": "Take it over"}]
    assert shop.error(create) == "The sink a cannot write to its target: orders has rows\nTake it over"
    assert (shop.sinks(), shop.worker.sinks) == ({}, {})


def test_status_has_the_problem_and_its_remedy(shop):
    shop.follow()
    create = f"CREATE SINK a FROM #.orders INTO '{TARGET}'"
    shop.run(create)

    def condition():
        return shop.sinks()["a"]["STATE"], shop.sinks()["a"]["PROBLEM"]

    shop.run("PAUSE SINK a")
    assert condition() == ("PAUSED", "The target is not updated. RESUME SINK a continues.")
    shop.run("RESUME SINK a")
    tables = [{"relation": "public.orders", "topic": "t", "target": "reports.orders", "phase": "blocked", "problem": "Grant it", "lag": 7}]
    shop.worker.copy = {"phase": "blocked", "problem": "Grant it", "tables": tables}
    assert list(shop.run("DESCRIBE a")) == [
        ("a", SHOWN, "BLOCKED", None, "7", "Grant it"),
        ("public.orders", "reports.orders", "BLOCKED", None, "7", "Grant it"),
    ]
    shop.worker.reset()
    shop.worker.sinks.clear()
    assert condition() == ("INCOMPLETE", "The sink has no connector. Run its CREATE SINK again, or drop it.")
    assert shop.run(create).message == "Created sink a."

    shop.worker.failures["DELETE"] = 500
    assert "it failed" in shop.error("DROP SINK a")
    assert condition() == ("RUNNING", None)
    shop.worker.failures["DELETE"] = 500
    assert "may still run" in shop.run("DROP SINK a FORCE").warnings[0]
    shop.worker.sinks.clear()


def test_sink_cannot_feed_its_own_source(shop):
    shop.follow()
    shop.follow("b", "FOR SCHEMAS (public)")
    shop.run("CREATE MATERIALIZED VIEW #_v AS SELECT id FROM #.orders")
    shop.run("CREATE MATERIALIZED VIEW #_w AS SELECT id FROM #_v")
    for relation in ("#", "#.orders", "#_w"):
        error = shop.error(f"CREATE SINK a FROM {relation} INTO 'postgresql://app@alias.example/#'")
        assert error.startswith("A sink would feed its own source: the sink a writes a table that the source # follows")

    shop.run("CREATE SINK there FROM #_w INTO 'postgresql://app@alias.example/#b'")
    assert "the sink there writes" in shop.error("CREATE SINK back FROM #b.orders INTO 'postgresql://app@alias.example/#'")
    assert "the sink there writes" in shop.error("CREATE OR REPLACE MATERIALIZED VIEW #_v AS SELECT id FROM #b.orders")
    shop.run("CREATE SINK aside FROM #b.orders INTO 'postgresql://app@alias.example/#b?schema=copies'")
    assert "the sink aside writes" in shop.error("CREATE OR REPLACE SOURCE #b FROM 'postgresql://app@db.example/#b'")
    assert list(shop.sinks()) == ["aside", "there"]


def test_sink_follows_a_renamed_table_and_is_replayed(shop, tmp_path):
    identity = TableIdentity("16400", {"id": "1", "note": "2", "cents": "3"})
    shop.follow(identity=identity)
    with psycopg.connect(host="127.0.0.1", port=shop.platform.server.postgres_port, user="app", dbname=shop.name) as connection:
        assert connection.execute(f"CREATE SINK IF NOT EXISTS sink FROM orders INTO '{TARGET}'").statusmessage == "CREATE SINK"
        assert connection.execute("SHOW SINKS").fetchone()[:2] == ("sink", f"{shop.name}.orders")
    assert "would omit the tables of these sinks: sink" in shop.error(
        "CREATE OR REPLACE SOURCE # FROM 'postgresql://app@db.example/#' FOR TABLES (x)"
    )

    dropped = replace(shop.worker.tables[shop.name][0], status=TableStatus.DROPPED)
    shop.worker.publish(shop.name, dropped, table(shop.name, "sales", COLUMNS, identity=identity))
    wait_until(lambda: shop.sinks()["sink"]["RELATION"].endswith(".sales"))
    with connect(bootstrap=shop.platform.bootstrap, settings=shop.platform.settings) as other:
        assert other.execute("DESCRIBE SINK sink").entity["sink"] == shop.run("DESCRIBE SINK sink").entity["sink"]


def test_folder_creates_exports_and_prunes_sinks(shop, tmp_path):
    shop.worker.tables[shop.name] = [table(shop.name, "orders", COLUMNS)]
    definitions = [
        "CREATE SINK #_hook FROM #.orders INTO 'https://hooks.example/s3cret';",
        f"CREATE SINK #_all FROM # INTO '{TARGET}';",
        "CREATE SOURCE # FROM 'postgresql://app@db.example/#';",
    ]

    def apply(*texts, options="--yes"):
        folder = tmp_path / "folder"
        folder.mkdir(exist_ok=True)
        (folder / "odradek.yaml").write_text(f"prefixes: {{sql: [{shop.name}_]}}")
        (folder / "all.sql").write_text("\n".join(texts).replace("#", shop.name))
        ran = run_line(f"odradek apply {folder} -b {shop.platform.bootstrap} --sql {shop.platform.server.url} {options}")
        assert "s3cret" not in ran.out + ran.err
        return ran

    created = apply(*definitions)
    assert (created.code, created.out.count("its target is checked only when it runs")) == (0, 2), created
    configs = dict(shop.worker.sinks)
    assert ["s3cret" in str(config) for config in configs.values()] == [True, True]

    exported = shop.sql.backend.export_folder()
    assert exported.footprint.connectors > configs.keys()
    for texts in (definitions, exported.files.values()):
        plan = shop.plan("\n".join(texts))
        assert (plan.steps, plan.problems) == ([], [])

    (step,) = shop.plan("\n".join(definitions).replace("s3cret@", "next@")).steps
    assert (step.action, step.costs, "next" in str(step.statements)) == (
        "update",
        ["restarts its connector, which continues where it was"],
        False,
    )
    ((message, _, _),) = shop.plan("CREATE SINK loop FROM # INTO 'postgresql://app@alias.example/#';").problems
    assert "would feed its own source" in message
    pruned = apply(*definitions[1:], options="--yes --prune")
    assert (pruned.code, "its data stays in https://hooks.example/..." in pruned.out, len(shop.worker.sinks)) == (0, True, 1), pruned


def test_commands_compare_and_repair(shop, monkeypatch):
    shop.follow()
    shop.run(f"CREATE SINK copy FROM # INTO '{TARGET}' WITH (CONNECTOR_PREFIX = 'team')")
    connector, worker = shop.config()["name"], shop.worker

    def command(words):
        return run_line(f"odradek {words} --url {worker.url}")

    worker.job_tables = [{"relation": "public.orders", "topic": "t", "rows": 1_200}]
    equal = command("sink compare copy")
    assert (equal.code, "public.orders: 1,200 rows, 0 missing, 0 extra, 0 different" in equal.err) == (0, True), equal

    worker.job_tables[0] |= {"missing": 2, "keys": ['missing {"id":7}']}
    for words in ("sink compare COPY", f"connect compare {connector}"):
        different = command(f"{words} -o json")
        assert (different.code, json.loads(different.out)) == (1, {"table": "public.orders", "difference": "missing", "key": '{"id":7}'})
        assert f"odradek sink repair {words.split()[-1]}" in different.err
    worker.job_tables[0] |= {"extra": 3, "foreign": 1, "keys": ['extra {"id":900}']}
    unconfirmed = command("sink repair copy")
    assert unconfirmed.code == 2
    assert 'the repair deletes 3 rows; another program may have written 1\n  {"id":900}\n  and 2 more' in unconfirmed.err
    assert ("POST", "copy", "repair") not in worker.requests
    repaired = command("sink repair copy --yes")
    assert (repaired.code, "repaired 5 rows" in repaired.err) == (0, True), repaired

    worker.job_tables[0] = {"relation": "public.orders", "topic": "t", "problem": "a webhook cannot be read"}
    unreadable = command("sink compare copy")
    assert (unreadable.code, "no differences" in unreadable.err) == (1, False)
    assert "has no sink named other" in command("sink compare other").err

    def interrupt(*_):
        raise KeyboardInterrupt

    monkeypatch.setattr(jobs, "_progress", interrupt)
    assert (command("sink compare copy").code, worker.requests[-1]) == (130, ("POST", "copy", "cancel"))
