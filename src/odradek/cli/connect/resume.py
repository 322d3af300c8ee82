"""`odradek connect resume`: resumes paused or stopped connectors."""

from __future__ import annotations

import argparse

from odradek.cli.connect.client import ConnectClient, add_connectors_argument, add_worker_arguments
from odradek.cli.connect.each import each


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_connectors_argument(parser)
    add_worker_arguments(parser)


def run(options: argparse.Namespace) -> int:
    def act(client: ConnectClient, name: str) -> str:
        client.ask("PUT", "connectors", name, "resume")
        return f"{name} is resumed"

    return each(options, act)
