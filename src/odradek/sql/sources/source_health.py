"""Finds out whether the CDC sources behind a result still follow their databases."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Collection
from operator import attrgetter
from typing import Final, NamedTuple, final

from odradek.base.error_codes import ErrorCode
from odradek.client import BrokerError, ClientError
from odradek.client.history.source_groups.heartbeats import Heartbeat, heartbeat_group, read_heartbeats
from odradek.client.history.source_groups.status import is_only_stopped, read_reasons, reason_warning
from odradek.sql.catalog.model import Source
from odradek.sql.engine.cluster import Cluster
from odradek.sql.faults import INCOMPLETE, Finding

# A source without a limit of its own is reported after this silence. It is longer than a restart or a rebalance of its task.
SILENCE_MS_MAX: Final = 30_000
# The same for a snapshot. A shorter one would mostly be reported after its end.
_LONG_SNAPSHOT_MS: Final = 5_000
_AGE_S_MAX: Final = 1.0
# A read from local state must not wait long for the brokers, and a denied request must not flood their audit log.
_LOOKUP_S_MAX: Final = 2.0
_RETRY_S: Final = 5.0
_DENIED_RETRY_S: Final = 300.0


class Origin(NamedTuple):
    """A topic that no query writes, so that a connector may."""

    topic: str
    is_table: bool = False
    staleness_limit_ms: int | None = None
    # Whether its source's catalog reports snapshots and repairs. That is exact, whereas heartbeats and reasons are seconds late.
    has_catalog: bool = False

    @classmethod
    def of(cls, source: Source) -> Origin:
        return cls(source.topic, source.needs_every_key, source.staleness_limit_ms, source.upstream is not None)


def liveness_finding(origin: Origin, heartbeat: Heartbeat | None, now_ms: int) -> Finding | None:
    topic, limit_ms = origin.topic, origin.staleness_limit_ms
    if heartbeat is None:
        if limit_ms is None:
            return None
        text = (
            f"The source of the topic {topic} has no heartbeat, so it has not started or stopped long ago. Check its connector. "
            f"The worker needs Read, and this server Describe, on the group {heartbeat_group(topic)}."
        )
        return Finding(text, INCOMPLETE)
    status = f"Run `odradek connect status {heartbeat.connector}`."
    if heartbeat.snapshot_since_ms is not None and (limit_ms is not None or now_ms - heartbeat.snapshot_since_ms > _LONG_SNAPSHOT_MS):
        return Finding(
            f"The topic {topic} lacks rows until the connector {heartbeat.connector} finishes its snapshot. {status}", INCOMPLETE
        )
    silence_ms = now_ms - heartbeat.polled_ms
    is_over_limit = limit_ms is not None and silence_ms > limit_ms
    if silence_ms <= SILENCE_MS_MAX and not is_over_limit:
        return None
    since = time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime(heartbeat.polled_ms / 1_000))
    text = f"The topic {topic} may be stale: the connector {heartbeat.connector} has been stopped or disconnected since {since}"
    if limit_ms is not None and is_over_limit:
        return Finding(f"{text}, which is longer than the limit of {limit_ms / 1_000:g} s. {status}", INCOMPLETE)
    return Finding(f"{text}. {status}")


@final
class SourceHealth:
    """While the brokers are unavailable, the last status stays and its heartbeat ages."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._now_s = asyncio.get_running_loop().time
        # By group, and then by topic.
        self._heartbeats: dict[str, dict[str, Heartbeat]] = {}
        self._reasons: dict[str, str] = {}
        # By the kind of lookup and its topic: when its result is too old, and when it may be repeated after a failure.
        self._due_s: dict[tuple[str, str], float] = {}
        self._retry_s: dict[tuple[str, str], float] = {}

    async def refresh(self, origins: Collection[Origin], *, force: bool = False) -> None:
        """Call this before `findings`. A fault is always read again, so that a recovery shows immediately."""
        for origin in origins:
            is_forced = force or any(finding.sqlstate for finding in self.findings(origin))
            await self._look_up("heartbeat", heartbeat_group(origin.topic), self._read_heartbeats, is_forced)
            if origin.is_table:
                await self._look_up("reason", origin.topic, self._read_reason, is_forced)

    def has_source(self, origin: Origin) -> bool:
        """Whether a CDC source has written a heartbeat for the topic."""
        return origin.topic in self._heartbeats.get(heartbeat_group(origin.topic), {})

    def findings(self, origin: Origin) -> list[Finding]:
        found = []
        reason = self._reasons.get(origin.topic) if origin.is_table else None
        if reason and (is_only_stopped(reason) or not origin.has_catalog):
            found.append(Finding(reason_warning(origin.topic, reason), None if is_only_stopped(reason) else INCOMPLETE))
        heartbeats = self._heartbeats.get(heartbeat_group(origin.topic), {})
        heartbeat = heartbeats.get(origin.topic)
        if origin.has_catalog and heartbeats:
            # The group has only this source, and a new or returning table has no recent heartbeat of its own yet.
            latest = max(heartbeats.values(), key=attrgetter("polled_ms"))
            heartbeat = Heartbeat(latest.connector, latest.polled_ms)
        if finding := liveness_finding(origin, heartbeat, time.time_ns() // 1_000_000):
            found.append(finding)
        return found

    async def _look_up(self, kind: str, name: str, read: Callable[[str], Awaitable[None]], is_forced: bool) -> None:
        key, now_s = (kind, name), self._now_s()
        if now_s < self._retry_s.get(key, 0) or (now_s < self._due_s.get(key, 0) and not is_forced):
            return
        if key in self._due_s:
            # Concurrent reads use the previous result.
            self._due_s[key] = now_s + _AGE_S_MAX
        try:
            async with asyncio.timeout(_LOOKUP_S_MAX):
                await read(name)
            self._due_s[key] = now_s + _AGE_S_MAX
        except (ClientError, TimeoutError) as error:
            is_denied = isinstance(error, BrokerError) and error.code == ErrorCode.GROUP_AUTHORIZATION_FAILED
            self._retry_s[key] = self._now_s() + (_DENIED_RETRY_S if is_denied else _RETRY_S)

    async def _read_heartbeats(self, group: str) -> None:
        self._heartbeats[group] = await read_heartbeats(self._cluster.admin, group)

    async def _read_reason(self, topic: str) -> None:
        self._reasons[topic] = (await read_reasons(self._cluster.admin, [topic])).get(topic, "")
