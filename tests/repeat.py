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

import pytest

from tests import sampling, tiers

# The tests that kill real processes under load. In these files, they have the mark `always`.
KILL_FILES = (
    "tests/system/integration/test_exactly_once.py",
    "tests/system/integration/test_kill.py",
    "tests/system/integration/test_group_kill.py",
    "tests/system/integration/test_churn.py",
    "tests/system/integration/cluster/test_cluster_kill.py",
    "tests/connect/test_kills.py",
    "tests/registry/test_killed_registry.py",
    "tests/sql/serving/sessions/test_engine_failures.py",
    "tests/sql/serving/sessions/test_query_defaults.py",
    "tests/sql/standard/test_generated_pipelines.py",
)
# These are selected by name, without their variants for Apache Kafka.
UNMARKED_KILL_TESTS = (
    "tests/system/integration/test_pipeline_kills.py",
    "tests/system/streams/test_processes.py::test_counts_are_exact_after_kill_9",
    "tests/system/streams/test_processes.py::test_counts_are_exact_while_instances_and_the_broker_come_and_go",
)
PYTEST = (sys.executable, "-m", "pytest")


def collected(paths, marks, keyword):
    done = subprocess.run([*PYTEST, "--collect-only", "-m", marks, "-k", keyword, *paths], stdout=subprocess.PIPE, text=True)
    if done.returncode not in (pytest.ExitCode.OK, pytest.ExitCode.NO_TESTS_COLLECTED):
        sys.exit(done.stdout)
    return [line for line in done.stdout.splitlines() if line.startswith(paths)]


def kill_runs(rounds, keyword):
    tests = collected(KILL_FILES, tiers.ALWAYS_MARK, keyword) + collected(UNMARKED_KILL_TESTS, f"not {tiers.SLOW_MARK}", keyword)
    if not tests:
        sys.exit(f"error: no kill test matches {keyword!r}")
    return [(sampling.fresh_seed(), test) for _ in range(rounds) for test in tests]


def kept_runs():
    return [line.split(maxsplit=1) for line in tiers.entries_of("kept_seeds.txt")]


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
