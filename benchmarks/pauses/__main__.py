"""Prints the longest pause of a probe producer during each API's largest ordinary request, for Odradek and Apache Kafka.

The exit code is 1 if Odradek had an election, an ISR change or a failed request.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import re
import sys
import tempfile
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from benchmarks.brokers import clusters, odradek_install
from benchmarks.pauses.cluster import running
from benchmarks.pauses.measurement import CASES, measure, table
from odradek.storage.files.descriptors import raise_descriptor_limit


def _products(options: argparse.Namespace) -> Iterator[tuple[str, clusters.ClusterCandidate]]:
    if options.only != "kafka" and options.odradek:
        yield "odradek", replace(clusters.odradek_cluster(options.odradek.absolute(), None), environment=dict(os.environ))
    elif options.only != "kafka":
        yield "odradek", clusters.odradek_cluster(odradek_install.installed(allow_interpreted=False).command, None)
    if options.only != "odradek":
        yield "kafka", clusters.kafka_cluster(None)


def main() -> int:
    parser = argparse.ArgumentParser(prog="benchmarks.pauses", description=__doc__)
    parser.add_argument("--only", choices=("odradek", "kafka"), help="measure one product")
    parser.add_argument("--odradek", type=Path, metavar="COMMAND", help="an installed odradek, instead of installing this checkout")
    parser.add_argument("--cases", type=re.compile, default="", metavar="REGEX", help="run only the rows that match")
    parser.add_argument("--scale", type=float, default=1.0, help="multiply all sizes by this number, for a trial")
    parser.add_argument("--keep", type=Path, metavar="DIRECTORY", help="a new directory in which the data and the logs are kept")
    options = parser.parse_args()
    cases = [case for case in CASES if options.cases.search(case.title)]
    if not cases:
        parser.error("no row matches --cases")
    raise_descriptor_limit()
    results = {}
    try:
        with tempfile.TemporaryDirectory(prefix="odradek-benchmark-") as temporary:
            for folder, product in _products(options):
                directory = Path(options.keep or temporary).absolute() / folder
                with running(product, directory, {}) as ports:
                    results[product.name] = asyncio.run(measure(ports, directory, cases, options.scale))
    except odradek_install.NotMeasurable as reason:
        print(f"error: {reason}", file=sys.stderr)
        return 2
    finally:
        if results:
            print("\n".join(table(cases, results)))
    return int(any(result.faults for result in results.get("Odradek", {}).values()))


if __name__ == "__main__":
    sys.exit(main())
