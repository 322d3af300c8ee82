"""Pure decisions about measured steps: their cost, the next rate to try, the highest rate that held, and reasons for doubt."""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from benchmarks.secured_cluster.loads import Load
from benchmarks.secured_cluster.results import Step

# Quadrupling and three bisections are as precise as doubling and two, in fewer steps.
GROWTH: Final = 4
PRECISION: Final = 1.2
SEARCH_STEPS_MAX: Final = 9
# If even this share of the fixed rate fails, the rate is not the cause.
LOWEST_RATE_RATIO: Final = 1 / 8
# A short step can meet a long p99 limit while its backlog grows, so it must also complete this share of its rate.
COMPLETED_RATIO_MIN: Final = 0.85
SATURATED_THREAD_CORES: Final = 0.85
SATURATED_IDLE_CORES: Final = 0.3
OTHER_CORES_MAX: Final = 0.3
COMPILER_CORES_MAX: Final = 0.3
FALLING_COST_RATIO: Final = 0.8
WARM_COMPILER_CORES_MAX: Final = 0.15


class Doubt(StrEnum):
    WARMING = "JVM still warming"
    BUSY = "busy machine"
    MISSED_RATE = "rate missed"
    OVERLOADED = "p99 was missed even at the fixed rate"
    CLEANER_BEHIND = "cleaner behind, so the cost is too low"


class Limit(StrEnum):
    THREAD = "one thread"
    MACHINE = "machine"
    GENERATOR = "generator"
    LATENCY = "latency"
    NOT_REACHED = "not reached"


@dataclass(frozen=True, slots=True, kw_only=True)
class Cost:
    cpu_us: float
    busiest_thread_us: float
    doubts: frozenset[Doubt]


@dataclass(frozen=True, slots=True, kw_only=True)
class Capacity:
    """`step` is the fastest one that held, or None if none did."""

    step: Step | None
    limit: Limit
    doubts: frozenset[Doubt]

    @property
    def is_lower_bound(self) -> bool:
        return self.limit in (Limit.GENERATOR, Limit.NOT_REACHED)


def cost_of(steps: Sequence[Step], *, is_cleaner_behind: bool = False) -> Cost:
    """The cost per operation over consecutive steps at the same rate."""
    doubts = _disturbances(steps)
    if not all(map(has_kept_up, steps)):
        doubts.add(Doubt.MISSED_RATE)
    if is_cleaner_behind:
        doubts.add(Doubt.CLEANER_BEHIND)
    has_compiler = any(step.compiler_cores > 0 for step in steps)
    if has_compiler and _cpu_us(steps[-1:]) < FALLING_COST_RATIO * _cpu_us(steps[:1]):
        doubts.add(Doubt.WARMING)
    busiest_thread_s = sum(step.busiest_thread_cores * step.elapsed_s for step in steps)
    return Cost(cpu_us=_cpu_us(steps), busiest_thread_us=1e6 * busiest_thread_s / _operations(steps), doubts=frozenset(doubts))


def _cpu_us(steps: Sequence[Step]) -> float:
    return 1e6 * sum(step.broker_cores * step.elapsed_s for step in steps) / _operations(steps)


def _operations(steps: Sequence[Step]) -> int:
    return max(1, sum(step.operations for step in steps))


def _disturbances(steps: Sequence[Step]) -> set[Doubt]:
    elapsed_s = sum(step.elapsed_s for step in steps)
    doubts = set()
    if sum(step.other_cores * step.elapsed_s for step in steps) > OTHER_CORES_MAX * elapsed_s:
        doubts.add(Doubt.BUSY)
    if sum(step.compiler_cores * step.elapsed_s for step in steps) > COMPILER_CORES_MAX * elapsed_s:
        doubts.add(Doubt.WARMING)
    return doubts


def has_kept_up(step: Step) -> bool:
    return not step.was_aborted and step.operations >= COMPLETED_RATIO_MIN * step.rate * step.elapsed_s


def has_held(load: Load, step: Step) -> bool:
    assert load.p99_ms_max is not None
    return has_kept_up(step) and step.p99_ms <= load.p99_ms_max


def _bounds(load: Load, steps: Sequence[Step]) -> tuple[Step | None, Step | None]:
    """The fastest step that held, and the slowest step above it that did not."""
    held = max((step for step in steps if has_held(load, step)), key=lambda step: step.rate, default=None)
    faster = [step for step in steps if held is None or step.rate > held.rate]
    return held, min(faster, key=lambda step: step.rate, default=None)


def next_rate(load: Load, cost_steps: Sequence[Step], search_steps: Sequence[Step]) -> float | None:
    """The rate of the next search step, or None if the search is complete."""
    if load.p99_ms_max is None or len(search_steps) >= SEARCH_STEPS_MAX:
        return None
    if _deserves_retry(load, search_steps):
        return search_steps[-1].rate
    held, failed = _bounds(load, [*cost_steps, *search_steps])
    if held is None:
        assert failed is not None
        return failed.rate / 2 if failed.rate > load.rate * LOWEST_RATE_RATIO else None
    if failed is None:
        return held.rate * GROWTH
    if failed.rate <= held.rate * PRECISION:
        return None
    return math.sqrt(held.rate * failed.rate)


def is_compiling(step: Step) -> bool:
    return step.compiler_cores > WARM_COMPILER_CORES_MAX


def next_warm_up_rate(load: Load, last: Step) -> float | None:
    """The rate of the next warm-up step, or None once the JIT compiler is idle at the highest rate.

    A high rate makes methods hot sooner, but on a saturated machine the compiler gets too little CPU time to compile them.
    """
    is_saturated = last.idle_cores <= SATURATED_IDLE_CORES or not has_kept_up(last)
    if is_compiling(last):
        is_starved = is_saturated and last.compiler_cores < last.broker_cores
        return max(load.rate, last.rate / 2) if is_starved else last.rate
    if is_saturated or last.rate >= load.warm_up_rate_max:
        return None
    return min(last.rate * GROWTH, load.warm_up_rate_max)


def _deserves_retry(load: Load, search_steps: Sequence[Step]) -> bool:
    """A single pause can fail a short step far below the limit. The first step that misses only its p99 gets a second chance."""
    if not search_steps or len({step.rate for step in search_steps}) < len(search_steps):
        return False
    last = search_steps[-1]
    return has_kept_up(last) and not has_held(load, last)


def capacity_of(load: Load, cost_steps: Sequence[Step], search_steps: Sequence[Step]) -> Capacity:
    held, failed = _bounds(load, [*cost_steps, *search_steps])
    doubts = _disturbances([step for step in (held, failed) if step is not None])
    is_precise = failed is not None and (held is None or failed.rate <= held.rate * PRECISION**2)
    limit = _limit_of(load, failed) if failed is not None and is_precise else Limit.NOT_REACHED
    return Capacity(step=held, limit=limit, doubts=frozenset(doubts))


def _limit_of(load: Load, failed: Step) -> Limit:
    assert load.p99_ms_max is not None
    if failed.busiest_thread_cores >= SATURATED_THREAD_CORES:
        return Limit.THREAD
    if failed.idle_cores <= SATURATED_IDLE_CORES:
        return Limit.GENERATOR if failed.generator_cores > failed.broker_cores else Limit.MACHINE
    if failed.start_delay_p99_ms > load.p99_ms_max / 2:
        return Limit.GENERATOR
    return Limit.LATENCY
