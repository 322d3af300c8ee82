"""Kafka Connect and mirrors beside Apache Kafka's: records a second of a core, and the memory of a worker, in turns on one node.

    python -m benchmarks.connect [--rows file,search,mirror,memory] [--runs 1] [--quick]

What counts is the processor time of the worker's process. Each is warmed by a quarter of the records first. Run it in a checkout that is
compiled (`make compile`).
"""

from __future__ import annotations

import argparse
import asyncio
import json
import statistics
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from benchmarks.brokers.candidates import Broker, OdradekCandidate
from benchmarks.brokers.connect_workers import CONNECT_VERSION, JAVA, OWN, Mirror, Worker
from benchmarks.brokers.odradek_install import CHECKOUT, NotMeasurable
from benchmarks.brokers.session import Effort, Session
from benchmarks.report.table import spread_text
from benchmarks.topics import create_topic
from odradek.base.identifiers import TopicPartition
from odradek.base.interpreted import hot_modules, is_compiled
from odradek.client.admin.admin import Admin
from odradek.client.blocking import Producer
from tests.support.search_node import SearchNode

TEXT: Final = "org.apache.kafka.connect.storage.StringConverter"
PLAIN_JSON: Final = {
    "key.converter": TEXT, "value.converter": "org.apache.kafka.connect.json.JsonConverter", "value.converter.schemas.enable": "false",
}  # fmt: skip
FILES: Final = "org.apache.kafka.connect.file.FileStream"
DONE_S_MAX: Final = 90.0
IDLE_CONNECTORS: Final = 10
LINE: Final = b"x" * 99


@dataclass(frozen=True, slots=True)
class Row:
    """What is compared. Of memory less is better."""

    title: str
    unit: str
    measure: Callable[[str, Surroundings], float]


@dataclass(frozen=True, slots=True)
class Surroundings:
    """A node, and a directory for files."""

    broker: Broker
    directory: Path
    effort: Effort
    fresh_name: Callable[[str], str]


def _until(is_done: Callable[[], bool]) -> None:
    end = time.monotonic() + DONE_S_MAX
    while not is_done():
        if time.monotonic() > end:
            raise NotMeasurable(f"the records were not moved within {DONE_S_MAX:g} s")
        time.sleep(0.02)


def _rate(worker: Worker | Mirror, count: int, move: Callable[[int], None]) -> float:
    """Thousand records a second of a core."""
    move(count // 4)
    before = worker.cpu_s
    move(count)
    return count / (worker.cpu_s - before) / 1_000


def file_to_file(product: str, around: Surroundings) -> float:
    """Through a topic."""
    with Worker(product, around.broker.address, around.directory, {"key.converter": TEXT, "value.converter": TEXT}) as worker:

        def move(count: int) -> None:
            name = around.fresh_name("lines")
            create_topic(around.broker, name, 1)
            source, target = around.directory / f"{name}.in", around.directory / f"{name}.out"
            source.write_bytes((LINE + b"\n") * count)
            worker.create(f"{name}-in", {"connector.class": f"{FILES}SourceConnector", "topic": name, "file": str(source)})
            worker.create(f"{name}-out", {"connector.class": f"{FILES}SinkConnector", "topics": name, "file": str(target)})
            _until(lambda: target.exists() and target.stat().st_size >= source.stat().st_size)

        return _rate(worker, around.effort.amount(1_000_000), move)


def json_to_search(product: str, around: Surroundings) -> float:
    """Into OpenSearch; on Java's side by a sink that does nothing but that."""
    own = {
        "connector.class": "io.confluent.connect.elasticsearch.ElasticsearchSinkConnector",
        "key.ignore": "true",
        "schema.ignore": "true",
    }
    sink = own if product == OWN else {"connector.class": "BulkSink", "consumer.override.max.poll.records": "2000"}
    search_directory = around.directory / around.fresh_name("search")
    search_directory.mkdir()
    with SearchNode(search_directory) as node, Worker(product, around.broker.address, around.directory, PLAIN_JSON) as worker:

        def indexed(name: str) -> int:
            urllib.request.urlopen(urllib.request.Request(f"{node.url}/{name}/_refresh", method="POST")).close()
            with urllib.request.urlopen(f"{node.url}/{name}/_count") as response:
                return int(json.load(response)["count"])

        def move(count: int) -> None:
            name = around.fresh_name("documents")
            create_topic(around.broker, name, 1)
            with Producer(around.broker.address) as producer:
                for number in range(count):
                    producer.send(name, json.dumps({"id": number, "customer": "Ada Lovelace", "total": 12.5, "items": ["a", "b"]}))
            urllib.request.urlopen(urllib.request.Request(f"{node.url}/{name}", method="PUT")).close()
            worker.create(name, {**sink, "topics": name, "connection.url": node.url})
            _until(lambda: indexed(name) >= count)

        return _rate(worker, around.effort.amount(60_000), move)


def mirrored(product: str, around: Surroundings) -> float:
    """From a node into itself, under another name."""
    name = around.fresh_name("mirrored")
    create_topic(around.broker, name, 4)
    copies = [TopicPartition(f"a.{name}", index) for index in range(4)]

    async def copied() -> int:
        async with Admin(around.broker.address) as admin:
            return sum((await admin.log_end_offsets(copies)).values())

    with Mirror(product, around.broker.address, around.broker.address, name, around.directory) as mirror:
        written = 0

        def move(count: int) -> None:
            nonlocal written
            written += count
            with Producer(around.broker.address) as producer:
                producer.send_many(name, [LINE] * count)
            _until(lambda: asyncio.run(copied()) >= written)

        return _rate(mirror, around.effort.amount(1_000_000), move)


def idle_memory(product: str, around: Surroundings) -> float:
    """Of a worker with ten sinks that wait for records."""
    name = around.fresh_name("quiet")
    create_topic(around.broker, name, 1)
    with Worker(product, around.broker.address, around.directory, {"key.converter": TEXT, "value.converter": TEXT}) as worker:
        for number in range(IDLE_CONNECTORS):
            file = around.directory / f"{name}-{number}"
            worker.create(f"{name}-{number}", {"connector.class": f"{FILES}SinkConnector", "topics": name, "file": str(file)})
        with Producer(around.broker.address) as producer:
            producer.send(name, b"x")
        _until(lambda: all((around.directory / f"{name}-{number}").exists() for number in range(IDLE_CONNECTORS)))
        time.sleep(3)
        return worker.memory_mib


ROWS: Final = {
    "file": Row("a file through a topic into a file, lines of 100 B", "k/s", file_to_file),
    "search": Row("JSON into OpenSearch, beside a minimal Java sink", "k/s", json_to_search),
    "mirror": Row("a mirror, records of 100 B, beside MirrorMaker 2", "k/s", mirrored),
    "memory": Row("memory of a worker with ten connectors", "MiB", idle_memory),
}


def main() -> int:
    parser = argparse.ArgumentParser(prog="benchmarks.connect", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rows", default=",".join(ROWS), help=f"some of {', '.join(ROWS)}; default: all")
    parser.add_argument("--runs", type=int, default=1, help="how often each row is measured in turns; default: 1")
    parser.add_argument("--quick", action="store_true", help="a quarter of the records, to try out; no figures to quote")
    parser.add_argument("--only", choices=(OWN, JAVA), help="one of the two, to look at it alone")
    parser.add_argument("--odradek", metavar="COMMAND", help="runs the node; default: this checkout")
    options = parser.parse_args()
    if interpreted := [name for name in hot_modules() if not is_compiled(name)]:
        print(f"{len(interpreted)} hot modules run interpreted (make compile): these are no figures to quote", file=sys.stderr)
    lines: dict[str, str] = {}
    with _surroundings(Effort(is_quick=options.quick), options.odradek) as around:
        for name in options.rows.split(","):
            row = ROWS[name]
            found: dict[str, list[float]] = {OWN: [], JAVA: []}
            for run in range(options.runs):
                for product in (OWN, JAVA) if run % 2 == 0 else (JAVA, OWN):
                    if options.only in (None, product):
                        found[product].append(row.measure(product, around))
                        print(f"{row.title}: {product} {found[product][-1]:.1f} {row.unit}", file=sys.stderr, flush=True)
            if options.only is None:
                ratios = [own / other for own, other in zip(found[OWN], found[JAVA], strict=True)]
                lines[row.title] = _line(row, found, ratios)
    print("\n".join([f"| Workload | Odradek | Apache Kafka {CONNECT_VERSION} | Ratio |", "|---|--:|--:|--:|", *lines.values()]))
    return 0


@contextmanager
def _surroundings(effort: Effort, command: str | None) -> Iterator[Surroundings]:
    with tempfile.TemporaryDirectory(prefix="odradek-benchmark-") as directory:
        own = [sys.executable, "-m", "odradek.cli.main"]
        node = OdradekCandidate([command] if command else own, variables={"PYTHONPATH": str(CHECKOUT / "src")})
        session = Session(node, Path(directory), effort)
        try:
            yield Surroundings(session.cold_broker(), Path(directory), effort, session.fresh_name)
        finally:
            session.close()


def _line(row: Row, found: dict[str, Sequence[float]] | dict[str, list[float]], ratios: Sequence[float]) -> str:
    own, other = (f"{statistics.median(found[product]):,.0f} {row.unit}" for product in (OWN, JAVA))
    return f"| {row.title} | {own} | {other} | {spread_text(ratios)} |"


if __name__ == "__main__":
    sys.exit(main())
