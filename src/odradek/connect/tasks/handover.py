"""Lets a source task wait for its predecessor, which continues on an evicted worker until that worker notices.

The predecessor stores offsets until it ends, and its database then discards the log before them. So a task may use only the offsets that
were the latest after it had excluded the predecessor.
"""

from __future__ import annotations

import logging
import time
from dataclasses import replace
from typing import Final, final

from odradek.base.json_value import compact_json
from odradek.connect.core.source_offsets import Fields
from odradek.connect.plugin.errors import PreviousTaskActive, RetriableError
from odradek.connect.store.errors import StoreFailed
from odradek.connect.tasks.host import Host, Signals, TaskPlan
from odradek.connect.tasks.source_writing import Places

log = logging.getLogger("odradek.connect")

# An evicted worker stops its tasks when it rejoins, and the database ends the sessions of one that hangs. Both take less than this.
WAIT_S_MAX: Final = 120.0
RETRY_S: Final = 0.2


@final
class Handover:
    def __init__(self, host: Host, signals: Signals) -> None:
        self._host, self._signals = host, signals
        self._waiting_since_s: float | None = None

    async def next_attempt(self, plan: TaskPlan, obstacle: PreviousTaskActive) -> TaskPlan:
        """Pause, and return the plan with the latest offsets. Raises the obstacle once it has lasted too long."""
        if self._waiting_since_s is None:
            self._waiting_since_s = time.monotonic()
            log.info("a source is waiting for its previous task to end", extra={"task": str(plan.id), "reason": str(obstacle)})
            self._host.on_stalled(str(obstacle))
        elif time.monotonic() - self._waiting_since_s > WAIT_S_MAX:
            raise obstacle
        await self._signals.pause_s(RETRY_S)
        return replace(plan, offsets=await _latest_offsets(plan, self._host))

    async def confirm_offsets(self, plan: TaskPlan, offsets_host: Host) -> None:
        """Raises PreviousTaskActive unless the plan has the latest offsets. An exactly-once task has fenced its predecessor instead."""
        if not plan.worker.is_exactly_once:
            latest = await _latest_offsets(plan, offsets_host)
            if _by_partition(latest) != _by_partition(plan.offsets):
                raise PreviousTaskActive("the previous task has stored further offsets")
        if self._waiting_since_s is not None:
            self._waiting_since_s = None
            self._host.on_stalled(None)


async def _latest_offsets(plan: TaskPlan, host: Host) -> Places:
    try:
        return list((await host.owned_offsets()).values())
    except RetriableError, StoreFailed:
        # The worker is stopping the task, or has lost Kafka. The source itself reports an outdated offset as a gap.
        return plan.offsets


def _by_partition(offsets: Places) -> dict[bytes, Fields]:
    return {compact_json(partition): offset for partition, offset in offsets}
