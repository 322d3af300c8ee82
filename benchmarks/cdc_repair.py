"""The worker's memory and CPU time for one topic repair, during which it is killed once.

    python -m benchmarks.cdc_repair [--rows 5000000]

It needs Linux, PostgreSQL's programs, and 5 GB of memory for the broker.
"""

from __future__ import annotations

import argparse
import json
import tempfile
import time
from collections.abc import Callable
from contextlib import closing
from typing import Any

from confluent_kafka import Producer

from benchmarks.cdc import SETTINGS, cpu_s, peak_mib, servers
from odradek.testing import Kafka

REPAIR = {"topic.repair": "true", "table.include.list": "public.payments", "incremental.snapshot.chunk.size": "8192"}
EXTRA_SHARE = 0.02


def fill(bootstrap: str, topic: str, count: int) -> None:
    """Write the topic's old events directly, which is much faster than a snapshot."""
    source = {"name": topic.partition(".")[0], "db": "shop", "schema": "public", "table": "payments"}
    event = json.dumps({"before": None, "after": {"id": 0, "cents": 0}, "source": source, "op": "r"}).encode()
    producer = Producer({"bootstrap.servers": bootstrap})
    for number in range(1, count + 1):
        producer.produce(topic, event, b'{"id":%d}' % number)
        if number % 50_000 == 0 or number == count:
            producer.flush()


def await_tables(worker: Any, is_reached: Callable[[Any], bool]) -> Any:
    while not is_reached(found := worker.request("GET", "/connectors/payments/tables")):
        assert not any(one["problem"] for one in found["tables"]), found
        time.sleep(2)
    return found["tables"]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", type=int, default=5_000_000)
    rows = parser.parse_args().rows
    extra = round(rows * EXTRA_SHARE)
    with (
        tempfile.TemporaryDirectory() as directory,
        Kafka({"log.cleaner.enable": "false"}) as kafka,
        servers.DATABASES["postgres"]() as server,
        servers.Worker("odradek", kafka.bootstrap, directory, SETTINGS) as worker,
    ):
        fill(kafka.bootstrap, kafka.create_topic(server.topic("shop", "payments")), rows + extra)
        server.run(["CREATE DATABASE shop"])
        with closing(server.connect("shop")) as connection:
            connection.cursor().execute(f"CREATE TABLE loaded AS SELECT id, id AS cents FROM generate_series(1, {rows}) id")
            connection.cursor().execute("ALTER TABLE loaded ADD PRIMARY KEY (id); ANALYZE loaded")
            worker.request("PUT", "/connectors/payments/config", server.connector("shop", "odradek") | REPAIR)
            worker.request("POST", "/connectors/payments/tables/compare", {"tables": []})
            await_tables(worker, lambda found: found["compare"]["state"] == "done")
            connection.cursor().execute("ALTER TABLE loaded RENAME TO payments")
        started = ("snapshotting", "ok")
        await_tables(worker, lambda found: any(one["state"] in started and one["rows"] > rows // 2 for one in found["tables"]))
        used_s, peak = cpu_s(worker.process.pid), peak_mib(worker.process.pid)
        worker.kill()
        worker.start()
        (state,) = await_tables(worker, lambda found: found["tables"][0]["state"] == "ok")
        used_s, peak = used_s + cpu_s(worker.process.pid), max(peak, peak_mib(worker.process.pid))
    assert (state["rows"], state["deletes"]) == (rows, extra), state
    print(f"A repair of {rows:,} rows with two columns and {extra:,} deletes took {used_s:.0f} CPU seconds and at most {peak} MiB.")


if __name__ == "__main__":
    main()
