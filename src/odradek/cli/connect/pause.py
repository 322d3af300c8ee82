"""`odradek connect pause`: pauses or stops connectors, keeping their offsets."""

from __future__ import annotations

import argparse

from odradek.cli.connect.client import ConnectClient, add_connectors_argument, add_worker_arguments
from odradek.cli.connect.each import each


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_connectors_argument(parser)
    parser.add_argument("--stop", action="store_true", help="also close connections; required before changing offsets")
    add_worker_arguments(parser)


def run(options: argparse.Namespace) -> int:
    def act(client: ConnectClient, name: str) -> str:
        client.ask("PUT", "connectors", name, "stop" if options.stop else "pause")
        return f"{name} {'stops' if options.stop else 'pauses'}"

    return each(options, act)
