"""`odradek cluster balance`: spreads data, traffic, replicas and leaders evenly over the brokers, for example after adding one."""

from __future__ import annotations

import argparse
from typing import Final

from odradek.balancer.placement import TOLERANCE_DEFAULT, Tolerance
from odradek.cli.cluster.replica_moves import add_move_arguments, run_operation
from odradek.cli.common.cluster_command import change
from odradek.cli.common.durations import duration_ms
from odradek.reassignment.operations import SAMPLE_MS_DEFAULT, Balance

PERCENT: Final = 100


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--tolerance",
        type=_ratio,
        default=TOLERANCE_DEFAULT.ratio,
        metavar="PERCENT",
        help=f"how far a broker's bytes and traffic may be from the average; default: {TOLERANCE_DEFAULT.ratio * PERCENT:.0f}",
    )
    parser.add_argument(
        "--sample",
        type=duration_ms,
        default=SAMPLE_MS_DEFAULT,
        metavar="TIME",
        help=f"how long to measure traffic; 0 ignores it; default: {SAMPLE_MS_DEFAULT // 1_000}s",
    )
    parser.add_argument(
        "--exclude", action="append", default=[], metavar="TOPIC", help="do not move it; `*` is a wildcard; can be repeated"
    )
    add_move_arguments(parser)


def run(options: argparse.Namespace) -> int:
    operation = Balance(options.sample, Tolerance(options.tolerance), options.exclude)
    nothing = "replicas and leaders are already balanced, as far as racks allow"
    return change(options, lambda admin: run_operation(admin, options, operation, nothing=nothing))


def _ratio(text: str) -> float:
    digits = text.removesuffix("%")
    if not (digits.isascii() and digits.isdigit()) or not 1 <= int(digits) <= PERCENT:
        raise argparse.ArgumentTypeError(f"{text!r} is not a percentage from 1 to {PERCENT}")
    return int(digits) / PERCENT
