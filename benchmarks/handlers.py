"""Compares `Consumer.process` with a hand-written aiokafka loop, FastStream and Confluent's Parallel Consumer.

    python -m benchmarks.handlers [--runs 3] [--only odradek,aiokafka]

Each contender reads 100-byte records with 1,000 keys from four partitions, with a concurrency of 256. A handler that sleeps for 10 ms gives
the share of the ideal rate, and an empty one gives the CPU time per record. Each process warms up with the same work first.
The contenders whose names end in `-json` have the guide's settings: `json.loads`, `timeout_s` and `pause_on_outage`. The others get bytes.
"""

from __future__ import annotations

import argparse
import json
import random
import subprocess
import sys
import tempfile
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Final

from benchmarks.brokers.candidates import OdradekCandidate
from benchmarks.brokers.odradek_install import CHECKOUT, NotMeasurable
from benchmarks.brokers.peers import maven_jars, python_with
from benchmarks.brokers.session import Effort, Session
from benchmarks.report.table import median_text, spread_text
from benchmarks.topics import create_topic
from odradek.client.blocking import Producer

PROGRAMS: Final = Path(__file__).with_name("handler_jobs")
FASTSTREAM: Final = "faststream[kafka]==0.7.8"
PARALLEL_CONSUMER: Final = "io.confluent.parallelconsumer:parallel-consumer-core:0.5.3.3"
RECORD_COUNT: Final = 100_000
# 100 bytes of JSON.
VALUE: Final = json.dumps({"order": 123_456, "amount": 12.5, "currency": "EUR", "note": "x" * 36}).encode()
KEY_COUNT: Final = 1_000
PARTITIONS: Final = 4
CONCURRENCY: Final = 256
HANDLER_MS: Final = 10
SECONDS_MAX: Final = 900


def _python_command(contender: str) -> list[str]:
    python = python_with(FASTSTREAM) if contender == "faststream" else sys.executable
    return [python, str(PROGRAMS / "python_handlers.py"), contender]


def _java_command(_: str) -> list[str]:
    return ["java", "-Xmx1G", "-cp", f"{maven_jars([PARALLEL_CONSUMER], is_transitive=True)}/*", str(PROGRAMS / "ParallelHandlers.java")]


CONTENDERS: Final[Mapping[str, Callable[[str], list[str]]]] = {
    "odradek": _python_command,
    "odradek-threads": _python_command,
    "odradek-json": _python_command,
    "odradek-threads-json": _python_command,
    "aiokafka": _python_command,
    "faststream": _python_command,
    "parallel-consumer": _java_command,
}


def _fill(address: str, topic: str) -> None:
    rng = random.Random(0)
    keys = [f"customer-{rng.randrange(KEY_COUNT)}" for _ in range(RECORD_COUNT)]
    with Producer(address) as producer:
        producer.send_many(topic, [VALUE] * RECORD_COUNT, keys=keys)


def _times(command: Sequence[str], address: str, topic: str, handler_ms: int) -> dict[str, float]:
    arguments = [address, topic, str(RECORD_COUNT), str(CONCURRENCY), str(handler_ms)]
    done = subprocess.run([*command, *arguments], capture_output=True, text=True, timeout=SECONDS_MAX, check=False)
    if done.returncode != 0:
        raise NotMeasurable(f"{command[-1]} failed: {done.stderr[-2000:]}")
    times: dict[str, float] = json.loads(done.stdout.splitlines()[-1])
    return times


def measure(address: str, topic: str, names: Sequence[str], runs: int) -> str:
    """Measure the contenders in turns, and return the table."""
    commands = {name: CONTENDERS[name](name) for name in names}
    ideal_s = RECORD_COUNT * HANDLER_MS / 1_000 / CONCURRENCY
    shares, costs_us = defaultdict(list), defaultdict(list)
    for run in range(runs):
        for name in names if run % 2 == 0 else reversed(names):
            shares[name].append(ideal_s / _times(commands[name], address, topic, HANDLER_MS)["wall_s"])
            costs_us[name].append(_times(commands[name], address, topic, 0)["cpu_s"] / RECORD_COUNT * 1e6)
            print(f"run {run + 1}, {name}: {shares[name][-1]:.0%} of the ideal rate, {costs_us[name][-1]:.1f} µs", file=sys.stderr)
    lines = [f"| Contender | Share of the ideal rate | CPU per record, µs | CPU of {names[0]} ÷ this |", "|---|--:|--:|--:|"]
    for name in names:
        ratios = [ours / theirs for ours, theirs in zip(costs_us[names[0]], costs_us[name], strict=True)]
        lines.append(f"| {name} | {spread_text(shares[name])} | {median_text(costs_us[name])} | {spread_text(ratios)} |")
    return "\n".join(lines)


def main() -> int:
    parser = argparse.ArgumentParser(prog="benchmarks.handlers", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", default=",".join(CONTENDERS), help="the contenders, separated by commas; default: %(default)s")
    parser.add_argument("--runs", type=int, default=3, help="how often each is measured; default: 3")
    options = parser.parse_args()
    names = options.only.split(",")
    if unknown := set(names) - CONTENDERS.keys():
        parser.error(f"unknown contender {min(unknown)!r}")
    with tempfile.TemporaryDirectory(prefix="odradek-benchmark-") as directory:
        node = OdradekCandidate([sys.executable, "-m", "odradek.cli.main"], variables={"PYTHONPATH": str(CHECKOUT / "src")})
        session = Session(node, Path(directory), Effort(is_quick=False))
        try:
            broker, topic = session.cold_broker(), session.fresh_name("orders")
            create_topic(broker, topic, PARTITIONS)
            _fill(broker.address, topic)
            print(measure(broker.address, topic, names, options.runs))
        except NotMeasurable as reason:
            print(f"error: {reason}", file=sys.stderr)
            return 2
        finally:
            session.close()
    return 0


if __name__ == "__main__":
    sys.exit(main())
