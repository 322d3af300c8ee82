"""`odradek connect delete`: deletes connectors and keeps their offsets, and the replication slots that those refer to."""

from __future__ import annotations

import argparse
import sys

from odradek.cli.common.cluster_command import add_change_arguments
from odradek.cli.common.confirmation import confirm
from odradek.cli.connect.client import ConnectClient, add_connectors_argument, add_worker_arguments, source_details
from odradek.cli.connect.each import each
from odradek.health.sql_connectors import sql_deletion_warning
from odradek.web.clients.connect import kept_slot_warning


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_connectors_argument(parser)
    add_change_arguments(parser)
    add_worker_arguments(parser)


def run(options: argparse.Namespace) -> int:
    worker = ConnectClient(options)
    for name in options.connectors:
        if warning := sql_deletion_warning(name, source_details(worker, name, "config")):
            print(f"warning: {warning}", file=sys.stderr)
    if not options.dry_run:
        confirm(options, f"delete {', '.join(options.connectors)}?")

    notes: list[str] = []

    def act(client: ConnectClient, name: str) -> str:
        slot = source_details(client, name, "slot")
        client.ask("GET" if options.dry_run else "DELETE", "connectors", name)
        if warning := kept_slot_warning(name, slot):
            notes.append(f"warning: {warning}")
        return f"would delete {name}" if options.dry_run else f"deleted {name}"

    return each(options, act, notes, worker)
