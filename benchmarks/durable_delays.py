"""What synced acknowledgements add to the delays of views, sinks and reads of own writes: the default beside `write.caching`.

    python -m benchmarks.durable_delays [--rounds 3] [--writes 15]

One platform runs throughout, and the cluster's `write.caching` alternates. A delay lasts from the end of a write until a read returns it.
A figure is the median of all writes. Run it in a compiled checkout (`make compile`).
"""

import argparse
import itertools
import random
import statistics
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Callable
from contextlib import ExitStack, closing
from functools import partial
from typing import Final, NamedTuple

from tests.connect.copies.statement.oracle import OWN_WRITES, Session
from tests.connect.copies.statement.services import running
from tests.connect.differential.servers import wait

POLL_S: Final = 0.002
DELAY_S_MAX: Final = 60.0
# Random pauses keep the writes out of step with the commit intervals.
PAUSE_S_MAX: Final = 0.1
WARM_UP_WRITES: Final = 3


class Route(NamedTuple):
    """`write` stores a number, and `read` returns the number that has arrived, if any."""

    write: Callable[[int], object]
    read: Callable[[], int | None]


def execute(session, statement):
    """A new relation rejects reads until it has caught up."""
    outcome = session.until_accepted(statement) if statement.startswith("SELECT") else session.execute(statement)
    assert not isinstance(outcome, Exception), f"{statement}: {outcome}"


def number_in(connection, query):
    row = connection.execute(query).fetchone()
    return None if row is None else row[0]


def routes_of(services, stack):
    source_url, target_url = (services.create_database("postgres", name) for name in ("shop", "copy"))
    source, target = (stack.enter_context(closing(services.databases["postgres"].connect(name))) for name in ("shop", "copy"))
    source.execute("CREATE TABLE counters (id int PRIMARY KEY, n int)")
    source.execute("INSERT INTO counters VALUES (1, 0)")
    session = stack.enter_context(closing(Session(services)))
    execute(session, f"CREATE SOURCE shop FROM '{source_url}'")
    execute(session, "SELECT * FROM shop.counters")
    execute(session, "CREATE MATERIALIZED VIEW of_source AS SELECT sum(n) AS n FROM shop.counters")
    execute(session, f"CREATE SINK copy FROM shop.counters INTO '{target_url}'")
    execute(session, "CREATE TABLE gauges (id int PRIMARY KEY, n int) WITH (KAFKA_TOPIC = 'gauges', FORMAT = 'JSON', PARTITIONS = 1)")
    execute(session, "CREATE MATERIALIZED VIEW of_topic AS SELECT id, sum(n) AS n FROM gauges GROUP BY id")
    execute(session, "SELECT * FROM of_source")
    execute(session, "SELECT * FROM of_topic")
    wait(partial(number_in, target, "SELECT to_regclass('counters')"), "the sink's table")
    reader, waiting_reader = (stack.enter_context(closing(services.connect())) for _ in range(2))
    waiting_reader.execute(OWN_WRITES)

    def update(number):
        source.execute(f"UPDATE counters SET n = {number}")

    def insert(number):
        reader.execute(f"INSERT INTO gauges VALUES (1, {number})")

    return {
        "A read of own writes": Route(update, partial(number_in, waiting_reader, "SELECT n FROM shop.counters WHERE id = 1")),
        "A view of a database": Route(update, partial(number_in, reader, "SELECT n FROM of_source")),
        "A view of a topic": Route(insert, partial(number_in, reader, "SELECT n FROM of_topic WHERE id = 1")),
        "A sink into PostgreSQL": Route(update, partial(number_in, target, "SELECT n FROM counters")),
    }


def delay_ms(route, number):
    time.sleep(random.uniform(0, PAUSE_S_MAX))
    route.write(number)
    written_s = time.monotonic()
    while route.read() != number:
        assert time.monotonic() - written_s < DELAY_S_MAX, "a write has not arrived"
        time.sleep(POLL_S)
    return (time.monotonic() - written_s) * 1_000


def set_caching(services, *, is_caching):
    setting = f"write.caching={str(is_caching).lower()}"
    command = [sys.executable, "-m", "odradek", "config", "alter", "broker", "--set", setting, "--yes", "-b", services.bootstrap]
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--writes", type=int, default=15, help="per round, route and setting")
    options = parser.parse_args()
    numbers = itertools.count(1)
    delays_ms = defaultdict(list)
    with running({"postgres"}) as services, ExitStack() as stack:
        routes = routes_of(services, stack)
        for route, _ in itertools.product(routes.values(), range(WARM_UP_WRITES)):
            delay_ms(route, next(numbers))
        for _, is_caching in itertools.product(range(options.rounds), (False, True)):
            set_caching(services, is_caching=is_caching)
            for name, route in routes.items():
                delays_ms[name, is_caching] += [delay_ms(route, next(numbers)) for _ in range(options.writes)]
    print("| Delay | Synced, ms | With `write.caching`, ms |\n|---|--:|--:|")
    for name in routes:
        print(f"| {name} | {statistics.median(delays_ms[name, False]):.1f} | {statistics.median(delays_ms[name, True]):.1f} |")


if __name__ == "__main__":
    main()
