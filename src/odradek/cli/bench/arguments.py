"""Options shared by the `odradek bench` commands."""

from __future__ import annotations

import argparse
from collections.abc import Collection
from typing import Final

from odradek.cli.common.assignments import parse_assignments
from odradek.cli.common.chosen_cluster import add_bootstrap_arguments, settings_for
from odradek.cli.output.report import add_output_argument
from odradek.cli.topic.create import count

CODECS: Final = ("none", "gzip", "snappy", "lz4", "zstd")


def add_bench_arguments(parser: argparse.ArgumentParser, *, count_default: int | None, counted: str) -> None:
    """Add the topic, record count and cluster options."""
    parser.add_argument("topic", metavar="TOPIC")
    parser.add_argument("-n", "--count", type=count, default=count_default, metavar="N", help=counted)
    parser.add_argument("--set", action="append", default=[], metavar="NAME=VALUE", help="a Kafka client setting; can be repeated")
    add_output_argument(parser)
    add_bootstrap_arguments(parser)


def add_writing_arguments(parser: argparse.ArgumentParser, *, size_default: int) -> None:
    """Add the producer options."""
    parser.add_argument("--size", type=count, default=size_default, metavar="N", help=f"record size in bytes; default: {size_default}")
    parser.add_argument("--rate", type=count, metavar="N", help="maximum records per second; default: no limit")
    parser.add_argument("--acks", choices=("all", "1", "0"), default="all", help="required acknowledgements; default: all")
    parser.add_argument("-z", "--compression", choices=CODECS, default="none")


def add_clients_argument(parser: argparse.ArgumentParser) -> None:
    """Add `--clients`. Each client is a process, because a Python process uses one core."""
    parser.add_argument("--clients", type=_clients, default=1, metavar="N", help="number of client processes; default: 1")


def _clients(text: str) -> int:
    from odradek.cli.bench.run import CLIENTS_MAX

    number = count(text)
    if number > CLIENTS_MAX:
        raise argparse.ArgumentTypeError(f"{number} clients exceed the limit of {CLIENTS_MAX}")
    return number


def client_settings(options: argparse.Namespace, table: Collection[str]) -> dict[str, str]:
    """Return the context's client settings, overridden by the command-line options."""
    written = {"acks": options.acks, "compression.type": options.compression} if hasattr(options, "acks") else {}
    # Idempotence requires acks=all.
    written |= {"enable.idempotence": "false"} if written and options.acks != "all" else {}
    return {**settings_for(table, options), **written, **parse_assignments(options.set, option="--set")}
