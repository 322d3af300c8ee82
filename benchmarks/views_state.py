"""The CPU time that a change costs a materialized view as its table grows, and the server's peak memory.

    python -m benchmarks.views_state [--jobs aggregate join top] [--rows 100000 1000000] [--backends sqlite rocksdb]

Half of the orders belong to one customer, the hot key. Each other customer has ten.
"""

from __future__ import annotations

import argparse
import sys
from itertools import product

from benchmarks.brokers.odradek_install import NotMeasurable
from benchmarks.report import machine
from benchmarks.streams import node_with_input
from benchmarks.view_jobs.engines import peak_mib, view, written_bytes
from benchmarks.view_jobs.workload import JOBS, workload


def main() -> int:
    parser = argparse.ArgumentParser("benchmarks.views_state", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--jobs", nargs="+", choices=JOBS, default=list(JOBS))
    parser.add_argument("--rows", nargs="+", type=int, default=[100_000, 1_000_000], help="the sizes of the table")
    parser.add_argument("--changes", type=int, default=20_000, help="the changes in each measurement")
    parser.add_argument("--backends", nargs="+", choices=("sqlite", "rocksdb"), default=["sqlite"])
    options = parser.parse_args()
    print("| Query | Store | Rows | µs per loaded row | per change | per change of the hot key | Bytes written per change | Peak MiB |")
    print(f"|---|---|{'--:|' * 6}")
    try:
        with node_with_input(order_count=0) as (broker, directory):
            for name, backend in product(options.jobs, options.backends):
                with (
                    workload(broker, JOBS[name], f"{name}-{backend}-", has_hot_key=True) as load,
                    view(broker, directory, load.job, load.prefix, backend) as servers,
                ):
                    (server,) = servers
                    for count in sorted(set(options.rows)):
                        costs, start_bytes = [load.grow(count, servers)], written_bytes(server)
                        costs += [load.change(options.changes, servers, is_hot=one) for one in (False, True)]
                        change_bytes = (written_bytes(server) - start_bytes) / (2 * options.changes)
                        cells = " | ".join(f"{one:,.0f}" for one in (count, *(1e6 * one for one in costs), change_bytes, peak_mib(server)))
                        print(f"| {load.job.title} | {backend} | {cells} |", flush=True)
    except NotMeasurable as reason:
        print(f"error: {reason}", file=sys.stderr)
        return 2
    print(f"\n{machine.description()}; {machine.today()}.")
    return 0


if __name__ == "__main__":
    sys.exit(main())
