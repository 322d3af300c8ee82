"""The procedure for one product: create the ACLs, and then warm up with each load and measure it."""

from __future__ import annotations

import sys
import time
from collections.abc import Sequence
from contextlib import closing
from dataclasses import dataclass
from typing import Final

from benchmarks.brokers.odradek_install import NotMeasurable
from benchmarks.secured_cluster.generator import Generator
from benchmarks.secured_cluster.loads import Load
from benchmarks.secured_cluster.nodes import Nodes
from benchmarks.secured_cluster.results import Measurement, Step
from benchmarks.secured_cluster.verdicts import is_compiling, next_rate, next_warm_up_rate

# Two steps show whether the cost is still falling.
COST_STEPS: Final = 2
COST_BACKLOG_S: Final = 3
WARM_UP_BACKLOG_S: Final = 1
# How often a step is repeated because the JIT compiler was busy. The last one counts, and is marked if it was too.
COMPILER_REPEATS_MAX: Final = 4
QUIET_NAME: Final = "shared"
# Three cold JVMs that share two cores respond slowly.
COLD_WAIT_S: Final = 240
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


def warm_up(nodes: Nodes, load: Load, effort: Effort, end_s: float) -> None:
    """Run a separate instance of the load for one step, and then until the JIT compiler is idle or the monotonic clock reaches `end_s`.

    This also creates the internal topics. A load that fails here is still measured.
    """
    name = f"warm-{load.name}"
    generator = Generator(nodes, load.name, name=name, quiet_topics=effort.quiet_topics, quiet_name=QUIET_NAME, wait_s=COLD_WAIT_S)
    with closing(generator):
        try:
            generator.wait_until_ready()
            step = generator.measure(load.rate, load.cost_step_s, WARM_UP_BACKLOG_S)
            while time.monotonic() < end_s and (rate := next_warm_up_rate(load, step)) is not None:
                step = generator.measure(rate, load.cost_step_s, WARM_UP_BACKLOG_S)
                print(f"  at {rate:,g} per s: brokers {step.broker_cores:.2f} cores, JIT compiler {step.compiler_cores:.2f}", flush=True)
        except NotMeasurable as reason:
            print(f"warning: the warm-up with {load.name} failed: {reason}", file=sys.stderr, flush=True)


def measure(nodes: Nodes, load: Load, effort: Effort, search_end_s: float) -> Measurement:
    """Measure the cost, and then search for the highest rate until `search_end_s` on the monotonic clock.

    A failure is part of the result. If only the search fails, the cost remains.
    """
    measurement = Measurement()
    try:
        nodes.process_ids()
        generator = Generator(
            nodes, load.name, name=load.name, quiet_topics=effort.quiet_topics, quiet_name=QUIET_NAME, wait_s=effort.wait_s
        )
        with closing(generator):
            generator.wait_until_ready()
            generator.run(load.rate, load.lead_in_s * effort.time_ratio, COST_BACKLOG_S)
            cost_step_s = load.cost_step_s * effort.time_ratio
            cost_steps = [_warm_step(generator, load.rate, cost_step_s, COST_BACKLOG_S) for _ in range(COST_STEPS)]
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
        steps.append(_warm_step(generator, rate, step_s, load.p99_ms_max / 1000 + HOPELESS_BACKLOG_RATIO * step_s))
    return steps


def _warm_step(generator: Generator, rate: float, seconds: float, backlog_s: float) -> Step:
    """The JIT compiler's time is not counted, but it takes cores from the nodes and so raises their latency."""
    step = generator.measure(rate, seconds, backlog_s)
    for _ in range(COMPILER_REPEATS_MAX):
        if not is_compiling(step):
            break
        step = generator.measure(rate, seconds, backlog_s)
    return step
