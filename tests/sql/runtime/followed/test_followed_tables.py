"""The copy of a captured table on a secured server, from its first background pass to its deletion."""

import json
import re
import shutil
from contextlib import ExitStack
from decimal import Decimal
from itertools import count
from types import SimpleNamespace

import psycopg
import pytest
from msgspec.structs import replace

from odradek.changes.catalog import CatalogColumn, CatalogProgress, SourcePhase, TableStatus
from odradek.changes.missing_values import MissingValue
from odradek.client import Admin
from odradek.client.blocking import Producer
from odradek.sql.engines.columnar import block_files
from odradek.sql.engines.columnar.column_copy import UnstorableValue
from odradek.sql.engines.columnar.table_writer import TableWriter
from odradek.sql.language.formats.registry import MemoryRegistry
from odradek.sql.runtime.followed import source_follower, stored_table, table_set
from odradek.sql.runtime.server import services
from odradek.sql.runtime.server.cluster import Cluster
from odradek.sql.runtime.server.settings import OWN_WRITES
from tests.access.cluster import acl, secured_cluster
from tests.access.sql_service import add_service_user, sql_service
from tests.sql.engines.columnar.avro_events import Events
from tests.sql.runtime.databases import scripted_connect
from tests.sql.runtime.databases.scripted_connect import FAR_FUTURE_MS
from tests.support.polling import eventually, wait_until

pytestmark = pytest.mark.timeout(600)

COLUMNS = {"email": "string", "id": "int", "amount": {"type": "bytes", "logicalType": "decimal", "precision": 64, "scale": 2}}
ROW_COUNT = 300
NUMBERS = count()


async def nothing(*_):
    return {}


class Platform:
    def __init__(self, cluster, folder, worker, producer, registry):
        self.cluster, self.folder, self.worker, self.producer, self.registry = cluster, folder, worker, producer, registry
        self.running = ExitStack()

    def start(self):
        settings = {"ksql.schema.registry.url": self.worker.url, "ksql.connect.url": self.worker.url}
        self.service = self.running.enter_context(sql_service(self.cluster, self.folder, settings))
        self.engine = self.service.server.engine
        self.sql = self.running.enter_context(self.service.postgres("admin"))

    def files_with(self, text):
        """A background pass may delete a file during the search."""
        try:
            return [path for path in self.folder.glob("state/*/*/table-*/*") if text.encode() in path.read_bytes()]
        except FileNotFoundError:
            return self.files_with(text)


@pytest.fixture(scope="module")
def platform(tmp_path_factory):
    folder, registry = tmp_path_factory.mktemp("copies"), MemoryRegistry(checks_compatibility=False)
    cleaning = {"log.initial.task.delay.ms": "0", "log.cleaner.backoff.ms": "100"}
    with pytest.MonkeyPatch.context() as patch, secured_cluster(folder, settings=cleaning) as cluster:
        add_service_user(cluster)
        client = cluster.client("admin")
        patch.setattr(scripted_connect, "blocking", SimpleNamespace(Producer=lambda _: Producer(settings=client)))
        patch.setattr(scripted_connect, "Admin", lambda _: Admin(settings=client))
        patch.setattr(services, "HttpRegistry", lambda *_: registry)
        patch.setattr(Cluster, "ask_registry", nothing)
        patch.setattr(stored_table, "CHECKPOINT_INTERVAL_MS", 0)
        patch.setattr(table_set, "LAG_MS_MAX", 0)
        patch.setattr(source_follower, "IDLE_POLL_S", 0.2)
        patch.setattr(source_follower, "RECENT_MS", 30_000)
        with scripted_connect.scripted_connect(cluster.bootstrap) as worker, Producer(settings=client) as producer:
            platform = Platform(cluster, folder / "sql", worker, producer, registry)
            with platform.running:
                platform.start()
                yield platform


class Shop:
    def __init__(self, platform):
        self.platform, self.name = platform, f"shop{next(NUMBERS)}"
        self.orders = f"{self.name}.orders"
        self.describe(COLUMNS)
        platform.worker.tables[self.name] = [self.table]
        platform.sql.execute(f"CREATE SOURCE {self.name} FROM 'postgresql://app@127.0.0.1/shop'")
        platform.worker.publish(self.name, CatalogProgress(SourcePhase.STREAMING, FAR_FUTURE_MS, "0/1", FAR_FUTURE_MS))
        self.write(range(ROW_COUNT))

    def describe(self, columns, *added):
        table = scripted_connect.table(self.name, "orders", columns)
        self.table = replace(table, columns=(*table.columns[:2], CatalogColumn("amount", "amount", "numeric(12,2)"), *added))
        self.events = Events(self.platform.registry, table.topic, columns)

    def email(self, key):
        return f"<{key}@{self.name}>"

    def write(self, keys, operation="c", **values):
        for key in keys:
            record = self.events.record({"id": key, "email": self.email(key), "amount": Decimal("1.50")} | values, operation)
            self.platform.producer.send(record.topic, record.value, key=record.key)
        self.platform.producer.flush()

    def rows(self, items, rest="", client=None):
        return (client or self.platform.sql).execute(f"SELECT {items} FROM {self.orders} {rest}", prepare=False).fetchall()

    def looked_up(self, read):
        """Repeat a read until it is answered without DuckDB, and return that result."""
        lookups = self.platform.engine.client_queries

        def attempt():
            before, result = lookups.at_hand_count, read()
            return lookups.at_hand_count > before and [result]

        return wait_until(attempt)[0]

    @property
    def build_count(self):
        followers = self.platform.engine.services.followers._followers
        return followers[self.name.upper()].tables[self.orders.upper()].stored.build_count

    def compact_until_gone(self, key):
        self.platform.cluster.admin.alter_topic_settings([self.table.topic], {"segment.ms": 1, "min.cleanable.dirty.ratio": 0}).all()

        def is_gone():
            self.write([0])
            segments = list(self.platform.folder.parent.rglob(f"{self.table.topic}-0/*.log"))
            try:
                return segments and not any(self.email(key).encode() in path.read_bytes() for path in segments)
            except FileNotFoundError:
                return False

        wait_until(is_gone)


@pytest.fixture
def shop(platform):
    return Shop(platform)


def test_copy_is_built_without_a_query_and_survives_a_restart_a_compaction_and_a_new_column(platform, shop):
    wait_until(lambda: platform.files_with(shop.email(ROW_COUNT - 1)))
    assert ("AMOUNT", "DECIMAL(12, 2)") in platform.sql.execute(f"DESCRIBE {shop.orders}").fetchall()
    platform.running.close()
    shop.write([7])
    shop.write([7], None)
    shop.compact_until_gone(7)
    platform.start()
    assert shop.rows("count(*), sum(amount)") == [(299, Decimal("448.50"))]

    shop.describe(COLUMNS | {"stars": "int"}, CatalogColumn("stars", "stars", "integer", missing_value=MissingValue('"int"', b"\x06").text))
    shop.write([1], stars=5)
    assert shop.rows("count(*)") == [(299,)]
    platform.worker.publish(shop.name, shop.table)
    assert shop.rows("stars, count(*)", "GROUP BY stars ORDER BY stars") == [(3, 298), (5, 1)]
    assert shop.looked_up(lambda: shop.rows("stars", "WHERE id = 2")) == [(3,)]
    assert shop.build_count == 0

    for path in platform.files_with(shop.email(2)):
        path.write_bytes(b"")
    assert shop.rows("stars", "WHERE id = 2") == [(3,)]
    assert shop.build_count == 1


def test_default_that_does_not_fit_its_type_stops_only_the_readers_of_its_column(platform, shop):
    platform.sql.execute(f"CREATE MATERIALIZED VIEW {shop.name}_count AS SELECT count(*) AS orders FROM {shop.orders}")
    milliseconds = {"type": "long", "logicalType": "timestamp-millis", "connect.name": "io.debezium.time.Timestamp"}
    beyond_microseconds = MissingValue(json.dumps(milliseconds), b"\x80" * 8 + b"\x01").text
    shop.describe(COLUMNS | {"until": milliseconds}, CatalogColumn("until", "until", "timestamp(3)", missing_value=beyond_microseconds))
    platform.worker.publish(shop.name, shop.table)
    wait_until(lambda: "UNTIL" in dict(platform.sql.execute(f"DESCRIBE {shop.orders}").fetchall()))
    shop.write([ROW_COUNT], until=0)

    eventually(lambda: shop.rows("count(*)"), [(ROW_COUNT + 1,)])
    eventually(lambda: platform.sql.execute(f"SELECT * FROM {shop.name}_count").fetchall(), [(ROW_COUNT + 1,)])
    with pytest.raises(psycopg.Error, match="TEXT COLUMNS"):
        shop.rows("until")
    platform.sql.execute(f"DROP MATERIALIZED VIEW {shop.name}_count")


def test_lookups_equal_ad_hoc_queries_and_follow_the_table(platform, shop):
    def over_http(condition):
        header, *rows = platform.service.run("admin", f"SELECT *, amount AS total FROM {shop.orders} WHERE {condition}")
        return header["header"]["schema"], [row["row"] for row in rows if "row" in row]

    assert shop.looked_up(lambda: over_http("id = 7")) == over_http("id + 0 = 7")
    assert shop.looked_up(lambda: shop.rows("*", "WHERE id = 7")) == [(shop.email(7), 7, Decimal("1.50"))]
    shop.write([7], None)
    eventually(lambda: shop.looked_up(lambda: shop.rows("*", "WHERE id = 7")), [])

    def error():
        try:
            shop.rows("*", "WHERE id = 8")
        except psycopg.Error as found:
            return str(found)

    shop.write([9], amount=Decimal("1e20"))
    assert "Values of the column AMOUNT do not" in wait_until(error)
    shop.write([9])
    shop.looked_up(error)
    platform.worker.publish(shop.name, replace(shop.table, status=TableStatus.BLOCKED, problem="it is blocked"))
    assert "it is blocked" in wait_until(error)


def test_lookup_catches_up_for_own_writes_and_after_a_repair(platform, shop, monkeypatch):
    monkeypatch.setattr(source_follower, "ACTIVE_POLL_S", 2)
    monkeypatch.setattr(platform.engine.client_queries.fresh, "_pass_barrier", nothing)
    with platform.service.postgres("admin") as writer:
        writer.execute(f"SET '{OWN_WRITES.name}' = 'true'")
        for email in "abcd":
            shop.looked_up(lambda: shop.rows("email", "WHERE id = 7"))
            shop.write([7], email=email)
            assert shop.rows("email", "WHERE id = 7", writer) == [(email,)]
    shop.write([7], email="repaired")
    platform.worker.publish(shop.name, replace(shop.table, ready_offsets=(ROW_COUNT + 5,)))
    # This must not clear the table for lookups in the earlier version.
    assert shop.rows("email", "LIMIT 0") == []
    assert shop.rows("email", "WHERE id = 7") == [("repaired",)]


def test_copy_serves_only_users_with_the_acl(platform, shop):
    cluster, service = platform.cluster, platform.service
    cluster.add_user("ada", acl("ada", "READ", shop.table.topic))
    service.wait_for_acls(cluster)
    with service.postgres("ada") as ada:
        assert shop.looked_up(lambda: shop.rows("id", "WHERE id = 7", ada)) == [(7,)]
        cluster.set_acls("ada", acl("ada", "WRITE", shop.table.topic))
        service.wait_for_acls(cluster)
        for rest in ("WHERE id = 7", ""):
            shop.looked_up(lambda: shop.rows("id", "WHERE id = 7"))
            with pytest.raises(psycopg.errors.InsufficientPrivilege):
                shop.rows("id", rest, ada)
            assert service.send("ada", f"SELECT id FROM {shop.orders} {rest}").status_code == 403


def test_erased_row_and_dropped_source_leave_no_file(platform, shop):
    wait_until(lambda: platform.files_with(shop.email(42)))
    shop.write([42], None)
    shop.compact_until_gone(42)
    platform.running.close()
    shutil.rmtree(platform.folder / "state")
    platform.start()
    wait_until(lambda: platform.files_with(shop.email(43)))
    assert (shop.rows("count(*)"), platform.files_with(shop.email(42))) == ([(299,)], [])
    platform.sql.execute(f"DROP SOURCE {shop.name}")
    eventually(lambda: platform.files_with(shop.name), [])


def test_copy_leaves_the_last_disk_space_and_continues_when_there_is_more(shop, monkeypatch, caplog):
    assert shop.rows("count(*)") == [(300,)]
    with monkeypatch.context() as patch:
        patch.setattr(stored_table, "FILE_BYTES_MIN", 0)
        patch.setattr(block_files, "RESERVED_BYTES", 1 << 62)
        patch.setattr(block_files, "RESERVED_FRACTION", 1)
        shop.write([1_000])
        wait_until(lambda: "the copy of a table cannot advance" in caplog.text)
        with pytest.raises(psycopg.Error, match="its disk has only"):
            shop.rows("count(*)")
    assert (shop.rows("count(*)"), shop.build_count) == ([(301,)], 1)


def test_unstorable_value_fails_a_read_of_the_other_columns_until_mixed_commits_are_allowed(platform, shop, monkeypatch):
    def commit_without_emails(writer):
        if "EMAIL" in map(str.upper, writer._layout.storages):
            raise UnstorableValue("A value does not fit its type.")
        return commit(writer)

    commit = TableWriter.commit
    assert shop.rows("count(*)") == [(ROW_COUNT,)]
    monkeypatch.setattr(TableWriter, "commit", commit_without_emails)
    shop.write([ROW_COUNT])

    def outcome(client):
        try:
            return shop.rows("max(id)", client=client)
        except psycopg.Error as error:
            return str(error)

    with platform.service.postgres("admin") as client:
        client.execute("SET 'ksql.dialect' = 'standard'")
        error = wait_until(lambda: outcome(client), accept=lambda found: found != [(ROW_COUNT - 1,)])
        assert "its copy cannot store" in error
        client.execute(re.search(r"SET '\S+mixed\S+' = 'true';", error)[0])
        assert outcome(client) == [(ROW_COUNT,)]
