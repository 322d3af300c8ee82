"""`odradek mirror status`: shows replication lag in records and seconds. The mirror does not have to be running."""

from __future__ import annotations

import argparse
import asyncio
from collections.abc import Sequence
from typing import TYPE_CHECKING

from odradek.cli.mirror.file import add_flow_arguments, chosen_plan
from odradek.cli.output.report import add_output_argument, listing

if TYPE_CHECKING:
    from odradek.mirror.core.flow import Flow

COLUMNS = ("flow", "topic", "copy", "partitions", "lag", "lag_s")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_flow_arguments(parser)
    add_output_argument(parser)


def run(options: argparse.Namespace) -> int:
    rows = asyncio.run(_rows(chosen_plan(options).flows))
    return listing(options.output, COLUMNS, rows, none="no topic is mirrored", dispensable=("partitions",)).show()


async def _rows(flows: Sequence[Flow]) -> list[dict[str, object]]:
    from odradek.client.admin.admin_client import wall_clock_ms
    from odradek.mirror.lag import topic_lags

    return [
        {
            "flow": str(flow),
            "topic": one.topic,
            "copy": one.copy,
            "partitions": one.partition_count,
            "lag": one.lag,
            "lag_s": None if one.lag_ms is None else round(one.lag_ms / 1_000, 1),
        }
        for flow in flows
        for one in await topic_lags(flow, wall_clock_ms())
    ]
