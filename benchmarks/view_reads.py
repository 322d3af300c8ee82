"""The SQL server's CPU time for reading four rows of a view through an index, compared with a lookup by key.

    python -m benchmarks.view_reads [--rows 200000]

A PostgreSQL client sends prepared statements with random parameters. The figures are medians of alternating rounds.
"""

from __future__ import annotations

import argparse
import json
import random
import statistics
import tempfile
from contextlib import ExitStack
from typing import Any, Final

import psycopg

from benchmarks.brokers.odradek_install import NotMeasurable
from benchmarks.brokers.processes import cpu_s
from benchmarks.report import machine
from odradek.client.blocking import Producer
from odradek.testing import Kafka
from tests.support.odradek_node import free_port
from tests.support.sql_server import BROKER_SETTINGS, ServerProcess

ROUNDS: Final = 7
QUERIES: Final = 500
MATCHES: Final = 4
SETUP: Final = """
CREATE TABLE orders (id INT PRIMARY KEY, customer INT, cents INT) WITH (KAFKA_TOPIC='orders', FORMAT='JSON');
CREATE MATERIALIZED VIEW v AS SELECT * FROM orders;
REFRESH MATERIALIZED VIEW v;
"""
BY_COLUMN: Final = "customer = %(low)s"
# The condition and the number of its rows.
READS: Final = {
    "lookup by key": ("id = %(low)s", 1),
    "equality with an index": (BY_COLUMN, MATCHES),
    "range with an index": ("cents >= %(low)s AND cents < %(high)s", MATCHES),
    "range of the key": ("id >= %(low)s AND id < %(high)s", MATCHES),
}


def query_cpu_us(client: psycopg.Connection[Any], process_id: int, condition: str, row_count: int, lows: list[int]) -> float:
    before_s = cpu_s(process_id)
    for low in lows:
        rows = client.execute(f"SELECT * FROM v WHERE {condition}", {"low": low, "high": low + MATCHES}).fetchall()
        if len(rows) != row_count:
            raise NotMeasurable(f"{condition} returned {len(rows)} rows")
    return (cpu_s(process_id) - before_s) / len(lows) * 1e6


def main() -> None:
    parser = argparse.ArgumentParser("benchmarks.view_reads", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rows", type=int, default=200_000)
    customers, port, rng = parser.parse_args().rows // MATCHES, free_port(), random.Random(0)
    with tempfile.TemporaryDirectory() as directory, Kafka(BROKER_SETTINGS) as kafka, ExitStack() as stack:
        kafka.create_topic("orders")
        with Producer(kafka.bootstrap) as producer:
            for key, cents in enumerate(rng.sample(range(customers * MATCHES), customers * MATCHES)):
                producer.send("orders", json.dumps({"customer": key % customers, "cents": cents}), key=str(key))
        server = stack.enter_context(ServerProcess(kafka.bootstrap, directory, words=["--postgres-port", str(port)])).process.pid
        client = stack.enter_context(psycopg.connect(host="127.0.0.1", port=port, user="reader", dbname="standard", autocommit=True))
        client.execute(SETUP)
        scan_us, before_s = query_cpu_us(client, server, BY_COLUMN, MATCHES, [0, 1]), cpu_s(server)
        client.execute("CREATE INDEX ON v (customer); CREATE INDEX ON v (cents)")
        build_s = (cpu_s(server) - before_s) / 2
        rounds = [
            {name: query_cpu_us(client, server, *read, rng.choices(range(customers), k=QUERIES)) for name, read in READS.items()}
            for _ in range(ROUNDS)
        ]
    costs = {name: statistics.median(one[name] for one in rounds) for name in READS} | {"equality without an index": scan_us}
    print("| Read | CPU µs | ÷ lookup by key |\n|---|--:|--:|")
    for name, cost_us in costs.items():
        print(f"| {name} | {cost_us:,.0f} | {cost_us / costs['lookup by key']:,.2f} |")
    print(f"\nBuilding an index took {build_s:.1f} CPU s. {machine.description()}; {machine.today()}.")


if __name__ == "__main__":
    main()
