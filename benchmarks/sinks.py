"""The CPU time per row of each target of `CREATE SINK`, compared with the released configuration and the target's own bulk load.

    python -m benchmarks.sinks [--rows 100000] [--targets redis,iceberg] [--memory]

Each copies the same followed table of six columns, after a small one as a warm-up. The first two columns are the Connect worker's time,
or for the released Iceberg writer the node's. The other two are the target server's. Iceberg and a webhook have no server of their own,
so Iceberg's bulk load is pyiceberg's append, and a webhook has none. Run it in a compiled checkout (`make compile`).

`--memory` instead prints the worker's peak memory while CREATE SINK copies that table, and one with five times as many rows.
"""

from __future__ import annotations

import argparse
import json
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing, suppress
from pathlib import Path
from typing import Any, Final, NamedTuple

import httpx
import psycopg
import pyarrow as pa
import pymysql
from pyiceberg.catalog.sql import SqlCatalog
from pyiceberg.exceptions import NoSuchTableError
from redis import Redis

from benchmarks.brokers.processes import cpu_s
from benchmarks.cdc import peak_mib
from odradek.client import blocking
from tests.connect.differential.servers import wait
from tests.connect.scripted_http import Answer, Asked, ScriptedServer
from tests.connect.sinks.statement.comparison import running_targets
from tests.connect.sinks.statement.destinations import DATABASE, DESTINATIONS
from tests.connect.sinks.targets import AVRO, UNWRAP

WARM_UP_ROWS: Final = 2_000
COLUMNS: Final = "(id int PRIMARY KEY, shop text NOT NULL, amount numeric(10, 2), qty int, note text, paid timestamptz)"
ROWS: Final = "SELECT n, 'shop' || n % 7, n % 1000 + 0.25, n % 5, 'note ' || n, '2026-03-01'::timestamptz + n * interval '1 s'"
CLICKHOUSE_COLUMNS: Final = (
    "(id Int32, shop String, amount Nullable(Decimal(10, 2)), qty Nullable(Int32), note Nullable(String), "
    "paid Nullable(DateTime64(6, 'UTC')), __deleted String) ENGINE = ReplacingMergeTree ORDER BY id"
)
BULK_ROWS: Final = 5_000
LARGE_FACTOR: Final = 5
ICEBERG_SETTINGS: Final = (
    "odradek.iceberg.warehouse={directory}/released", "odradek.iceberg.registry={registry}", "odradek.iceberg.schema.types=true",
    "odradek.iceberg.commit.interval.ms=10000",
)  # fmt: skip
_ROUTER: Final = {"transforms.name.type": "org.apache.kafka.connect.transforms.RegexRouter", "transforms.name.regex": ".+"}


def cpu_s_by_process() -> dict[int, float]:
    """For each child of this process, with all of its descendants."""
    children = (int(child) for path in Path("/proc/self/task").glob("*/children") for child in path.read_text().split())
    return {child: cpu_s(child) for child in children}


class Cost(NamedTuple):
    worker_s: float
    node_s: float
    target_s: float


class Bench:
    """A table's name is also that of its copy, after a prefix for each way to copy it."""

    def __init__(self, services: Any, destinations: Mapping[str, Any], row_counts: Mapping[str, int], webhook: ScriptedServer) -> None:
        self._services, self._destinations, self._row_counts, self._webhook = services, destinations, row_counts, webhook
        self._http = httpx.Client(timeout=300, verify=False)
        self._posted_rows = 0
        webhook.answer = self._count_rows

    def _count_rows(self, asked: Asked) -> Answer:
        self._webhook.asked.clear()
        self._posted_rows += asked.body.count(b'"shop":')
        return Answer(204)

    def follow_tables(self) -> None:
        url = self._services.create_database("postgres", "shop")
        with closing(self._services.databases["postgres"].connect("shop")) as source, self._services.connect() as sql:
            for table, count in self._row_counts.items():
                source.execute(f"CREATE TABLE {table} {COLUMNS}; INSERT INTO {table} {ROWS} FROM generate_series(1, {count}) n")
            sql.execute(f"CREATE SOURCE shop FROM '{url}'")
            for table in self._row_counts:
                wait(lambda table=table: self._can_read(sql, table), "the snapshot")
            self._rows = source.cursor(row_factory=psycopg.rows.dict_row).execute("SELECT * FROM orders").fetchall()

    @staticmethod
    def _can_read(sql: psycopg.Connection[Any], table: str) -> bool:
        with suppress(psycopg.Error):
            return sql.execute(f"SELECT COUNT(*) FROM shop.{table}").fetchone() is not None
        return False

    def cost(self, work: Callable[[], object]) -> Cost:
        before = cpu_s_by_process()
        work()
        used = {process_id: time_s - before.get(process_id, 0) for process_id, time_s in cpu_s_by_process().items()}
        worker_s, node_s, _ = (
            used.pop(process.pid) for process in (self._services.worker.process, self._services.node, self._services.sql)
        )
        return Cost(worker_s, node_s, sum(used.values()))

    def _address(self, kind: str) -> str:
        return f"127.0.0.1:{self._destinations[kind].port}"

    def _url(self, kind: str) -> str:
        if kind == "iceberg":
            return f"iceberg://{self._services.directory}/lake"
        return self._webhook.url if kind == "webhook" else str(self._destinations[kind].url.format(address=self._address(kind)))

    def statement(self, kind: str, table: str) -> Cost:
        worker = self._services.worker

        def copy() -> None:
            sql.execute(f"CREATE SINK copy FROM shop.{table} INTO '{self._url(kind)}' WITH (TABLE_NAME = 'new_{table}')")
            (name,) = (name for name in worker.request("GET", "/connectors") if name.startswith("copy-sink"))
            wait(lambda: worker.request("GET", f"/connectors/{name}/copy").get("complete_ms"), f"the copy in {kind}")

        with self._services.connect() as sql:
            cost = self.cost(copy)
            sql.execute("DROP SINK copy")
        return cost

    def peak_memory_mib(self, kind: str, table: str) -> int:
        process_id = self._services.worker.process.pid
        # This resets the peak to the current size; see proc_pid_clear_refs(5).
        Path(f"/proc/{process_id}/clear_refs").write_text("5")
        self.statement(kind, table)
        return peak_mib(process_id)

    def released(self, kind: str, table: str) -> Cost:
        name, topic, worker = f"old_{table}", f"shop.public.{table}", self._services.worker
        self._posted_rows = 0

        def copy() -> None:
            if kind == "iceberg":
                with blocking.Admin(self._services.bootstrap) as admin:
                    admin.alter_topic_settings([topic], {"odradek.iceberg.enable": "true", "odradek.iceberg.mode": "keyed"}).all()
            else:
                worker.request("PUT", f"/connectors/released-{kind}/config", {"topics": topic, **AVRO, **self._config(kind, name, topic)})
            wait(lambda: self._has_last_row(kind, name, topic, self._row_counts[table]), f"the released copy in {kind}")

        cost = self.cost(copy)
        if kind != "iceberg":
            worker.request("DELETE", f"/connectors/released-{kind}")
        return cost

    def _config(self, kind: str, name: str, topic: str) -> dict[str, str]:
        """The settings with which the manual of the last release keeps a copy."""
        if kind == "webhook":
            return {"connector.class": "http-sink", "http.url": self._webhook.url, "batching.enabled": "true"}
        address = self._address(kind)
        if kind == "clickhouse":
            self._clickhouse(f"CREATE TABLE {DATABASE}.{name} {CLICKHOUSE_COLUMNS}")
            server = {"hostname": "127.0.0.1", "port": address.partition(":")[2], "ssl": "false", "database": DATABASE}
            return {"connector.class": "clickhouse-sink", "topic2TableMap": f"{topic}={name}", **server, **UNWRAP}
        if kind == "search":
            router = {**_ROUTER, "transforms": "row,name", "transforms.name.replacement": name, "read.timeout.ms": "60000"}
            return {"connector.class": "opensearch-sink", "connection.url": f"http://{address}", **UNWRAP, **router}
        if kind == "redis":
            return {
                "connector.class": "redis-sink",
                "redis.uri": f"redis://{address}",
                "redis.command": "HSET",
                "redis.key": name,
                **UNWRAP,
            }
        return {
            "connector.class": "debezium-jdbc-sink", "collection.name.format": name, "insert.mode": "upsert", "delete.enabled": "true",
            "connection.url": f"jdbc:{'postgresql' if kind == 'postgres' else 'mysql'}://{address}/{DATABASE}", "schema.evolution": "basic",
            "connection.username": self._services.databases[kind].user, "primary.key.mode": "record_key",
        }  # fmt: skip

    def _has_last_row(self, kind: str, name: str, topic: str, count: int) -> bool:
        """A lookup costs the target nearly nothing."""
        self._services.worker.check_tasks()
        if kind == "webhook":
            return self._posted_rows >= count
        if kind == "iceberg":
            with suppress(NoSuchTableError):
                snapshot = self._catalog().load_table(("kafka", topic)).current_snapshot()
                return snapshot is not None and int(snapshot.summary["total-records"]) >= count
            return False
        if kind == "clickhouse":
            return int(self._clickhouse(f"SELECT count() FROM {DATABASE}.{name}")) >= count
        if kind == "search":
            return self._http.head(f"http://{self._address(kind)}/{name}/_doc/{count}").is_success
        if kind == "redis":
            with Redis.from_url(self._url(kind)) as client:
                return bool(client.exists(f'{name}:{{"id":{count}}}'))
        with closing(self._services.databases[kind].connect(DATABASE)) as connection, suppress(psycopg.Error, pymysql.Error):
            (cursor := connection.cursor()).execute(f"SELECT 1 FROM {name} WHERE id = {count}")
            return cursor.fetchone() is not None
        return False

    def _catalog(self) -> Any:
        Path(self._services.directory, "released").mkdir(exist_ok=True)
        return SqlCatalog(
            "odradek", uri=f"sqlite:///{self._services.directory}/released/catalog.db", warehouse=f"file://{self._services.directory}"
        )

    def _clickhouse(self, statement: str) -> str:
        return self._http.post(f"http://{self._address('clickhouse')}", content=statement).raise_for_status().text

    def bulk_load_s(self, kind: str) -> float | None:
        if kind == "webhook":
            return None
        if kind == "iceberg":
            rows = pa.Table.from_pylist(self._rows)
            table, started_s = self._catalog().create_table(("kafka", "native"), rows.schema), time.process_time()
            table.append(rows)
            return time.process_time() - started_s
        return self.cost(lambda: self._load(kind, self._rows)).target_s

    def _load(self, kind: str, rows: Sequence[Mapping[str, Any]]) -> None:
        if kind == "clickhouse":
            self._clickhouse(f"CREATE TABLE {DATABASE}.native {CLICKHOUSE_COLUMNS}")
            lines = "\n".join(json.dumps(row, default=str) for row in rows)
            self._clickhouse(f"INSERT INTO {DATABASE}.native SETTINGS date_time_input_format = 'best_effort' FORMAT JSONEachRow\n{lines}")
        elif kind == "search":
            for start in range(0, len(rows), BULK_ROWS):
                body = "".join(
                    f'{{"index":{{"_id":{row["id"]}}}}}\n{json.dumps(row, default=str)}\n' for row in rows[start : start + BULK_ROWS]
                )
                headers = {"Content-Type": "application/x-ndjson"}
                self._http.post(f"http://{self._address(kind)}/native/_bulk", content=body, headers=headers).raise_for_status()
        elif kind == "redis":
            commands = (["HSET", f"native:{row['id']}", *(str(part) for field in row.items() for part in field)] for row in rows)
            text = "".join(f"*{len(parts)}\r\n" + "".join(f"${len(part)}\r\n{part}\r\n" for part in parts) for parts in commands)
            subprocess.run(["redis-cli", "-u", self._url(kind), "--pipe"], input=text.encode(), check=True, capture_output=True)
        else:
            self._load_database(kind, [tuple(row.values()) for row in rows])

    def _load_database(self, kind: str, rows: Sequence[Sequence[Any]]) -> None:
        with closing(self._services.databases[kind].connect(DATABASE)) as connection:
            cursor = connection.cursor()
            if kind == "mysql":
                cursor.execute(f"CREATE TABLE native {COLUMNS.replace('timestamptz', 'datetime(6)')}")
                cursor.executemany("INSERT INTO native VALUES (%s, %s, %s, %s, %s, %s)", rows)
                return
            cursor.execute(f"CREATE TABLE native {COLUMNS}")
            with cursor.copy("COPY native FROM STDIN") as copy:
                for row in rows:
                    copy.write_row(row)


def print_costs(bench: Bench, kinds: Sequence[str], row_count: int) -> None:
    print(f"CPU microseconds per row, at {row_count:,} rows\n")
    print("| Target | Released | CREATE SINK | Share | Target's server | Its bulk load |\n|---|--:|--:|--:|--:|--:|")
    for kind in kinds:
        bench.released(kind, "warm_up")
        bench.statement(kind, "warm_up")
        released, statement, bulk_s = bench.released(kind, "orders"), bench.statement(kind, "orders"), bench.bulk_load_s(kind)
        released_s = released.node_s if kind == "iceberg" else released.worker_s
        server_s = None if kind in ("iceberg", "webhook") else statement.target_s
        times_s = (released_s, statement.worker_s, server_s, bulk_s)
        cells = ["" if time_s is None else f"{time_s / row_count * 1e6:.1f}" for time_s in times_s]
        cells.insert(2, f"{statement.worker_s / released_s:.0%}")
        print(f"| {kind} | {' | '.join(cells)} |", flush=True)


def print_memory(bench: Bench, kinds: Sequence[str], row_count: int) -> None:
    print(f"The worker's peak memory in MiB\n\n| Target | {row_count:,} rows | {row_count * LARGE_FACTOR:,} rows |\n|---|--:|--:|")
    for kind in kinds:
        print(f"| {kind} | {bench.peak_memory_mib(kind, 'orders')} | {bench.peak_memory_mib(kind, 'large')} |", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rows", type=int, default=100_000)
    parser.add_argument("--targets", type=lambda text: text.split(","), default=list(DESTINATIONS))
    parser.add_argument("--memory", action="store_true")
    options = parser.parse_args()
    other_table = {"large": options.rows * LARGE_FACTOR} if options.memory else {"warm_up": WARM_UP_ROWS}
    with running_targets(options.targets, node_settings=ICEBERG_SETTINGS) as (services, destinations), ScriptedServer() as webhook:
        bench = Bench(services, destinations, {**other_table, "orders": options.rows}, webhook)
        bench.follow_tables()
        report = print_memory if options.memory else print_costs
        report(bench, options.targets, options.rows)


if __name__ == "__main__":
    main()
