"""The CPU time of ad hoc queries over JSON and Avro topics, beside that of DuckDB on a file with the same records.

python -m benchmarks.sql_adhoc [RECORDS [DIALECT]]
"""

from __future__ import annotations

import asyncio
import os
import random
import sys
import tempfile
from pathlib import Path
from typing import Final

import duckdb
import msgspec

from benchmarks.brokers.candidates import OdradekCandidate
from benchmarks.brokers.odradek_install import CHECKOUT, NotMeasurable
from benchmarks.brokers.session import Effort, Session
from benchmarks.report import machine
from odradek.client import Admin
from odradek.client.blocking import Producer
from odradek.sql.adhoc.running import QueryContext, run_query
from odradek.sql.duck.jobs import close_idle_workers
from odradek.sql.testing.engine import MemoryEngine

COLUMNS: Final = "id BIGINT, customer BIGINT, item STRING, quantity BIGINT, price BIGINT, country STRING, status STRING, placed BIGINT"
QUERIES: Final = {
    "Group": "SELECT country, COUNT(*), SUM(price) FROM {0} WHERE status = 'paid' GROUP BY 1 ORDER BY 1",
    "Top 10": "SELECT id, price FROM {0} ORDER BY price DESC, id LIMIT 10",
    "Distinct": "SELECT COUNT(DISTINCT id) FROM {0}",
    "Self-join": "SELECT COUNT(*), SUM(b.price) FROM {0} a JOIN {0} b ON a.customer = b.id",
}
ROUNDS: Final = 3


def cpu_s() -> float:
    """The CPU time of this process and of its DuckDB processes, which count only once they have ended."""
    close_idle_workers()
    return sum(os.times()[:4])


def fill(address: str, path: Path, engine: MemoryEngine, count: int) -> None:
    engine.run(f"CREATE STREAM s ({COLUMNS}) WITH (KAFKA_TOPIC = 'avro', VALUE_FORMAT = 'AVRO')")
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


async def rows_of(address: str, engine: MemoryEngine, text: str) -> list[tuple[object, ...]]:
    async with Admin(address) as admin:
        functions = engine.functions.with_settings(engine.settings)
        context = QueryContext(catalog=engine.catalog, formats=engine.formats, functions=functions, admin=admin)
        async with await run_query(engine.parse(text).query, context) as rows:
            return [row async for batch in rows for row in batch]


def timed(address: str, engine: MemoryEngine, text: str, source: str) -> tuple[float, list[tuple[object, ...]]]:
    """Run a query over a topic, or with plain DuckDB over a file, and return its CPU time and its rows."""
    start_s = cpu_s()
    if source in ("json", "avro"):
        rows = asyncio.run(rows_of(address, engine, text.format(source)))
    else:
        with duckdb.connect(config={"threads": 1}) as database:
            rows = database.execute(text.format(f"read_json('{source}')")).fetchall()
    return cpu_s() - start_s, rows


def measure(address: str, path: Path, engine: MemoryEngine) -> float:
    """Print the table, and return the CPU time of a query that reads one record."""
    start_s = min(timed(address, engine, "SELECT * FROM {0} LIMIT 1", "json")[0] for _ in range(ROUNDS))
    print("| Query | JSON topic, CPU s | DuckDB on a file, CPU s | Ratio | Avro topic, CPU s | Avro ÷ JSON |\n|---|--:|--:|--:|--:|--:|")
    for name, text in QUERIES.items():
        rounds = [[timed(address, engine, text, source) for source in ("json", str(path), "avro")] for _ in range(ROUNDS)]
        if len({tuple(rows) for one in rounds for _, rows in one}) > 1:
            raise NotMeasurable(f"{name}: the result differs from DuckDB's")
        json_s, file_s, avro_s = (min(seconds for seconds, _ in runs) for runs in zip(*rounds, strict=True))
        print(f"| {name} | {json_s:.2f} | {file_s:.2f} | {json_s / file_s:.1f}× | {avro_s:.2f} | {avro_s / json_s:.1f}× |", flush=True)
    return start_s


def main(count: int = 2_000_000, dialect: str = "ksqldb") -> None:
    with tempfile.TemporaryDirectory(prefix="odradek-benchmark-") as directory:
        node = OdradekCandidate([sys.executable, "-m", "odradek.cli.main"], variables={"PYTHONPATH": str(CHECKOUT / "src")})
        session = Session(node, Path(directory), Effort(is_quick=True))
        try:
            address, path, engine = session.cold_broker().address, Path(directory, "orders.ndjson"), MemoryEngine()
            fill(address, path, engine, count)
            engine.settings["ksql.dialect"] = dialect
            start_s = measure(address, path, engine)
        finally:
            session.close()
    print(
        f"\n{count:,} records with 8 fields; the best of {ROUNDS} rounds; DuckDB {duckdb.__version__} with one thread on both sides. "
        f"A topic's time includes fetching but not the broker. About {start_s:.2f} s of it is sampling and the start of the DuckDB "
        "process, which a server reuses."
    )
    print(f"{machine.description()}; {machine.today()}.")


if __name__ == "__main__":
    main(*map(int, sys.argv[1:2]), *sys.argv[2:])
