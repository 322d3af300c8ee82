"""Groups of librdkafka, Java and franz-go members must recover from deployments, stalls, kills and quotas, and lose no job.

    make fleets                                   60 fresh seeds, half of them on a secured cluster
    make fleets SEED=37 COUNT=1                   one seed again
    make fleets SEED=37 COUNT=1 AGAINST=kafka     the same on Apache Kafka, to tell a client's fault from ours

After each fault, every group must be stable and read all partitions within 90 s, and every job must be handled or in the DLQ.
Sessions and record locks last 10 s.

A seed repeats the plan, but not the exact timing, so a rare failure can need several runs. The logs of a failed round are kept.
"""

from __future__ import annotations

import argparse
import asyncio
import itertools
import random
import shlex
import shutil
import signal
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

from tests.system.integration.fleets.cluster import Cluster
from tests.system.integration.fleets.plan import ROUND_SIZE, is_secured, round_of
from tests.system.integration.fleets.round import Round

THIS_ODRADEK = [sys.executable, "-m", "odradek"]


def run_round(seeds: Sequence[int], directory: Path, odradek: list[str] | None, faults_count: int | None = None) -> list[str]:
    """Return the failures. `odradek` is None for Apache Kafka."""
    with Cluster(directory, odradek, is_secured=is_secured(round_of(seeds[0]))) as cluster:
        print(f"seeds {seeds[0]} to {seeds[-1]}, {'secured' if cluster.is_secured else 'plaintext'}, in {directory}", flush=True)
        fleets = asyncio.run(Round(seeds, cluster, directory, faults_count).run())
    for fleet in fleets:
        print(fleet, flush=True)
        (directory / f"{fleet.name}.txt").write_text("\n".join(fleet.history) + "\n")
    failures = [str(fleet) for fleet in fleets if fleet.failure]
    return failures + [f"node {port} logged a traceback" for port, node in cluster.nodes.items() if "Traceback" in node.log_text()]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--first", type=int, default=random.randrange(1 << 20) * ROUND_SIZE, help="the first seed")
    parser.add_argument("--count", type=int, default=4 * ROUND_SIZE)
    parser.add_argument("--faults", type=int, help="end each round after this many faults")
    parser.add_argument("--against", default="odradek", help="odradek, kafka, or the command of another Odradek installation")
    options = parser.parse_args()
    odradek = {"odradek": THIS_ODRADEK, "kafka": None}.get(options.against, shlex.split(options.against))
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    failures_count = 0
    for _, seeds in itertools.groupby(range(options.first, options.first + options.count), round_of):
        directory = Path(tempfile.mkdtemp(prefix="odradek-fleets-"))
        failures = run_round(list(seeds), directory, odradek, options.faults)
        failures_count += len(failures)
        if failures:
            print(f"{len(failures)} failures, with logs in {directory}:", *(failure[:100] for failure in failures), sep="\n  ")
        else:
            shutil.rmtree(directory)
    print(f"{options.count} seeds, {failures_count} failures")
    return 1 if failures_count else 0


if __name__ == "__main__":
    sys.exit(main())
