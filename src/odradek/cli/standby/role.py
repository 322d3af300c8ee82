"""Reads a cluster's role for the `standby` commands, and waits for it to change."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from typing import Final

from odradek.base.units import duration_text
from odradek.cli.output.status_line import status_line
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.client.admin.admin_client import AdminClient
from odradek.client.errors import ClientError
from odradek.protocol.standby import StandbyStatus

POLL_S: Final = 0.1


async def required_status(admin: AdminClient, name: str = "this cluster") -> StandbyStatus:
    status = await admin.standby.status()
    if status is None:
        raise CommandFailed(
            f"{name} does not support standby clusters",
            why="it runs Apache Kafka, or an earlier release of Odradek",
            help_line="upgrade it, or copy its topics with `odradek mirror`",
        )
    return status


async def wait_for(
    admin: AdminClient,
    is_done: Callable[[StandbyStatus], bool],
    step_of: Callable[[StandbyStatus], str],
    *,
    stall_ms: int,
    unfinished_help: str,
) -> StandbyStatus:
    """Show the progress until `is_done`, which may raise CommandFailed.

    Raises:
        CommandFailed: the step that `step_of` describes has not changed for `stall_ms`.
    """
    line, step = status_line(), "waiting for the cluster"
    started_s = changed_s = time.monotonic()
    try:
        while True:
            try:
                status = await required_status(admin)
            except ClientError as error:
                if not error.retriable:
                    raise
                problem = str(error)
            else:
                if is_done(status):
                    return status
                problem = status.problem
                if step_of(status) != step:
                    step, changed_s = step_of(status), time.monotonic()
            if (time.monotonic() - changed_s) * 1_000 > stall_ms:
                what = f"no progress for {duration_text(stall_ms)} while {step}"
                raise CommandFailed(what, why=problem or None, help_line=unfinished_help, code=ExitCode.TIMED_OUT)
            elapsed = duration_text(int((time.monotonic() - started_s) * 1_000))
            line.show(f"{step}, {elapsed}" + (f": {problem}" if problem else ""))
            await asyncio.sleep(POLL_S)
    finally:
        line.clear()
