"""CDC compared with Debezium: the time from commit to record, and the worker's CPU time and memory for many rows.

    python -m benchmarks.cdc [--rows 500000] [--workers debezium,odradek] [--database postgres|mysql] [--snapshot]

It needs Linux and the database's programs; Debezium also needs Java and Maven.
"""

from __future__ import annotations

import argparse
import os
import random
import statistics
import tempfile
import time
from collections.abc import Callable
from contextlib import closing
from importlib import import_module
from pathlib import Path
from typing import NamedTuple

from confluent_kafka import Consumer, TopicPartition

from odradek.testing import Kafka

servers = import_module("tests.connect.differential.servers")  # it has no type annotations

CREATE = "CREATE TABLE payments (id serial PRIMARY KEY, account int, total numeric(12,2), paid {}, reference text)"
TIMESTAMPS = {"postgres": "timestamptz", "mysql": "timestamp(6)"}
INSERT = "INSERT INTO payments (account, total, paid, reference) "
ROWS = {
    "postgres": "SELECT i, i * 0.01, now(), md5(i::text) FROM generate_series(1, {0}) i",
    "mysql": "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {0}) SELECT i, i * 0.01, now(6), md5(i) FROM n",
}
SETTINGS = {"key.converter.schemas.enable": "false", "value.converter.schemas.enable": "false", "offset.flush.interval.ms": 5_000}
# Only the end offset matters, so the broker need not keep gigabytes.
BROKER = {"log.segment.bytes": 100 << 20, "log.retention.check.interval.ms": 5_000, "log.segment.delete.delay.ms": 0}
SINGLE_ROWS = 21


class Result(NamedTuple):
    rows_per_cpu_s: float
    peak_mib: int
    delay_ms: float


def cpu_s(pid: int) -> float:
    user, system = Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()[11:13]
    return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")


def peak_mib(pid: int) -> int:
    return int(Path(f"/proc/{pid}/status").read_text().partition("VmHWM:")[2].split()[0]) >> 10


def median_delay_ms(consumer: Consumer, end: TopicPartition, insert: Callable[[int], None]) -> float:
    consumer.assign([end])
    delays_ms = []
    for _ in range(SINGLE_ROWS):
        time.sleep(random.random() / 2)
        insert(1)
        committed_s = time.monotonic()
        assert consumer.poll(servers.WAIT_S) is not None, "a change did not arrive"
        delays_ms.append((time.monotonic() - committed_s) * 1_000)
    consumer.unassign()
    return statistics.median(delays_ms)


def measure(kind: str, database: str, rows: int, *, is_snapshot: bool) -> Result:
    with (
        tempfile.TemporaryDirectory() as directory,
        Kafka(BROKER) as kafka,
        servers.DATABASES[database]() as server,
        servers.Worker(kind, kafka.bootstrap, directory, SETTINGS, ["-Xmx256m"]) as worker,
        closing(Consumer({"bootstrap.servers": kafka.bootstrap, "group.id": "benchmark"})) as consumer,
    ):
        topic, pid = server.topic("shop", "payments"), worker.process.pid
        kafka.create_topic(topic, settings={"retention.bytes": 100 << 20})
        server.run(["CREATE DATABASE shop", *([f"SET GLOBAL cte_max_recursion_depth = {rows}"] if database == "mysql" else ())])

        def await_end(offset: int) -> None:
            servers.wait(lambda: consumer.get_watermark_offsets(TopicPartition(topic, 0))[1] >= offset, f"{offset} records", 3_600)

        with closing(server.connect("shop")) as connection:

            def insert(count: int) -> None:
                connection.cursor().execute(INSERT + ROWS[database].format(count))

            connection.cursor().execute(CREATE.format(TIMESTAMPS[database]))
            insert(existing := rows if is_snapshot else 1)
            worker.request("PUT", "/connectors/payments/config", server.connector("shop", kind))
            before_s = cpu_s(pid)
            await_end(existing)
            used_s = cpu_s(pid) - before_s
            delay_ms = median_delay_ms(consumer, TopicPartition(topic, 0, existing), insert)
            if not is_snapshot:
                before_s = cpu_s(pid)
                insert(rows)
                await_end(existing + SINGLE_ROWS + rows)
                used_s = cpu_s(pid) - before_s
        return Result(rows / used_s, peak_mib(pid), delay_ms)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", type=int, default=500_000)
    parser.add_argument("--workers", default="debezium,odradek")
    parser.add_argument("--database", choices=ROWS, default="postgres")
    parser.add_argument("--snapshot", action="store_true", help="read the rows in a snapshot instead of one transaction")
    options = parser.parse_args()
    results = {kind: measure(kind, options.database, options.rows, is_snapshot=options.snapshot) for kind in options.workers.split(",")}
    print("| Worker | Rows per CPU second | Peak memory | Median from commit to record |\n|---|--:|--:|--:|")
    for kind, one in results.items():
        print(f"| {kind.title()} | {round(one.rows_per_cpu_s, -2):,.0f} | {one.peak_mib} MiB | {one.delay_ms:.0f} ms |")
    if len(results) > 1:
        ratios = (f"{ours / theirs:.2f}" for ours, theirs in zip(results["odradek"], results["debezium"], strict=True))
        print(f"| Odradek ÷ Debezium | {' | '.join(ratios)} |")
    print(
        f"\nOne worker at a time captures {'a snapshot' if options.snapshot else 'one transaction'} of {options.rows:,} rows with five "
        f"columns from {'MySQL' if options.database == 'mysql' else 'PostgreSQL'}, as JSON without schemas. CPU time and peak resident "
        f"memory are the worker's, and the median is over {SINGLE_ROWS} single rows. Debezium {servers.DEBEZIUM} has a 256 MiB heap."
    )


if __name__ == "__main__":
    main()
