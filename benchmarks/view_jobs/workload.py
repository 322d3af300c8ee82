"""Two changing tables and three queries over them. A measurement ends only when the engine's committed output equals DuckDB's result."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any, Final

import duckdb
import msgspec
import numpy as np
import pyarrow as pa

from benchmarks.brokers.candidates import Broker
from benchmarks.streams import PARTITION_COUNT
from benchmarks.topics import create_topic
from benchmarks.view_jobs.job import Input, Job
from benchmarks.view_jobs.output import Output, cpu_s, cpu_s_when_idle, output
from odradek.client.blocking import Producer

ORDERS_PER_CUSTOMER: Final = 10
COUNTRY_COUNT: Final = 50
CENTS_MAX: Final = 1_000_000
DELETED_SHARE: Final = 0.1
HOT_CUSTOMER: Final = -1
TABLES: Final = (
    Input("orders", "customer BIGINT, cents BIGINT, status STRING", is_table=True),
    Input("customers", "country STRING", is_table=True),
)


def _job(title: str, query: str, result_columns: str, result_key: str) -> Job:
    return Job(title, query, result_columns, result_key, TABLES, result_partition_count=PARTITION_COUNT, flink_batch_size=5_000)


JOBS: Final = {
    "aggregate": _job(
        "Aggregate",
        "SELECT customer, COUNT(*) AS n, SUM(cents) AS total, MAX(cents) AS most FROM orders GROUP BY customer",
        "customer BIGINT, n BIGINT, total BIGINT, most BIGINT",
        "customer",
    ),
    "join": _job(
        "Join and aggregate",
        "SELECT c.country, SUM(o.cents) AS total FROM orders o JOIN customers c ON o.customer = c.id GROUP BY c.country",
        "country STRING, total BIGINT",
        "country",
    ),
    "top": _job(
        "Top 3 per group",
        "SELECT customer, id, cents FROM "
        "(SELECT customer, id, cents, ROW_NUMBER() OVER (PARTITION BY customer ORDER BY cents DESC, id) AS n FROM orders) r WHERE n <= 3",
        "customer BIGINT, id BIGINT, cents BIGINT",
        "id",
    ),
}


class Workload:
    """Every instance writes the same records. With `has_hot_key`, all orders with an odd id belong to one customer."""

    def __init__(self, job: Job, prefix: str, producer: Producer, result: Output, *, has_hot_key: bool) -> None:
        self.job, self.prefix = job, prefix
        self._producer, self._result, self._has_hot_key = producer, result, has_hot_key
        self._rng = np.random.default_rng(1)
        # By order id. A deleted order has a negative amount.
        self._cents = np.zeros(0, np.int64)
        self._countries: dict[int, str] = {}

    def grow(self, order_count: int, process_ids: Sequence[int]) -> float:
        """Insert orders and their customers up to this count. Returns the engine's CPU seconds per order."""
        ids = np.arange(len(self._cents), order_count)
        self._cents = np.resize(self._cents, order_count)
        new = {one: f"country-{one % COUNTRY_COUNT}" for one in np.unique(self._customers(ids)).tolist() if one not in self._countries}
        self._countries |= new
        self._producer.begin_transaction()
        self._send("customers", list(new), [msgspec.json.encode({"country": one}) for one in new.values()])
        return self._commit(ids, self._rng.integers(CENTS_MAX, size=len(ids)), process_ids)

    def change(self, count: int, process_ids: Sequence[int], *, is_hot: bool = False) -> float:
        """Update, delete or insert again random orders. Returns the engine's CPU seconds per change."""
        ids, cents = self._rng.integers(len(self._cents), size=count), self._rng.integers(CENTS_MAX, size=count)
        if is_hot:
            # One change in a hundred affects the largest orders, which random ones would hardly ever do.
            ids[::100] %= 10
            cents[::100] *= 2
        if self._has_hot_key:
            ids = ids // 2 * 2 + is_hot
        cents[self._rng.random(count) < DELETED_SHARE] = -1
        self._producer.begin_transaction()
        return self._commit(ids, cents, process_ids)

    def _customers(self, ids: Any) -> Any:
        return np.where(ids % 2, HOT_CUSTOMER, ids // (2 * ORDERS_PER_CUSTOMER)) if self._has_hot_key else ids // ORDERS_PER_CUSTOMER

    def _send(self, table: str, ids: list[int], values: list[Any]) -> None:
        self._producer.send_many(self.prefix + table, values, keys=[one.to_bytes(8, signed=True) for one in ids])

    def _commit(self, ids: Any, cents: Any, process_ids: Sequence[int]) -> float:
        """The transaction makes all changes visible together, so the producer's speed does not matter."""
        pairs = zip(self._customers(ids).tolist(), cents.tolist(), strict=True)
        self._send("orders", ids.tolist(), [b'{"customer":%d,"cents":%d,"status":"paid"}' % one if one[1] >= 0 else None for one in pairs])
        self._cents[ids] = cents
        expected = self._expected()
        start_s = cpu_s(process_ids)
        self._producer.commit_transaction()
        self._result.await_rows(expected)
        return (cpu_s_when_idle(process_ids) - start_s) / len(ids)

    def _expected(self) -> Counter[tuple[Any, ...]]:
        ids = np.flatnonzero(self._cents >= 0)
        with duckdb.connect(config={"threads": 1}) as oracle:
            oracle.register("orders", pa.table({"id": ids, "customer": self._customers(ids), "cents": self._cents[ids]}))
            oracle.register("customers", pa.table({"id": list(self._countries), "country": list(self._countries.values())}))
            return Counter(oracle.execute(self.job.query).fetchall())


def input_producer(broker: Broker, prefix: str) -> Producer:
    settings = {"transactional.id": f"{prefix}input", "transaction.timeout.ms": 600_000, "batch.size": 65_536, "linger.ms": 100}
    return Producer(broker.address, settings)


@contextmanager
def workload(broker: Broker, job: Job, prefix: str, *, has_hot_key: bool = False) -> Iterator[Workload]:
    """Create the input topics. The engine creates the topic `result`. All their names start with `prefix`."""
    for table in TABLES:
        create_topic(broker, prefix + table.name, PARTITION_COUNT)
    with input_producer(broker, prefix) as producer, output(broker, f"{prefix}result", job.result_partition_count) as result:
        yield Workload(job, prefix, producer, result, has_hot_key=has_hot_key)
