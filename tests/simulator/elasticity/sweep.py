"""`python -m tests.simulator.elasticity.sweep`: crashes every party at every step of growing and shrinking, and reports the coverage.

Each further sweep repeats the crash points with other settings, workloads, delays and kinds of crash.

No committed record may be lost or duplicated, replicas must be equal, and no move may lower redundancy.
"""

from __future__ import annotations

import argparse
import gc
import sys
from collections import Counter
from collections.abc import Sequence

from tests.simulator.elasticity.crash_points import SEEDS_PER_SWEEP, is_automatic_seed, stages
from tests.simulator.elasticity.simulation import simulate_elasticity

MODES = {False: "commands", True: "self-balancing"}


def main(arguments: Sequence[str] | None = None) -> int:
    """Returns 0 if no seed has failed and every crash point was hit."""
    parser = argparse.ArgumentParser(prog="python -m tests.simulator.elasticity.sweep", description=__doc__)
    parser.add_argument("--first", type=int, default=0, help="the first seed (default: %(default)s)")
    parser.add_argument("--sweeps", type=int, default=1, help=f"the number of sweeps, of {SEEDS_PER_SWEEP} seeds each (default: 1)")
    options = parser.parse_args(arguments)
    seeds = range(options.first, options.first + options.sweeps * SEEDS_PER_SWEEP)
    counts = {is_automatic: Counter[str]() for is_automatic in MODES}
    failed = 0
    for seed in seeds:
        outcome = simulate_elasticity(seed, lines_max=1)
        gc.collect()
        counts[is_automatic_seed(seed)].update(outcome.counts)
        print(f"seed {seed}: {outcome.counts.get('crashes', 0)} crashes, {outcome.failure or 'passed'}", flush=True)
        if outcome.failure is not None:
            failed += 1
            print(f"  replay: python -m tests.simulator.simulate --scenario elasticity --first {seed} --seeds 1 --trace")
    missed = 0
    for is_automatic, mode in MODES.items():
        points = [str(point) for of_stage in stages(is_automatic=is_automatic).values() for point in of_stage]
        found = counts[is_automatic]
        unreached = [point for point in points if not found[point]]
        missed += len(unreached)
        totals = f"{found['crashes']} crashes, {found['transactions committed']} transactions committed"
        print(f"{mode}: {len(points) - len(unreached)} of {len(points)} crash points, {totals}", *unreached, sep="\n  not reached: ")
    print(f"{len(seeds)} seeds, {failed} failed")
    return 1 if failed or missed else 0


if __name__ == "__main__":
    sys.exit(main())
