"""Record the processing state that a release stores (format 3), for `test_processing_releases.py`.

    python -m tests.system.interop.processing_release CHECKOUT COMMIT

The release leaves a share group with unfinished records, a Streams application on each state backend with unread repartition records,
running SQL queries, and the offsets of a PostgreSQL CDC connector.
Since format 10, it also leaves the input positions of the applications and queries, and a summary of the SQL commands.
"""

import json
import sys
import tempfile
from collections import Counter
from contextlib import contextmanager
from pathlib import Path

import httpx
import psycopg
from confluent_kafka import Producer

import odradek.sql
from odradek.client import AcknowledgeType
from odradek.client.blocking import ShareConsumer
from tests.support.database_server import DatabaseServer
from tests.support.odradek_node import free_port
from tests.support.polling import eventually
from tests.support.shell_line import output_of
from tests.system.interop.platform_release import Platform, is_serving

PROCESSING_RELEASES = Path(__file__).parent / "releases" / "processing"
APPLICATION = Path(__file__).with_name("released_application.py")
BACKENDS = ("sqlite", "rocksdb")
WAIT_S = 120
# Nothing may expire, however old the archive is.
SETTINGS = {
    "log.retention.ms": "-1",
    "log.initial.task.delay.ms": str(2**30),
    "offsets.retention.minutes": str(2**30),
    "offsets.topic.num.partitions": "2",
    "transaction.state.log.num.partitions": "2",
    "share.coordinator.state.topic.num.partitions": "2",
    "group.initial.rebalance.delay.ms": "0",
}
SHOPS = ("berlin", "paris", "łódź")
FIRST_SALE_MS = 1_767_225_600_000
STORED_SALES = 20
STORED_JOBS = 8
# The share group accepts the other jobs.
OUTCOMES = {2: AcknowledgeType.RELEASE, 3: AcknowledgeType.REJECT, 5: AcknowledgeType.RELEASE}
STATEMENTS = (
    "SET 'auto.offset.reset' = 'earliest'",
    "SET 'processing.guarantee' = 'exactly_once_v2'",
    "SET 'session.timeout.ms' = '6000'",
    "CREATE STREAM sales (id INT, shop STRING, cents INT) WITH (KAFKA_TOPIC = 'sales', VALUE_FORMAT = 'JSON')",
    "CREATE STREAM priced WITH (VALUE_FORMAT = 'AVRO') AS SELECT id, shop, CAST(cents AS DECIMAL(10, 2)) AS price FROM sales",
    "CREATE TABLE totals AS SELECT shop, SUM(price) AS total, COLLECT_LIST(id) AS ids FROM priced GROUP BY shop",
    "CREATE TABLE counts AS SELECT shop, COUNT(*) AS n FROM sales WINDOW TUMBLING (SIZE 1 MINUTE, GRACE PERIOD 1 HOUR) GROUP BY shop",
)
SUMMARY_TOPIC = "_confluent-ksql-default__command_summary"
# A server writes a summary once 50 commands are obsolete.
DROPPED_STREAM_COUNT = 35
# The connector's stored position is in the first of these WAL segments, well past the end of a new server's WAL.
STORED_WAL, LATER_WAL = "0/4000000", "0/5000000"


def sale(number):
    return {"id": number, "shop": SHOPS[number % len(SHOPS)], "cents": 100 + number}


def sale_ms(number):
    return FIRST_SALE_MS + number * 2_500


def expected_totals(count):
    ids_by_shop = {shop: [number for number in range(count) if sale(number)["shop"] == shop] for shop in SHOPS}
    return {shop: {"ids": ids, "cents": sum(sale(number)["cents"] for number in ids)} for shop, ids in ids_by_shop.items()}


def expected_counts(count):
    windows = Counter(f"{sale(number)['shop']}@{sale_ms(number) // 60_000 * 60_000}" for number in range(count))
    return {window: {"count": sales} for window, sales in windows.items()}


class Processing(Platform):
    """One node with the servers that a step needs."""

    settings = SETTINGS

    @contextmanager
    def up(self, *servers):
        self.sql_port = free_port()
        ports = {"registry": self.registry_port, "connect": self.connect_port, "sql": self.sql_port}
        paths = {"registry": "subjects", "connect": "connectors", "sql": "info"}
        options = [f"--set {name}={value}" for name, value in self.settings.items()] + [f"--{name}-port {ports[name]}" for name in servers]
        with self.started(f"up --data data --port {self.port} {' '.join(options)}") as process:
            self.wait_for_ready_line(process)
            eventually(lambda: all(is_serving(f"http://127.0.0.1:{ports[name]}/{paths[name]}") for name in servers), True, WAIT_S)
            yield

    def add_sales(self, numbers):
        producer = Producer({"bootstrap.servers": self.bootstrap, "enable.idempotence": True})
        for number in numbers:
            producer.produce("sales", json.dumps(sale(number)), key=str(number), timestamp=sale_ms(number))
        assert producer.flush(WAIT_S) == 0

    def application(self, backend, *last_id):
        return self.started_python(APPLICATION, self.bootstrap, backend, *last_id)

    def table(self, topic):
        lines = output_of("consume", topic, "-e", "-f", r"%k=%s\n", "-b", self.bootstrap).splitlines()
        return {key: json.loads(value) for key, _, value in (line.partition("=") for line in lines)}

    def check_application(self, backend, count):
        """Wait until the application's results are those of the first `count` sales."""
        eventually(lambda: self.table(f"{backend}-totals"), expected_totals(count), WAIT_S)
        eventually(lambda: self.table(f"{backend}-counts"), expected_counts(count), WAIT_S)

    def sql(self):
        return odradek.sql.connect(f"http://127.0.0.1:{self.sql_port}", dialect="ksqldb")

    def check_queries(self, count):
        """Wait until the SQL tables are those of the first `count` sales."""
        with self.sql() as sql:

            def totals():
                return {shop: {"ids": ids, "cents": total} for shop, total, ids in sql.execute("SELECT * FROM totals")}

            def counts():
                return {f"{shop}@{start}": {"count": n} for shop, start, n in sql.execute("SELECT shop, WINDOWSTART, n FROM counts")}

            eventually(totals, expected_totals(count), WAIT_S)
            eventually(counts, expected_counts(count), WAIT_S)

    def share_consumer(self):
        return ShareConsumer(self.bootstrap, {"group.id": "workers", "share.acknowledgement.mode": "explicit"})

    def put_connector(self, action, config=None):
        httpx.put(f"{self.connect}/connectors/cdc/{action}", json=config, timeout=WAIT_S).raise_for_status()

    def changes(self):
        """The raw key, the operation and the new row of each change record."""
        lines = output_of("consume", "shop.public.items", "-e", "-f", r"%k\t%s\n", "-b", self.bootstrap).splitlines()
        pairs = [(key, json.loads(value)["payload"]) for key, value in (line.split("\t") for line in lines)]
        return [(key, change["op"], change["after"]) for key, change in pairs]


@contextmanager
def items_database():
    """Yield a server with the table that the connector reads, and a connection to it."""
    with (
        DatabaseServer("postgresql") as server,
        psycopg.connect(host="127.0.0.1", port=server.port, user=server.user, dbname="postgres", autocommit=True) as database,
    ):
        database.execute("CREATE TABLE items (id SERIAL PRIMARY KEY, name TEXT NOT NULL)")
        database.execute("CREATE PUBLICATION dbz_publication FOR TABLE items")
        database.execute("INSERT INTO items VALUES (1, 'desk')")
        yield server, database


def advance_wal(database, position):
    while database.execute("SELECT pg_current_wal_insert_lsn() < %s::pg_lsn", [position]).fetchone()[0]:
        database.execute("SELECT pg_create_restore_point('filler'), pg_switch_wal()")


def connector_config(server):
    return {
        "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
        "database.hostname": "127.0.0.1",
        "database.port": str(server.port),
        "database.user": server.user,
        "database.dbname": "postgres",
        "topic.prefix": "shop",
        "plugin.name": "pgoutput",
        "slot.name": "items",
        **{f"{part}.converter": "org.apache.kafka.connect.json.JsonConverter" for part in ("key", "value")},
        **{f"{part}.converter.schemas.enable": "true" for part in ("key", "value")},
    }


def _leave_share_state(platform):
    platform.run(f"config alter group workers --set share.auto.offset.reset=earliest --yes -b {platform.bootstrap}")
    platform.run(f"produce jobs -b {platform.bootstrap}", b"job\n" * STORED_JOBS)
    with platform.share_consumer() as consumer:
        consumer.subscribe("jobs")
        records = consumer.poll(timeout_s=WAIT_S)
        assert len(records) == STORED_JOBS
        for record in records:
            consumer.acknowledge(record, OUTCOMES.get(record.offset, AcknowledgeType.ACCEPT))


def _leave_streams_state(platform):
    half = STORED_SALES // 2
    platform.add_sales(range(half))
    for backend in BACKENDS:
        platform.run(f"topic create {backend}-totals {backend}-counts -b {platform.bootstrap}")
        with platform.application(backend):
            platform.check_application(backend, half)
    platform.add_sales(range(half, STORED_SALES))
    for backend in BACKENDS:
        with platform.application(backend, str(STORED_SALES - 1)) as process:
            assert process.wait(WAIT_S) == 0
        platform.check_application(backend, half)
        group = json.loads(platform.run(f"group describe totals-{backend} -o json -b {platform.bootstrap}"))
        assert {one["topic"].rpartition("-")[2] for one in group["partitions"] if one["lag"]} == {"repartition"}


def _leave_running_queries(platform):
    with platform.sql() as sql:
        for statement in STATEMENTS:
            sql.execute(statement)
    platform.check_queries(STORED_SALES)


def _leave_command_summary(platform):
    with platform.sql() as sql:
        for number in range(DROPPED_STREAM_COUNT):
            sql.execute(f"CREATE STREAM dropped_{number} (id INT) WITH (KAFKA_TOPIC = 'sales', VALUE_FORMAT = 'JSON')")
            sql.execute(f"DROP STREAM dropped_{number}")
    eventually(lambda: any(log.stat().st_size for log in platform.folder.glob(f"data/{SUMMARY_TOPIC}-0/*.log")), True)


def _leave_connector_offsets(platform):
    with items_database() as (server, database):
        advance_wal(database, STORED_WAL)
        platform.put_connector("config", connector_config(server))
        eventually(lambda: len(platform.changes()), 1, WAIT_S)
        database.execute("INSERT INTO items VALUES (2, 'lamp')")
        eventually(lambda: len(platform.changes()), 2, WAIT_S)
        # It must not connect to this port again, which may belong to another program when the archive is opened.
        platform.put_connector("stop")
        eventually(lambda: httpx.get(f"{platform.connect}/connectors/cdc/status").json()["tasks"], [], WAIT_S)


def main(checkout, name):
    with tempfile.TemporaryDirectory() as text:
        platform = Processing(checkout.resolve() / "src", Path(text))
        with platform.up("registry", "connect", "sql"):
            platform.run(f"topic create jobs sales shop.public.items --partitions 1 -b {platform.bootstrap}")
            _leave_share_state(platform)
            _leave_connector_offsets(platform)
            _leave_streams_state(platform)
            _leave_running_queries(platform)
            _leave_command_summary(platform)
        platform.archive(PROCESSING_RELEASES / f"{name}.tar.xz")


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2])
