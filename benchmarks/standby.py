"""A second region at a 70 ms round trip: a standby and Odradek's mirror, compared with a warm MirrorMaker 2.

    python -m benchmarks.standby [--rows copy,latency,idle,promotion] [--quick]

- copy: each product works off backlogs of 200-byte records in six partitions, between two single Odradek nodes and with its default
  settings. A mirror runs next to the target or next to the source. It is first warmed without the delay, and the time ends when the last
  record can be read in the target. CPU is that of both nodes and the mirror together. The figures are medians of three backlogs.
- latency: the p99 of 1 KiB produce requests with acks=all at 1,000 a second, on primaries of one and three nodes. The standby is cut off
  in half of the rounds (`paired_latency.py`). It shares the machine, so its CPU use is part of the difference. In the control, it and the
  link run with Linux's idle priority: they get only the CPU time that the primary leaves, as if on another machine.
- idle: the CPU use of two single nodes with 4,000 partitions, of which one gets a record every second.
- promotion: the time from the start of `odradek standby promote` to the first acknowledged record and committed offset, with three nodes
  a side.

`brokers/long_link.py` adds the delay. Run it in a checkout that is compiled (`make compile`).
"""

from __future__ import annotations

import argparse
import asyncio
import os
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final, NamedTuple

from benchmarks.brokers import processes
from benchmarks.brokers.candidates import Broker
from benchmarks.brokers.connect_workers import CONNECT_VERSION, JAVA, OWN, Mirror
from benchmarks.brokers.long_link import HOST, LongLink
from benchmarks.brokers.odradek_install import CHECKOUT, NotMeasurable
from benchmarks.load.generator import LoadPlan, run_load
from benchmarks.load.request_frames import batch_of_size, produce_error_positions, produce_frames
from benchmarks.paired_latency import QUICK_ROUNDS, ROW_S_DEFAULT, Rounds, Setup, compared_latency, latency_table
from benchmarks.topics import create_topic, create_topics
from odradek.base.identifiers import LATEST_TIMESTAMP, TopicPartition
from odradek.base.interpreted import hot_modules, is_compiled
from odradek.client.admin.admin import Admin
from odradek.client.blocking import Consumer, Producer
from odradek.client.errors import ClientError
from odradek.supervisor.node_defaults import internal_port
from tests.support.odradek_node import free_port

ODRADEK: Final = (sys.executable, "-m", "odradek.cli.main")
ENVIRONMENT: Final = {**os.environ, "PYTHONPATH": str(CHECKOUT / "src")}
ROUND_TRIP_S: Final = 0.070
TOPIC: Final = "orders"
PARTITIONS: Final = 6
BATCH_BYTES: Final = 16_384
VALUE_BYTES: Final = 200
FIRST_BACKLOG_MB: Final = 2.0
BACKLOG_MB_MAX: Final = 600.0
WAIT_S_MAX: Final = 120.0
STANDBY: Final = "standby"
IDLE_TOPIC_PARTITIONS: Final = 20
# A standby takes a point once a second.
LATENCY_ROUNDS: Final = Rounds(round_s=2.0)


@dataclass(frozen=True, slots=True)
class Effort:
    """`backlog_s` is how long one backlog should take."""

    warm_s: float = 20.0
    backlog_s: float = 6.0
    backlogs: int = 3
    latency: Rounds = LATENCY_ROUNDS
    idle_topics: int = 200
    idle_s: int = 60


QUICK: Final = Effort(warm_s=1.0, backlog_s=1.0, backlogs=1, latency=QUICK_ROUNDS, idle_topics=2, idle_s=1)


class Region(NamedTuple):
    """A cluster. Its `near` address has no delay, and its `far` address leads through `link`. `broker` is the first node."""

    broker: Broker
    near: str
    far: str
    link: LongLink
    kill: Callable[[], None]


class Rate(NamedTuple):
    mb_per_s: float
    cpu_ms_per_mb: float


@contextmanager
def region(nodes: int = 1, standby_of: Region | None = None, settings: Sequence[str] = ()) -> Iterator[Region]:
    port, far_port = free_port(), free_port()
    with tempfile.TemporaryDirectory(prefix="odradek-benchmark-") as directory:
        command = [*ODRADEK, "up", "--data", f"{directory}/data", "--nodes", str(nodes), "--port", str(port)]
        command += ["--advertise", f"{HOST}:{far_port}", "--set", "group.initial.rebalance.delay.ms=0"]
        command += [] if standby_of is None else ["--set", f"odradek.standby.of={standby_of.far}"]
        command += [f"--set={setting}" for setting in settings]
        log = Path(directory, "log")
        with log.open("wb") as output, LongLink({far_port + index: port + index for index in range(nodes)}) as link:
            process = subprocess.Popen(command, env=ENVIRONMENT, stdin=subprocess.DEVNULL, stdout=output, stderr=output)

            def kill() -> None:
                for process_id in processes.process_tree(process.pid) if process.poll() is None else ():
                    with suppress(ProcessLookupError):
                        os.kill(process_id, signal.SIGKILL)
                process.wait()

            try:
                _until(lambda: b"serves Kafka clients" in log.read_bytes() or process.poll() is not None, "the cluster did not start")
                if process.poll() is not None:
                    raise NotMeasurable(f"the cluster did not start: {log.read_text(errors='replace')[-2_000:]}")
                broker = Broker(host=HOST, port=internal_port(port), process_id=process.pid, data_directory=None)
                yield Region(broker, broker.address, f"{HOST}:{far_port}", link, kill)
            finally:
                kill()


def _until(is_done: Callable[[], bool], failure: str) -> None:
    end_s = time.monotonic() + WAIT_S_MAX
    while not is_done():
        if time.monotonic() > end_s:
            raise NotMeasurable(f"{failure} within {WAIT_S_MAX:g} s")
        time.sleep(0.02)


def _odradek(*words: str) -> None:
    done = subprocess.run([*ODRADEK, *words], env=ENVIRONMENT, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise NotMeasurable(f"odradek {' '.join(words)} failed: {done.stderr[-2_000:]}")


def _write(broker: Broker, megabytes: float) -> tuple[float, int]:
    """Returns the megabytes and the number of records that were written."""
    batch, record_count = batch_of_size(BATCH_BYTES, VALUE_BYTES)
    frames, checked = produce_frames(TOPIC, PARTITIONS, batch), produce_error_positions(TOPIC)
    count = max(PARTITIONS, int(megabytes * 1e6 / BATCH_BYTES))
    plan = LoadPlan(
        frames=frames, connections=1, in_flight=5, measured_s=WAIT_S_MAX, warm_s=0, requests_max=count, checked_positions=checked
    )
    written = run_load(broker, plan).responses_total
    return written * BATCH_BYTES / 1e6, written * record_count


async def _until_readable(address: str, topic: str, record_count: int) -> None:
    """A mirror's transaction markers have offsets too, but there are far fewer of them than records in one batch of its last poll."""
    partitions = [TopicPartition(topic, index) for index in range(PARTITIONS)]
    async with Admin(address) as admin:
        end_s = time.monotonic() + WAIT_S_MAX
        while time.monotonic() < end_s:
            with suppress(ClientError):
                if sum((await admin.offsets_at(partitions, LATEST_TIMESTAMP, timeout_s=5)).done.values()) >= record_count:
                    return
            await asyncio.sleep(0.05)
    raise NotMeasurable(f"the records were not copied within {WAIT_S_MAX:g} s")


def copy_rate(product: str, far_side: str, effort: Effort) -> Rate:
    """`far_side` is the cluster that the copier reaches through the link."""
    with ExitStack() as stack:
        source = stack.enter_context(region())
        create_topic(source.broker, TOPIC, PARTITIONS)
        target = stack.enter_context(region(standby_of=source if product == STANDBY else None))
        link = source.link if far_side == "source" else target.link
        meters, copy = [source.broker.cpu_s, target.broker.cpu_s], TOPIC
        if product != STANDBY:
            addresses = (source.far, target.near) if far_side == "source" else (source.near, target.far)
            directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="odradek-benchmark-")))
            mirror = stack.enter_context(Mirror(product, *addresses, TOPIC, directory))
            meters, copy = [*meters, lambda: mirror.cpu_s], f"a.{TOPIC}"
        record_count = 0

        def work_off(megabytes: float) -> Rate:
            nonlocal record_count
            link.hold(is_held=True)
            written_mb, written_count = _write(source.broker, min(megabytes, BACKLOG_MB_MAX))
            record_count += written_count
            started_s, cpu_s = time.monotonic(), sum(meter() for meter in meters)
            link.hold(is_held=False)
            asyncio.run(_until_readable(target.near, copy, record_count))
            return Rate(written_mb / (time.monotonic() - started_s), 1_000 * (sum(meter() for meter in meters) - cpu_s) / written_mb)

        work_off(FIRST_BACKLOG_MB)
        # Only a JVM needs the warm-up.
        rate, warm_until_s = work_off(FIRST_BACKLOG_MB), time.monotonic() + (effort.warm_s if product == JAVA else 0)
        while time.monotonic() < warm_until_s:
            rate = work_off(rate.mb_per_s * effort.backlog_s / 2)
        link.round_trip_s = ROUND_TRIP_S
        rate = work_off(FIRST_BACKLOG_MB)
        for _ in range(2):
            rate = work_off(rate.mb_per_s * effort.backlog_s / 2 * (4 if product == STANDBY else 1))
        rates = [work_off(rate.mb_per_s * effort.backlog_s) for _ in range(effort.backlogs)]
    return Rate(*(statistics.median(figures) for figures in zip(*rates, strict=True)))


def copy_rows(effort: Effort) -> Iterator[str]:
    cases = {
        f"MirrorMaker 2 ({CONNECT_VERSION}), next to the target": (JAVA, "source"),
        f"MirrorMaker 2 ({CONNECT_VERSION}), next to the source": (JAVA, "target"),
        "`odradek mirror`, next to the target": (OWN, "source"),
        "`odradek mirror`, next to the source": (OWN, "target"),
        "standby": (STANDBY, "source"),
    }
    yield "| Copy | MB/s | CPU ms/MB | MB/s ratio to MirrorMaker | CPU ratio |\n|---|--:|--:|--:|--:|"
    of_java: dict[str, Rate] = {}
    for title, (product, far_side) in cases.items():
        rate = copy_rate(product, far_side, effort)
        java = of_java.setdefault(far_side, rate)
        ratios = f"{rate.mb_per_s / java.mb_per_s:.2f} | {rate.cpu_ms_per_mb / java.cpu_ms_per_mb:.2f}"
        yield f"| {title} | {rate.mb_per_s:.1f} | {rate.cpu_ms_per_mb:.1f} | {ratios} |"


@contextmanager
def _pair(primary_nodes: int, standby_nodes: int, settings: Sequence[str] = ()) -> Iterator[tuple[Region, Region]]:
    """A standby that follows a primary whose nodes all lead partitions."""
    with region(primary_nodes, settings=settings) as primary:
        create_topics(primary.broker, [TOPIC], PARTITIONS, replication_factor=primary_nodes)
        primary.link.round_trip_s = ROUND_TRIP_S
        _write_and_commit(primary.near)
        with region(standby_nodes, primary, settings) as standby:
            _odradek("standby", "status", "--wait", "-b", standby.near)
            yield primary, standby


def latency_rows(effort: Effort) -> Iterator[str]:
    return latency_table(lambda setup: _latency_cells(effort.latency, setup))


def _latency_cells(rounds: Rounds, setup: Setup) -> str:
    with _pair(setup.nodes, 1, setup.settings) as (primary, standby):
        if setup.is_control:
            assert standby.broker.process_id is not None
            give_idle_priority(standby.broker.process_id)
            primary.link.loop.call_soon_threadsafe(os.sched_setscheduler, 0, os.SCHED_IDLE, os.sched_param(0))

        def hold(is_held: bool) -> None:
            primary.link.hold(is_held=is_held)
            if not is_held:
                _odradek("standby", "status", "--wait", "-b", standby.near)

        return compared_latency(primary.broker, setup.nodes, rounds, hold)


def give_idle_priority(root_id: int) -> None:
    """The policy belongs to a thread, and new threads inherit it."""
    for process_id in processes.process_tree(root_id):
        for thread in Path(f"/proc/{process_id}/task").iterdir():
            with suppress(ProcessLookupError):
                os.sched_setscheduler(int(thread.name), os.SCHED_IDLE, os.sched_param(0))


def idle_rows(effort: Effort) -> Iterator[str]:
    topics = [f"quiet-{number}" for number in range(effort.idle_topics)]
    with region() as primary:
        create_topics(primary.broker, topics, IDLE_TOPIC_PARTITIONS)
        primary.link.round_trip_s = ROUND_TRIP_S
        with region(standby_of=primary) as standby, Producer(primary.near) as producer:

            def write_for(seconds: int) -> None:
                for number in range(seconds):
                    producer.send(topics[number % len(topics)], b"order", partition=0)
                    time.sleep(1)

            _odradek("standby", "status", "--wait", "-b", standby.near)
            write_for(effort.idle_s // 6)
            started_s, primary_s, standby_s = time.monotonic(), primary.broker.cpu_s(), standby.broker.cpu_s()
            write_for(effort.idle_s)
            elapsed_s = time.monotonic() - started_s
            primary_share = (primary.broker.cpu_s() - primary_s) / elapsed_s
            standby_share = (standby.broker.cpu_s() - standby_s) / elapsed_s
    yield "| Quiet partitions | primary, share of a core | standby, share of a core |\n|--:|--:|--:|"
    yield f"| {len(topics) * IDLE_TOPIC_PARTITIONS:,} | {primary_share:.1%} | {standby_share:.1%} |"


def _write_and_commit(address: str) -> None:
    with Producer(address) as producer:
        for partition in range(PARTITIONS):
            producer.send(TOPIC, b"order", partition=partition)
    with Consumer(address, {"group.id": "billing", "enable.auto.commit": "false"}) as consumer:
        consumer.assign([TopicPartition(TOPIC, 0)])
        consumer.commit({TopicPartition(TOPIC, 0): 1})


def promotion_rows(_: Effort) -> Iterator[str]:
    yield "| Promotion, three nodes a side | command, s | first write and commit, s |\n|---|--:|--:|"
    for title, options in (("planned switch", []), ("after the primary was killed", ["--force"])):
        with _pair(3, 3) as (primary, standby):
            if options:
                primary.kill()
            started_s = time.monotonic()
            _odradek("standby", "promote", "--yes", "-b", standby.near, *options)
            command_s = time.monotonic() - started_s
            _write_and_commit(standby.near)
            yield f"| {title} | {command_s:.1f} | {time.monotonic() - started_s:.1f} |"


ROWS: Final = {"copy": copy_rows, "latency": latency_rows, "idle": idle_rows, "promotion": promotion_rows}


def main(arguments: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="benchmarks.standby", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rows", default=",".join(ROWS), help=f"some of {', '.join(ROWS)}; default: all")
    parser.add_argument("--quick", action="store_true", help="check that it works; do not quote these figures")
    parser.add_argument("--row-seconds", type=float, default=ROW_S_DEFAULT, help="the most for one row of latency")
    options = parser.parse_args(arguments)
    effort = QUICK if options.quick else Effort(latency=replace(LATENCY_ROUNDS, row_s_max=options.row_seconds))
    if interpreted := [name for name in hot_modules() if not is_compiled(name)]:
        print(f"{len(interpreted)} hot modules run interpreted (make compile): do not quote these figures", file=sys.stderr)
    for name in options.rows.split(","):
        for line in ROWS[name](effort):
            print(line, flush=True)
        print()
    return 0


if __name__ == "__main__":
    sys.exit(main())
