"""`odradek user list`: lists SCRAM users and their mechanisms (`kafka-configs --describe --entity-type users`)."""

from __future__ import annotations

import argparse

from odradek.cli.common.cluster_command import Report, add_cluster_arguments, add_watch_argument, listing, look
from odradek.cli.user.arguments import COLUMNS, credential_rows, user_name
from odradek.client.admin.admin_client import AdminClient


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("users", nargs="*", type=user_name, metavar="USER", help="only these users")
    add_cluster_arguments(parser)
    add_watch_argument(parser)


def run(options: argparse.Namespace) -> int:
    async def report(admin: AdminClient) -> Report:
        found = await admin.users.list(options.users or None)
        rows = [row for name in sorted(found) for row in credential_rows(name, found[name])]
        return listing(options.output, COLUMNS, rows, none="the cluster has no SCRAM users")

    return look(options, report)
