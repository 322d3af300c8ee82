"""Builds and restores a large Streams store with each backend: time, bytes written and size on disk.

    python -m benchmarks.streams_state [--keys N]

It needs Linux and the `rocksdb` extra. Each record has a new random key, which is the worst case for a B-tree.
"""

from __future__ import annotations

import argparse
import asyncio
import random
import statistics
import sys
import tempfile
import time
from pathlib import Path
from typing import Final, NamedTuple

from benchmarks.streams import PARTITION_COUNT, node_with_input
from benchmarks.topics import create_topic
from odradek.client.blocking import Producer
from odradek.streams import Streams
from odradek.streams.query import LocalStore

BACKENDS: Final = ("sqlite", "rocksdb")
RESTORE_COUNT: Final = 3
RUN_S_MAX: Final = 1_800
TOPIC: Final = "visits"


class Cost(NamedTuple):
    seconds: float
    written_mib: float
    size_mib: float


def written_bytes() -> int:
    return int(Path("/proc/self/io").read_text().split("wchar:")[1].split()[0])


def visit(key: str) -> str:
    return f"https://shop.example/products/{key[:4]}?page={key[4]}"


async def measure(address: str, backend: str, keys: list[str], *, is_restore: bool) -> Cost:
    """Run the application in an empty state directory until its store has all keys."""
    with tempfile.TemporaryDirectory() as directory:
        settings = {"bootstrap.servers": address, "processing.guarantee": "at_least_once"}
        app = Streams(backend, settings | {"state.dir": directory, "state.backend": backend})
        app.stream(TOPIC, value=str).group_by_key().reduce(lambda _, new: new, "latest")
        start_s, start_bytes = time.monotonic(), written_bytes()
        async with asyncio.timeout(RUN_S_MAX), app.start() as instance:
            await instance.wait_until_running()
            remaining = 0 if is_restore else len(keys)
            while remaining > 0:
                await asyncio.sleep(0.1)
                remaining = len(keys) - sum(task.records_processed for worker in await instance.status() for task in worker.tasks)
            seconds = time.monotonic() - start_s
            for key in keys[::1_000]:
                if await LocalStore(instance, "latest").get(key) != visit(key):
                    raise SystemExit(f"error: the {backend} store has a wrong value for {key}")
        size = sum(path.stat().st_size for path in Path(directory).rglob("*"))
    cost = Cost(seconds, (written_bytes() - start_bytes) / 2**20, size / 2**20)
    print(f"{backend}, {'restore' if is_restore else 'build'}: {cost}", file=sys.stderr)
    return cost


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--keys", type=int, default=2_000_000)
    rng = random.Random(1)
    keys = [rng.randbytes(16).hex() for _ in range(parser.parse_args().keys)]
    costs: dict[tuple[bool, str], list[Cost]] = {}
    with node_with_input(0) as (broker, _):
        create_topic(broker, TOPIC, PARTITION_COUNT, {})
        with Producer(broker.address) as producer:
            producer.send_many(TOPIC, list(map(visit, keys)), keys=keys)
        for is_restore in [False] + [True] * RESTORE_COUNT:
            for backend in BACKENDS:
                cost = asyncio.run(measure(broker.address, backend, keys, is_restore=is_restore))
                costs.setdefault((is_restore, backend), []).append(cost)
    print("| Work | Backend | Seconds | MiB written | MiB on disk |\n|---|---|--:|--:|--:|")
    for (is_restore, backend), runs in costs.items():
        seconds, written, size = map(statistics.median, zip(*runs, strict=True))
        print(f"| {'Restore' if is_restore else 'Build'} | `{backend}` | {seconds:.1f} | {written:,.0f} | {size:,.0f} |")


if __name__ == "__main__":
    main()
