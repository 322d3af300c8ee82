"""Looks up schema ids in threads, and caches the valid ones.

Misses are not cached, so a schema is accepted as soon as it is registered. Instead, each miss or failure pauses its thread, which bounds
the load on the registry. Lookups run in the order of arrival and a connection has one at a time, so a flood cannot crowd out other
connections.

A failure affects only its topic, which gets at most half of the threads. The whole registry counts as down once the lookups of two topics
in a row could not reach it.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Coroutine
from concurrent.futures import Executor, ThreadPoolExecutor
from typing import TYPE_CHECKING, Final, NamedTuple, final
from weakref import WeakValueDictionary

from odradek.base.clock import Clock
from odradek.base.errors import OdradekError
from odradek.broker.background import Tasks
from odradek.broker.produce.schemas.gate import REFRESH_MS, CacheKey
from odradek.config.settings import Settings

if TYPE_CHECKING:
    from odradek.broker.produce.schemas.registry import Registry

log = logging.getLogger(__name__)

THREADS: Final = 4
MISSES_PER_SECOND_MAX: Final = 50
CACHED_MAX: Final = 100_000
# Until this age, an id is accepted while it is refreshed in the background.
EXPIRY_MS: Final = 60_000
# For this long after a failure, requests do not wait for the registry.
OUTAGE_MS: Final = 1_000
WARNING_INTERVAL_MS: Final = 60_000
FAILED_TOPICS_MAX: Final = 10_000


class RegistryUnavailable(OdradekError):
    """A failure that is unlikely to depend on the subject."""


class _Failure(NamedTuple):
    reason: str
    time_ms: int


@final
class Lookups:
    def __init__(self, settings: Settings, clock: Clock, tasks: Tasks, pool: Executor | None = None) -> None:
        self.confirmed_ms: dict[CacheKey, int] = {}
        self._failures: dict[bytes, _Failure] = {}
        self._outage: _Failure | None = None
        # The topic of the latest lookup, if that found the registry unavailable.
        self._unserved_topic_id: bytes | None = None
        self._settings = settings
        self._clock = clock
        self._tasks = tasks
        self._pool = pool or ThreadPoolExecutor(THREADS, thread_name_prefix="odradek-schemas")
        self._registry: Registry | None = None
        self._threads = asyncio.Semaphore(THREADS)
        self._shares: WeakValueDictionary[bytes, asyncio.Semaphore] = WeakValueDictionary()
        self._refreshing: set[CacheKey] = set()
        self._running: set[asyncio.Task[None]] = set()
        self._warned_ms = clock.monotonic_ms() - WARNING_INTERVAL_MS

    def failure(self, topic_id: bytes) -> str:
        """Why the topic's ids cannot be looked up, or empty."""
        failure = self._outage or self._failures.get(topic_id)
        return "" if failure is None else failure.reason

    def is_down(self, topic_id: bytes) -> bool:
        """Whether requests should not wait for this topic's lookups."""
        if (failure := self._outage or self._failures.get(topic_id)) is None:
            return False
        is_retrying = any(self._outage is not None or key[0] == topic_id for key in self._refreshing)
        return is_retrying or self._clock.monotonic_ms() - failure.time_ms < OUTAGE_MS

    def is_confirmed(self, key: CacheKey, within_ms: int = EXPIRY_MS) -> bool:
        return key in self.confirmed_ms and abs(self._clock.now_ms() - self.confirmed_ms[key]) < within_ms

    def refresh(self, topic: str, key: CacheKey) -> None:
        """Start a lookup in the background if it is due, unless those already use half of the threads."""
        if len(self._refreshing) < THREADS // 2 and key not in self._refreshing and not self.is_confirmed(key, REFRESH_MS):
            self._refreshing.add(key)
            self.start(self._refresh(topic, key))

    async def look_up(self, topic: str, key: CacheKey) -> str | None:
        """Return why the id is invalid, "" if it is valid, or None if the registry failed. A started lookup survives cancellation."""
        share = self._shares.setdefault(key[0], asyncio.Semaphore(THREADS // 2))
        await share.acquire()
        try:
            await self._threads.acquire()
        except asyncio.CancelledError:
            share.release()
            raise
        if self.is_confirmed(key, REFRESH_MS):
            self._threads.release()
            share.release()
            return ""
        result: asyncio.Future[str | None] = asyncio.get_running_loop().create_future()
        self.start(self._use_thread(topic, key, result, share))
        return await asyncio.shield(result)

    def start(self, work: Coroutine[object, None, None]) -> None:
        """Run `work` until it ends or the node stops."""
        task = self._tasks.create_task(work, name="schema lookup")
        self._running.add(task)
        task.add_done_callback(self._running.discard)

    def close(self) -> None:
        for task in self._running:
            task.cancel()
        self._pool.shutdown(wait=False, cancel_futures=True)
        if self._registry is not None:
            self._registry.close()

    async def _refresh(self, topic: str, key: CacheKey) -> None:
        try:
            await self.look_up(topic, key)
        finally:
            self._refreshing.discard(key)

    async def _use_thread(self, topic: str, key: CacheKey, result: asyncio.Future[str | None], share: asyncio.Semaphore) -> None:
        reason = None
        try:
            reason = await asyncio.get_running_loop().run_in_executor(self._pool, self._query, topic, key)
            self._failures.pop(key[0], None)
            self._outage = self._unserved_topic_id = None
        except Exception as error:  # a response of any shape must fail only its lookup
            self._fail(topic, key[0], error)
        was_known = self.confirmed_ms.pop(key, None) is not None
        if reason == "" or (reason is None and was_known):
            self.confirmed_ms[key] = self._clock.now_ms()
            if len(self.confirmed_ms) > CACHED_MAX:
                del self.confirmed_ms[next(iter(self.confirmed_ms))]
        result.set_result(reason)
        if reason != "":
            await asyncio.sleep(THREADS / MISSES_PER_SECOND_MAX)
        self._threads.release()
        share.release()

    def _query(self, topic: str, key: CacheKey) -> str:
        if self._registry is None:
            # The thread imports HTTP and TLS and reads the certificates, so the event loop does not wait for that.
            from odradek.broker.produce.schemas.registry import Registry

            self._registry = Registry(self._settings)
        return self._registry.rejection_reason(topic, *key[1:])

    def _fail(self, topic: str, topic_id: bytes, error: Exception) -> None:
        reason = str(error) if isinstance(error, OdradekError) else f"the lookup failed with {type(error).__name__}"
        failure = self._failures[topic_id] = _Failure(reason, self._clock.monotonic_ms())
        if len(self._failures) > FAILED_TOPICS_MAX:
            del self._failures[next(iter(self._failures))]
        if isinstance(error, RegistryUnavailable):
            if self._outage is not None or self._unserved_topic_id not in (None, topic_id):
                self._outage = failure
            self._unserved_topic_id = topic_id
        else:
            self._outage = self._unserved_topic_id = None
        if failure.time_ms - self._warned_ms >= WARNING_INTERVAL_MS:
            self._warned_ms = failure.time_ms
            extra = {"topic": topic, "reason": reason}
            log.warning("schema registry is unavailable; records with unknown schema ids get a retriable error", extra=extra)
