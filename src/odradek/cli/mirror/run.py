"""`odradek mirror run`: copies topics from one cluster to another until it is stopped."""

from __future__ import annotations

import argparse
import asyncio
import signal
from collections.abc import Callable
from typing import TYPE_CHECKING

from odradek.cli.mirror.file import add_flow_arguments, chosen_plan
from odradek.cli.node.run import add_log_arguments, print_line, start_logging
from odradek.cli.problems import ExitCode

if TYPE_CHECKING:
    from odradek.mirror.core.properties import MirrorPlan


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_flow_arguments(parser)
    add_log_arguments(parser, level_default="WARN")


def run(options: argparse.Namespace) -> int:
    plan = chosen_plan(options)
    start_logging(options)
    asyncio.run(_mirror(plan))
    return ExitCode.DONE


async def _mirror(plan: MirrorPlan) -> None:
    """Raises Fenced when another mirror has taken a flow over."""
    from odradek.mirror.running import run_plan

    mirroring = asyncio.create_task(run_plan(plan))
    is_stopped = _stopped_by_signal(mirroring.cancel)
    print_line(f"Odradek mirrors {', '.join(map(str, plan.flows))}   stop: Ctrl-C")
    try:
        await mirroring
    except asyncio.CancelledError:
        if not is_stopped():
            raise


def _stopped_by_signal(stop: Callable[[], object]) -> Callable[[], bool]:
    """Have SIGINT and SIGTERM call `stop`; what is returned says whether one came."""
    came: list[int] = []

    def on_signal(number: int) -> None:
        came.append(number)
        stop()

    for number in (signal.SIGINT, signal.SIGTERM):
        asyncio.get_running_loop().add_signal_handler(number, on_signal, number)
    return lambda: bool(came)
