"""Warns the copies of a table while its repair is blocked or takes long, and after a failure, a DROP or a change without events."""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Final, final

from odradek.changes.readability import Condition
from odradek.client.admin.admin import Admin
from odradek.client.errors import ClientError
from odradek.client.history.source_groups.status import (
    failure_reason,
    migration_reason,
    missing_table_reason,
    read_reasons,
    truncation_reason,
    write_reason,
)
from odradek.connect.core.source_offsets import Fields
from odradek.connect.error_redaction import error_redactor
from odradek.connect.repair.state import CHANGED, MISSING, TABLE, Phase, TableState, entries
from odradek.connect.store.errors import StoreFailed
from odradek.connect.tasks.host import Host, TaskPlan
from odradek.security.acl import AclOperation

if TYPE_CHECKING:
    from odradek.connect.repair.drift import Drift

log = logging.getLogger("odradek.connect")

REFRESH_S: Final = 3_600.0
# Readers look for warnings twice a minute, so that of a shorter repair would mostly be shown after it.
LONG_REPAIR_S: Final = 10.0
RETRY_S: Final = 30.0
TIMEOUT_S: Final = 15.0


@final
class ReaderWarnings:
    """`problem` is why readers cannot be warned, for the task's status."""

    def __init__(self, plan: TaskPlan, host: Host, *, reports_missing: bool = False) -> None:
        self._reports_missing = reports_missing
        self._plan, self._host = plan, host
        self._redacted = error_redactor(plan.connector, plan.config, plan.providers)
        self.problem = ""
        # The reasons of the last attempt, by topic. An empty one keeps an earlier warning.
        self._attempted: dict[str, str] = {}
        self._warned: set[str] = set()
        self._due_s = 0.0
        self._pending_since_s: dict[str, float] = {}

    async def update(self, states: Mapping[str, TableState]) -> None:
        """A warning lasts until its repair is complete. During a fill, a copy finds out from the schemas which columns differ."""
        now_s, problems = time.monotonic(), {one.topic: one.problem for one in states.values() if one.is_pending and not one.filling}
        self._pending_since_s = {topic: self._pending_since_s.get(topic, now_s) for topic in problems}
        reasons = {topic: self._reason(problem, now_s - self._pending_since_s[topic]) for topic, problem in problems.items()}
        missing: set[str] = set()
        if self._reports_missing:
            captured = {state.topic for state in states.values() if state.phase != Phase.MISSING}
            missing = {state.topic for state in states.values() if state.topic} - captured
            reasons |= dict.fromkeys(missing, missing_table_reason(self._plan.id.connector))
        await self._publish_if_due({state.topic for state in states.values()}, reasons, doubtful=missing)

    async def update_unrepaired(self, states: Mapping[str, TableState], drift: Drift) -> None:
        """Like `update`, for a source without `topic.repair`."""
        connector = self._plan.id.connector
        by_mark = {CHANGED: migration_reason(connector), MISSING: missing_table_reason(connector)}
        reasons = {state.topic: truncation_reason(connector) for state in states.values() if state.has_skipped_truncate}
        reasons |= {table.topic: by_mark[table.mark] for table in drift.marked.values()}
        await self._publish_if_due({state.topic for state in states.values()} | drift.reported_topics, reasons, doubtful=set(reasons))

    async def _publish_if_due(self, topics: set[str], reasons: Mapping[str, str], *, doubtful: set[str]) -> None:
        if self._relevant(reasons) == self._attempted and time.monotonic() < self._due_s:
            return
        await self._publish(topics, reasons, doubtful=doubtful)
        self._attempted, self._due_s = self._relevant(reasons), time.monotonic() + (RETRY_S if self.problem else REFRESH_S)

    def _reason(self, problem: str, pending_s: float) -> str:
        if problem:
            return f"its repair is blocked: {self._redacted(problem)}"
        return "it is being repaired" if pending_s >= LONG_REPAIR_S else ""

    def _relevant(self, reasons: Mapping[str, str]) -> dict[str, str]:
        return {topic: reason for topic, reason in reasons.items() if reason or topic in self._warned}

    async def on_failed(self, offsets: Iterable[tuple[Fields, Fields]]) -> None:
        """The error can quote another table's data, so only the connector's status has it."""
        tables = [table for table in map(TableState.of, entries(offsets, TABLE).values()) if table.phase != Phase.MISSING]
        failure = failure_reason(self._plan.id.connector)
        reasons = {table.topic: f"it needs a repair, but {failure}" if table.is_pending else failure for table in tables}
        pending = {table.topic for table in tables if table.is_pending}
        await self._publish(set(reasons), reasons, doubtful=reasons.keys() - pending)

    async def _publish(self, topics: set[str], reasons: Mapping[str, str], *, doubtful: set[str]) -> None:
        """The `doubtful` topics may still equal their tables."""
        problem = ""
        try:
            async with asyncio.timeout(TIMEOUT_S), Admin(settings=self._plan.client.admin()) as admin:
                stored = await read_reasons(admin, topics - {""})
                changes = dict.fromkeys(stored.keys() - reasons.keys(), "") | {topic: text for topic, text in reasons.items() if text}
                self._warned = {topic for topic, text in (stored | changes).items() if text}
                for topic, reason in changes.items():
                    if denial := await self._host.topic_problem(AclOperation.WRITE, topic):
                        problem = denial
                    else:
                        await write_reason(admin, topic, reason, Condition.DOUBTFUL if topic in doubtful else Condition.DIFFERENT)
        except (ClientError, TimeoutError, StoreFailed) as error:
            problem = str(error) or f"Kafka has not responded within {TIMEOUT_S:g} s"
        if problem and not self.problem:
            log.warning("a source cannot warn the readers of its topics", extra={"task": str(self._plan.id), "reason": problem})
        self.problem = problem and f"readers cannot be warned when a topic differs from its table: {problem}"
