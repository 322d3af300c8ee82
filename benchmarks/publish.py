"""Measures the broker and client tables of docs/performance.md in one run, and writes the page and the README's headlines.

    make benchmark

This takes about half an hour on two cores. No measurement is repeated or discarded. Run it in a compiled checkout without local changes.
"""

from __future__ import annotations

import argparse
import os
import sys
import time
from typing import Final

from benchmarks import clients, command, large_transfers
from benchmarks.brokers.odradek_install import CHECKOUT, NotMeasurable
from benchmarks.brokers.session import Effort
from benchmarks.clusters import CLUSTERS
from benchmarks.report import machine
from benchmarks.report.page import headlines, with_sections
from benchmarks.report.table import markdown_table
from benchmarks.rows import cluster
from benchmarks.rows.table import chosen_rows

NODE_ROWS: Final = "killed-partitions-10000,start,idle,produce-16k,produce-single,interpreted,librdkafka-transactions,librdkafka-produce"
CLUSTER_ROWS: Final = "cluster-produce-16k,cluster-failover"
CLIENT_VALUE_BYTES: Final = 100


def main() -> int:
    parser = argparse.ArgumentParser(prog="benchmarks.publish", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    command.add_common_arguments(parser)
    options = parser.parse_args()
    if options.against != "kafka" or options.json is not None:
        parser.error("the page compares with Apache Kafka and is the only output; use benchmarks.compare for --against and --json")
    commit, began_s = machine.commit(CHECKOUT), time.monotonic()
    works = [work for work in clients.WORKS if work.value_bytes == CLIENT_VALUE_BYTES]
    try:
        node = command.report_of(chosen_rows(NODE_ROWS), options, must_finish=True)
        transfers = command.report_of(large_transfers.ROWS, options, must_finish=True)
        three = command.report_of(chosen_rows(CLUSTER_ROWS, cluster.ROWS), options, CLUSTERS, must_finish=True)
        client_table = clients.table(clients.measure_all(works, Effort(is_quick=options.quick), options.runs))
    except NotMeasurable as reason:
        print(f"error: {reason}", file=sys.stderr)
        return 2
    versions = ", ".join(f"{name} {version}" for name, version in node.versions.items())
    minutes = (time.monotonic() - began_s) / 60
    sections = {
        "run": f"Commit {commit}, {node.date}, {node.runs} runs per row, {minutes:.0f} minutes in all.\n{node.machine}; {versions}.",
        "node": markdown_table(node, node.against[0]),
        "transfers": f"{transfers.date}, {transfers.runs} runs per row.\n\n{markdown_table(transfers, transfers.against[0])}",
        "cluster": markdown_table(three, three.against[0]),
        "clients": client_table,
    }
    print("\n\n".join(sections.values()))
    if options.quick or options.interpreted:
        print("The docs were not changed, because --quick and --interpreted are for trial runs.", file=sys.stderr)
        return 0
    for path, replaced in (
        (CHECKOUT / "docs" / "performance.md", sections),
        (CHECKOUT / "README.md", {"headlines": headlines([node, transfers, three])}),
    ):
        path.write_text(with_sections(path.read_text(encoding="utf-8"), replaced), encoding="utf-8")
    return 0


if __name__ == "__main__":
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    sys.exit(main())
