"""What many views of one slowly changing table cost, compared with one view.

    python -m benchmarks.views_many [--views 30] [--rate 10] [--seconds 20]

Every update changes every view. The delay is the time from an update until a read_committed consumer has it from a view's topic.
It is measured for the first view and the last one.
"""

from __future__ import annotations

import argparse
import json
import statistics
import sys
import time
from typing import Final, NamedTuple

from benchmarks.brokers.candidates import Broker
from benchmarks.brokers.odradek_install import NotMeasurable
from benchmarks.report import machine
from benchmarks.streams import node_with_input, working_cpu_s
from odradek.client import TopicPartition
from odradek.client.blocking import Consumer, Producer
from odradek.sql import connect
from tests.support.sql_server import ServerProcess

ROW_COUNT: Final = 1_000
WARM_UP_S: Final = 3


class Cost(NamedTuple):
    core_share: float
    delay_ms: float


def measure(broker: Broker, server_id: int, view_count: int, rate: int, seconds: int) -> Cost:
    """An update's amount is the time at which it was sent, so the views' maximum shows which updates they include."""
    waiting: dict[str, list[int]] = {"V0": [], f"V{view_count - 1}": []}
    delays: list[int] = []
    with (
        Producer(broker.address, {"linger.ms": 0}) as producer,
        Consumer(broker.address, {"isolation.level": "read_committed"}) as consumer,
    ):
        consumer.assign([TopicPartition(topic, 0) for topic in waiting])
        start_s, start_cpu_s = time.monotonic(), working_cpu_s(server_id)
        for number in range(rate * seconds):
            sent_ms = time.time_ns() // 1_000_000
            for times_ms in waiting.values():
                times_ms.append(sent_ms)
            producer.send("orders", b'{"customer":%d,"cents":%d}' % (number % 10, sent_ms), key=b"%d" % (number % ROW_COUNT))
            while (left_s := start_s + (number + 1) / rate - time.monotonic()) > 0:
                for record in consumer.get_many(timeout_s=left_s):
                    times_ms = waiting[record.topic]
                    while record.value and times_ms and times_ms[0] <= json.loads(record.value)["NEWEST"]:
                        delays.append(time.time_ns() // 1_000_000 - times_ms.pop(0))
        core_share = (working_cpu_s(server_id) - start_cpu_s) / (time.monotonic() - start_s)
    return Cost(core_share, statistics.median(delays or [float("inf")]))


def main() -> int:
    parser = argparse.ArgumentParser("benchmarks.views_many", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--views", type=int, default=30)
    parser.add_argument("--rate", type=int, default=10, help="updates per second")
    parser.add_argument("--seconds", type=int, default=20)
    parser.add_argument("--set", action="append", default=[], metavar="NAME=VALUE", help="a setting of the SQL server")
    options = parser.parse_args()
    settings, costs = dict(one.split("=", 1) for one in options.set), dict[int, Cost]()
    try:
        with (
            node_with_input(order_count=0) as (broker, directory),
            ServerProcess(broker.address, directory / "sql", settings) as server,
            connect(server.url, dialect="ksqldb") as sql,
        ):
            sql.execute("CREATE TABLE orders (id INT PRIMARY KEY, customer INT, cents BIGINT) WITH (KAFKA_TOPIC='orders', FORMAT='JSON')")
            for count in (1, options.views):
                for number in range(len(costs), count):
                    query = f"SELECT customer, SUM(cents + {number}) AS total, MAX(cents) AS newest FROM orders GROUP BY customer"
                    sql.execute(f"CREATE MATERIALIZED VIEW v{number} AS {query}")
                for number in range(count):
                    sql.execute(f"REFRESH MATERIALIZED VIEW v{number}")
                measure(broker, server.process.pid, count, options.rate, WARM_UP_S)
                costs[count] = measure(broker, server.process.pid, count, options.rate, options.seconds)
    except NotMeasurable as reason:
        print(f"error: {reason}", file=sys.stderr)
        return 2
    print(f"| Views | SQL server, % of a core | Ratio | Median delay, ms |\n|{'--:|' * 4}")
    for count, cost in costs.items():
        print(f"| {count} | {100 * cost.core_share:.1f} | {cost.core_share / costs[1].core_share:.1f} | {cost.delay_ms:.0f} |")
    print(f"\n{machine.description()}; {machine.today()}.")
    return 0


if __name__ == "__main__":
    sys.exit(main())
