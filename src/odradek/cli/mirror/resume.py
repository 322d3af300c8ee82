"""`odradek mirror resume`: lets a flow that has failed over copy again."""

from __future__ import annotations

import argparse
import asyncio
from typing import TYPE_CHECKING

from odradek.cli.common.cluster_command import add_change_arguments
from odradek.cli.common.confirmation import confirm
from odradek.cli.mirror.file import add_flow_arguments, chosen_flow
from odradek.cli.output.report import Report

if TYPE_CHECKING:
    from odradek.mirror.core.flow import Flow


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_flow_arguments(parser)
    add_change_arguments(parser)


def run(options: argparse.Namespace) -> int:
    return asyncio.run(_resume(chosen_flow(options), options)).show()


async def _resume(flow: Flow, options: argparse.Namespace) -> Report:
    from odradek.client.admin.admin import Admin
    from odradek.mirror.failover_log import FailoverLog

    async with Admin(settings=flow.target.admin()) as target:
        failovers = FailoverLog(flow, target)
        await failovers.read()
        if failovers.fenced_ms is None:
            return Report([f"the flow {flow} has not failed over"])
        effect = f"records of {flow.source.alias} that were never copied are appended after the newer ones in {flow.target.alias}"
        if options.dry_run:
            return Report([f"would resume the flow {flow}: {effect}"])
        confirm(options, f"Resume {flow}, so that {effect}?")
        await failovers.resume()
    return Report([f"resumed the flow {flow}"])
