"""An append-only topic of JSON clicks, and eight queries over it.

A click is `{"id":7,"visitor":"v31","page":"/p/2","country":"de","kind":"buy","cents":1999,"millis":85,"at_ms":1790000000070,...}`.
A few pages get most clicks. A few visitors make half of them, and the other half is spread evenly over all visitors.
"""

from __future__ import annotations

import itertools
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Final, NamedTuple

import duckdb
import numpy as np
import pyarrow as pa

from benchmarks.brokers.candidates import Broker
from benchmarks.streams import PARTITION_COUNT
from benchmarks.topics import create_topic
from benchmarks.view_jobs.job import Input, Job
from benchmarks.view_jobs.output import Output, Row, cpu_s, cpu_s_when_idle, output
from benchmarks.view_jobs.workload import input_producer
from odradek.client.blocking import Producer

VISITOR_COUNT: Final = 50_000
PAGE_COUNT: Final = 500
# A steady load sends its clicks at this interval. The first click of each send is a probe, whose delay is measured.
TICK_S: Final = 0.02
PROBE_VISITOR: Final = "probe"

_CLICKS: Final = Input(
    "clicks",
    "id BIGINT, visitor STRING, page STRING, country STRING, kind STRING, cents BIGINT, millis BIGINT, at_ms BIGINT, agent STRING",
    is_table=False,
)
_PAGES: Final = Input("pages", "page STRING, category STRING", is_table=False)
JOBS: Final = {
    "totals": Job(
        "Totals of 500 pages",
        "SELECT page, COUNT(*) AS n, SUM(cents) AS total FROM clicks GROUP BY page",
        "page STRING, n BIGINT, total BIGINT",
        "page",
        [_CLICKS],
    ),
    "minutes": Job(
        "Mean per country and minute",
        "SELECT country, at_ms / 60000 AS at_minute, COUNT(*) AS n, AVG(CAST(millis AS DOUBLE)) AS mean, MAX(millis) AS slowest "
        "FROM clicks GROUP BY country, at_ms / 60000",
        "country STRING, at_minute BIGINT, n BIGINT, mean DOUBLE, slowest BIGINT",
        "country, at_minute",
        [_CLICKS],
    ),
    "visitors": Job(
        "Totals of 50,000 visitors",
        "SELECT visitor, COUNT(*) AS n, SUM(cents) AS total, MAX(at_ms) AS seen_ms FROM clicks GROUP BY visitor",
        "visitor STRING, n BIGINT, total BIGINT, seen_ms BIGINT",
        "visitor",
        [_CLICKS],
    ),
    "distinct": Job(
        "Distinct visitors per country",
        "SELECT country, COUNT(DISTINCT visitor) AS visitors FROM clicks GROUP BY country",
        "country STRING, visitors BIGINT",
        "country",
        [_CLICKS],
    ),
    "filter": Job(
        "Filter that keeps a tenth",
        "SELECT id, visitor, UPPER(country) AS code, cents FROM clicks WHERE kind = 'buy' AND cents > 50000",
        "id BIGINT, visitor STRING, code STRING, cents BIGINT",
        "id",
        [_CLICKS],
    ),
    "enrich": Job(
        "Join with 500 pages, and totals",
        "SELECT p.category, COUNT(*) AS n, SUM(c.cents) AS total FROM clicks c JOIN pages p ON c.page = p.page GROUP BY p.category",
        "category STRING, n BIGINT, total BIGINT",
        "category",
        [_CLICKS, _PAGES],
    ),
    "latest": Job(
        "Latest click per visitor",
        "SELECT visitor, page, at_ms FROM "
        "(SELECT visitor, page, at_ms, ROW_NUMBER() OVER (PARTITION BY visitor ORDER BY id DESC) AS n FROM clicks) r WHERE n = 1",
        "visitor STRING, page STRING, at_ms BIGINT",
        "visitor",
        [_CLICKS],
    ),
    "largest": Job(
        "Top 10 per country",
        "SELECT country, id, cents FROM "
        "(SELECT country, id, cents, ROW_NUMBER() OVER (PARTITION BY country ORDER BY cents DESC, id) AS n FROM clicks) r WHERE n <= 10",
        "country STRING, id BIGINT, cents BIGINT",
        "id",
        [_CLICKS],
    ),
}
_CREATE_PAGES: Final = f"CREATE TABLE pages AS SELECT '/p/' || n AS page, 'c' || n % 12 AS category FROM range({PAGE_COUNT}) AS numbers(n)"
_INSERT_CLICKS: Final = f"""
    INSERT INTO clicks SELECT id, if(is_probe, '{PROBE_VISITOR}', 'v' || visitor), '/p/' || page,
        ['br', 'de', 'es', 'fr', 'in', 'it', 'jp', 'ng', 'us', 'vn'][1 + bits % 10],
        CASE bits / 10 % 10 WHEN 0 THEN 'buy' WHEN 1 THEN 'cart' ELSE 'view' END,
        bits / 100 % 1000000, bits / 100000000 % 2000, 1790000000000 + 10 * id, 'browser/' || bits / 200000000000 % 40
    FROM drawn
"""


class Steady(NamedTuple):
    cpu_s_per_click: float
    # From the send of each probe until a `read_committed` consumer had a result that includes it.
    delays_s: Sequence[float]


class Clicks:
    """Every instance writes the same records."""

    def __init__(
        self, broker: Broker, job: Job, prefix: str, producer: Producer, result: Output, oracle: duckdb.DuckDBPyConnection
    ) -> None:
        self.job = job
        self.prefix = prefix
        self._broker = broker
        self._producer = producer
        self._result = result
        self._oracle = oracle
        self._rng = np.random.default_rng(1)
        self._click_count = 0
        self._probe_count = 0

    def append(self, count: int, process_ids: Sequence[int]) -> float:
        """Commit a backlog in one transaction, so that the producer's speed does not matter. Returns the CPU seconds per click."""
        self._producer.begin_transaction()
        if not self._click_count and _PAGES in self.job.inputs:
            self._send(self._producer, _PAGES, self._as_json("SELECT * FROM pages"))
        self._send(self._producer, _CLICKS, self._generate(count))
        expected = self._expected()
        start_s = cpu_s(process_ids)
        self._producer.commit_transaction()
        self._result.await_rows(expected)
        return (cpu_s_when_idle(process_ids) - start_s) / count

    def stream(self, clicks_per_s: int, duration_s: float, process_ids: Sequence[int]) -> Steady:
        """Send clicks at a steady rate. The job's rows must start with a visitor and that visitor's number of clicks."""
        tick_size = round(clicks_per_s * TICK_S)
        tick_count = round(duration_s / TICK_S)
        values = self._generate(tick_size * tick_count, probe_interval=tick_size)
        expected = self._expected()
        sent_s: list[float] = []
        received_s: list[float] = []

        def send(producer: Producer) -> None:
            first_s = time.monotonic()
            for tick in range(tick_count):
                time.sleep(max(0.0, first_s + tick * TICK_S - time.monotonic()))
                sent_s.append(time.monotonic())
                self._send(producer, _CLICKS, values[tick * tick_size : (tick + 1) * tick_size])

        def on_row(row: Row) -> None:
            if row[0] == PROBE_VISITOR:
                new_count = row[1] - self._probe_count - len(received_s)
                received_s.extend([time.monotonic()] * new_count)

        with Producer(self._broker.address, {"linger.ms": 0}) as producer, ThreadPoolExecutor(1) as pool:
            start_s = cpu_s(process_ids)
            sending = pool.submit(send, producer)
            self._result.await_rows(expected, on_row)
            used_s = cpu_s(process_ids) - start_s
            sending.result()
        self._probe_count += tick_count
        return Steady(used_s / len(values), [end - start for start, end in zip(sent_s, received_s, strict=True)])

    def _generate(self, count: int, probe_interval: int | None = None) -> list[bytes]:
        """Add clicks to DuckDB's table, and return them."""
        first_id = self._click_count
        self._click_count += count
        numbers = np.arange(count)
        frequent_visitors = self._rng.zipf(1.3, count) % VISITOR_COUNT
        columns = {
            "id": first_id + numbers,
            "is_probe": np.zeros(count, bool) if probe_interval is None else numbers % probe_interval == 0,
            "visitor": np.where(self._rng.random(count) < 0.5, frequent_visitors, self._rng.integers(VISITOR_COUNT, size=count)),
            "page": self._rng.zipf(1.8, count) % PAGE_COUNT,
            "bits": self._rng.integers(1 << 62, size=count),
        }
        self._oracle.register("drawn", pa.table(columns))
        self._oracle.execute(_INSERT_CLICKS)
        return self._as_json(f"SELECT * FROM clicks WHERE id >= {first_id}")

    def _as_json(self, query: str) -> list[bytes]:
        return [value for (value,) in self._oracle.execute(f"SELECT encode(to_json(r)) FROM ({query}) AS r").fetchall()]

    def _expected(self) -> Counter[Row]:
        return Counter(self._oracle.execute(self.job.query).fetchall())

    def _send(self, producer: Producer, target: Input, values: Sequence[bytes]) -> None:
        partitions = itertools.islice(itertools.cycle(range(PARTITION_COUNT)), len(values))
        producer.send_many(self.prefix + target.name, values, partitions=partitions)


@contextmanager
def clicks(broker: Broker, job: Job, prefix: str) -> Iterator[Clicks]:
    """Create the input topics. The engine creates the topic `result`. All their names start with `prefix`."""
    for source in job.inputs:
        create_topic(broker, prefix + source.name, PARTITION_COUNT)
    with (
        input_producer(broker, prefix) as producer,
        output(broker, f"{prefix}result", job.result_partition_count) as result,
        duckdb.connect(config={"threads": 1}) as oracle,
    ):
        oracle.execute("SET integer_division = true")
        oracle.execute(f"CREATE TABLE clicks ({_CLICKS.columns})")
        oracle.execute(_CREATE_PAGES)
        yield Clicks(broker, job, prefix, producer, result, oracle)
