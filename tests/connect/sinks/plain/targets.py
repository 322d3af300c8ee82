"""Each built-in sink with only its required settings, and its real target.

A record's value is `{"id": NUMBER}`. A target reads its numbers back with the server's own client. Its neighbour adds negative ones.
"""

import json
import shutil
import sqlite3
import tempfile
import threading
from contextlib import ExitStack, closing, suppress
from functools import cached_property

import httpx
import psycopg
import pyarrow
import pymysql
from pyiceberg.catalog.sql import SqlCatalog
from pyiceberg.exceptions import CommitFailedException, NoSuchTableError
from redis import Redis, RedisCluster

from tests.connect import clickhouse_engine
from tests.connect.scripted_http import Answer, ScriptedServer
from tests.sql.runtime.followed.comparison import Command
from tests.support import database_server, managed_mysql, redis_server, search_node
from tests.support.database_server import DatabaseServer
from tests.support.odradek_node import free_port
from tests.support.polling import wait_until

POSITIONS = "odradek_sink_positions"


class Servers(ExitStack):
    """Each starts on first use."""

    def __init__(self, directory):
        super().__init__()
        self.directory = directory

    @cached_property
    def postgresql(self):
        return self.enter_context(DatabaseServer("postgresql"))

    @cached_property
    def latest_postgresql(self):
        return self.enter_context(DatabaseServer("postgresql", is_latest=True))

    @cached_property
    def mariadb(self):
        return self.enter_context(DatabaseServer("mariadb"))

    @cached_property
    def mysql(self):
        return self.enter_context(managed_mysql.ManagedMySql())

    @cached_property
    def redis(self):
        return self.enter_context(redis_server.RedisServer("--appendonly", "no"))

    @cached_property
    def redis_cluster(self):
        """Two nodes, each with half of the slots."""
        bus_ports = free_port(), free_port()
        options = "--appendonly", "no", "--cluster-enabled", "yes", "--cluster-port"
        nodes = [self.enter_context(redis_server.RedisServer(*options, str(port))) for port in bus_ports]
        clients = [self.enter_context(Redis.from_url(node.url, decode_responses=True)) for node in nodes]
        clients[0].execute_command("CLUSTER", "ADDSLOTSRANGE", 0, 8191)
        clients[1].execute_command("CLUSTER", "ADDSLOTSRANGE", 8192, 16383)
        clients[0].execute_command("CLUSTER", "MEET", "127.0.0.1", nodes[1].port, bus_ports[1])
        wait_until(lambda: all("cluster_state:ok" in str(client.execute_command("CLUSTER", "INFO")) for client in clients))
        return nodes[0]

    @cached_property
    def clickhouse(self):
        return self._client(self.enter_context(clickhouse_engine.clickhouse()))

    @cached_property
    def search(self):
        (self.directory / "search").mkdir()
        return self._client(self.enter_context(search_node.SearchNode(self.directory / "search")).url)

    def _client(self, url):
        return self.enter_context(httpx.Client(base_url=url, timeout=120, verify=False))


class Target:
    """`name` is that of the topic, and of the table, key, file or index."""

    # Whether a record's key is the row's, so that a tombstone deletes it.
    is_keyed = False
    # The topic needs a multiple of this many records in each partition before all are written.
    batch_size = 1

    def __init__(self, servers, name):
        self.servers, self.name = servers, name

    @staticmethod
    def missing_reason():
        return None

    def create_sink(self, kafka, worker, settings, resources):
        """Return the connector's name. `worker` is an HTTP client, and `resources` ends with the round."""
        response = worker.put(f"/connectors/{self.name}/config", json={"topics": self.name, **self.config, **settings})
        assert response.is_success, response.text
        return self.name


class Table(Target):
    connector, settings, key = "jdbc-sink", {}, ""

    def __init__(self, servers, name):
        super().__init__(servers, name)
        self.config = {"connector.class": self.connector, "connection.url": self._create_database(), **self.settings}
        self.sql(f"CREATE TABLE {name} (id int {self.key})")

    def sql(self, *statements):
        with closing(self.connect()) as connection:
            cursor = connection.cursor()
            for statement in statements:
                cursor.execute(statement)
            return cursor.fetchall() if cursor.description else None

    def numbers(self):
        return [number for (number,) in self.sql(f"SELECT id FROM {self.name}")]

    def add(self, number):
        self.sql(f"INSERT INTO {self.name} (id) VALUES ({number})")

    def back_up(self):
        self.sql(*(f"CREATE TABLE saved_{table} AS SELECT * FROM {table}" for table in (self.name, POSITIONS)))

    def restore(self):
        copies = ((f"DELETE FROM {table}", f"INSERT INTO {table} SELECT * FROM saved_{table}") for table in (self.name, POSITIONS))
        self.sql("BEGIN", *(statement for copy in copies for statement in copy), "COMMIT")

    def lose_positions(self):
        self.sql(f"DELETE FROM {POSITIONS}")


class Postgres(Table):
    server_name = "postgresql"

    @staticmethod
    def missing_reason():
        return database_server.missing_reason("postgresql")

    def _create_database(self):
        self.server = getattr(self.servers, self.server_name)
        with self.connect("postgres") as connection:
            connection.execute(f"CREATE DATABASE {self.name}")
        return f"jdbc:postgresql://127.0.0.1:{self.server.port}/{self.name}?user={self.server.user}"

    def connect(self, database=None):
        return psycopg.connect(
            host="127.0.0.1", port=self.server.port, user=self.server.user, dbname=database or self.name, autocommit=True
        )


class LatestPostgres(Postgres):
    server_name = "latest_postgresql"

    @staticmethod
    def missing_reason():
        return database_server.missing_reason("postgresql", is_latest=True)


class DebeziumPostgres(Postgres):
    connector = "debezium-jdbc-sink"


class KeyedPostgres(Postgres):
    is_keyed, key = True, "PRIMARY KEY"
    settings = {"insert.mode": "upsert", "pk.mode": "record_key", "pk.fields": "id"}  # noqa: RUF012


class KeyedDebeziumPostgres(KeyedPostgres):
    connector = "debezium-jdbc-sink"
    settings = {"insert.mode": "upsert", "primary.key.mode": "record_key", "primary.key.fields": "id"}  # noqa: RUF012


class MariaDb(Table):
    server_name = "mariadb"

    @staticmethod
    def missing_reason():
        return database_server.missing_reason("mariadb")

    def _create_database(self):
        self.server = getattr(self.servers, self.server_name)
        with closing(self.connect("mysql")) as connection:
            connection.cursor().execute(f"CREATE DATABASE {self.name}")
        return f"jdbc:{self.server_name}://127.0.0.1:{self.server.port}/{self.name}?user={self.server.user}"

    def connect(self, database=None):
        address = {"host": "127.0.0.1", "port": self.server.port, "ssl_disabled": True}
        return pymysql.connect(**address, user=self.server.user, database=database or self.name, autocommit=True)


class MySql(MariaDb):
    server_name = "mysql"

    @staticmethod
    def missing_reason():
        return managed_mysql.missing_reason()


class Sqlite(Table):
    def _create_database(self):
        return f"jdbc:sqlite:{self.servers.directory / self.name}.db"

    def connect(self):
        return sqlite3.connect(f"{self.servers.directory / self.name}.db", timeout=60, isolation_level=None)


class RedisStream(Target):
    missing_reason = staticmethod(redis_server.missing_reason)

    def __init__(self, servers, name):
        super().__init__(servers, name)
        self.config = {"connector.class": "redis-sink", "redis.uri": servers.redis.url}
        self.client = servers.enter_context(Redis.from_url(servers.redis.url))

    def numbers(self):
        return [int(fields[b"id"]) for _, fields in self.client.xrange(self.name)]

    def add(self, number):
        self.client.xadd(self.name, {"id": number})

    def _position_keys(self):
        return self.client.keys(f"odradek:connect:{self.name}:*")

    def back_up(self):
        self._saved = {key: self.client.dump(key) for key in (self.name, *self._position_keys())}

    def restore(self):
        with self.client.pipeline() as transaction:
            for key, dump in self._saved.items():
                transaction.restore(key, 0, dump, replace=True)
            transaction.execute()

    def lose_positions(self):
        self.client.delete(*self._position_keys())

    def empty(self):
        self.client.flushdb()


class RedisHashes(RedisStream):
    is_keyed = True

    def __init__(self, servers, name):
        super().__init__(servers, name)
        self.config["redis.command"] = "HSET"

    def numbers(self):
        values = (self.client.hget(key, "id") for key in self.client.keys(f"{self.name}:*"))
        return [int(value) for value in values if value is not None]

    def add(self, number):
        self.client.hset(f"{self.name}:{number}", "id", number)


class ClusterStream(RedisStream):
    def __init__(self, servers, name):
        Target.__init__(self, servers, name)
        self.config = {"connector.class": "redis-sink", "redis.uri": servers.redis_cluster.url, "redis.cluster": "true"}
        self.client = servers.enter_context(RedisCluster.from_url(servers.redis_cluster.url))


class ClusterHashes(RedisHashes, ClusterStream):
    def numbers(self):
        values = (self.client.hget(key, "id") for key in self.client.scan_iter(f"{self.name}:*", count=1_000))
        return [int(value) for value in values if value is not None]


class ClickHouse(Target):
    missing_reason = staticmethod(clickhouse_engine.missing_reason)

    def __init__(self, servers, name):
        super().__init__(servers, name)
        address = {"hostname": "127.0.0.1", "port": str(servers.clickhouse.base_url.port), "ssl": "false"}
        self.config = {"connector.class": "clickhouse-sink", **address}
        self.sql(f"CREATE TABLE {name} (id Int32) ENGINE = MergeTree ORDER BY id SETTINGS non_replicated_deduplication_window = 1000")

    def sql(self, statement):
        return self.servers.clickhouse.post("/", content=statement).raise_for_status().text

    def numbers(self):
        return list(map(int, self.sql(f"SELECT id FROM {self.name}").split()))

    def add(self, number):
        self.sql(f"INSERT INTO {self.name} VALUES ({number})")

    def lose_positions(self):
        self.sql(f"ALTER TABLE odradek_connect_state DELETE WHERE startsWith(key, '{self.name}-') SETTINGS mutations_sync = 1")


class File(Target):
    def __init__(self, servers, name):
        super().__init__(servers, name)
        self.path = servers.directory / f"{name}.txt"
        self.path.touch()
        self.config = {"connector.class": "file-sink", "file": str(self.path)}

    def numbers(self):
        return [json.loads(line)["id"] for line in self.path.read_text().split("\n")[:-1]]

    def add(self, number):
        with self.path.open("a") as file:
            file.write(f'{{"id": {number}}}\n')

    def back_up(self):
        self._saved = self.path.read_bytes()

    def restore(self):
        self.path.write_bytes(self._saved)

    def empty(self):
        self.path.write_bytes(b"")


class Bucket(Target):
    batch_size = 5

    def __init__(self, servers, name):
        super().__init__(servers, name)
        self.folder = servers.directory / name / "topics" / name
        bucket = {"store.url": f"file://{servers.directory}", "s3.bucket.name": name}
        self.config = {"connector.class": "s3-sink", **bucket, "flush.size": str(self.batch_size)}

    def numbers(self):
        return [json.loads(line)["id"] for path in self.folder.rglob("*.json") for line in path.read_text().splitlines()]

    def add(self, number):
        (self.folder / "partition=0").mkdir(parents=True, exist_ok=True)
        (self.folder / "other").write_text(f'{{"id": {number}}}\n')
        (self.folder / "other").rename(self.folder / f"partition=0/other{number}.json")

    def back_up(self):
        shutil.copytree(self.folder.parent, self.servers.directory / f"saved_{self.name}")

    def restore(self):
        self.empty()
        (self.servers.directory / f"saved_{self.name}").rename(self.folder.parent)

    def empty(self):
        self.folder.parent.rename(tempfile.mkdtemp(dir=self.servers.directory))


class TimedBucket(Bucket):
    """The wall clock decides the folder of a record, and the end of an object."""

    batch_size = 1

    def __init__(self, servers, name):
        super().__init__(servers, name)
        self.config |= {"flush.size": "1000", "rotate.schedule.interval.ms": "200", "partitioner.class": "TimeBasedPartitioner"}
        self.config |= {"path.format": "HH/mm/ss", "partition.duration.ms": "1000"}


class Index(Target):
    is_keyed = True
    missing_reason = staticmethod(search_node.missing_reason)

    def __init__(self, servers, name):
        super().__init__(servers, name)
        self.config = {"connector.class": "elasticsearch-sink", "connection.url": str(servers.search.base_url)}

    def numbers(self):
        self.servers.search.post(f"/{self.name}/_refresh")
        found = self.servers.search.get(f"/{self.name}/_search?size=10000").json()
        return [hit["_source"]["id"] for hit in found.get("hits", {}).get("hits", ())]

    def add(self, number):
        self.servers.search.put(f"/{self.name}/_doc/{number}", json={"id": number}).raise_for_status()

    def back_up(self):
        self._repository = f"/_snapshot/{self.name}"
        self.servers.search.put(self._repository, json={"type": "fs", "settings": {"location": self.name}}).raise_for_status()
        self.servers.search.put(f"{self._repository}/saved?wait_for_completion=true", json={"indices": self.name}).raise_for_status()

    def restore(self):
        self.servers.search.post(f"/{self.name}/_close").raise_for_status()
        self.servers.search.post(f"{self._repository}/saved/_restore?wait_for_completion=true").raise_for_status()

    def empty(self):
        self.servers.search.delete(f"/{self.name}")


class IndexOfEvents(Index):
    is_keyed = False

    def __init__(self, servers, name):
        super().__init__(servers, name)
        self.config["key.ignore"] = "true"


class Iceberg(Target):
    """Only CREATE SINK runs this connector, so a SQL server keeps a view of the topic."""

    is_keyed = True

    def __init__(self, servers, name):
        super().__init__(servers, name)
        self._directory = servers.directory / name
        self._directory.mkdir()
        self._catalog = SqlCatalog(
            "odradek", uri=f"sqlite:///{self._directory}/catalog.db?timeout=300", warehouse=f"file://{self._directory}"
        )

    def create_sink(self, kafka, worker, settings, resources):
        services = "-b", kafka.bootstrap, f"--registry={kafka.registry_url}", f"--connect={worker.base_url}"
        server = Command(str(self._directory), ["sql", "serve", *services, f"--service-id={self.name}"], ("port", "postgres-port"))
        server.start()
        resources.callback(server.stop)
        formats = "KEY_FORMAT = 'KAFKA', VALUE_FORMAT = 'JSON'"
        statements = (
            f"CREATE TABLE latest (k text PRIMARY KEY, id int) WITH (KAFKA_TOPIC = '{self.name}', {formats})",
            f"CREATE MATERIALIZED VIEW {self.name}_view AS SELECT k, id FROM latest",
            f"CREATE SINK {self.name} FROM {self.name}_view INTO 'iceberg://{self._directory}'",
        )

        def connect():
            with suppress(psycopg.OperationalError):
                return psycopg.connect(host="127.0.0.1", port=server.ports["postgres-port"], user="tester", autocommit=True)

        with wait_until(connect, "the SQL server", timeout_s=120) as connection:
            for statement in statements:
                connection.execute(statement)
        wait_until(self._table, "the Iceberg table", timeout_s=120)
        return next(name for name in worker.get("/connectors").json() if name.startswith(self.name))

    def _table(self):
        with suppress(NoSuchTableError):
            return self._catalog.load_table(("default", f"{self.name}_view"))

    def numbers(self):
        return self._table().scan().to_arrow()["id"].to_pylist()

    def add(self, number):
        def append():
            with suppress(CommitFailedException):
                table = self._table()
                table.append(pyarrow.Table.from_pylist([{"k": str(number), "id": number}], table.schema().as_arrow()))
                return True

        wait_until(append, "the neighbour's commit")


class Webhook(Target):
    """It applies the first request with each idempotency key."""

    connector, url_name, settings = "http-sink", "http.url", {}

    def __init__(self, servers, name):
        super().__init__(servers, name)
        self._numbers, self._keys, self._lock = [], set(), threading.Lock()
        self.request_count = 0
        self._server = servers.enter_context(ScriptedServer(self._answer))
        self.config = {"connector.class": self.connector, self.url_name: self._server.url, **self.settings}

    def _answer(self, request):
        self._server.asked.clear()
        if len(request.body) != int(request.headers["content-length"]):
            return Answer(400)
        key = request.headers.get("idempotency-key")
        with self._lock:
            self.request_count += 1
            if key is None or key not in self._keys:
                self._keys.add(key)
                self._numbers += [json.loads(part)["id"] for part in request.body.replace(b",", b"\n").splitlines()]
        return Answer()

    def numbers(self):
        return list(self._numbers)

    def add(self, number):
        self._numbers.append(number)


class BatchingWebhook(Webhook):
    settings = {"batching.enabled": "true", "batch.max.size": "7"}  # noqa: RUF012


class ConfluentWebhook(Webhook):
    connector, url_name = "confluent-http-sink", "http.api.url"


class BatchingConfluentWebhook(ConfluentWebhook):
    settings = {"batch.max.size": "7"}  # noqa: RUF012


TARGETS = {
    "postgres": Postgres, "postgres18": LatestPostgres, "mariadb": MariaDb, "mysql": MySql, "sqlite": Sqlite, "upsert": KeyedPostgres,
    "debezium": DebeziumPostgres, "debezium_upsert": KeyedDebeziumPostgres, "redis": RedisStream, "redis_hashes": RedisHashes,
    "redis_cluster": ClusterStream, "redis_cluster_hashes": ClusterHashes,
    "clickhouse": ClickHouse, "file": File, "s3": Bucket, "s3_timed": TimedBucket, "search": Index, "search_events": IndexOfEvents,
    "iceberg": Iceberg,
    "http": Webhook, "http_batches": BatchingWebhook, "confluent_http": ConfluentWebhook, "confluent_batches": BatchingConfluentWebhook,
}  # fmt: skip
