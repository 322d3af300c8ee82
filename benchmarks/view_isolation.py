"""How a careless view affects the lookups and the delay of an unrelated view on the same server, with the same owner.

    python -m benchmarks.view_isolation [--seconds 15] [--rate 100] [--case self-join ...]

A PostgreSQL client looks up one key at a fixed rate, and a producer updates that key four times a second. A lookup's latency counts from
when it was due. An update's delay lasts until a lookup shows it. Each case starts with its CREATE statement.

The CPU columns have the CPU time of all the server's threads during a request or a delay. On a busy machine, run this with `taskset -c 0`.
The careless view then cannot run on another core while the client waits for its own.
"""

from __future__ import annotations

import argparse
import sys
import threading
import time
from collections import deque
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

import psycopg

from benchmarks.brokers.odradek_install import NotMeasurable
from benchmarks.report import machine
from benchmarks.streams import node_with_input
from odradek.client.blocking import Producer
from odradek.sql import connect
from odradek.sql.client.connection import Connection
from tests.support.odradek_node import free_port
from tests.support.sql_server import ServerProcess

UPDATES_PER_S: Final = 4
WARM_UP_S: Final = 2
OVERTIME_S_MAX: Final = 30
LARGE_COUNT: Final = 400_000
SMALL_COUNT: Final = 3_000
SETUP: Final = """
CREATE TABLE stock (id INT PRIMARY KEY, units BIGINT) WITH (KAFKA_TOPIC='stock', FORMAT='JSON', PARTITIONS=1);
CREATE TABLE small (id INT PRIMARY KEY, paid BOOLEAN) WITH (KAFKA_TOPIC='small', FORMAT='JSON', PARTITIONS=1);
CREATE TABLE large (id INT PRIMARY KEY, cents BIGINT) WITH (KAFKA_TOPIC='large', FORMAT='JSON', PARTITIONS=1);
CREATE MATERIALIZED VIEW available AS SELECT id, units FROM stock;
"""
SELF_JOIN: Final = "SELECT a.id AS one, b.id AS other FROM small a JOIN small b ON a.paid = b.paid"
# The queries of the careless views.
CASES: Final = {
    "none": [],
    "self-join": [SELF_JOIN],
    "four self-joins": [SELF_JOIN] * 4,
    "one window partition": ["SELECT id, SUM(cents) OVER (ORDER BY cents, id) AS total FROM large"],
    "slow expression": ["SELECT id, MD5(REPLACE(REPEAT(CAST(cents AS TEXT), 100000), '1', 'one')) AS digest FROM large"],
}


class Times(NamedTuple):
    """The wall clock and the server's CPU clock, or the difference of two such readings."""

    wall_s: float
    cpu_s: float

    def since(self, start: Times) -> Times:
        return Times(self.wall_s - start.wall_s, self.cpu_s - start.cpu_s)


@dataclass
class Samples:
    lookups: list[Times] = field(default_factory=list)
    delays: list[Times] = field(default_factory=list)
    core_share: float = 0.0


class Probe:
    def __init__(self, client: psycopg.Connection[Any], producer: Producer, process_id: int, rate: int) -> None:
        self._rate = rate
        self._client = client
        self._producer = producer
        # This is what clock_getcpuclockid returns on Linux.
        self._cpu_clock_id = (~process_id << 3) | 2
        self._units = 0

    def _now(self) -> Times:
        return Times(time.monotonic(), time.clock_gettime(self._cpu_clock_id))

    def _shown_units(self) -> int:
        row = self._client.execute("SELECT units FROM available WHERE id = %s", [1]).fetchone()
        return 0 if row is None else int(row[0])

    def measure(self, seconds: float) -> Samples:
        samples, start = Samples(), self._now()
        unseen: deque[tuple[int, Times]] = deque()
        count = 0
        lookups_per_update = max(self._rate // UPDATES_PER_S, 1)
        while count < seconds * self._rate or unseen:
            due_s = start.wall_s + count / self._rate
            time.sleep(max(due_s - time.monotonic(), 0))
            if count % lookups_per_update == 0 and count < seconds * self._rate:
                self._units += 1
                self._producer.send("stock", b'{"units":%d}' % self._units, key=b"1")
                unseen.append((self._units, self._now()))
            sent = Times(due_s, self._now().cpu_s)
            shown = self._shown_units()
            now = self._now()
            samples.lookups.append(now.since(sent))
            while unseen and unseen[0][0] <= shown:
                samples.delays.append(now.since(unseen.popleft()[1]))
            if now.since(start).wall_s > seconds + OVERTIME_S_MAX:
                raise NotMeasurable(f"the lookups or the view are more than {OVERTIME_S_MAX} s behind")
            count += 1
        total = self._now().since(start)
        samples.core_share = total.cpu_s / total.wall_s
        return samples


def run_case(probe: Probe, admin: Connection, queries: list[str], seconds: float) -> Samples:
    def create() -> None:
        for number, query in enumerate(queries):
            admin.execute(f"CREATE MATERIALIZED VIEW careless{number} AS {query}")

    creating = threading.Thread(target=create)
    creating.start()
    samples = probe.measure(seconds)
    creating.join()
    states = [row for row in admin.execute("SHOW VIEWS") if "BACKFILLING" in row]
    if len(states) < len(queries):
        raise NotMeasurable("a careless view has failed or finished during the measurement; use fewer --seconds")
    for number in range(len(queries)):
        admin.execute(f"DROP MATERIALIZED VIEW careless{number}")
    return samples


def percentile_ms(values_s: list[float], share: float) -> str:
    index = min(int(share * len(values_s)), len(values_s) - 1)
    return f"{1_000 * sorted(values_s)[index]:,.1f}"


def table_row(name: str, samples: Samples) -> str:
    lookups_s, lookups_cpu_s = map(list, zip(*samples.lookups, strict=True))
    delays_s, delays_cpu_s = map(list, zip(*samples.delays, strict=True))
    cells = [name, percentile_ms(lookups_s, 0.5), percentile_ms(lookups_s, 0.99), percentile_ms(lookups_cpu_s, 0.99)]
    cells += [percentile_ms(lookups_cpu_s, 1), percentile_ms(delays_s, 0.5), percentile_ms(delays_s, 1), percentile_ms(delays_cpu_s, 1)]
    return f"| {' | '.join(cells)} | {100 * samples.core_share:.0f} |"


def main() -> int:
    parser = argparse.ArgumentParser("benchmarks.view_isolation", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seconds", type=float, default=15)
    parser.add_argument("--rate", type=int, default=100, help="lookups per second")
    parser.add_argument("--case", action="append", choices=CASES)
    options = parser.parse_args()
    port = free_port()
    address: dict[str, Any] = {"host": "127.0.0.1", "port": port, "user": "reader", "dbname": "standard", "autocommit": True}
    try:
        with (
            node_with_input(order_count=0) as (broker, directory),
            ServerProcess(broker.address, directory / "sql", words=["--postgres-port", str(port)]) as server,
            psycopg.connect(**address) as client,
            # Over PostgreSQL's protocol, CREATE would wait for the backfill.
            connect(server.url, dialect="standard") as admin,
            Producer(broker.address, {"linger.ms": 0}) as producer,
        ):
            admin.execute(SETUP)
            for key in range(SMALL_COUNT):
                producer.send("small", b'{"paid":%b}' % (b"false" if key % 3 else b"true"), key=b"%d" % key)
            for key in range(LARGE_COUNT):
                producer.send("large", b'{"cents":%d}' % (key * 7_919 % 100_003), key=b"%d" % key)
            producer.flush()
            admin.execute("REFRESH MATERIALIZED VIEW available")
            probe = Probe(client, producer, server.process.pid, options.rate)
            probe.measure(WARM_UP_S)
            print("| Careless view | Lookup, ms: median | p99 | p99, CPU | max, CPU | Delay, ms: median | max | max, CPU | % of a core |")
            print(f"|---|{'--:|' * 8}")
            for name in options.case or CASES:
                print(table_row(name, run_case(probe, admin, CASES[name], options.seconds)), flush=True)
    except NotMeasurable as reason:
        print(f"error: {reason}", file=sys.stderr)
        return 2
    print(f"\n{machine.description()}; {machine.today()}.")
    return 0


if __name__ == "__main__":
    sys.exit(main())
