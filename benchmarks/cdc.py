"""PostgreSQL CDC compared with Debezium: the time from commit to record, and the worker's CPU time and memory for one transaction.

    python -m benchmarks.cdc [--rows 500000] [--workers debezium,odradek]

Both workers write JSON without schemas. It needs Linux, PostgreSQL, Java and Maven.
"""

from __future__ import annotations

import argparse
import os
import random
import statistics
import tempfile
import time
from contextlib import closing
from importlib import import_module
from pathlib import Path

from confluent_kafka import Consumer, TopicPartition

from odradek.testing import Kafka

servers = import_module("tests.connect.differential.servers")  # it has no type annotations

TOPIC = "postgres.public.payments"
CREATE = "CREATE TABLE payments (id bigserial PRIMARY KEY, account int, total numeric(12,2), paid timestamptz, reference text)"
INSERT = "INSERT INTO payments (account, total, paid, reference) SELECT i, i * 0.01, now(), md5(i::text) FROM generate_series(1, %s::int) i"
SETTINGS = {"key.converter.schemas.enable": "false", "value.converter.schemas.enable": "false", "offset.flush.interval.ms": 5_000}
SINGLE_ROWS = 21


def cpu_s(pid: int) -> float:
    user, system = Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()[11:13]
    return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")


def measure(kind: str, rows: int) -> str:
    with (
        tempfile.TemporaryDirectory() as directory,
        Kafka() as kafka,
        servers.Postgres() as server,
        server.connect() as database,
        servers.Worker(kind, kafka.bootstrap, directory, SETTINGS, ["-Xmx256m"]) as worker,
        closing(Consumer({"bootstrap.servers": kafka.bootstrap, "group.id": "benchmark"})) as consumer,
    ):
        kafka.create_topic(TOPIC)
        consumer.assign([TopicPartition(TOPIC, 0, 0)])
        database.execute(CREATE)
        database.execute(INSERT, [1])
        worker.request("PUT", "/connectors/payments/config", server.connector("postgres", kind))
        assert consumer.poll(servers.WAIT_S) is not None, "the snapshot did not arrive"
        delays_ms = []
        for _ in range(SINGLE_ROWS):
            time.sleep(random.random() / 2)
            database.execute(INSERT, [1])
            committed_s = time.monotonic()
            assert consumer.poll(servers.WAIT_S) is not None, "a change did not arrive"
            delays_ms.append((time.monotonic() - committed_s) * 1_000)
        consumer.unassign()
        pid = worker.process.pid
        before_s = cpu_s(pid)
        database.execute(INSERT, [rows])
        servers.wait(lambda: consumer.get_watermark_offsets(TopicPartition(TOPIC, 0))[1] > SINGLE_ROWS + rows, "the transaction", 3_600)
        rate = rows / (cpu_s(pid) - before_s)
        peak_mib = int(Path(f"/proc/{pid}/status").read_text().partition("VmHWM:")[2].split()[0]) >> 10
    return (
        f"{kind}: {rate:,.0f} rows per CPU second, peak {peak_mib} MiB, median {statistics.median(delays_ms):.0f} ms from commit to record"
    )


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", type=int, default=500_000)
    parser.add_argument("--workers", default="debezium,odradek")
    options = parser.parse_args()
    for name in options.workers.split(","):
        print(measure(name, options.rows), flush=True)
