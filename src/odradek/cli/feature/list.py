"""`odradek feature list`: shows each feature's finalized level and supported range (`kafka-features describe`)."""

from __future__ import annotations

import argparse
from typing import Final

from odradek.cli.common.cluster_command import Report, add_cluster_arguments, add_watch_argument, listing, look
from odradek.client.admin.admin_client import AdminClient

_COLUMNS: Final = ("feature", "level", "lowest", "highest")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_cluster_arguments(parser)
    add_watch_argument(parser)


def run(options: argparse.Namespace) -> int:
    async def report(admin: AdminClient) -> Report:
        features = (await admin.features.describe()).by_name
        rows = [
            {"feature": name, "level": one.level, "lowest": one.supported_min, "highest": one.supported_max}
            for name, one in features.items()
        ]
        return listing(options.output, _COLUMNS, rows, none="this cluster does not support feature levels")

    return look(options, report)
