"""Streams compared with Kafka Streams and Quix Streams: input records per CPU second, and peak memory.

    python -m benchmarks.streams [--jobs map,window,regroup,join] [--libraries odradek,java,quix] [--quick] [--write-docs]

Each job runs with both guarantees, one library after the other, against one node. docs/streams.md describes the method. Run it in a
compiled checkout (`make compile`). The first run installs Quix Streams into a separate, cached environment.
"""

from __future__ import annotations

import argparse
import os
import random
import re
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import msgspec

from benchmarks.brokers import processes
from benchmarks.brokers.candidates import Broker, OdradekCandidate
from benchmarks.brokers.odradek_install import CHECKOUT, NotMeasurable
from benchmarks.brokers.session import Effort, Session
from benchmarks.report import machine
from benchmarks.report.page import with_sections
from benchmarks.topics import create_topic, delete_topics, end_offsets
from odradek.base.interpreted import hot_modules, is_compiled
from odradek.client.blocking import Producer
from tests.streams.differential import java_driver
from tests.support import reference_kafka

JOBS: Final = {"map": "Filter and map", "window": "Tumbling window", "regroup": "Repartition and window", "join": "Stream-table join"}
GUARANTEES: Final = {"at_least_once": "at least once", "exactly_once_v2": "exactly once"}
LIBRARIES: Final = {"odradek": "Odradek", "java": "Kafka Streams", "quix": "Quix Streams"}
QUIX_VERSION: Final = "3.28.1"
PROGRAMS: Final = Path(__file__).with_name("stream_jobs")
PAGE: Final = CHECKOUT / "docs" / "streams.md"
ORDER_COUNT: Final = 1_600_000
QUICK_ORDER_COUNT: Final = 200_000
# Quix Streams reads only the start of the input, so that a run stays short.
QUIX_ORDER_COUNT: Final = 80_000
USER_COUNT: Final = 10_000
PARTITION_COUNT: Final = 4
RUN_S_MAX: Final = 600.0


@dataclass(frozen=True, slots=True)
class Result:
    records_per_cpu_s: float
    peak_mib: float


Results = Mapping[tuple[str, str], Mapping[str, Result]]


def fill(broker: Broker, order_count: int) -> None:
    """Orders are about 150 bytes of JSON. Every second one is paid, and each user has about ten per minute."""
    rng, encode = random.Random(1), msgspec.json.Encoder().encode
    users = [f"user-{number:05}" for number in range(USER_COUNT)]
    start_ms = 1_700_000_040_000
    for name in ("orders", "users"):
        create_topic(broker, name, PARTITION_COUNT, {"retention.ms": "-1"})

    def order(number: int, user: str, time_ms: int) -> bytes:
        bits = rng.getrandbits(32)
        category, country = ("books", "food", "games", "tools")[bits & 3], ("BR", "DE", "IN", "US")[bits >> 2 & 3]
        fields = {"id": number, "user": user, "item": f"item-{bits % 1_000}", "category": category, "quantity": bits % 9 + 1}
        return encode(fields | {"price": bits % 20_000, "country": country, "status": ("paid", "open")[number & 1], "time": time_ms})

    with Producer(broker.address, {"batch.size": 65_536, "linger.ms": 100}) as producer:
        rows = [encode({"name": user.title(), "tier": rng.choice(("gold", "silver", "basic"))}) for user in users]
        producer.send_many("users", rows, keys=users, timestamps_ms=[start_ms - 1_000] * USER_COUNT)
        for first in range(0, order_count, 50_000):
            numbers = range(first, min(first + 50_000, order_count))
            keys, times = rng.choices(users, k=len(numbers)), [start_ms + number * 6 // 10 for number in numbers]
            producer.send_many("orders", list(map(order, numbers, keys, times)), keys=keys, timestamps_ms=times)


def odradek_command(directory: Path) -> list[str]:
    return [sys.executable, "-m", "benchmarks.stream_jobs.odradek_jobs"]


def java_command(directory: Path) -> list[str]:
    """Compiler threads stay alive, so that their CPU time can be subtracted."""
    if (reason := java_driver.missing_reason()) is not None:
        raise NotMeasurable(reason)
    options = ["-Xmx256m", "-XX:-UseDynamicNumberOfCompilerThreads", f"-Djava.io.tmpdir={directory}"]
    classes = reference_kafka.compiled_classes(PROGRAMS / "JavaJobs.java")
    command = reference_kafka.java_command(options, "ERROR", "JavaJobs", [], classes=classes)
    command[command.index("-cp") + 1] += f":{java_driver.CACHE / 'jars'}/*"
    return command


def quix_command(directory: Path) -> list[str]:
    environment = Path.home() / ".cache" / "odradek" / f"quixstreams-{QUIX_VERSION}"
    python, marker = str(environment / "bin" / "python"), environment / "complete"
    if not marker.exists():
        subprocess.run([sys.executable, "-m", "venv", "--clear", str(environment)], check=True)
        subprocess.run([python, "-m", "pip", "install", "--quiet", f"quixstreams=={QUIX_VERSION}"], check=True)
        marker.touch()
    return [python, "-I", str(PROGRAMS / "quix_jobs.py")]


COMMANDS: Final[Mapping[str, Callable[[Path], list[str]]]] = {"odradek": odradek_command, "java": java_command, "quix": quix_command}


def working_cpu_s(process_id: int) -> float:
    """The CPU time of a process, without that of a JVM's just-in-time compiler."""
    used_s = processes.cpu_s(process_id)
    for thread in Path(f"/proc/{process_id}/task").iterdir():
        try:
            name, _, rest = (thread / "stat").read_text().rpartition(")")
        except OSError:
            continue
        if "CompilerThre" in name:
            used_s -= sum(map(int, rest.split()[11:13])) / os.sysconf("SC_CLK_TCK")
    return used_s


def run_program(command: Sequence[str]) -> Result:
    """Measure between the two lines that the program prints."""
    samples: list[tuple[int, float]] = []
    peak_kib = 0
    environment = os.environ | {"PYTHONPATH": f"{CHECKOUT / 'src'}:{CHECKOUT}"}
    with tempfile.TemporaryFile("w+") as log:
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log, text=True, env=environment) as process:
            assert process.stdout is not None
            watchdog = threading.Timer(RUN_S_MAX, process.kill)
            watchdog.start()
            try:
                for line in process.stdout:
                    if line.strip().isdigit():
                        samples.append((int(line), working_cpu_s(process.pid)))
                        if peak := re.search(r"VmHWM:\s+(\d+)", Path(f"/proc/{process.pid}/status").read_text()):
                            peak_kib = int(peak[1])
                process.wait()
            finally:
                watchdog.cancel()
                process.kill()
        if process.returncode != 0 or len(samples) != 2:
            log.seek(0)
            raise NotMeasurable(f"{command[0]} exited with status {process.returncode}:\n{log.read()[-3_000:]}")
    (warm_count, warm_s), (count, end_s) = samples
    return Result((count - warm_count) / (end_s - warm_s), peak_kib / 1_024)


def measure(broker: Broker, directory: Path, library: str, job: str, guarantee: str, order_count: int, run: int) -> Result:
    output = f"{library}-{job}-{guarantee.replace('_', '-')}-{run}"
    work = directory / output
    work.mkdir()
    create_topic(broker, output, PARTITION_COUNT, {"retention.ms": "-1"})
    orders = min(order_count, QUIX_ORDER_COUNT) if library == "quix" else order_count
    # The Python programs also count the table's records.
    # A repartitioned record is counted before and after the repartition topic.
    passes = 2 if job == "regroup" else 1
    count = passes * orders + (USER_COUNT if job == "join" and library != "java" else 0)
    warm_count = count // (4 if library == "quix" else 2)
    result = run_program([*COMMANDS[library](work), broker.address, job, guarantee, str(work), output, str(warm_count), str(count)])
    written = sum(end_offsets(broker, output, PARTITION_COUNT))
    expected = {"map": orders // 2, "window": USER_COUNT, "regroup": 1_000, "join": orders}[job]
    # Quix Streams stops in mid-input, and emits a window only when it closes.
    if written < (expected if library != "quix" else 0 if job in ("window", "regroup") else expected * 0.9):
        raise NotMeasurable(f"{output} wrote {written} records instead of at least {expected}")
    delete_topics(broker, [output])
    shutil.rmtree(work)
    return Result(result.records_per_cpu_s / passes, result.peak_mib)


def table(results: Results, libraries: Sequence[str]) -> str:
    """Speed in thousands of records per CPU second. A ratio is Odradek's speed divided by the other library's."""
    names = [LIBRARIES[library] for library in libraries]
    lines = [f"| Job | {' | '.join(names)} | Peak memory, MiB |", f"|---|{'--:|' * (len(names) + 1)}"]
    for (job, guarantee), found in results.items():
        cells = []
        for library in libraries:
            rate, own = found[library].records_per_cpu_s, found.get("odradek")
            cells.append(f"{rate / 1_000:.0f}" + ("" if own is None or library == "odradek" else f" ({own.records_per_cpu_s / rate:.1f}×)"))
        memory = " / ".join(f"{found[library].peak_mib:.0f}" for library in libraries)
        lines.append(f"| {JOBS[job]}, {GUARANTEES[guarantee]} | {' | '.join(cells)} | {memory} |")
    return "\n".join(lines)


def measure_all(options: argparse.Namespace) -> Results:
    order_count = QUICK_ORDER_COUNT if options.quick else ORDER_COUNT
    results: dict[tuple[str, str], dict[str, Result]] = {(job, one): {} for job in options.jobs for one in options.guarantees}
    with tempfile.TemporaryDirectory(prefix="odradek-benchmark-") as directory:
        for library in options.libraries:
            COMMANDS[library](Path(directory))
        node = OdradekCandidate([sys.executable, "-m", "odradek.cli.main"], variables={"PYTHONPATH": str(CHECKOUT / "src")})
        session = Session(node, Path(directory), Effort(is_quick=options.quick))
        try:
            broker = session.cold_broker()
            fill(broker, order_count)
            for (job, guarantee), found in results.items():
                for library in options.libraries:
                    start_s = time.monotonic()
                    runs = [measure(broker, Path(directory), library, job, guarantee, order_count, run) for run in range(options.runs)]
                    found[library] = one = sorted(runs, key=lambda each: each.records_per_cpu_s)[len(runs) // 2]
                    figures = f"{one.records_per_cpu_s:,.0f}/s, {one.peak_mib:.0f} MiB"
                    print(f"{job}, {guarantee}, {library}: {figures} ({time.monotonic() - start_s:.0f} s)", file=sys.stderr)
        finally:
            session.close()
    return results


def main() -> int:
    parser = argparse.ArgumentParser(prog="benchmarks.streams", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    choices = {"jobs": JOBS, "guarantees": GUARANTEES, "libraries": LIBRARIES}
    for name, known in choices.items():
        parser.add_argument(f"--{name}", type=lambda text: text.split(","), default=list(known), help=f"default: {','.join(known)}")
    parser.add_argument("--runs", type=int, choices=range(1, 10, 2), default=3, help="a cell is the median of this many runs")
    parser.add_argument("--quick", action="store_true", help="a trial with few records, in which Java is not warm")
    parser.add_argument("--write-docs", action="store_true", help="write the table into docs/streams.md")
    options = parser.parse_args()
    for name, known in choices.items():
        if not set(getattr(options, name)) <= set(known):
            parser.error(f"--{name} takes some of {','.join(known)}")
    interpreted = [name for name in hot_modules() if not is_compiled(name)]
    if options.write_docs and (options.quick or interpreted or any(getattr(options, name) != list(choices[name]) for name in choices)):
        parser.error("--write-docs needs a full run in a compiled checkout")
    if interpreted:
        print(f"warning: {len(interpreted)} modules are not compiled, so the figures are too low", file=sys.stderr)
    try:
        text = table(measure_all(options), options.libraries)
    except (NotMeasurable, reference_kafka.ReferenceFailure, subprocess.CalledProcessError) as reason:
        print(f"error: {reason}", file=sys.stderr)
        return 2
    text += f"\n\nKafka Streams {reference_kafka.KAFKA_VERSION}, Quix Streams {QUIX_VERSION}; {machine.description()}; {machine.today()}."
    print(text)
    if options.write_docs:
        PAGE.write_text(with_sections(PAGE.read_text(encoding="utf-8"), {"speed": text}), encoding="utf-8")
    return 0


if __name__ == "__main__":
    sys.exit(main())
