"""Deploys generated pairs of program versions over kept state: `python -m tests.streams.edits --seeds 0:500`."""

import argparse
import gc
import sys
from collections import Counter

from tests.streams.edits.runs import run


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", default="0:100", metavar="FIRST:END")
    seeds, counts = range(*map(int, parser.parse_args().seeds.split(":"))), Counter()
    gc.freeze()
    gc.set_threshold(50_000)
    for seed in seeds:
        outcome = run(seed)
        counts.update(outcome.counts, runs=1, right=outcome.failure is None)
        if outcome.failure is not None:
            print(f"seed {seed}: {outcome.failure}", flush=True)
        if counts["runs"] % 25 == 0 or seed == seeds[-1]:
            print(
                f"{counts['right']} of {counts['runs']} pairs are right; {counts['continued']} continued, {counts['rebuilt']} were rebuilt"
            )
            sys.stdout.flush()
    return counts["right"] < len(seeds)


if __name__ == "__main__":
    sys.exit(main())
