"""The schema registry: how long a start takes over a long topic, what it costs in memory, and how fast schemas are looked up by id.

    python -m benchmarks.schema_registry [--schemas 100000] [--runs 3] [--karapace COMMAND]

The topic is that of a node of this checkout. Loading is timed from the start of the command to its first line, the start of the program
included. The registries have one processor, the node and the load another one; neither sleeps while latencies are measured. Beside them
stands what a server takes that only answers. `--karapace` is a command that serves as Karapace does with the environment that it is given
(`python -m karapace`); then both are asked in turns over one topic with a thousand schemas. Run it in a checkout that is compiled.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import os
import shlex
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from random import Random
from typing import Final

from benchmarks.brokers import processes
from benchmarks.brokers.awake import awake
from benchmarks.brokers.candidates import Broker, OdradekCandidate, pinned
from benchmarks.brokers.odradek_install import CHECKOUT, NotMeasurable
from benchmarks.brokers.session import Effort, Session
from benchmarks.load.generator import LoadOutcome
from benchmarks.load.http_requests import run_http_load
from benchmarks.report import machine
from benchmarks.topics import create_topic
from odradek.base.interpreted import hot_modules, is_compiled
from odradek.client.producer.producer import Producer
from odradek.registry.core.schema_version import Content, SchemaVersion
from odradek.registry.core.topic_records import schema_record
from tests.support.odradek_node import free_port

OWN: Final = (sys.executable, "-m", "odradek.cli.main")
VERSIONS_OF_A_SUBJECT: Final = 5
COMPARED_SCHEMAS: Final = 1_000
PACE: Final = 2_000
REGISTRY_PROCESSOR: Final = 0
LOAD_PROCESSOR: Final = 1
LOAD_NICENESS: Final = -10
CONNECTIONS: Final = 10
MEASURED_S: Final = 5.0
READY_S_MAX: Final = 120.0
LOADING_S_MAX: Final = 5.0
MEMORY_MB_MAX: Final = 200
P99_MS_MAX: Final = 2.0
TIMES_KARAPACE_MIN: Final = 5.0


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="benchmarks.schema_registry", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--schemas", type=int, default=100_000, help="in the topic; default: 100000")
    parser.add_argument("--runs", type=int, default=3, help="default: 3")
    parser.add_argument("--karapace", metavar="COMMAND", help="starts Karapace, to compare with")
    options = parser.parse_args()
    if interpreted := [name for name in hot_modules() if not is_compiled(name)]:
        print(f"{len(interpreted)} hot modules run interpreted (make compile): these are no figures to quote", file=sys.stderr)
    os.sched_setaffinity(0, {LOAD_PROCESSOR})
    with tempfile.TemporaryDirectory(prefix="odradek-benchmark-") as directory:
        node = OdradekCandidate(OWN, variables={"PYTHONPATH": str(CHECKOUT / "src")}, pinned_to=LOAD_PROCESSOR)
        session = Session(node, Path(directory), Effort())
        try:
            broker = session.cold_broker()
            with suppress(PermissionError):
                # Else the load waits for the node, and counts that as latency of the registry.
                os.nice(LOAD_NICENESS - os.nice(0))
            print(f"{machine.description()}, {machine.today()}, Python {sys.version.split()[0]}")
            _fill(broker, "many", options.schemas)
            _measure_many(broker, options.schemas, options.runs)
            if options.karapace is not None:
                _fill(broker, "compared", COMPARED_SCHEMAS)
                _compare(broker, shlex.split(options.karapace), options.runs)
        except NotMeasurable as reason:
            print(f"error: {reason}", file=sys.stderr)
            return 2
        finally:
            session.close()
    return 0


def _measure_many(broker: Broker, count: int, runs: int) -> None:
    loading, memory, own, floor = [], [], [], []
    for run in range(runs):
        began = time.monotonic()
        with _registry(broker, "many") as (process, port):
            loading.append(time.monotonic() - began)
            memory.append(processes.resident_bytes(process.pid) / 1e6)
            with awake([REGISTRY_PROCESSOR, LOAD_PROCESSOR]), _constant_server() as constant_port:
                own.append(_paced(port, _ids(count, run)))
                floor.append(_paced(constant_port, _ids(count, run)))
    _print(f"start with {count:,} schemas, s", loading, f"at most {LOADING_S_MAX:g}")
    _print("memory then, MB", memory, f"at most {MEMORY_MB_MAX}")
    for percent, bound in ((50, ""), (99, f"at most {P99_MS_MAX:g}")):
        what = f"at {PACE:,} requests/s, p{percent}, ms"
        _print(f"schema by id {what}", [one.latencies.percentile_ns(percent) / 1e6 for one in own], bound)
        _print(f"a server that only answers {what}", [one.latencies.percentile_ns(percent) / 1e6 for one in floor])


def _paced(port: int, paths: Sequence[str]) -> LoadOutcome:
    return run_http_load(port, paths, connections=CONNECTIONS, seconds=MEASURED_S, per_second=PACE)


def _compare(broker: Broker, karapace: Sequence[str], runs: int) -> None:
    """Each question to both in turns."""
    questions = {
        "schema by id": [f"/schemas/ids/{number}" for number in range(1, COMPARED_SCHEMAS + 1)],
        "latest version": [f"/subjects/{_subject(number)}/versions/latest" for number in range(COMPARED_SCHEMAS // VERSIONS_OF_A_SUBJECT)],
    }
    with _registry(broker, "compared") as (_, own_port), _karapace(broker, "compared", karapace) as other_port:
        for what, paths in questions.items():
            own: list[float] = []
            other: list[float] = []
            for _ in range(runs):
                for port, found in ((own_port, own), (other_port, other)):
                    found.append(run_http_load(port, paths, connections=CONNECTIONS, seconds=MEASURED_S).requests_per_s)
            _print(f"{what}, requests/s", own)
            _print(f"{what}, requests/s of Karapace", other)
            _print(f"{what}, times Karapace's", [a / b for a, b in zip(own, other, strict=True)], f"at least {TIMES_KARAPACE_MIN:g}")


def _print(what: str, figures: Sequence[float], bound: str = "") -> None:
    print(f"{what}: {statistics.median(figures):.4g} ({min(figures):.4g} to {max(figures):.4g}){bound and f', {bound}'}", flush=True)


def _ids(count: int, seed: int) -> Sequence[str]:
    """More than are asked for in one measurement."""
    random = Random(seed)
    return [f"/schemas/ids/{random.randint(1, count)}" for _ in range(round(2 * PACE * MEASURED_S))]


# The topic


def _subject(number: int) -> str:
    return f"orders-{number}-value"


def _schema(subject_number: int, version: int) -> str:
    """A record such as people have: a few fields, and one more with each version."""
    fields: list[dict[str, object]] = [
        {"name": "number", "type": "int"},
        {"name": "customer", "type": ["null", "string"], "default": None},
        {"name": "total", "type": {"type": "bytes", "logicalType": "decimal", "precision": 10, "scale": 2}},
    ]
    fields += [{"name": f"extra{index}", "type": "string", "default": ""} for index in range(version)]
    record = {"type": "record", "name": f"Order{subject_number}", "namespace": "com.example.shop", "fields": fields}
    return json.dumps(record, separators=(",", ":"))


def _fill(broker: Broker, topic: str, count: int) -> None:
    create_topic(broker, topic, 1, {"cleanup.policy": "compact"})

    async def write() -> None:
        async with Producer(f"{broker.host}:{broker.port}", {"linger.ms": "20"}) as producer:
            for number in range(count):
                subject, version = number // VERSIONS_OF_A_SUBJECT, number % VERSIONS_OF_A_SUBJECT + 1
                content = Content(_schema(subject, version))
                record = schema_record(SchemaVersion(_subject(subject), version, number + 1, content, b""))
                producer.send(topic, record.encode_value(), key=record.key.encode(), partition=0)
                if number % 1_000 == 0:
                    await producer.flush()
            await producer.flush()

    asyncio.run(write())


# The servers


@contextmanager
def _registry(broker: Broker, topic: str) -> Iterator[tuple[subprocess.Popen[str], int]]:
    port = free_port()
    command = [
        "nice",
        "-n",
        str(-LOAD_NICENESS),
        *OWN,
        "registry",
        "-b",
        f"{broker.host}:{broker.port}",
        "--host",
        "127.0.0.1",
        "--port",
        str(port),
        "--topic",
        topic,
    ]
    environment = {**os.environ, "PYTHONPATH": str(CHECKOUT / "src")}
    process = subprocess.Popen(pinned(command, REGISTRY_PROCESSOR), env=environment, stdout=subprocess.PIPE, text=True)
    assert process.stdout is not None
    try:
        if not process.stdout.readline():
            raise NotMeasurable("the registry did not start")
        yield process, port
    finally:
        process.terminate()
        process.wait()


@contextmanager
def _constant_server() -> Iterator[int]:
    port = free_port()
    command = pinned([sys.executable, "-m", "benchmarks.load.constant_server", str(port)], REGISTRY_PROCESSOR)
    process = subprocess.Popen(command, cwd=CHECKOUT, stdout=subprocess.PIPE, text=True)
    assert process.stdout is not None
    try:
        if not process.stdout.readline():
            raise NotMeasurable("the server that only answers did not start")
        yield port
    finally:
        process.terminate()
        process.wait()


@contextmanager
def _karapace(broker: Broker, topic: str, command: Sequence[str]) -> Iterator[int]:
    port = free_port()
    settings = {
        "BOOTSTRAP_URI": f"{broker.host}:{broker.port}",
        "HOST": "127.0.0.1",
        "PORT": str(port),
        "ADVERTISED_HOSTNAME": "127.0.0.1",
        "KARAPACE_REGISTRY": "true",
        "LOG_LEVEL": "ERROR",
        "TOPIC_NAME": topic,
        "GROUP_ID": "karapace",
    }
    environment = {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}
    environment |= {f"KARAPACE_{name}": value for name, value in settings.items()}
    with tempfile.TemporaryFile() as log:
        process = subprocess.Popen(pinned(command, REGISTRY_PROCESSOR), env=environment, stdout=log, stderr=log)
        try:
            _await_schemas(port, process)
            yield port
        finally:
            process.terminate()
            process.wait()


def _await_schemas(port: int, process: subprocess.Popen[bytes]) -> None:
    until = time.monotonic() + READY_S_MAX
    while time.monotonic() < until and process.poll() is None:
        with suppress(OSError), urllib.request.urlopen(f"http://127.0.0.1:{port}/subjects/{_subject(0)}/versions/latest", timeout=5):
            return
        time.sleep(0.5)
    raise NotMeasurable("Karapace does not serve the schemas of the topic")


if __name__ == "__main__":
    raise SystemExit(main())
