"""Uses the console in a browser with generated sequences, and compares each page with the command line.

python -m tests.console.sequences [--first SEED] [--count N] [--steps N] [--plant NAME]
"""

import argparse
import random
import sys
import tempfile
from collections import Counter
from pathlib import Path

from tests.console.sequences.plants import PLANTS
from tests.console.sequences.search import PATIENCE_S, Failure, described, generate, shrink
from tests.console.sequences.servers import running_platform


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--first", type=int, default=random.randrange(10**6))
    parser.add_argument("--count", type=int, default=32)
    parser.add_argument("--steps", type=int, default=40)
    parser.add_argument("--plant", choices=PLANTS)
    parser.add_argument("--shrink-seconds", type=float, default=600)
    parser.add_argument("--patience", type=float, default=PATIENCE_S, help="the seconds within which a page must be right")
    options = parser.parse_args()
    plant = PLANTS.get(options.plant)
    step_counts, failed_invariants = Counter(), set()
    with tempfile.TemporaryDirectory() as home, running_platform(Path(home)) as platform:
        for seed in range(options.first, options.first + options.count):
            print(f"seed {seed}: ", end="", flush=True)
            outcome = generate(platform, seed, options.steps, plant, options.patience)
            if not isinstance(outcome, Failure):
                step_counts.update(step[0] for step in outcome)
                print("clean", flush=True)
                continue
            if outcome.violation.invariant not in failed_invariants:
                outcome = shrink(platform, outcome, options.shrink_seconds, plant)
            failed_invariants.add(outcome.violation.invariant)
            print(described(outcome), flush=True)
    print(f"{step_counts.total()} steps in clean sequences: {dict(step_counts.most_common())}")
    return int(bool(failed_invariants))


if __name__ == "__main__":
    sys.exit(main())
