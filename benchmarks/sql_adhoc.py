"""The CPU time of ad hoc queries over JSON and Avro topics, beside that of DuckDB on a file with the same records.

    python -m benchmarks.sql_adhoc [RECORDS [AVRO_RECORDS]]

A query's time includes sampling, fetching and the start of its DuckDB process, but not the broker. DuckDB has one thread on both sides.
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


def cpu_s() -> float:
    """The CPU time of this process and of its DuckDB processes, which count only once they have ended."""
    close_idle_workers()
    return sum(os.times()[:4])


def fill(address: str, path: Path, engine: MemoryEngine, count: int, avro_count: int) -> None:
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
            if first < avro_count:
                producer.send_many("avro", list(map(write_avro, rows[: avro_count - first])))


async def rows_of(address: str, engine: MemoryEngine, text: str) -> list[tuple[object, ...]]:
    async with Admin(address) as admin:
        context = QueryContext(catalog=engine.catalog, formats=engine.formats, functions=engine.functions, admin=admin)
        async with await run_query(engine.parse(text).query, context) as rows:
            return [row async for batch in rows for row in batch]


def measure(address: str, path: Path, count: int, avro_count: int) -> None:
    engine = MemoryEngine()
    fill(address, path, engine, count, avro_count)
    asyncio.run(rows_of(address, engine, "SELECT * FROM json LIMIT 1"))
    print("| Query | JSON topic, CPU s | DuckDB on a file, CPU s | Ratio | Avro ÷ JSON, per record |\n|---|--:|--:|--:|--:|")
    for name, text in QUERIES.items():
        start_s = cpu_s()
        found = asyncio.run(rows_of(address, engine, text.format("json")))
        json_s = cpu_s() - start_s
        with duckdb.connect(config={"threads": 1}) as database:
            if found != database.execute(text.format(f"read_json('{path}')")).fetchall():
                raise NotMeasurable(f"{name}: the result differs from DuckDB's")
        file_s = cpu_s() - start_s - json_s
        asyncio.run(rows_of(address, engine, text.format("avro")))
        avro_s = (cpu_s() - start_s - json_s - file_s) * count / avro_count
        print(f"| {name} | {json_s:.1f} | {file_s:.1f} | {json_s / file_s:.1f}× | {avro_s / json_s:.1f}× |", flush=True)


def main(count: int = 2_000_000, avro_count: int | None = None) -> None:
    with tempfile.TemporaryDirectory(prefix="odradek-benchmark-") as directory:
        node = OdradekCandidate([sys.executable, "-m", "odradek.cli.main"], variables={"PYTHONPATH": str(CHECKOUT / "src")})
        session = Session(node, Path(directory), Effort(is_quick=True))
        try:
            measure(session.cold_broker().address, Path(directory, "orders.ndjson"), count, avro_count or count)
        finally:
            session.close()
    print(f"\n{machine.description()}; {machine.today()}.")


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
