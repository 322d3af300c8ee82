"""Materialized views compared with warm Flink SQL, exactly once, from Kafka to Kafka: records per CPU second, delay and peak memory.

    python -m benchmarks.views [--loads totals visitors steady-100 ...] [--quick]

It prints Markdown tables after about twelve minutes. Run it in a compiled checkout (`make compile`). The first run downloads Flink.
Both engines get the same records in the same rounds, and a round ends only when the committed output equals DuckDB's result.
"""

from __future__ import annotations

import argparse
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager
from functools import partial
from typing import Final, NamedTuple, TypeAlias

from benchmarks.brokers.candidates import Broker
from benchmarks.brokers.odradek_install import NotMeasurable
from benchmarks.report import machine
from benchmarks.streams import node_with_input, working_cpu_s
from benchmarks.view_jobs import clicks, workload
from benchmarks.view_jobs.engines import delete_job_topics, flink_job, flink_jvm, peak_mib, view
from benchmarks.view_jobs.job import Job

TIMED_ROUNDS: Final = 3
LARGE_FACTOR: Final = 10
# The JVM runs each query once before any measurement. These loads only repeat the query of another.
WITHOUT_WARM_UP: Final = ("large", "two-servers", "steady-100", "steady-1000")
# If one of several servers uses less of their CPU time, they have not shared the view.
SERVER_SHARE_MIN: Final = 0.25


class Sizes(NamedTuple):
    """The counts are those of one round."""

    click_count: int
    order_count: int
    steady_clicks_per_s: int
    steady_s: float


FULL: Final = Sizes(click_count=200_000, order_count=100_000, steady_clicks_per_s=5_000, steady_s=10)
QUICK: Final = Sizes(click_count=2_000, order_count=1_000, steady_clicks_per_s=500, steady_s=2)


class Result(NamedTuple):
    """`rates` has the records per CPU second of each timed round."""

    rates: Sequence[float]
    peak_mib: float
    delays_s: Sequence[float] = ()

    @property
    def rate(self) -> float:
        return statistics.median(self.rates)


# Starts a job with a topic prefix, and yields the engine's process ids.
Engine: TypeAlias = Callable[[Job, str], AbstractContextManager[list[int]]]


class Run(NamedTuple):
    broker: Broker
    engine: Engine
    job: Job
    prefix: str
    sizes: Sizes


def click_backlogs(run: Run, round_count: int = TIMED_ROUNDS, factor: int = 1) -> Result:
    """The first backlog is not timed, because it includes the start of the job."""
    with clicks.clicks(run.broker, run.job, run.prefix) as load, run.engine(run.job, run.prefix) as process_ids:
        load.append(run.sizes.click_count, process_ids)
        starts_s = list(map(working_cpu_s, process_ids))
        rates = [1 / load.append(factor * run.sizes.click_count, process_ids) for _ in range(round_count)]
        used_s = [working_cpu_s(process_id) - start_s for process_id, start_s in zip(process_ids, starts_s, strict=True)]
        if min(used_s) < SERVER_SHARE_MIN * sum(used_s):
            raise NotMeasurable(f"the servers of {run.prefix}result have not shared the work; their CPU seconds are {used_s}")
        return Result(rates, sum(map(peak_mib, process_ids)))


def steady_clicks(run: Run) -> Result:
    """A backlog and a short steady period come first, and are not timed."""
    sizes = run.sizes
    with clicks.clicks(run.broker, run.job, run.prefix) as load, run.engine(run.job, run.prefix) as process_ids:
        load.append(sizes.click_count, process_ids)
        load.stream(sizes.steady_clicks_per_s, sizes.steady_s / 4, process_ids)
        steady = load.stream(sizes.steady_clicks_per_s, sizes.steady_s, process_ids)
        return Result([1 / steady.cpu_s_per_click], sum(map(peak_mib, process_ids)), steady.delays_s)


def order_changes(run: Run) -> Result:
    """The load of the tables is not timed."""
    order_count = run.sizes.order_count
    with workload.workload(run.broker, run.job, run.prefix) as load, run.engine(run.job, run.prefix) as process_ids:
        load.grow(order_count, process_ids)
        rates = [1 / load.change(order_count, process_ids) for _ in range(TIMED_ROUNDS)]
        return Result(rates, sum(map(peak_mib, process_ids)))


class Load(NamedTuple):
    job: Job
    measure: Callable[[Run], Result]


_VISITORS: Final = clicks.JOBS["visitors"]
LOADS: Final = {
    **{name: Load(job, click_backlogs) for name, job in clicks.JOBS.items()},
    "large": Load(_VISITORS._replace(title="Visitors, ten times the backlog"), partial(click_backlogs, round_count=1, factor=LARGE_FACTOR)),
    "two-servers": Load(_VISITORS._replace(title="Visitors, two servers", server_count=2, result_partition_count=2), click_backlogs),
    "steady-100": Load(_VISITORS._replace(title="Visitors, steady, commits every 100 ms", commit_interval_ms=100), steady_clicks),
    "steady-1000": Load(_VISITORS._replace(title="Visitors, steady, commits every second", commit_interval_ms=1_000), steady_clicks),
    **{name: Load(job._replace(title=f"Changing orders: {job.title.lower()}"), order_changes) for name, job in workload.JOBS.items()},
}


def measure(broker: Broker, engine: Engine, name: str, label: str, sizes: Sizes) -> Result:
    """Run one load on one engine, and delete its topics."""
    load, prefix, start_s = LOADS[name], f"{label}-{name}-", time.monotonic()
    result = load.measure(Run(broker, engine, load.job, prefix, sizes))
    delete_job_topics(broker, prefix)
    rates = " ".join(f"{rate:,.0f}" for rate in result.rates)
    print(f"{name}, {label}: {rates} per CPU second ({time.monotonic() - start_s:.0f} s)", file=sys.stderr)
    return result


def report_rates(results: Mapping[str, tuple[Result, Result]]) -> str:
    """Each title has the view's result, and then Flink's."""
    lines = ["| Load | View, records per CPU second | Flink SQL | Ratio | View, peak MiB |", f"|---|{'--:|' * 4}"]
    ratios = []
    for title, (ours, flink) in results.items():
        ratios.append(ours.rate / flink.rate)
        lines.append(f"| {title} | {ours.rate:,.0f} | {flink.rate:,.0f} | {ratios[-1]:.2f} | {ours.peak_mib:,.0f} |")
    lines += ["", f"The median ratio of these {len(ratios)} loads is {statistics.median(ratios):.2f}."]
    return "\n".join(lines)


def report(results: Mapping[str, tuple[Result, Result]], flink_mib: float) -> str:
    by_title = {LOADS[name].job.title: pair for name, pair in results.items()}
    lines = [report_rates(by_title), f"Flink's JVM peaked at {flink_mib:,.0f} MiB in its first job."]
    delay_lines = [
        f"| {title} | {_delay_cells(ours)} | {_delay_cells(flink)} |" for title, (ours, flink) in by_title.items() if ours.delays_s
    ]
    if delay_lines:
        lines += ["", "| Delay in ms | View, median | p99 | Flink SQL, median | p99 |", f"|---|{'--:|' * 4}", *delay_lines]
    return "\n".join(lines)


def _delay_cells(result: Result) -> str:
    percentiles = statistics.quantiles(result.delays_s, n=100, method="inclusive")
    return f"{1_000 * percentiles[49]:,.0f} | {1_000 * percentiles[98]:,.0f}"


def main() -> int:
    parser = argparse.ArgumentParser(prog="benchmarks.views", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--loads", nargs="+", choices=LOADS, default=list(LOADS))
    parser.add_argument("--quick", action="store_true", help="a trial with few records, in which Flink is not warm")
    options = parser.parse_args()
    sizes = QUICK if options.quick else FULL
    results: dict[str, tuple[Result, Result]] = {}
    # Later jobs add what earlier ones have left in the JVM, so only the first peak counts.
    flink_peaks_mib: list[float] = []
    try:
        with node_with_input(order_count=0) as (broker, directory), flink_jvm(directory) as jvm:
            views = partial(view, broker, directory)
            flink = partial(flink_job, broker, jvm)
            if not options.quick:
                warm_ups = [name for name in LOADS if name not in WITHOUT_WARM_UP]
                flink_peaks_mib += [measure(broker, flink, name, "warm-up", sizes).peak_mib for name in warm_ups]
            for name in dict.fromkeys(options.loads):
                results[name] = measure(broker, views, name, "view", sizes), measure(broker, flink, name, "flink", sizes)
                flink_peaks_mib.append(results[name][1].peak_mib)
    except (NotMeasurable, subprocess.CalledProcessError) as reason:
        print(f"error: {reason}", file=sys.stderr)
        return 2
    finally:
        if results:
            print(f"{report(results, flink_peaks_mib[0])}\n\n{machine.description()}; {machine.today()}.")
    return 0


if __name__ == "__main__":
    sys.exit(main())
