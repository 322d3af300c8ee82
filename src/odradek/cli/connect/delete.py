"""`odradek connect delete`: deletes connectors and keeps their offsets."""

from __future__ import annotations

import argparse

from odradek.cli.common.cluster_command import add_change_arguments
from odradek.cli.common.confirmation import confirm
from odradek.cli.connect.client import ConnectClient, add_connectors_argument, add_worker_arguments
from odradek.cli.connect.each import each


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_connectors_argument(parser)
    add_change_arguments(parser)
    add_worker_arguments(parser)


def run(options: argparse.Namespace) -> int:
    if not options.dry_run:
        confirm(options, f"delete {', '.join(options.connectors)}?")

    def act(client: ConnectClient, name: str) -> str:
        if options.dry_run:
            client.ask("GET", "connectors", name)
            return f"would delete {name}"
        client.ask("DELETE", "connectors", name)
        return f"deleted {name}"

    return each(options, act)
