"""Measures rows of docs/performance.md, and writes each to that page and the README's headlines as soon as it is complete.

    python -m benchmarks.publish [--rows NAME,NAME]

Each row gets new brokers and its own warm-up, so its result does not depend on the other rows. All rows take about an hour on two cores.
Run it on a quiet machine, in a compiled checkout without local changes.
"""

from __future__ import annotations

import argparse
import os
import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Final

from benchmarks import clients, command, encrypted
from benchmarks.brokers.odradek_install import CHECKOUT, NotMeasurable
from benchmarks.brokers.session import Effort
from benchmarks.clusters import CLUSTERS
from benchmarks.report import machine
from benchmarks.report.headlines import with_headlines
from benchmarks.report.page import with_result, with_sections
from benchmarks.rows import application, cluster
from benchmarks.rows.table import chosen_rows

# The section of the page, the brokers, and the rows.
TABLES: Final = (
    ("application", encrypted.COMPARED, application.ROWS),
    ("node", command.NODES, chosen_rows("killed-partitions-10000,start,idle,produce-16k,produce-single,interpreted,fetch-1m")),
    ("tools", command.NODES, chosen_rows("kafka-producer-perf,kafka-consumer-perf")),
    ("cluster", CLUSTERS, chosen_rows("cluster-produce-16k,cluster-failover", cluster.ROWS)),
)
ROWS: Final = {row.name: (section, compared, row) for section, compared, rows in TABLES for row in rows}
CLIENTS: Final = "clients"
CLIENT_VALUE_BYTES: Final = 100
PAGE: Final = CHECKOUT / "docs" / "performance.md"
README: Final = CHECKOUT / "README.md"


def main() -> int:
    names = [*ROWS, CLIENTS]
    parser = argparse.ArgumentParser(prog="benchmarks.publish", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    command.add_common_arguments(parser)
    parser.add_argument("--rows", default=",".join(names), metavar="NAME,NAME", help=f"only these of {', '.join(names)}")
    parser.add_argument("--headlines", action="store_true", help="measure nothing, and copy the page's figures to the README")
    options = parser.parse_args()
    if options.headlines:
        return _publish_headlines(options)
    if options.against != "kafka" or options.json is not None:
        parser.error("the page compares with Apache Kafka and is the only output; use benchmarks.compare for --against and --json")
    if unknown := set(options.rows.split(",")) - set(names):
        parser.error(f"the page has no row {', '.join(sorted(unknown))}; its rows are {', '.join(names)}")
    commit = machine.commit(CHECKOUT)
    try:
        return max(_publish(name, commit, options) for name in options.rows.split(","))
    except NotMeasurable as reason:
        print(f"error: {reason}", file=sys.stderr)
        return 2


def _publish(name: str, commit: str, options: argparse.Namespace) -> int:
    """Returns 1, and publishes nothing, if a run of the row has failed."""
    if name == CLIENTS:
        works = [work for work in clients.WORKS if work.value_bytes == CLIENT_VALUE_BYTES]
        table = clients.table(clients.measure_all(works, Effort(is_quick=options.quick), options.runs))
        print(table)
        _rewrite(PAGE, partial(with_sections, sections={CLIENTS: f"{machine.today()}, {machine.description()}.\n\n{table}"}), options)
        return 0
    section, compared, row = ROWS[name]
    report = command.report_of([row], options, compared, must_finish=True)
    if command.print_report(report):
        return 1
    _rewrite(PAGE, partial(with_result, section=section, report=report, commit=commit), options)
    return _publish_headlines(options)


def _publish_headlines(options: argparse.Namespace) -> int:
    _rewrite(README, partial(with_headlines, page=PAGE.read_text(encoding="utf-8")), options)
    return 0


def _rewrite(path: Path, change: Callable[[str], str], options: argparse.Namespace) -> None:
    text = change(path.read_text(encoding="utf-8"))
    if options.quick or options.interpreted:
        print(f"{path.name} was not changed, because --quick and --interpreted are for trial runs.", file=sys.stderr)
    else:
        path.write_text(text, encoding="utf-8")


if __name__ == "__main__":
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    sys.exit(main())
