"""The CPU time of first and repeated ad hoc queries, compared with DuckDB on a JSON file with the same records.

python -m benchmarks.sql_adhoc [RECORDS [DIALECT]]
"""

from __future__ import annotations

import asyncio
import random
import sys
import tempfile
import time
from pathlib import Path
from statistics import median
from typing import Final

import duckdb
import msgspec

from benchmarks.brokers import processes
from benchmarks.brokers.candidates import OdradekCandidate
from benchmarks.brokers.odradek_install import CHECKOUT, NotMeasurable
from benchmarks.brokers.session import Effort, Session
from benchmarks.report import machine
from odradek.client import Admin
from odradek.client import Producer as AsyncProducer
from odradek.client.blocking import Producer
from odradek.sql.engines.adhoc.column_cache import ColumnCache
from odradek.sql.engines.duck.jobs import idle_process_ids
from odradek.sql.language.syntax.queries import Query
from odradek.sql.serving.reads.running import QueryContext, run_query
from odradek.sql.testing.engine import MemoryEngine

COLUMNS: Final = "id BIGINT, customer BIGINT, item STRING, quantity BIGINT, price BIGINT, country STRING, status STRING, placed BIGINT"
QUERIES: Final = {
    "Group": "SELECT country, COUNT(*), SUM(price) FROM {0} WHERE status = 'paid' GROUP BY 1 ORDER BY 1",
    "Top 10": "SELECT id, price FROM {0} ORDER BY price DESC NULLS LAST, id LIMIT 10",
    "Distinct": "SELECT COUNT(DISTINCT id) FROM {0}",
    "Self-join": "SELECT COUNT(*), SUM(b.price) FROM {0} a JOIN {0} b ON a.customer = b.id",
}
# The name in FROM, and its topic.
SOURCES: Final = {
    "JSON topic": ("json", "json"),
    "JSON stream": ("j", "json"),
    "Avro topic": ("avro", "avro"),
    "Avro stream": ("s", "avro"),
}
ROUNDS: Final = 3
CACHE_BYTES: Final = 256 << 20


def cpu_s() -> float:
    """The CPU time of this process and of its DuckDB process."""
    return time.process_time() + sum(map(processes.cpu_s, idle_process_ids()))


def fill(address: str, path: Path, engine: MemoryEngine, count: int) -> None:
    engine.run(f"CREATE STREAM s ({COLUMNS}) WITH (KAFKA_TOPIC = 'avro', VALUE_FORMAT = 'AVRO')")
    engine.run(f"CREATE STREAM j ({COLUMNS}) WITH (KAFKA_TOPIC = 'json', VALUE_FORMAT = 'JSON')")
    source, rng = engine.catalog.sources["S"], random.Random(1)
    write_avro = engine.formats.writer(source.value_format, source.schema.values, "avro", False)
    order = msgspec.defstruct("Order", [column.name.lower() for column in source.schema.values])
    with Producer(address, {"batch.size": 65_536}) as producer, path.open("wb") as file:
        for first in range(0, count, 50_000):
            numbers = [(n, rng.getrandbits(32)) for n in range(first, min(first + 50_000, count))]
            rows = [
                (n, r % 10_000, f"item-{r % 999}", r % 9, r % 19_997, ("BR", "DE", "US")[r % 3], ("paid", "open")[n % 2], 17 * 10**11 + n)
                for n, r in numbers
            ]
            values = [msgspec.json.encode(order(*row)) for row in rows]
            producer.send_many("json", values)
            file.write(b"\n".join([*values, b""]))
            producer.send_many("avro", list(map(write_avro, rows)))


async def query_cpu_s(context: QueryContext, query: Query, expected: list[tuple[object, ...]]) -> float:
    start_s = cpu_s()
    async with await run_query(query, context) as rows:
        await rows.settle()
        found = [row async for batch in rows for row in batch]
    if found != expected:
        raise NotMeasurable("a result differs from DuckDB's")
    return cpu_s() - start_s


async def measure(address: str, path: Path, engine: MemoryEngine) -> None:
    print("| Query | Source | DuckDB on a file, CPU s | First ÷ DuckDB | Repeated | After an append |\n|---|---|--:|--:|--:|--:|")
    async with Admin(address) as admin, AsyncProducer(address) as producer:
        cache = ColumnCache(CACHE_BYTES)
        functions = engine.functions.with_settings(engine.settings)
        context = QueryContext(
            catalog=engine.catalog, formats=engine.formats, functions=functions, admin=admin, user="reader", column_cache=cache
        )
        await query_cpu_s(context, engine.parse("SELECT id FROM json LIMIT 1").query, [(0,)])
        for name, label in [*((name, "JSON topic") for name in QUERIES), *(("Group", label) for label in list(SOURCES)[1:])]:
            source, topic = SOURCES[label]
            query = engine.parse(QUERIES[name].format(source)).query
            rounds = []
            for _ in range(ROUNDS):
                start_s = cpu_s()
                with duckdb.connect(config={"threads": 1}) as database:
                    expected = database.execute(QUERIES[name].format(f"read_json('{path}')")).fetchall()
                file_s = cpu_s() - start_s
                cache.clear()
                first_s = await query_cpu_s(context, query, expected)
                repeated_s = await query_cpu_s(context, query, expected)
                # A record without a value changes the log, but none of the results.
                await producer.send(topic, None)
                appended_s = await query_cpu_s(context, query, expected)
                rounds.append((file_s, first_s / file_s, repeated_s / file_s, appended_s / file_s))
            cells = " | ".join(f"{median(values):.2f}" for values in zip(*rounds, strict=True))
            print(f"| {name} | {label} | {cells} |", flush=True)


def main(count: int = 1_000_000, dialect: str = "ksqldb") -> None:
    with tempfile.TemporaryDirectory(prefix="odradek-benchmark-") as directory:
        node = OdradekCandidate([sys.executable, "-m", "odradek.cli.main"], variables={"PYTHONPATH": str(CHECKOUT / "src")})
        session = Session(node, Path(directory), Effort(is_quick=True))
        try:
            address, path, engine = session.cold_broker().address, Path(directory, "orders.ndjson"), MemoryEngine()
            fill(address, path, engine, count)
            engine.settings["ksql.dialect"] = dialect
            asyncio.run(measure(address, path, engine))
        finally:
            session.close()
    print(
        f"\n{count:,} records with 8 fields; the median of {ROUNDS} rounds; DuckDB {duckdb.__version__} with one thread on both sides. "
        "A query's time includes sampling, fetching and its running DuckDB process, but not the broker."
    )
    print(f"{machine.description()}; {machine.today()}.")


if __name__ == "__main__":
    main(*map(int, sys.argv[1:2]), *sys.argv[2:])
