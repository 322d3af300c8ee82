"""`odradek quota list`: lists quotas as plain sentences (`kafka-configs --describe`)."""

from __future__ import annotations

import argparse

from odradek.cli.common.cluster_command import Report, add_cluster_arguments, add_watch_argument, look
from odradek.cli.quota.arguments import add_whom_arguments, quotas_report, whom
from odradek.client.admin.admin_client import AdminClient


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_whom_arguments(parser)
    add_cluster_arguments(parser)
    add_watch_argument(parser)


def run(options: argparse.Namespace) -> int:
    entity = whom(options)

    async def report(admin: AdminClient) -> Report:
        return quotas_report(options.output, await admin.quotas.list(entity), none="no quota matches")

    return look(options, report)
