"""Runs the whole platform through a simulated year: python -m tests.year [--nodes 3] [--secure] [--seed N]

The processes are real, and libfaketime moves their wall clock. Every result must equal an independent ledger, everything must expire on
time, and no figure may keep growing. The seed decides the data and the events, but not their timing. A failed run keeps its logs and
samples. It needs Linux, root, PostgreSQL and libfaketime.
"""

import argparse
import os
import random
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.support.database_server import missing_reason
from tests.year import clock
from tests.year.plants import PLANTS
from tools.check_release import LAST_RELEASE, PROJECT


def missing_requirement():
    if clock.library() is None:
        return "libfaketime is not installed: apt-get install libfaketime"
    if os.getuid() != 0:
        return "only root may mount the disk that the run fills"
    if subprocess.run(["git", "cat-file", "-e", LAST_RELEASE], cwd=PROJECT, capture_output=True, check=False).returncode != 0:
        return "the checkout lacks the commit of the release"
    return missing_reason("postgresql")


def parse_options():
    parser = argparse.ArgumentParser(prog="python -m tests.year", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--weeks", type=int, default=52)
    parser.add_argument("--nodes", type=int, choices=(1, 3), default=1)
    parser.add_argument("--secure", action="store_true")
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 31))
    parser.add_argument("--transactions", type=int, default=200, help="database transactions per week; default: 200")
    parser.add_argument("--events", nargs="*", metavar="EVENT", help="run only these after the first week, such as upgrade or kill:sql")
    parser.add_argument("--plant", nargs="+", choices=PLANTS, default=[], help="plant these faults, and succeed if the run finds them")
    parser.add_argument("--keep", action="store_true", help="keep the logs and samples of a clean run too")
    parser.add_argument("--directory", type=Path, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.weeks < 2:
        parser.error("a run has at least two weeks")
    return options


def restart_on_moved_clock(options):
    if reason := missing_requirement():
        sys.exit(f"error: {reason}")
    directory = Path(tempfile.mkdtemp(prefix="odradek-year-")).resolve()
    # PostgreSQL's user reads the clock.
    directory.chmod(0o755)
    print(f"seed {options.seed}; logs and samples: {directory}", flush=True)
    command = [sys.executable, "-m", "tests.year", *sys.argv[1:], f"--seed={options.seed}", f"--directory={directory}"]
    os.execve(sys.executable, command, os.environ | clock.environment(directory / "clock", PROJECT / "src"))


def main():
    options = parse_options()
    if options.directory is None:
        restart_on_moved_clock(options)
    from tests.year.run import Run

    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    findings = [PLANTS[name].finding for name in options.plant]
    try:
        with Run(options.directory, options) as run:
            run.set_up()
            run.run()
    except AssertionError as failure:
        if not findings or not all(finding in str(failure) for finding in findings):
            raise
        print(f"found what was planted: {failure}")
    else:
        assert not findings, f"the run has not found {options.plant}"
        print(f"seed {options.seed} is clean")
    if not options.keep:
        shutil.rmtree(options.directory)


if __name__ == "__main__":
    main()
