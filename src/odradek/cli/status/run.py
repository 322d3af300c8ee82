"""`odradek status`: shows the verdict of `odradek.health` on one screen, or as JSON."""

from __future__ import annotations

import argparse
import asyncio
import json
import shutil
import sys
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from typing import Final

from odradek.cli.common.chosen_cluster import BOOTSTRAP_SERVERS, add_bootstrap_arguments
from odradek.cli.common.cluster_command import CLEAR_SCREEN, Report, add_watch_argument, on_cluster, sleep
from odradek.cli.common.durations import duration_ms
from odradek.cli.output.colours import AUTO, is_coloured
from odradek.cli.output.report import add_output_argument
from odradek.cli.output.table import JSON
from odradek.cli.problems import ExitCode
from odradek.cli.status.addresses import service_locators
from odradek.cli.status.local_disks import stalled_disks
from odradek.cli.status.screen import Selection, screen_lines, verdict_data
from odradek.client.admin.admin_client import AdminClient
from odradek.health.platform import TIMEOUT_MS_DEFAULT, Platform
from odradek.health.servers import in_daemon_thread
from odradek.health.verdict import Level, Verdict

DISK_SEARCH_S_MAX: Final = 2.0
_EXIT_CODES: Final = {Level.FAILING: ExitCode.REFUSED, Level.UNKNOWN: ExitCode.PARTLY_DONE, Level.DENIED: ExitCode.PARTLY_DONE}


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.description = (
        "Show whether the cluster, its services and its pipelines are well. Exits with 0 if they are, also with warnings, "
        "with 1 if a part is failing, and with 3 if a part could not be checked."
    )
    add_bootstrap_arguments(parser)
    add_output_argument(parser)
    parser.add_argument(
        "--timeout",
        type=duration_ms,
        default=TIMEOUT_MS_DEFAULT,
        metavar="TIME",
        help=f"for all checks together; default: {TIMEOUT_MS_DEFAULT}ms",
    )
    add_watch_argument(parser)


def run(options: argparse.Namespace) -> int:
    async def check(admin: AdminClient) -> int:
        platform = Platform(admin)
        try:
            return await show(admin, platform)
        finally:
            await platform.close()

    async def show(admin: AdminClient, platform: Platform) -> int:
        while True:
            verdict = await platform.check(service_locators(options.bootstrap, options.context_settings), options.timeout)
            await _add_stalled_disks(verdict, admin)
            if options.watch is not None and options.output != JSON:
                sys.stdout.write(CLEAR_SCREEN if sys.stdout.isatty() else "\n")
            Report(list(_lines(verdict, options))).show()
            if options.watch is None:
                return _EXIT_CODES.get(verdict.level, ExitCode.DONE)
            await sleep(options.watch / 1_000)

    return on_cluster(options, check)


async def _add_stalled_disks(verdict: Verdict, admin: AdminClient) -> None:
    (nodes,) = [line for line in verdict.lines if line.name == "nodes"]
    if nodes.level is Level.FAILING:
        # The search reads the log directory, which the stalled disk can block too.
        with suppress(TimeoutError):
            async with asyncio.timeout(DISK_SEARCH_S_MAX):
                nodes.problems[:0] = await in_daemon_thread(partial(stalled_disks, admin.requester.pool.bootstrap))


def _lines(verdict: Verdict, options: argparse.Namespace) -> Sequence[str]:
    is_address_given = options.is_cluster_given and options.bootstrap != options.context_settings.get(BOOTSTRAP_SERVERS)
    selection = Selection(options.context, options.bootstrap if is_address_given else None)
    if options.output == JSON:
        return [json.dumps(verdict_data(verdict, selection), ensure_ascii=False)]
    width, height = shutil.get_terminal_size()
    return screen_lines(verdict, selection, width=width, height=height, is_coloured=is_coloured(AUTO, sys.stdout))
