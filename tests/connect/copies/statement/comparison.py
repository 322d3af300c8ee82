"""Compares the tables and views of `CREATE SOURCE` with their database, during generated histories of writes, migrations and kills.

Each read must equal a state that the database has had, or fail. A read of own writes must equal the current state, or fail.
In the end, each must equal the current state. An application runs meanwhile, and none of its statements may fail or wait long for a lock.
"""

import argparse
import faulthandler
import os
import random
import sys
import threading
import time
import traceback
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

from tests.connect.application import LOCK_WAIT_S, PATIENT_LOCK_WAIT_S
from tests.connect.copies.statement.playback import Playback, database_of
from tests.connect.copies.statement.services import running

# A waiting history uses CPU time too, so more of them finish later.
PARALLEL = 4
# A history that takes longer prints its statements and the stacks of all threads, and continues.
SLOW_S = 600


def play(services, seed, *, errors, is_verbose, lock_wait_s=PATIENT_LOCK_WAIT_S):
    """Returns the faults and the counts, and adds the errors of reads to `errors`."""
    playback, started_s = Playback(services, seed, lock_wait_s), time.monotonic()
    watchdog = threading.Timer(SLOW_S, _report_slow, (seed, playback))
    watchdog.start()
    try:
        oracle = playback.run()
        faults, counts = oracle.faults, oracle.counts
        errors.update(oracle.errors)
    except Exception:
        faults, counts = [("the history was not played", traceback.format_exc())], Counter()
    finally:
        watchdog.cancel()
    lines = [f"{seed} {database_of(seed)} -> {'DIFFERS' if faults else 'equal'} in {time.monotonic() - started_s:.0f} s {dict(counts)}"]
    lines += playback.log if is_verbose or faults else []
    lines += [f"{symptom}: {details}" for symptom, details in faults]
    print("\n  ".join(lines), flush=True)
    return faults, counts


def _report_slow(seed, playback):
    print("\n  ".join([f"{seed} is still running after {SLOW_S} s", *playback.log]), flush=True)
    faulthandler.dump_traceback(sys.__stderr__)


def compare(seeds, *, parallel=PARALLEL, is_verbose=False, log=None, lock_wait_s=PATIENT_LOCK_WAIT_S, minutes=float("inf")):
    """Print the report, and return the faults."""
    errors, started_s = Counter(), time.monotonic()
    with running(set(map(database_of, seeds)), log) as services, ThreadPoolExecutor(parallel) as pool:

        def play_in_time(seed):
            if time.monotonic() - started_s > 60 * minutes:
                return None
            return play(services, seed, errors=errors, is_verbose=is_verbose, lock_wait_s=lock_wait_s)

        results = list(filter(None, pool.map(play_in_time, seeds)))
    faults = [fault for found, _ in results for fault in found]
    totals = sum((counts for _, counts in results), Counter(symptom for symptom, _ in faults))
    for (state, message), count in errors.most_common():
        print(f"{count} x {state}: {message}")
    print(", ".join(f"{name}: {count}" for name, count in sorted(totals.items())))
    print(f"{sum(not found for found, _ in results)} of {len(results)} histories have no fault, after {time.monotonic() - started_s:.0f} s")
    print(f"CPU time: {sum(os.times()[:2]):.0f} s here, and {sum(os.times()[2:4]):.0f} s in the servers")
    return faults


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--first", type=int, default=random.randrange(1 << 30), help="the first seed; default: a fresh one")
    parser.add_argument("--count", type=int, default=200)
    parser.add_argument("--seed", type=int, nargs="+", help="replay the statements of these seeds; the timing differs")
    parser.add_argument("--parallel", type=int, default=PARALLEL)
    parser.add_argument("--verbose", action="store_true", help="also print the statements of histories without a fault")
    parser.add_argument("--log", help="append the servers' output to this file")
    parser.add_argument("--lock-wait", type=int, default=LOCK_WAIT_S, help="the seconds that the application may wait for a lock")
    parser.add_argument("--minutes", type=float, default="inf", help="start no history after this time")
    options = parser.parse_args()
    seeds = options.seed or range(options.first, options.first + options.count)
    return bool(
        compare(
            seeds,
            parallel=options.parallel,
            is_verbose=options.verbose,
            log=options.log,
            lock_wait_s=options.lock_wait,
            minutes=options.minutes,
        )
    )


if __name__ == "__main__":
    sys.exit(main())
