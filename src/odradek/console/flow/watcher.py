"""Keeps the latest steps of each configured service, so that one slow service does not delay the pages.

Only the URLs in the console's settings are contacted. Any group member can advertise any address, so those are never used.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from http import HTTPStatus
from typing import Final, final

from odradek.console.cluster.counters import Counters
from odradek.console.cluster.services import Service
from odradek.console.errors import Failure
from odradek.console.flow.model import Step

# A page waits this long for a new reading, and then uses the previous one unless that is older than AGE_S_MAX.
WAIT_S: Final = 0.15
AGE_S_MAX: Final = 15.0
READ_S_MAX: Final = 5.0
RECENT_DROPS_S: Final = 900.0

Reader = Callable[[Service], Awaitable[list[Step]]]


@final
class Watcher:
    """Watches one service. After a `failure`, `steps` keeps the topics of the last reading, without its states and figures."""

    def __init__(self, now_s: Callable[[], float] = time.monotonic) -> None:
        self.steps: Sequence[Step] = ()
        self.failure: Failure | None = None
        self._now_s = now_s
        self._read_s: float | None = None
        self._reading: asyncio.Task[None] | None = None
        self._counters = Counters()
        # The number of dropped records of each step, and when that number was first seen.
        self._dropped: dict[str, tuple[int, float]] = {}

    async def refresh(self, service: Service, read: Reader, first_wait_s: float | None = None) -> None:
        """Concurrent callers share one reading. Without a recent one, they wait for it up to `first_wait_s`."""
        if self._reading is None or self._reading.done():
            self._reading = asyncio.create_task(self._read(service, read), name=f"data flow of {service.url}")
        is_usable = self._read_s is not None and self._now_s() - self._read_s < AGE_S_MAX
        finished, _ = await asyncio.wait([self._reading], timeout=WAIT_S if is_usable else first_wait_s)
        if not finished and not is_usable:
            self._fail(Failure(f"{service.title} has not responded yet", service.url, status=HTTPStatus.ACCEPTED))
        for done in finished:
            if not done.cancelled():
                done.result()

    async def close(self) -> None:
        if self._reading is not None:
            self._reading.cancel()
            await asyncio.wait([self._reading])

    async def _read(self, service: Service, read: Reader) -> None:
        try:
            async with asyncio.timeout(READ_S_MAX):
                self.steps, self.failure = self._with_trends(await read(service)), None
        except Failure as failure:
            self._fail(failure)
        except TimeoutError:
            self._fail(Failure(f"{service.title} is not responding", f"{service.url}: no response in time", status=503))
        except LookupError, TypeError, ValueError, AttributeError:
            self._fail(Failure(f"{service.title} sent an unexpected response", f"Check that {service.url} is its address.", status=502))
        self._read_s = self._now_s()

    def _with_trends(self, steps: Sequence[Step]) -> list[Step]:
        now_s, before = self._now_s(), self._dropped
        rates = self._counters.rates({one.key: one.processed for one in steps if one.processed is not None}, now_s)
        self._dropped = {
            one.key: before[one.key] if one.key in before and before[one.key][0] == one.dropped else (one.dropped, now_s)
            for one in steps
            if one.dropped
        }
        recent = {key for key, (_, seen_s) in self._dropped.items() if now_s - seen_s < RECENT_DROPS_S}
        return [replace(one, rate=rates.get(one.key), has_recent_drops=one.key in recent) for one in steps]

    def _fail(self, failure: Failure) -> None:
        self.failure = failure
        self.steps = [
            Step(
                kind=one.kind,
                name=one.name,
                state="UNKNOWN",
                group_id=one.group_id,
                inputs=one.inputs,
                outputs=one.outputs,
                has_unknown_outputs=one.has_unknown_outputs,
                error_topics=one.error_topics,
                unknown=f"{failure.title}. The topics are those that it last reported.",
            )
            for one in self.steps
            if failure.status != 403
        ]
