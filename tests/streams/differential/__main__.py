"""Searches for differences from Kafka Streams: `python -m tests.streams.differential --seeds 0:1000`."""

import argparse
import logging
import sys

from tests.streams.differential.cases import generate
from tests.streams.differential.comparison import difference, report, shrink
from tests.streams.differential.java_driver import JavaDriver, missing_reason


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", default="0:500", help="one seed, or START:END")
    parser.add_argument("--focus", default="", help="run only the cases whose main operator contains this text")
    parser.add_argument("--shrink", type=int, default=1, help="how many differing cases to shrink and print")
    arguments = parser.parse_args()
    if reason := missing_reason():
        sys.exit(reason)
    logging.disable(logging.WARNING)
    start, _, end = arguments.seeds.partition(":")
    cases = (case for seed in range(int(start), int(end or int(start) + 1)) if arguments.focus in (case := generate(seed))["focus"])
    total = differing = rejected = 0
    with JavaDriver() as java:
        for case in cases:
            result = java.run(case)
            total, rejected = total + 1, rejected + ("error" in result)
            if found := difference(case, result):
                differing += 1
                summary = f"seed {case['seed']} ({case['focus']}): {found}"
                print(report(*shrink(case, java.run)) if differing <= arguments.shrink else summary, flush=True)
    print(f"{differing} of {total} cases differ; Java failed before the end of {rejected}")
    sys.exit(differing > 0)


main()
