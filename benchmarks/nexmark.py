"""Nexmark's windowed and join queries as views and in warm Flink SQL, with watermarks and exactly once: records per CPU second.

    python -m benchmarks.nexmark [--loads q5 q11 ...] [--quick] [--growth]

It prints a Markdown table after about six minutes. Run it in a compiled checkout (`make compile`). The first run downloads Flink.
Both engines get the same rounds, and a round ends only when the committed output equals DuckDB's result.
With --growth, only the views run. That table compares their state, memory and CPU time after ten times the event time.
"""

from __future__ import annotations

import argparse
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from itertools import islice
from pathlib import Path
from typing import Final, NamedTuple

from benchmarks.brokers.candidates import Broker
from benchmarks.brokers.odradek_install import NotMeasurable
from benchmarks.report import machine
from benchmarks.streams import node_with_input
from benchmarks.view_jobs.auctions import Auctions, Round, auctions, rounds
from benchmarks.view_jobs.engines import delete_job_topics, flink_job, flink_jvm, peak_mib, state_entries, view
from benchmarks.view_jobs.nexmark_queries import QUERIES
from benchmarks.views import Engine, Result, report_rates

TIMED_ROUNDS: Final = 3
GROWTH_FACTOR: Final = 10


class Sizes(NamedTuple):
    """The records of one round."""

    compared_count: int
    growth_count: int


FULL: Final = Sizes(compared_count=100_000, growth_count=25_000)
QUICK: Final = Sizes(compared_count=5_000, growth_count=2_500)


class Footprint(NamedTuple):
    state_entries: int
    peak_mib: float
    cpu_us_per_record: float


def rounds_of(name: str, record_count: int) -> Iterator[Round]:
    return rounds(QUERIES[name].job.inputs, QUERIES[name].oracle_query, record_count)


@contextmanager
def running(broker: Broker, engine: Engine, name: str, prefix: str) -> Iterator[tuple[Auctions, list[int]]]:
    """Yield the input of a query, and the process ids of its engine. Its topics are deleted afterwards."""
    job = QUERIES[name].job
    with auctions(broker, job, prefix) as load, engine(job, prefix) as process_ids:
        yield load, process_ids
    delete_job_topics(broker, prefix)


def measure(broker: Broker, engine: Engine, name: str, label: str, appended: Sequence[Round]) -> Result:
    """The first round is not timed, because it includes the start of the job."""
    start_s = time.monotonic()
    with running(broker, engine, name, f"{label}-{name}-") as (load, process_ids):
        rates = [1 / load.append(added, process_ids) for added in appended]
        result = Result(rates[1:], sum(map(peak_mib, process_ids)))
    listed = " ".join(f"{rate:,.0f}" for rate in rates)
    print(f"{name}, {label}: {listed} per CPU second ({time.monotonic() - start_s:.0f} s)", file=sys.stderr)
    return result


def compare(broker: Broker, directory: Path, names: Sequence[str], sizes: Sizes) -> None:
    results: dict[str, tuple[Result, Result]] = {}
    prepared = {name: list(islice(rounds_of(name, sizes.compared_count), 1 + TIMED_ROUNDS)) for name in names}
    try:
        with flink_jvm(directory) as jvm:
            views, flink = partial(view, broker, directory), partial(flink_job, broker, jvm)
            for name in names if sizes is FULL else ():
                measure(broker, flink, name, "warm-up", prepared[name][:1])
            for name in names:
                ours = measure(broker, views, name, "view", prepared[name])
                results[QUERIES[name].job.title] = ours, measure(broker, flink, name, "flink", prepared[name])
    finally:
        if results:
            print(report_rates(results))


def footprints(broker: Broker, directory: Path, name: str, record_count: int) -> list[Footprint]:
    """Return the footprint after the first timed rounds, and after ten times the event time. CPU time is the median of the last rounds."""
    first_count, prefix = 1 + TIMED_ROUNDS, f"growth-{name}-"
    found, costs_s = [], []
    with running(broker, partial(view, broker, directory), name, prefix) as (load, process_ids):
        for added in islice(rounds_of(name, record_count), GROWTH_FACTOR * first_count):
            costs_s.append(load.append(added, process_ids))
            if len(costs_s) in (first_count, GROWTH_FACTOR * first_count):
                cpu_us = 1e6 * statistics.median(costs_s[-TIMED_ROUNDS:])
                # The rows of the result stay, so their entries do not count.
                result_entries = len(added.expected) if QUERIES[name].counts_rows else 0
                found.append(Footprint(state_entries(broker, prefix) - result_entries, sum(map(peak_mib, process_ids)), cpu_us))
    return found


def print_growth(broker: Broker, directory: Path, names: Sequence[str], sizes: Sizes) -> None:
    print(f"| Query | State entries | Later | Peak MiB | Later | CPU µs per record | Later |\n|---|{'--:|' * 6}")
    for name in names:
        first, later = footprints(broker, directory, name, sizes.growth_count)
        cells = (f"{before:,.{digits}f} | {after / before - 1:+.0%}" for before, after, digits in zip(first, later, (0, 0, 1), strict=True))
        print(f"| {QUERIES[name].job.title} | {' | '.join(cells)} |", flush=True)


def main() -> int:
    parser = argparse.ArgumentParser(prog="benchmarks.nexmark", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--loads", nargs="+", choices=QUERIES, help="by default all; with --growth, those whose state has a bound")
    parser.add_argument("--quick", action="store_true", help="a trial with few records, in which Flink is not warm")
    parser.add_argument("--growth", action="store_true", help="compare the views with themselves after ten times the event time")
    options = parser.parse_args()
    names = options.loads or [name for name, query in QUERIES.items() if query.is_bounded or not options.growth]
    run = print_growth if options.growth else compare
    try:
        with node_with_input(order_count=0) as (broker, directory):
            run(broker, directory, list(dict.fromkeys(names)), QUICK if options.quick else FULL)
    except (NotMeasurable, subprocess.CalledProcessError) as reason:
        print(f"error: {reason}", file=sys.stderr)
        return 2
    print(f"\n{machine.description()}; {machine.today()}.")
    return 0


if __name__ == "__main__":
    sys.exit(main())
