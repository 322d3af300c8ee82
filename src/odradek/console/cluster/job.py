"""Runs a drain or a rebalance in the background, so that it continues after the tab is closed."""

from __future__ import annotations

import asyncio
import logging
from typing import Final, final

from odradek.balancer.plan import Plan
from odradek.client import AdminClient, ClientError
from odradek.client.admin.core.move_progress import MoveProgress
from odradek.console.view.formats import counted
from odradek.reassignment.execution import Limits, execute
from odradek.reassignment.operations import Drain, Operation
from odradek.reassignment.votes import hand_over_votes

log = logging.getLogger("odradek.console")

ERRORS_SHOWN_MAX: Final = 10


@final
class Job:
    """`result` is set when the job has ended. `command` continues it from the command line."""

    def __init__(self, title: str, command: str, admin: AdminClient, operation: Operation, plan: Plan, limits: Limits) -> None:
        self.title = title
        self.command = command
        self.progress: MoveProgress | None = None
        self.result: str | None = None
        self.is_complete = False
        self._task = asyncio.create_task(self._run(admin, operation, plan, limits), name=title)

    async def stop(self) -> None:
        """Start no more moves. The controller finishes those in progress."""
        self._task.cancel()
        await asyncio.wait([self._task])
        self.result = self.result or "Stopped. Moves in progress continue. Run it again to move the rest and to remove the throttle."

    async def _run(self, admin: AdminClient, operation: Operation, plan: Plan, limits: Limits) -> None:
        try:
            outcome = await execute(admin, operation, plan, limits, lambda progress: setattr(self, "progress", progress))
            if isinstance(operation, Drain) and not outcome.failed and outcome.error is None:
                handover = await hand_over_votes(admin, operation.leaving)
                outcome.notes += handover.notes(is_done=True)
        except ClientError as error:
            self.result = str(error)
        except Exception:
            log.exception("a replica move started from the console failed")
            self.result = "The console failed. Its log has the details."
        else:
            errors = [f"{partition}: {error}" for partition, error in outcome.failed.items()][:ERRORS_SHOWN_MAX]
            errors += [] if outcome.error is None else [str(outcome.error)]
            self.is_complete = not errors
            self.result = "\n".join(
                [f"Completed {counted(len(outcome.moves) + len(outcome.disk_moves), 'move')}.", *errors, *outcome.notes]
            )
