"""Topic repair and `odradek connect compare`, with real databases. One connector serves the tables of many cases."""

import json
import re
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial

import psycopg
import pytest

from odradek.cli.main import main
from odradek.client import NewTopic, ResourceKind
from odradek.client.blocking import Admin, Producer
from odradek.connect.cdc.common import capture
from odradek.connect.cdc.postgres.capture import PostgresCapture
from odradek.connect.cdc.repair import job, repairs
from odradek.connect.cdc.repair.job import TableJob
from odradek.connect.cdc.repair.requirements import RecordFormat, record_format
from odradek.connect.converters.choice import converter_for
from odradek.serde.registry_client import RegistryClient
from tests.access.cluster import acl, login, secured_cluster
from tests.access.connect_workers import acl_worker
from tests.connect.cdc.repair.copies import TABLE, Copies
from tests.connect.cdc.test_cdc_recovery import both, only_mariadb, only_postgres
from tests.connect.cdc.test_cdc_recovery import server as server
from tests.connect.cdc.test_cdc_recovery import servers as servers
from tests.connect.cdc.test_cdc_recovery import shop as shop
from tests.connect.killed_worker import EXACT, topics
from tests.connect.worker_server import WorkerServer
from tests.console.harness import Session, console
from tests.registry.registry_server import RegistryServer
from tests.support.polling import eventually, wait_until

pytestmark = [pytest.mark.timeout(240), pytest.mark.slow]

MIGRATIONS = {
    "t": "TRUNCATE {0}; INSERT INTO {0} VALUES (2, 7), (20, 7)",
    "renamed": "ALTER TABLE {0} RENAME COLUMN id TO code",
    "filled": "ALTER TABLE {0} ADD c int DEFAULT 5; ALTER TABLE {0} ALTER c DROP DEFAULT",
    "narrower": "ALTER TABLE {0} DROP COLUMN n",
    "swapped": f"{TABLE.format('fresh')}; INSERT INTO fresh VALUES (1, 1); "
    "ALTER TABLE {0} RENAME TO old; ALTER TABLE fresh RENAME TO {0}",
    "away": "ALTER TABLE {0} RENAME TO elsewhere; DELETE FROM elsewhere WHERE id < 4; ALTER TABLE elsewhere RENAME TO {0}",
}
OF_POSTGRES = {
    "wider": "ALTER TABLE {0} ALTER id TYPE bigint; DELETE FROM {0} WHERE id = 1; UPDATE {0} SET n = 0 WHERE id = 2",
    "rekeyed": "ALTER TABLE {0} DROP CONSTRAINT {0}_pkey; INSERT INTO {0} VALUES (1, 1); ALTER TABLE {0} ADD PRIMARY KEY (id, n)",
    "scaled": "ALTER TABLE {0} ALTER n TYPE int USING n * 100",
    "reused": "BEGIN;ALTER TABLE {0} ADD c int;UPDATE {0} SET c = 1;ALTER TABLE {0} DROP c;ALTER TABLE {0} ADD c int;COMMIT",
}
OF_MYSQL = {
    "wider": "ALTER TABLE {0} MODIFY id bigint; DELETE FROM {0} WHERE id = 1; UPDATE {0} SET n = 0 WHERE id = 2",
    "rekeyed": "ALTER TABLE {0} DROP PRIMARY KEY; INSERT INTO {0} VALUES (1, 1); ALTER TABLE {0} ADD PRIMARY KEY (id, n)",
}


@pytest.fixture(scope="module")
def worker(broker):
    # Each request for the tables reads the internal topics to their end, and waits for the fetch that is in flight.
    settings = {"fetch.max.wait.ms": "100"}
    with pytest.MonkeyPatch.context() as patch, WorkerServer(broker.bootstrap, settings) as started:
        patch.setattr(job, "DELETES_LEAD_S", 0.005)
        patch.setattr(repairs, "REQUESTS_INTERVAL_S", 0.02)
        yield started


@pytest.fixture(scope="module")
def registry(broker):
    with RegistryServer(broker.bootstrap) as started:
        yield started


@pytest.fixture
def copies(shop, broker, worker):
    made = Copies(shop, broker.bootstrap, worker)
    made.create("t")
    yield made
    for name in worker("GET /connectors")[1]:
        worker(f"DELETE /connectors/{name}")


def after(monkeypatch, method, action, *, when=lambda **_: True, is_streamed=False):
    """Run an action once, when a step of a job has ended. The list is empty after that.

    With `is_streamed`, the job continues only when the action's changes are in the topic.
    """
    original, pending = getattr(TableJob, method), [action]

    async def wrapped(self, *arguments, **options):
        found = await original(self, *arguments, **options)
        if pending and when(**options):
            pending.pop()()
            if is_streamed:
                async with self._turns.caught_up():
                    pass
        return found

    monkeypatch.setattr(TableJob, method, wrapped)
    return pending


@both
@pytest.mark.always
def test_topics_equal_their_tables_after_migrations(copies):
    migrations = MIGRATIONS | (OF_POSTGRES if copies.shop.is_postgres else OF_MYSQL)
    copies.create(*list(migrations)[1:], "grown", "harmless")
    copies.start({"skipped.operations": "none", "table.exclude.list": r".*\.(fresh|old|elsewhere)"})

    copies.sql(*(one for table, script in migrations.items() for one in script.format(table).split("; ")))
    copies.sql("ALTER TABLE harmless ADD c int", "CREATE INDEX by_n ON harmless (n)", "INSERT INTO harmless VALUES (9, 9, 9)")
    with Admin(copies.bootstrap) as admin:
        admin.add_partitions({copies.topic("grown"): 5}).all()
        assert admin.topic_settings([copies.topic()]).single()["cleanup.policy"].value == "compact"
    waiting = copies.compare("t")["grown"]
    assert ("to find its new partitions" in waiting["problem"], waiting["deletes"]) == (True, 0)
    copies.request("repair", "grown")
    copies.compare("t")
    copies.sql("UPDATE grown SET n = 0")

    copies.assert_equal("grown", *migrations)
    assert len(copies.events("harmless")) == 9
    deletes = [value for _, _, value in copies.events() if value and value["op"] == "d"]
    assert {"id": 8, "n": 80} in [one["before"] for one in deletes]
    events = [value for table in (*migrations, "grown", "harmless") for _, _, value in copies.events(table) if value]
    counted = Counter()
    for record in copies.records(f"{copies.shop.name}.transaction"):
        counted.update(
            {one["data_collection"]: one["event_count"] for one in json.loads(record.value)["payload"]["data_collections"] or ()}
        )
    assert counted == Counter(f"{copies.shop.name}.{one['source']['table']}" for one in events if one["transaction"])


@both
def test_gap_is_repaired_once(copies):
    copies.start()
    with copies.stopped():
        copies.sql("DELETE FROM t WHERE id < 3", "INSERT INTO t VALUES (9, 9)")
        if copies.shop.is_postgres:
            copies.sql("SELECT pg_drop_replication_slot('debezium')")
        else:
            newest = copies.sql("FLUSH BINARY LOGS", "SHOW BINARY LOGS")[-1][0]
            wait_until(lambda: len(copies.sql(f"PURGE BINARY LOGS TO '{newest}'", "SHOW BINARY LOGS")) == 1)

    state = copies.assert_equal("t")["t"]
    assert (state["reason"], state["rows"], state["deletes"]) == ("the log has a gap", 7, 2)
    with copies.stopped():
        pass
    copies.compare()
    assert len(copies.events()) == 8 + 2 * 2 + 7


@both
def test_writes_during_a_repair_win(copies, monkeypatch):
    copies.start()
    with copies.stopped():
        copies.sql("TRUNCATE t", "INSERT INTO t VALUES (1, 1), (2, 2), (3, 3)")
        scan = after(monkeypatch, "_scan_topic", lambda: copies.sql("INSERT INTO t VALUES (4, 4)"), is_streamed=True)
        changes = "UPDATE t SET n = 0 WHERE id = 1", "DELETE FROM t WHERE id = 2", "UPDATE t SET id = 30 WHERE id = 3"
        chunk = after(monkeypatch, "_read", lambda: copies.sql(*changes), when=lambda is_held: is_held)

    copies.assert_equal("t")
    assert (scan, chunk) == ([], [])
    assert None not in [value for _, key, value in copies.events() if key == {"id": 4}]


@only_postgres
def test_exactly_once_repair_resumes_after_failures_without_duplicates(copies, broker, monkeypatch):
    def crash():
        raise RuntimeError("crash")

    with WorkerServer(broker.bootstrap, EXACT | topics("exact")) as copies.worker:
        copies.start({"exactly.once.support": "required"})
        chunks = iter([False, True])
        crashes = after(monkeypatch, "_delete", crash), after(monkeypatch, "_read", crash, when=lambda is_held: is_held and next(chunks))
        copies.sql("ALTER TABLE t ALTER id TYPE bigint", "INSERT INTO t VALUES (9, 9)")
        for pending in crashes:
            wait_until(lambda: not pending)  # noqa: B023
            copies.worker(f"POST {copies.path}/tasks/0/restart")
        wait_until(lambda: copies.worker(f"GET {copies.path}/tables")[1]["tables"][0]["state"] == "ok")
        copies.worker.wait_for(copies.shop.name, "RUNNING", "RUNNING")

        copies.assert_equal("t")
        assert Counter(value and value["op"] for _, _, value in copies.events()) == {"r": 8 + 8, "c": 1, "u": 1, "d": 8, None: 8}


@only_postgres
@pytest.mark.parametrize("kind", ["Avro", "Protobuf", "JsonSchema"])
def test_deletes_keep_their_registered_schemas(copies, registry, kind):
    parts = ("key", "value")
    copies.start({f"{one}.converter": kind for one in parts} | {f"{one}.converter.schema.registry.url": registry.url for one in parts})
    copies.sql("TRUNCATE t", "INSERT INTO t VALUES (1, 1)")
    copies.assert_equal("t")
    events = copies.events()
    assert {"id": 8, "n": 80} in [value["before"] for _, _, value in events if value]
    assert len({record.value[:5] for record, _, value in events if value}) == 1

    copies.sql("ALTER TABLE t ALTER id TYPE bigint, ALTER n TYPE text")
    copies.assert_equal("t")


def avro(registry):
    parts = ("key", "value")
    return {f"{part}.converter": "Avro" for part in parts} | {f"{part}.converter.schema.registry.url": registry.url for part in parts}


def counted_tables(copies):
    """The tables in each END record of an Avro connector."""
    topic, converter = f"{copies.shop.name}.transaction", converter_for("value", copies.config, {})
    values = [converter.read(topic, record.value, ())[0] for record in copies.records(topic)]
    return [[count["data_collection"].partition(".")[2] for count in value["data_collections"] or ()] for value in values]


@only_postgres
@pytest.mark.always
def test_migrations_waive_only_the_default_compatibility_level(copies, registry):
    def config(table):
        return f"/config/{copies.topic(table)}-value"

    def add_field(table):
        return f"ALTER TABLE {table} ADD vip boolean DEFAULT false NOT NULL; ALTER TABLE {table} ALTER vip DROP DEFAULT"

    copies.create("strict", "renamed")
    copies.start(avro(registry))
    with RegistryClient(registry.url) as client:
        client.ask("PUT", config("strict"), {"compatibility": "BACKWARD"})
        with copies.stopped():
            copies.sql(add_field("t"), add_field("strict"), "ALTER TABLE renamed RENAME n TO m")
            copies.sql("UPDATE strict SET n = 0; DELETE FROM strict WHERE id = 1; UPDATE t SET n = 0; UPDATE renamed SET m = 0")
        states = copies.assert_equal("t", "renamed")

        assert "its own compatibility level BACKWARD" in states["strict"]["problem"]
        assert len(copies.events("strict")) == 8
        assert [sorted(tables) for tables in counted_tables(copies) if tables] == [["renamed", "t"]]
        assert client.ask("GET", config("strict")) == {"compatibilityLevel": "BACKWARD"}
        assert client.ask("GET", config("t")).status == 404

        client.ask("DELETE", config("strict"))
        client.ask("PUT", "/config", {"compatibility": "BACKWARD"})
        try:
            copies.request("repair", "strict")
            assert "registry's compatibility level is set to BACKWARD" in copies.compare("t")["strict"]["problem"]
        finally:
            client.ask("DELETE", "/config")
    copies.request("repair", "strict")
    copies.assert_equal("strict")


@only_postgres
@pytest.mark.always
def test_unconvertible_value_suspends_only_its_table(copies):
    for table in ("in_snapshot", "in_stream"):
        copies.sql(f"CREATE TABLE {table} (id int PRIMARY KEY, n numeric(5, 0))", f"INSERT INTO {table} VALUES (1, 1), (2, 2)")
    copies.sql("INSERT INTO in_snapshot VALUES (3, 'NaN')")
    copies.start()
    copies.sql("INSERT INTO in_stream VALUES (3, 'NaN')", "DELETE FROM in_stream WHERE id = 1", "UPDATE t SET n = 0")

    states = copies.assert_equal("t")
    assert ["cannot hold NaN" in states[table]["problem"] for table in ("in_snapshot", "in_stream")] == [True, True]
    with Admin(copies.bootstrap) as admin:
        wait_until(lambda: admin.committed_offsets([f"{copies.topic('in_stream')}.source-status"]).single())

    copies.sql("UPDATE in_snapshot SET n = 3 WHERE id = 3", "UPDATE in_stream SET n = 3 WHERE id = 3")
    copies.request("repair", "in_snapshot", "in_stream")
    copies.assert_equal("in_stream", "in_snapshot")


@only_postgres
def test_task_without_repair_explains_why_it_stops(copies, worker):
    copies.sql("ALTER TABLE t ALTER n TYPE numeric(5, 0)")
    copies.start({"topic.repair": "false"})
    copies.sql("INSERT INTO t VALUES (9, 'NaN')")
    task = wait_until(lambda: worker(f"GET {copies.path}/status")[1]["tasks"][0], accept=lambda task: task["state"] == "FAILED")
    assert capture.STOP_REASON in task["trace"]


@only_postgres
def test_unwrapped_and_routed_topic_is_repaired(copies):
    del copies.config["key.converter"], copies.config["value.converter"]
    copies.start({
        "transforms": "unwrap,key,route", "transforms.unwrap.type": "ExtractNewRecordState", "transforms.key.type": "ExtractField$Key",
        "transforms.key.field": "id", "transforms.key.predicate": "t", "predicates": "t", "predicates.t.type": "TopicNameMatches",
        "predicates.t.pattern": r".*\.t", "transforms.route.type": "RegexRouter", "transforms.route.regex": r".*\.t",
        "transforms.route.replacement": "unwrapped",
    })  # fmt: skip
    copies.sql("TRUNCATE t", "INSERT INTO t VALUES (1, 1)")
    copies.assert_equal("t")


@only_postgres
@pytest.mark.always
def test_nothing_is_deleted_when_a_table_or_its_topic_is_in_doubt(copies, monkeypatch):
    name, doubtful = copies.shop.name, ("dropped", "denied", "hidden", "keyless", "shard1", "twice", "replaced")
    copies.create(*doubtful, "shard2")
    copies.sql(
        f"CREATE ROLE {name} LOGIN REPLICATION", f"GRANT USAGE ON SCHEMA {name} TO {name}", f"CREATE PUBLICATION {name} FOR ALL TABLES",
        "CREATE TABLE twin (LIKE t INCLUDING ALL)", "INSERT INTO twin TABLE t", f"GRANT SELECT ON ALL TABLES IN SCHEMA {name} TO {name}",
    )  # fmt: skip
    copies.start({
        "database.user": name, "publication.name": name, "transforms": "route", "transforms.route.type": "RegexRouter",
        "transforms.route.regex": r".*shard\d", "transforms.route.replacement": "shards", "table.exclude.list": ".*twin",
    })  # fmt: skip
    other = copies.config | {"slot.name": "other", "table.include.list": f"{name}.twice", "topic.repair": "false"}
    copies.worker("PUT /connectors/other/config", other)
    wait_until(lambda: copies.worker("GET /connectors/other/topics")[1]["other"]["topics"])
    with Producer(copies.bootstrap) as producer:
        producer.send(copies.topic(), b"not an event", key=b"text")
        producer.send(copies.topic(), copies.records(copies.topic("denied"))[0].value, key=b"another table")

    swap = after(monkeypatch, "_prepare", lambda: copies.sql("DROP TABLE replaced; ALTER TABLE twin RENAME TO replaced"))
    copies.request("repair", "replaced")
    copies.compare("replaced")
    copies.sql(
        "DROP TABLE dropped", f"REVOKE SELECT ON denied FROM {name}", "ALTER TABLE hidden ENABLE ROW LEVEL SECURITY",
        "ALTER TABLE keyless DROP CONSTRAINT keyless_pkey", "TRUNCATE t, denied, hidden, keyless, shard1, twice",
    )  # fmt: skip
    states = copies.compare("t")

    assert swap == []
    assert [one for one in doubtful if any(value is None for _, _, value in copies.events(one))] == []
    assert [states[one]["state"] for one in doubtful] == ["missing", *["blocked"] * 5, "ok"]
    assert (states["t"]["deletes"], [one["key"] for one in states["t"]["comparison"]["keys"]]) == (8, ["text", "another table"])
    causes = ("permission denied", "row-level security", "no primary key", "has the same topic", "another connector", "2 keys of other")
    eventually(lambda: [one for one in causes if one not in copies.trace()], [])


@only_mariadb
@pytest.mark.always
def test_tables_and_columns_that_the_catalog_hides_block_a_repair(copies):
    user = f"{copies.shop.name}@'127.0.0.1'"
    copies.create("hidden")
    copies.sql(f"CREATE USER {user}", f"GRANT REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO {user}")
    copies.sql(f"GRANT SELECT (id, n) ON t TO {user}", f"GRANT SELECT ON hidden TO {user}")
    copies.start({"database.user": copies.shop.name})
    with copies.stopped():
        copies.sql(f"REVOKE SELECT ON hidden FROM {user}", "TRUNCATE hidden", "ALTER TABLE t ADD c int DEFAULT 4")

    eventually(lambda: copies.trace().count("needs SELECT on the whole table"), 2)
    assert [len(copies.events(one)) for one in ("t", "hidden")] == [8, 8]


@only_postgres
def test_partitions_labels_and_large_values_in_a_filtered_publication(copies):
    copies.sql(
        TABLE.format("parted") + " PARTITION BY LIST (id)", "CREATE TABLE p1 PARTITION OF parted FOR VALUES IN (1)",
        "INSERT INTO parted VALUES (1, 1)", "CREATE TYPE mood AS ENUM ('sad')", "CREATE TABLE moods (id int, m mood PRIMARY KEY)",
        "INSERT INTO moods VALUES (1, 'sad')", "ALTER TABLE t ADD big text, ALTER big SET STORAGE EXTERNAL",
        "UPDATE t SET big = repeat('x', 3000)",
    )  # fmt: skip
    name = copies.shop.name
    copies.start({"publication.name": name, "publication.autocreate.mode": "filtered", "table.include.list": rf"{name}\.[a-z]+"})
    copies.sql("CREATE TABLE p2 PARTITION OF parted FOR VALUES IN (2)", "INSERT INTO parted VALUES (2, 2)", "UPDATE moods SET id = 2")
    assert copies.compare("parted")["parted"]["reason"] is None

    copies.sql("DROP TABLE p1", "ALTER TYPE mood RENAME VALUE 'sad' TO 'glad'", "UPDATE t SET n = 0; DELETE FROM t WHERE id = 1")
    copies.create("added")
    copies.compare("moods")
    copies.sql("UPDATE moods SET id = 3")
    copies.assert_equal("t", "parted", "moods", "added")
    assert {value["after"]["big"] for _, _, value in copies.events() if value and value["after"]} == {"x" * 3_000, None}


@both
def test_command_lists_and_repairs_differences_of_a_connector_without_the_setting(copies, worker, capsys, monkeypatch):
    def run(*arguments):
        code = main(["connect", "compare", copies.shop.name, *arguments, "--url", worker.url, "-o", "json"])
        printed = capsys.readouterr()
        return code, [(one["key"], one["difference"]) for one in map(json.loads, printed.out.splitlines())], printed.err

    copies.start({"topic.repair": "false"})
    copies.sql("TRUNCATE t", "INSERT INTO t VALUES (1, 1), (2, 2), (3, 3), (4, 4), (5, 5), (6, 6), (7, 7)")
    copies.compare()
    first = {key["id"]: record for record, key, _ in reversed(copies.events())}
    with Producer(copies.bootstrap) as producer:
        producer.send(copies.topic(), None, key=first[1].key)
        producer.send(copies.topic(), first[2].value, key=first[2].key)
    after(monkeypatch, "_read", lambda: copies.sql("UPDATE t SET n = 0 WHERE id IN (3, 7)", "DELETE FROM t WHERE id IN (4, 6)"))

    differences = [('{"id":1}', "missing"), ('{"id":2}', "different"), ('{"id":8}', "extra")]
    code, keys, notes = run("--repair", "--dry-run")
    assert (code, keys, "4 keys changed meanwhile" in notes) == (1, differences, True)
    assert run("--repair", "--yes")[:2] == (0, differences)
    assert copies.rows() == sorted(copies.sql("SELECT * FROM t"))
    assert "does not capture orders" in run("orders")[2]


@only_postgres
def test_turning_the_setting_on_compacts_and_repairs_an_existing_topic(copies):
    assert copies.worker(f"PUT {copies.path}/config", copies.config | {"skipped.operations": "d"})[0] == 400
    copies.start({"topic.repair": "false"})
    copies.sql("TRUNCATE t")
    assert copies.compare()["t"]["comparison"]["extra"] == 8
    with copies.stopped():
        copies.worker(f"PUT {copies.path}/config", copies.config | {"topic.repair": "true", "tasks.isolation": "process"})
    copies.assert_equal("t")
    with Admin(copies.bootstrap) as admin:
        assert admin.topic_settings([copies.topic()]).single()["cleanup.policy"].value == "compact"


@only_postgres
def test_repair_waits_for_a_streamed_transaction_that_is_not_visible(copies, server, monkeypatch):
    def use_standby(name):
        copies.sql(f"ALTER SYSTEM SET synchronous_standby_names = '{name}'", "SELECT pg_reload_conf()")

    def update_until_blocked():
        with psycopg.connect(host="127.0.0.1", port=server.port, user=server.user, dbname="postgres", autocommit=True) as other:
            while not windows:
                other.execute(f"UPDATE {copies.shop.name}.t SET n = n + 1 WHERE id = 1")

    windows, read = [], PostgresCapture.read_window
    copies.start()
    monkeypatch.setattr(capture, "VISIBILITY_WAIT_S", 0)
    monkeypatch.setattr(PostgresCapture, "read_window", lambda *arguments: windows.append(read(*arguments)) or windows[-1])
    with ThreadPoolExecutor(1) as pool:
        try:
            use_standby("absent")
            pool.submit(update_until_blocked)
            wait_until(lambda: copies.sql("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'SyncRep'"))
            copies.request("repair", "t")
            assert wait_until(lambda: windows)[0] is None
        finally:
            windows.append(None)
            use_standby("")
    copies.assert_equal("t")


@only_postgres
def test_repair_stays_within_the_acls_of_the_owner(copies, tmp_path):
    def allow(*operations):
        cluster.set_acls("shop", acl("shop", "ALL", "shop*", ResourceKind.GROUP), *(acl("shop", one, "shop*") for one in operations))

    def repaired():
        copies.request("repair", "t")
        return copies.compare()["t"]

    with secured_cluster(tmp_path) as cluster, acl_worker(cluster) as worker:
        cluster.add_team("shop")
        cluster.add_team("bank")
        cluster.admin.create_topics({copies.topic(): NewTopic(1, 1)}).all()
        allow("WRITE", "CREATE", "READ")
        copies.worker = partial(worker, auth=login("shop"))
        # The creation needs Read, which the owner then loses.
        stopped = {"name": copies.shop.name, "config": copies.config, "initial_state": "STOPPED"}
        wait_until(lambda: copies.worker("POST /connectors", stopped)[0] < 300)
        allow("WRITE", "CREATE")
        validation = "PUT /connector-plugins/postgres-changes/config/validate?permissions=true"
        wait_until(lambda: "may not read" in str(copies.worker(validation, copies.config | {"name": f"{copies.shop.name}-2"})))
        copies.worker(f"PUT {copies.path}/resume")
        copies.compare()
        copies.sql("TRUNCATE t")
        assert "owner may not read the topic" in repaired()["problem"]
        assert worker(f"GET {copies.path}/tables", auth=login("bank"))[0] == 404
        with Admin(settings=cluster.client("shop")) as reader:
            wait_until(lambda: reader.committed_offsets([f"{copies.topic()}.source-status"]).single())

        cluster.admin.acls.create([acl("shop", "READ", "shop*")])
        assert "needs cleanup.policy=compact" in wait_until(repaired, accept=lambda one: one["comparison"]["extra"] == 8)["problem"]
        cluster.admin.acls.create([acl("shop", "ALTER_CONFIGS", "shop*")])
        assert wait_until(repaired, accept=lambda one: one["state"] == "ok")["comparison"]["extra"] == 0


@only_postgres
def test_console_recommends_the_setting_and_repairs_a_table(copies, worker, tmp_path):
    name = copies.shop.name
    copies.start({"topic.repair": "false"})
    copies.sql("TRUNCATE t")
    with console(tmp_path, "-b", copies.bootstrap, "--connect", worker.url) as url:
        session = Session(f"{url}/c/local/")
        with closing(session.client) as client:
            assert re.search(
                r'set.topic.repair"((?!</select>).)*"true" selected', client.get("connect/edit?plugin=postgres-changes").text, re.S
            )
            assert "tab=tables" in client.get(f"connector?name={name}").text
            for verb, shown in (("compare", "8 extra"), ("repair", "8 deletes")):
                assert session.post(f"connector/tables?name={name}&verb={verb}", {"table": f"{name}.t"}).is_success
                wait_until(lambda: client.get(f"connector?name={name}&tab=tables").text, accept=lambda page: shown in page)  # noqa: B023


@only_postgres
def test_upgrade_repairs_nothing_but_another_key_format_does(copies, registry, monkeypatch):
    def first_version(*arguments):
        fact = record_format(*arguments).fact
        return RecordFormat(fact, fact)

    with monkeypatch.context() as earlier_release:
        earlier_release.setattr(repairs, "record_format", first_version)
        copies.start({"key.converter": "AvroConverter", "key.converter.schema.registry.url": registry.url})
    count = len(copies.records(copies.topic()))
    with copies.stopped():
        pass
    copies.assert_equal("t")
    assert len(copies.records(copies.topic())) == count

    with copies.stopped():
        copies.config["key.converter.key.schema.id.serializer"] = "io.confluent.kafka.serializers.schema.id.HeaderSchemaIdSerializer"
        assert copies.worker(f"PUT {copies.path}/config", copies.config)[0] == 200
    copies.compare("t")
    latest = {(record.partition, record.key): record.value for record in copies.records(copies.topic())}
    # A key without the five bytes of its schema id is one byte long.
    assert [len(key) for (_, key), value in latest.items() if value is not None] == [1] * 8
