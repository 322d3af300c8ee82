"""`odradek mirror run`: replicates topics between clusters until it is stopped."""

from __future__ import annotations

import argparse
import asyncio
import gc
import signal
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from odradek.cli.mirror.file import add_flow_arguments, chosen_plan
from odradek.cli.node.run import METRICS_HOST_DEFAULT, add_log_arguments, metrics_address, start_logging
from odradek.cli.problems import ExitCode
from odradek.supervisor.ready_output import print_line

if TYPE_CHECKING:
    from odradek.broker.metrics.address import MetricsAddress
    from odradek.mirror.core.properties import MirrorPlan
    from odradek.mirror.metrics import FlowMetrics

# The GC threshold for generation 0. A large transaction holds this many objects, which Python's default of 700 would scan several times.
YOUNG_OBJECTS: Final = 500_000


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_flow_arguments(parser)
    parser.add_argument(
        "--metrics-port",
        type=metrics_address,
        metavar="[HOST:]PORT",
        help=f"serve /metrics, /livez and /readyz; default: off; default host: {METRICS_HOST_DEFAULT}",
    )
    add_log_arguments(parser, level_default="WARN")


def run(options: argparse.Namespace) -> int:
    plan = chosen_plan(options)
    start_logging(options)
    thresholds = gc.get_threshold()
    gc.set_threshold(YOUNG_OBJECTS, *thresholds[1:])
    try:
        asyncio.run(_mirror(plan, options.metrics_port))
    finally:
        gc.set_threshold(*thresholds)
    return ExitCode.DONE


async def _mirror(plan: MirrorPlan, address: MetricsAddress | None) -> None:
    """Raises Fenced if another mirror process takes over a flow."""
    from odradek.base.process.periodic_collection import periodic_collection
    from odradek.base.prometheus import at_hand
    from odradek.broker.metrics.endpoint import MetricsEndpoint
    from odradek.mirror.metrics import families, problems
    from odradek.mirror.running import run_plan

    metrics: dict[str, FlowMetrics] = {}
    endpoint = None if address is None else MetricsEndpoint(address)
    if endpoint is not None:
        probes = {"/livez": lambda: None, "/readyz": lambda: "\n".join(problems(metrics)) or None}
        await endpoint.open(asyncio.get_running_loop(), [at_hand(lambda: families(metrics))], probes)
    mirroring = asyncio.create_task(run_plan(plan, metrics))
    is_stopped = _stopped_by_signal(mirroring.cancel)
    served = "" if endpoint is None else f"   metrics: {endpoint.url}"
    print_line(f"Odradek mirrors {', '.join(map(str, plan.flows))}{served}   stop: Ctrl-C")
    try:
        with periodic_collection():
            await mirroring
    except asyncio.CancelledError:
        if not is_stopped():
            raise
    finally:
        if endpoint is not None:
            endpoint.close()


def _stopped_by_signal(stop: Callable[[], object]) -> Callable[[], bool]:
    """Call `stop` on SIGINT or SIGTERM. The returned function reports whether a signal has arrived."""
    came: list[int] = []

    def on_signal(number: int) -> None:
        came.append(number)
        stop()

    for number in (signal.SIGINT, signal.SIGTERM):
        asyncio.get_running_loop().add_signal_handler(number, on_signal, number)
    return lambda: bool(came)
