"""`odradek connect restart`: restarts connectors and their tasks."""

from __future__ import annotations

import argparse

from odradek.cli.connect.client import ConnectClient, add_connectors_argument, add_worker_arguments
from odradek.cli.connect.each import each


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_connectors_argument(parser)
    parser.add_argument("--failed", action="store_true", help="only failed connectors and tasks")
    add_worker_arguments(parser)


def run(options: argparse.Namespace) -> int:
    def act(client: ConnectClient, name: str) -> str:
        query = f"includeTasks=true&onlyFailed={str(options.failed).lower()}"
        planned = client.ask("POST", "connectors", name, "restart", query=query)
        count = sum(one["state"] == "RESTARTING" for one in planned["tasks"])
        return f"{name} restarts {count} task{'' if count == 1 else 's'}"

    return each(options, act)
