"""Three nodes of Odradek beside three of Apache Kafka on this machine: the same load in turns, as ratios with their spread.

    python -m benchmarks.clusters [--rows NAME,NAME] [--runs 3] [--json FILE]

Both are started from the same `server.properties`. Topics have three replicas, `min.insync.replicas` is 2.
"""

from __future__ import annotations

import argparse
import os
import sys
from collections.abc import Sequence
from typing import Final

from benchmarks import command
from benchmarks.brokers.clusters import kafka_cluster, odradek_cluster
from benchmarks.command import Compared
from benchmarks.rows.cluster import ROWS
from benchmarks.rows.row import Row
from benchmarks.rows.table import chosen_rows

CLUSTERS: Final = Compared(odradek_cluster, kafka_cluster)


def main() -> int:
    return command.run_rows("benchmarks.clusters", __doc__, _add_arguments, _rows, CLUSTERS)


def _add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--rows", metavar="NAME,NAME", help=f"only these of {', '.join(row.name for row in ROWS)}")


def _rows(options: argparse.Namespace) -> Sequence[Row]:
    return chosen_rows(options.rows, ROWS)


if __name__ == "__main__":
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    sys.exit(main())
