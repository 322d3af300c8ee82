"""The procedure for one product: create the ACLs, warm up with all loads together, and then measure one load at a time."""

from __future__ import annotations

import sys
import threading
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from dataclasses import dataclass
from typing import Final

from benchmarks.brokers.odradek_install import NotMeasurable
from benchmarks.secured_cluster.generator import Generator
from benchmarks.secured_cluster.loads import Load
from benchmarks.secured_cluster.nodes import Nodes
from benchmarks.secured_cluster.results import Measurement, Step
from benchmarks.secured_cluster.verdicts import next_rate

# Two steps show whether the cost is still falling.
COST_STEPS: Final = 2
COST_BACKLOG_S: Final = 3
WARM_UP_STEP_S: Final = 10
WARM_UP_QUIET_TOPICS: Final = 10
# Three cold JVMs that share two cores respond slowly.
COLD_WAIT_S: Final = 240
PROGRESS_INTERVAL_S: Final = 60
# Beyond the p99 limit, a backlog of this share of a step means that the step has certainly failed.
HOPELESS_BACKLOG_RATIO: Final = 0.1


@dataclass(frozen=True, slots=True, kw_only=True)
class Effort:
    """`time_ratio` multiplies the length of every step. Each quiet topic has 12 partitions, and `wait_s` limits each wait of a load."""

    time_ratio: float = 1
    quiet_topics: int = 250
    wait_s: int = 45


def create_user_and_acls(nodes: Nodes) -> None:
    with closing(Generator(nodes, "access", name="access", wait_s=COLD_WAIT_S)) as generator:
        generator.wait_until_ready()


def warm_up(nodes: Nodes, loads: Sequence[Load], seconds: float) -> None:
    """Run the loads together, which also creates the internal topics. A load that fails here is still measured."""
    end_s = time.monotonic() + seconds
    interrupted = threading.Event()
    with ThreadPoolExecutor(max_workers=len(loads)) as pool, ExitStack() as stack:
        stack.callback(interrupted.set)
        warming = [pool.submit(_warm_up_with, nodes, load, end_s, interrupted) for load in loads if load.warm_up_rate is not None]
        while time.monotonic() + PROGRESS_INTERVAL_S < end_s:
            before = nodes.cpu_times()
            time.sleep(PROGRESS_INTERVAL_S)
            after = nodes.cpu_times()
            brokers = (after.brokers_s - before.brokers_s) / PROGRESS_INTERVAL_S
            compiler = (after.compiler_s - before.compiler_s) / PROGRESS_INTERVAL_S
            print(f"  {end_s - after.clock_s:.0f} s left: brokers {brokers:.2f} cores, JIT compiler {compiler:.2f}", flush=True)
        for future in warming:
            future.result()


def _warm_up_with(nodes: Nodes, load: Load, end_s: float, interrupted: threading.Event) -> None:
    assert load.warm_up_rate is not None
    generator = Generator(nodes, load.name, name=f"warm-{load.name}", quiet_topics=WARM_UP_QUIET_TOPICS, wait_s=COLD_WAIT_S)
    with closing(generator):
        try:
            generator.wait_until_ready()
            while (left_s := end_s - time.monotonic()) > 0 and not interrupted.is_set():
                generator.run(load.warm_up_rate, min(left_s, WARM_UP_STEP_S), COST_BACKLOG_S)
        except NotMeasurable as reason:
            print(f"warning: the warm-up with {load.name} failed: {reason}", file=sys.stderr, flush=True)


def measure(nodes: Nodes, load: Load, effort: Effort, search_end_s: float) -> Measurement:
    """Measure the cost, and then search for the highest rate until `search_end_s` on the monotonic clock.

    A failure is part of the result. If only the search fails, the cost remains.
    """
    measurement = Measurement()
    try:
        nodes.process_ids()
        generator = Generator(nodes, load.name, name=load.name, quiet_topics=effort.quiet_topics, quiet_name="shared", wait_s=effort.wait_s)
        with closing(generator):
            generator.wait_until_ready()
            generator.run(load.rate, load.lead_in_s * effort.time_ratio, COST_BACKLOG_S)
            cost_steps = [generator.measure(load.rate, load.cost_step_s * effort.time_ratio, COST_BACKLOG_S) for _ in range(COST_STEPS)]
            measurement.is_cleaner_behind = generator.check()
            measurement.cost_steps = cost_steps
            search_steps = _search(generator, load, cost_steps, load.step_s * effort.time_ratio, search_end_s)
            if search_steps:
                generator.check()
            measurement.search_steps = search_steps
    except (NotMeasurable, OSError) as reason:
        measurement.failure = str(reason)
    return measurement


def _search(generator: Generator, load: Load, cost_steps: Sequence[Step], step_s: float, end_s: float) -> list[Step]:
    steps: list[Step] = []
    while time.monotonic() < end_s and (rate := next_rate(load, cost_steps, steps)) is not None:
        assert load.p99_ms_max is not None
        steps.append(generator.measure(rate, step_s, load.p99_ms_max / 1000 + HOPELESS_BACKLOG_RATIO * step_s))
    return steps
