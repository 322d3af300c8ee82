"""Compares the seven targets of `CREATE SINK` with PostgreSQL, during generated histories of writes, migrations, outages and kills.

Each history has a sink into every target. In the end all must be equal, and before that each must be equal or say why not.
"""

import argparse
import os
import random
import sys
import time
import traceback
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager

from tests.connect.copies.statement.services import running
from tests.connect.sinks.statement.destinations import DESTINATIONS
from tests.connect.sinks.statement.playback import Playback

# A history mostly waits for commits.
PARALLEL = 6
NODE_SETTINGS = ("log.cleaner.backoff.ms=1000",)


@contextmanager
def running_targets(kinds=tuple(DESTINATIONS), log=None, node_settings=NODE_SETTINGS):
    with running({"postgres", *({"mysql"} & set(kinds))}, log, node_settings) as services, ExitStack() as stack:
        yield services, {kind: DESTINATIONS[kind](services, stack) for kind in kinds}


def play(services, destinations, seed, *, steps=None, is_verbose=False):
    playback, started_s = Playback(services, destinations, seed, steps), time.monotonic()
    try:
        playback.run()
    except Exception:
        playback.faults.append(f"the history ended early: {traceback.format_exc(limit=-3, chain=False)}")
    outcome = f"{'FAULT' if playback.faults else 'ok'} in {time.monotonic() - started_s:.0f} s {dict(playback.verdicts)}"
    lines = [f"{seed} {playback.relation} {' '.join(playback.steps)} -> {outcome}"]
    print("\n  ".join([*lines, *(playback.log if is_verbose or playback.faults else ()), *playback.faults]), flush=True)
    return playback


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--first", type=int, default=random.randrange(1 << 30), help="the first seed; default: a fresh one")
    parser.add_argument("--count", type=int, default=100)
    parser.add_argument("--seed", type=int, nargs="+", help="replay the statements of these seeds; the timing differs")
    parser.add_argument("--targets", nargs="+", choices=DESTINATIONS, default=list(DESTINATIONS))
    parser.add_argument("--parallel", type=int, default=PARALLEL)
    parser.add_argument("--verbose", action="store_true", help="also print the statements of histories without a fault")
    parser.add_argument("--log", help="append the servers' output to this file")
    parser.add_argument("--minutes", type=float, default="inf", help="start no history after this time")
    options, started_s = parser.parse_args(), time.monotonic()
    with running_targets(options.targets, options.log) as (services, destinations), ThreadPoolExecutor(options.parallel) as pool:

        def play_in_time(seed):
            is_late = time.monotonic() - started_s > 60 * options.minutes
            return None if is_late else play(services, destinations, seed, is_verbose=options.verbose)

        playbacks = list(filter(None, pool.map(play_in_time, options.seed or range(options.first, options.first + options.count))))
    verdicts = sum((playback.verdicts for playback in playbacks), Counter())
    print(", ".join(f"{verdict}: {count}" for verdict, count in sorted(verdicts.items())))
    faultless = sum(not playback.faults for playback in playbacks)
    print(f"{faultless} of {len(playbacks)} histories have no fault, after {time.monotonic() - started_s:.0f} s")
    print(f"CPU time: {sum(os.times()[:2]):.0f} s here, and {sum(os.times()[2:4]):.0f} s in the servers")
    return faultless < len(playbacks)


if __name__ == "__main__":
    sys.exit(main())
