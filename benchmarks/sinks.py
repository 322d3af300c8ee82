"""The Connect worker's CPU time for each row that it copies from a followed table, with CREATE SINK and with the released settings.

    python -m benchmarks.sinks [--rows 100000] [--target postgresql|mariadb]

The topic is complete before each sink starts. The time covers the worker's whole process, from before the sink's creation until the target
has every row. The peak memory is the worker's since its start, so CREATE SINK runs first. It needs Linux and the databases' programs.
"""

from __future__ import annotations

import argparse
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from benchmarks.cdc import cpu_s, peak_mib
from tests.connect.copying.stack import running_stack

TABLE = "CREATE TABLE orders (id int PRIMARY KEY, shop text NOT NULL, amount numeric(10,2), qty int, note text, paid timestamptz)"
ROWS = """
    INSERT INTO orders SELECT n, 'shop' || n % 7, n % 1000 + 0.25, n % 5, 'note ' || n, '2026-03-01'::timestamptz + n * interval '1 s'
    FROM generate_series(1, {}) n"""
AVRO = "io.confluent.connect.avro.AvroConverter"
RELEASED = {
    "connector.class": "debezium-jdbc-sink", "key.converter": AVRO, "value.converter": AVRO, "insert.mode": "upsert",
    "delete.enabled": "true", "collection.name.format": "orders", "primary.key.mode": "record_key", "schema.evolution": "basic",
}  # fmt: skip
POLL_S = 0.2


def worker_id(node_id: int) -> int:
    children = [child for path in Path(f"/proc/{node_id}/task").glob("*/children") for child in path.read_text().split()]
    return next(int(child) for child in children if b"\0connect\0" in Path(f"/proc/{child}/cmdline").read_bytes())


def measure(title: str, process_id: int, target: Any, row_count: int, start: Callable[[], object]) -> None:
    used_s, started_s = cpu_s(process_id), time.monotonic()
    start()
    while target.rows(f"SELECT id FROM orders WHERE id = {row_count}") != [(row_count,)]:
        time.sleep(POLL_S)
    cost_us, duration_s = (cpu_s(process_id) - used_s) / row_count * 1e6, time.monotonic() - started_s
    assert target.run("SELECT count(*) FROM orders") == [(row_count,)]
    print(f"{title}: {cost_us:.1f} CPU µs per row, {duration_s:.1f} s, at most {peak_mib(process_id)} MiB")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", type=int, default=100_000)
    parser.add_argument("--target", choices=("postgresql", "mariadb"), default="postgresql")
    options = parser.parse_args()
    with running_stack() as stack:
        source, new, released = stack.database("postgresql"), stack.database(options.target), stack.database(options.target)
        source.run(TABLE, ROWS.format(options.rows))
        stack.sql(f"CREATE SOURCE shop FROM '{source.url}'")
        while "READY" not in str(stack.sql("DESCRIBE SOURCE shop")):
            time.sleep(1)
        process_id = worker_id(stack.node.process.pid)
        print(f"Before the sinks: at most {peak_mib(process_id)} MiB")
        measure("CREATE SINK", process_id, new, options.rows, lambda: stack.sql(f"CREATE SINK copy FROM shop.orders INTO '{new.url}'"))
        stack.sql("DROP SINK copy")
        config = {**RELEASED, "topics": "shop.public.orders", "connection.url": released.url}
        measure("Released settings", process_id, released, options.rows, lambda: stack.connect.put("/connectors/old/config", json=config))


if __name__ == "__main__":
    main()
