"""Checks every part of a platform concurrently, and returns one verdict by a deadline, whichever part is down or frozen.

    verdict = await platform.check(locators)
    verdict.headline         # "The cluster is degraded: 1 problem"

The checks collect what the brokers and services report about themselves, with the permissions of `admin`'s user. A check that fails or
is cut off leaves its line unknown, never healthy. To add a line, write a check and add it to `CHECKS`: the command line, its JSON and the
console show whatever lines there are.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Final, final

from odradek.client import AclOperation, AdminClient, BrokerError, ClientError
from odradek.client.admin.admin_client import wall_clock_ms
from odradek.health.backup import check_backup
from odradek.health.connectors import check_connectors
from odradek.health.groups import check_groups
from odradek.health.history import History
from odradek.health.nodes import check_nodes
from odradek.health.queue_finder import QueueFinder
from odradek.health.queues import check_queues
from odradek.health.readings import Locator, Readings
from odradek.health.relations import check_sinks, check_sources, check_views
from odradek.health.sample import Sample
from odradek.health.servers import ServiceKind
from odradek.health.services import check_services
from odradek.health.standby import check_standby
from odradek.health.verdict import WAIT_LONGER, Level, Line, Problem, Verdict
from odradek.protocol.standby import StandbyStatus

Check = Callable[[Readings, Line], Awaitable[None]]

CHECKS: Final[Mapping[str, Check]] = {
    "nodes": check_nodes,
    "standby": check_standby,
    "backup": check_backup,
    "services": check_services,
    "connectors": check_connectors,
    "sources": check_sources,
    "views": check_views,
    "sinks": check_sinks,
    "groups": check_groups,
    "queues": check_queues,
}
# With the start of the interpreter, `odradek status` then answers within two seconds.
TIMEOUT_MS_DEFAULT: Final = 1_300


@final
class Platform:
    """Repeated checks of one instance also find the lags that grow. `history` is for a caller that takes its own samples.

    The search for dead letters outlasts a check, so call `close` at the end.
    """

    def __init__(self, admin: AdminClient, history: History | None = None) -> None:
        self._admin = admin
        self._history = history or History()
        self._reports_role = True
        self.queue_finder = QueueFinder()

    async def close(self) -> None:
        await self.queue_finder.close()

    async def check(
        self, locators: Sequence[tuple[ServiceKind, Locator]], timeout_ms: int = TIMEOUT_MS_DEFAULT, sample: Sample | None = None
    ) -> Verdict:
        timeout_s = timeout_ms / 1_000
        readings = Readings(
            self._admin, locators, self._role, self._history, self.queue_finder, sample, timeout_s=timeout_s, now_ms=wall_clock_ms()
        )
        lines = [Line(name) for name in CHECKS]
        try:
            async with asyncio.TaskGroup() as checks:
                for line in lines:
                    checks.create_task(_run(CHECKS[line.name], readings, line))
        finally:
            await readings.close()
        verdict = Verdict(lines)
        _explain_silence(verdict)
        return verdict

    async def _role(self) -> StandbyStatus | None:
        """A cluster without standbys gets no second query, because Apache Kafka logs an error for each."""
        if not self._reports_role:
            return None
        status = await self._admin.standby.status()
        self._reports_role = status is not None
        return status


async def _run(check: Check, readings: Readings, line: Line) -> None:
    unchecked = line.summary
    try:
        async with asyncio.timeout(readings.remaining_s):
            await check(readings, line)
        if line.summary == "none" and await readings.optional(readings.may(AclOperation.DESCRIBE)) is False:
            line.summary = "none that this user may see"
        return
    except TimeoutError:
        reason = "no answer in time"
    except ClientError as error:
        reason = "the request failed"
        if isinstance(error, BrokerError):
            level = Level.DENIED if error.name.endswith("AUTHORIZATION_FAILED") else Level.UNKNOWN
            line.problems.append(Problem(level, f"The brokers rejected the check of the {line.name}", str(error), ("doctor",)))
    except (LookupError, TypeError, ValueError, AttributeError) as error:
        reason = "unexpected response"
        detail = f"Check the addresses of the services. The response caused {error!r}."
        line.problems.append(Problem(Level.UNKNOWN, f"The {line.name} could not be read", detail, ("context", "list")))
    line.set(Level.UNKNOWN, reason if line.summary == unchecked else line.summary)


def _explain_silence(verdict: Verdict) -> None:
    """A part that is down usually explains why others did not answer. Otherwise each needs its own next step."""
    if verdict.level is Level.FAILING or any(problem.level is Level.UNKNOWN for problem in verdict.problems):
        return
    for line in verdict.lines:
        if line.level is Level.UNKNOWN:
            title = f"The check of the {line.name} did not finish"
            line.problems.append(Problem(Level.UNKNOWN, title, "The cluster may be busy.", WAIT_LONGER))
