"""Compare Odradek with Apache Kafka on generated requests. The exit code is 1 if a difference is not listed.

A sequence named s7x12 is repeated with `--seeds 7:8 --sequences 12:13`, and the same `--brokers` and `--no-authorizer`.
"""

import argparse
import asyncio
import shutil
import sys
import tempfile
from pathlib import Path

from tests.system.generated_requests.comparison import Comparison
from tests.system.generated_requests.report import Report


def number_range(text):
    return range(*map(int, text.split(":")))


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.system.generated_requests", description=__doc__)
    parser.add_argument("--seeds", type=number_range, default="0:4", metavar="FIRST:END", help="four seeds cover all cluster events")
    parser.add_argument("--sequences", type=number_range, default="0:96", metavar="FIRST:END", help="the sequences of each seed")
    parser.add_argument("--brokers", type=int, choices=(1, 3), default=1)
    parser.add_argument("--no-authorizer", action="store_true", help="run the brokers without an authorizer")
    parser.add_argument("--odradek", default=Path(sys.executable).with_name("odradek"), metavar="PROGRAM", help="the program to compare")
    parser.add_argument("--shrink", action="store_true", help="shorten the example of each difference")
    options = parser.parse_args()
    directory, report = Path(tempfile.mkdtemp(prefix="generated-requests-")), Report()
    comparison = Comparison(directory, options.odradek, options.brokers, report, has_authorizer=not options.no_authorizer)
    try:
        asyncio.run(comparison.run(options.seeds, options.sequences, shrinks=options.shrink))
    finally:
        print(report.coverage(), report.findings(), report.summary(), sep="\n\n")
        report.write_examples(directory)
    if report.unlisted:
        sys.exit(f"The examples and the brokers' logs are in {directory}")
    shutil.rmtree(directory)


if __name__ == "__main__":
    main()
