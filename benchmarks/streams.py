"""Streams and persistent SQL queries compared with warm Kafka Streams: input records per CPU second, and peak memory.

    python -m benchmarks.streams [--jobs map,window,regroup,join] [--libraries odradek,sql,java,quix] [--quick]
    python -m benchmarks.streams --jobs hopping,uncached --libraries odradek,quix

It prints a Markdown table and its method. Run it in a compiled checkout (`make compile`). Quix Streams runs only if you name it, and is
then installed into a separate, cached environment.
"""

from __future__ import annotations

import argparse
import itertools
import os
import random
import re
import shutil
import statistics
import subprocess
import sys
import tempfile
import textwrap
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import msgspec

from benchmarks.brokers import processes
from benchmarks.brokers.candidates import Broker, OdradekCandidate
from benchmarks.brokers.odradek_install import CHECKOUT, NotMeasurable
from benchmarks.brokers.peers import python_with
from benchmarks.brokers.session import Effort, Session
from benchmarks.report import machine
from benchmarks.topics import create_topic, delete_topics, end_offsets
from odradek.base.interpreted import hot_modules, is_compiled
from odradek.client.blocking import Admin, Producer
from tests.streams.differential import java_driver
from tests.support import reference_kafka

JOBS: Final = {"map": "Filter and map", "window": "Tumbling window", "regroup": "Repartition and window", "join": "Stream-table join"}
# These run only if you name them, and only in Streams and Quix Streams. Both write every update of a hopping mean.
UPDATE_JOBS: Final = {"hopping": "Hopping mean, every update", "uncached": "The same with caching=False in Streams"}
WINDOWS_PER_RECORD: Final = 5
GUARANTEES: Final = {"at_least_once": "at least once", "exactly_once_v2": "exactly once"}
LIBRARIES: Final = {"odradek": "Streams", "sql": "SQL", "java": "Kafka Streams", "quix": "Quix Streams"}
QUIX_VERSION: Final = "3.28.1"
PROGRAMS: Final = Path(__file__).with_name("stream_jobs")
ORDER_COUNT: Final = 600_000
QUICK_ORDER_COUNT: Final = 100_000
# The JVM keeps getting faster for about 3 million records.
JAVA_WARM_UP_RUNS: Final = 6
UNTIMED_SHARE: Final = 0.05
# Quix Streams reads only the start of the input, so that a run stays short.
QUIX_ORDER_COUNT: Final = 80_000
USER_COUNT: Final = 10_000
PARTITION_COUNT: Final = 4
RUN_S_MAX: Final = 600.0


@dataclass(frozen=True, slots=True)
class Result:
    records_per_cpu_s: float
    peak_mib: float


Results = Mapping[tuple[str, str], Mapping[str, Sequence[Result]]]
# Takes a program's arguments.
Runner = Callable[[Sequence[str]], Result]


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


def sql_command(directory: Path) -> list[str]:
    return [sys.executable, "-m", "benchmarks.stream_jobs.sql_jobs"]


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
    python = python_with(f"quixstreams=={QUIX_VERSION}")
    return [python, "-I", str(PROGRAMS / "quix_jobs.py")]


COMMANDS: Final[Mapping[str, Callable[[Path], list[str]]]] = {
    "odradek": odradek_command,
    "sql": sql_command,
    "java": java_command,
    "quix": quix_command,
}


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


@contextmanager
def program(command: Sequence[str]) -> Iterator[subprocess.Popen[str]]:
    """Start a program, and kill it after the block. A failed measurement gets the end of its log."""
    environment = os.environ | {"PYTHONPATH": f"{CHECKOUT / 'src'}:{CHECKOUT}"}
    with (
        tempfile.TemporaryFile("w+") as log,
        subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True, env=environment) as process,
    ):
        try:
            yield process
        except NotMeasurable as reason:
            log.seek(0)
            raise NotMeasurable(f"{reason}\nThe log of {command[0]}:\n{log.read()[-3_000:]}") from None
        finally:
            process.kill()


def observe(process: subprocess.Popen[str]) -> Result:
    """Measure between the two counts that a run prints, and wait for the run's end."""
    assert process.stdout is not None
    samples: list[tuple[int, float]] = []
    peak_kib = 0
    watchdog = threading.Timer(RUN_S_MAX, process.kill)
    watchdog.start()
    try:
        for line in map(str.strip, process.stdout):
            if line == "closed":
                break
            if line.isdigit():
                samples.append((int(line), working_cpu_s(process.pid)))
                if peak := re.search(r"VmHWM:\s+(\d+)", Path(f"/proc/{process.pid}/status").read_text()):
                    peak_kib = int(peak[1])
        else:
            process.wait()
    finally:
        watchdog.cancel()
    if process.returncode or len(samples) != 2 or samples[0][1] >= samples[1][1]:
        raise NotMeasurable(f"a run ended with status {process.returncode}, and these counts and CPU times: {samples}")
    (warm_count, warm_s), (count, end_s) = samples
    return Result((count - warm_count) / (end_s - warm_s), peak_kib / 1_024)


@contextmanager
def runner(library: str, directory: Path) -> Iterator[Runner]:
    """Java's runs share one JVM. Its memory is that of the first run, because later ones add what closed applications have left."""
    command = COMMANDS[library](directory)
    results: list[Result] = []

    def in_new_process(arguments: Sequence[str]) -> Result:
        with program([*command, *arguments]) as process:
            return observe(process)

    def in_jvm(arguments: Sequence[str]) -> Result:
        print(*arguments, sep="\t", file=jvm.stdin, flush=True)
        results.append(observe(jvm))
        return Result(results[-1].records_per_cpu_s, results[0].peak_mib)

    if library == "java":
        with program(command) as jvm:
            yield in_jvm
    else:
        yield in_new_process


def measure(broker: Broker, directory: Path, library: str, run: Runner, job: str, guarantee: str, order_count: int) -> Result:
    """Run a new application over the input, check the size of its output, and delete what it wrote."""
    output, start_s = f"{library}-{job}-{time.monotonic_ns()}", time.monotonic()
    work = directory / output
    work.mkdir()
    create_topic(broker, output, PARTITION_COUNT, {"retention.ms": "-1"})
    orders = min(order_count, QUIX_ORDER_COUNT) if library == "quix" else order_count
    # A repartitioned record is counted before and after the repartition topic. The Python programs also count the table's records.
    passes = 2 if job == "regroup" else 1
    table_count = USER_COUNT if job == "join" and library != "java" else 0
    marks = int(passes * orders * UNTIMED_SHARE) + table_count, passes * orders + table_count
    result = run([broker.address, job, guarantee, str(work), output, *map(str, marks)])
    written = sum(end_offsets(broker, output, PARTITION_COUNT))
    expected_by_job = {"map": orders // 2, "window": USER_COUNT * 0.99, "regroup": 1_000, "join": orders}
    expected = orders * WINDOWS_PER_RECORD if job in UPDATE_JOBS else expected_by_job[job]
    # Quix Streams stops in mid-input, and emits a window only when it closes.
    if written < (expected if library != "quix" else 0 if job in ("window", "regroup") else expected * 0.9):
        raise NotMeasurable(f"{output} wrote {written} records instead of at least {expected:.0f}")
    with Admin(broker.address) as admin:
        delete_topics(broker, [name for name in admin.describe_topics(None).topics if output in name])
    shutil.rmtree(work)
    rate = result.records_per_cpu_s / passes
    print(f"{job}, {guarantee}, {library}: {rate:,.0f}/s, {written:,} results ({time.monotonic() - start_s:.1f} s)", file=sys.stderr)
    return Result(rate, result.peak_mib)


def measure_job(broker: Broker, directory: Path, job: str, options: argparse.Namespace) -> Results:
    """The libraries take turns, so that a change in the machine's speed affects all of them."""
    results: dict[tuple[str, str], dict[str, list[Result]]] = {(job, one): {} for one in options.guarantees}
    with ExitStack() as stack:
        runners = {library: stack.enter_context(runner(library, directory)) for library in options.libraries}
        for guarantee in itertools.islice(itertools.cycle(options.guarantees), options.warm_up_runs if "java" in runners else 0):
            measure(broker, directory, "java", runners["java"], job, guarantee, options.orders)
        for _, guarantee, library in itertools.product(range(options.runs), options.guarantees, runners):
            result = measure(broker, directory, library, runners[library], job, guarantee, options.orders)
            results[job, guarantee].setdefault(library, []).append(result)
    return results


@contextmanager
def node_with_input(order_count: int) -> Iterator[tuple[Broker, Path]]:
    """Yield a node that has the input topics, and a temporary directory."""
    if interpreted := [name for name in hot_modules() if not is_compiled(name)]:
        print(f"warning: {len(interpreted)} modules are not compiled, so the figures are too low", file=sys.stderr)
    with tempfile.TemporaryDirectory(prefix="odradek-benchmark-") as directory:
        node = OdradekCandidate([sys.executable, "-m", "odradek.cli.main"], variables={"PYTHONPATH": str(CHECKOUT / "src")})
        session = Session(node, Path(directory), Effort(is_quick=False))
        try:
            broker = session.cold_broker()
            fill(broker, order_count)
            yield broker, Path(directory)
        finally:
            session.close()


def table(results: Results, libraries: Sequence[str]) -> str:
    """Medians, with their ratios to Kafka Streams, or else to Quix Streams."""
    peer = "java" if "java" in libraries else "quix"
    names = [LIBRARIES[library] for library in libraries]
    lines = [f"| Job | {' | '.join(names)} | Peak MiB, in the same order |", f"|---|{'--:|' * (len(names) + 1)}"]

    def cells(medians: Mapping[str, float]) -> list[str]:
        base = medians.get(peer)
        return [f"{value:.0f}" + (f" ({value / base:.2f}×)" if base and name != peer else "") for name, value in medians.items()]

    for (job, guarantee), found in results.items():
        rates = cells({name: statistics.median(run.records_per_cpu_s / 1_000 for run in found[name]) for name in libraries})
        memory = cells({name: statistics.median(run.peak_mib for run in found[name]) for name in libraries})
        lines.append(f"| {(JOBS | UPDATE_JOBS)[job]}, {GUARANTEES[guarantee]} | {' | '.join(rates)} | {' / '.join(memory)} |")
    return "\n".join(lines)


def method(options: argparse.Namespace) -> str:
    text = (
        f"Thousands of input records per CPU second of the application's process, and the ratios to the peer. Each is the median of "
        f"{options.runs} runs, in which the libraries take turns. A run is a new application with one worker. It reads {options.orders:,} "
        f"JSON orders of about 150 bytes, with {USER_COUNT:,} keys in {PARTITION_COUNT} partitions; the first {UNTIMED_SHARE:.0%} are not "
        f"timed. The windows are one minute long, and the joined table has {USER_COUNT:,} rows. Settings are the defaults, but SQL uses "
        "the commit intervals of the others: 100 ms with exactly-once, and otherwise 30 s, so such a run ends before its first commit. "
        f"Streams uses msgspec structs. Kafka Streams {reference_kafka.KAFKA_VERSION} uses Jackson and a 256 MiB heap. Its JVM first "
        f"runs the job {options.warm_up_runs} times, the CPU time of its compiler threads is subtracted, and its memory is that of the "
        "first run. SQL's memory is that of the whole server. "
    )
    if "quix" in options.libraries:
        text += f"Quix Streams {QUIX_VERSION} reads the first {QUIX_ORDER_COUNT:,} orders, and emits only closed tumbling windows. "
    if UPDATE_JOBS.keys() & set(options.jobs):
        text += (
            f"For the hopping mean, both libraries write {WINDOWS_PER_RECORD} results per order, and commit every 5 s, which is the "
            "default of Quix Streams. "
        )
    return textwrap.fill(f"{text}{machine.description()}; {machine.today()}.", 140, break_on_hyphens=False)


def main() -> int:
    parser = argparse.ArgumentParser(prog="benchmarks.streams", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    choices = {"jobs": JOBS | UPDATE_JOBS, "guarantees": GUARANTEES, "libraries": LIBRARIES}
    for name, known in choices.items():
        default = [one for one in known if one != "quix" and one not in UPDATE_JOBS]
        parser.add_argument(f"--{name}", type=lambda text: text.split(","), default=default, help=f"default: {','.join(default)}")
    parser.add_argument("--runs", type=int, choices=range(1, 10, 2), default=3, help="a cell is the median of this many runs")
    parser.add_argument("--quick", action="store_true", help="a trial with few records, in which Java is not warm")
    options = parser.parse_args()
    for name, known in choices.items():
        if not set(getattr(options, name)) <= set(known):
            parser.error(f"--{name} takes some of {','.join(known)}")
    if UPDATE_JOBS.keys() & set(options.jobs) and not set(options.libraries) <= {"odradek", "quix"}:
        parser.error(f"the jobs {','.join(UPDATE_JOBS)} need --libraries odradek,quix")
    options.orders, options.warm_up_runs = (QUICK_ORDER_COUNT, 0) if options.quick else (ORDER_COUNT, JAVA_WARM_UP_RUNS)
    try:
        with node_with_input(options.orders) as (broker, directory):
            results = {row: runs for job in options.jobs for row, runs in measure_job(broker, directory, job, options).items()}
    except (NotMeasurable, reference_kafka.ReferenceFailure, subprocess.CalledProcessError) as reason:
        print(f"error: {reason}", file=sys.stderr)
        return 2
    print(f"{table(results, options.libraries)}\n\n{method(options)}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
