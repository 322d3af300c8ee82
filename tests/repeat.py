"""Runs tests with other seeds than the fixed one. Each run is a process, because some modules draw their seed when they are imported.

python -m tests.repeat kills ROUNDS    every kill test in turn, with fresh seeds
python -m tests.repeat kept            the seeds in kept_seeds.txt
"""

import argparse
import os
import subprocess
import sys
import time
from collections import Counter

from tests import sampling

KILL_FILES = (
    "tests/system/integration/test_exactly_once.py",
    "tests/system/integration/test_kill.py",
    "tests/system/integration/test_group_kill.py",
    "tests/system/integration/test_churn.py",
    "tests/system/integration/cluster/test_cluster_kill.py",
    "tests/connect/test_kills.py",
)
PYTEST = (sys.executable, "-m", "pytest")


def kill_runs(rounds, keyword):
    listed = subprocess.check_output([*PYTEST, "--collect-only", "-m", sampling.ALWAYS_MARK, "-k", keyword, *KILL_FILES], text=True)
    tests = [line for line in listed.splitlines() if line.startswith(KILL_FILES)]
    return [(sampling.fresh_seed(), test) for _ in range(rounds) for test in tests]


def kept_runs():
    return [line.split(maxsplit=1) for line in sampling.entries_of("kept_seeds.txt")]


def run(seed, test):
    started_s = time.monotonic()
    done = subprocess.run([*PYTEST, test], env=os.environ | {sampling.SEED_VARIABLE: seed}, capture_output=True, text=True)
    if done.returncode != 0:
        outcome = "FAILED"
        print(done.stdout, done.stderr)
    else:
        outcome = "passed" if " passed" in done.stdout.splitlines()[-1] else "skipped"
    print(f"{outcome} in {time.monotonic() - started_s:.0f} s: {seed} {test}", flush=True)
    return outcome


def run_all(runs):
    """Returns the exit code."""
    outcomes = Counter(run(seed, test) for seed, test in runs)
    for outcome, count in outcomes.items():
        print(count, outcome)
    return int("FAILED" in outcomes)


def main():
    parser = argparse.ArgumentParser(description="Run tests with other seeds than the fixed one.")
    commands = parser.add_subparsers(dest="command", required=True)
    kills = commands.add_parser("kills")
    kills.add_argument("rounds", type=int)
    kills.add_argument("-k", dest="keyword", default="", help="pytest's expression for test names")
    commands.add_parser("kept")
    options = parser.parse_args()
    return run_all(kill_runs(options.rounds, options.keyword) if options.command == "kills" else kept_runs())


if __name__ == "__main__":
    sys.exit(main())
