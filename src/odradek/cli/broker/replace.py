"""`odradek broker replace`: moves the replicas and preferred leaderships of a retired or lost broker to another one."""

from __future__ import annotations

import argparse

from odradek.cli.broker.drain import add_drain_arguments, drain
from odradek.cli.broker.selection import broker_or_machine


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("old", metavar="OLD", type=broker_or_machine, help="the broker or machine to empty; it may be down")
    parser.add_argument("new", metavar="NEW", type=broker_or_machine, help="the running broker or machine that takes over its replicas")
    add_drain_arguments(parser)


def run(options: argparse.Namespace) -> int:
    return drain(options, [options.old], [options.new])
