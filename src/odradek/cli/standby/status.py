"""`odradek standby status`: shows a cluster's role, and the age of a standby's consistent point."""

from __future__ import annotations

import argparse
import json
from typing import Final

from odradek.cli.common.cluster_command import Report, add_cluster_arguments, add_watch_argument, look
from odradek.cli.output.table import JSON
from odradek.cli.problems import CommandFailed
from odradek.cli.standby.role import required_status, wait_for
from odradek.cli.standby.status_text import role_lines
from odradek.client.admin.admin_client import AdminClient, wall_clock_ms
from odradek.protocol.standby import StandbyStatus

_HALTED: Final = "this standby has stopped following its primary"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--wait", action="store_true", help="first wait until the standby has everything that was written before now")
    add_cluster_arguments(parser)
    add_watch_argument(parser)


def run(options: argparse.Namespace) -> int:
    async def report(admin: AdminClient) -> Report:
        status = await required_status(admin)
        if options.wait:
            status = await _newer_point(admin, status, options.timeout)
        lines = [json.dumps(status.to_json(), ensure_ascii=False)] if options.output == JSON else role_lines(status, wall_clock_ms())
        return Report(lines, [CommandFailed(_HALTED)] if status.is_halted else [])

    return look(options, report)


async def _newer_point(admin: AdminClient, before: StandbyStatus, stall_ms: int) -> StandbyStatus:
    # The standby's own clock dates its points.
    has_point = before.point_ms is not None and before.point_age_ms is not None
    now_ms = (before.point_ms or 0) + (before.point_age_ms or 0) if has_point else wall_clock_ms()

    def is_done(status: StandbyStatus) -> bool:
        if status.role != "standby":
            raise CommandFailed(f"--wait needs a standby, but this cluster's role is {status.role}")
        return status.is_halted or (status.point_ms or 0) > now_ms

    help_line = "check that the standby can reach its primary"
    return await wait_for(admin, is_done, copying_step, stall_ms=stall_ms, unfinished_help=help_line)


def copying_step(status: StandbyStatus) -> str:
    return f"copying {status.lag_records:,} records" if status.lag_records else "waiting for a consistent point"


def halted(status: StandbyStatus) -> CommandFailed:
    return CommandFailed(_HALTED, why=status.problem)
