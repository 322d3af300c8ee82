"""Completes a source's catalog with what only the groups report. `published` is the catalog that lists a topic, if there is one."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.changes.catalog import Catalog, CatalogTable
from odradek.changes.readability import SourceReport, source_report
from odradek.client.admin.admin_client import AdminClient, wall_clock_ms
from odradek.client.errors import BrokerError, ClientError
from odradek.services.upstream.source_groups.offsets import Heartbeat, heartbeat_group, read_heartbeats, read_status

_RETRY_S: Final = 5.0
# After this silence of a catalog, a worker of release 0.4 may have taken over the source.
_SILENCE_MS: Final = 5_000


@final
class GroupReader:
    """While the brokers are unavailable, the last status stays and its heartbeat ages. A result younger than `age_s_max` is kept."""

    def __init__(self, admin: AdminClient, *, timeout_s: float, denied_retry_s: float) -> None:
        """A denied request is repeated only after `denied_retry_s`, so that it does not flood the brokers' audit log."""
        self._admin, self._timeout_s, self._denied_retry_s = admin, timeout_s, denied_retry_s
        # By group, and then by topic.
        self._heartbeats: dict[str, dict[str, Heartbeat]] = {}
        self._tables: dict[str, CatalogTable] = {}
        # By the kind of lookup and its topic: when it last started, and when it may be repeated after a failure.
        self._started_s: dict[tuple[str, str], float] = {}
        self._retry_s: dict[tuple[str, str], float] = {}

    async def refresh_source(self, topic: str, published: Catalog | None, age_s_max: float) -> None:
        if published is None or published.progress is None or wall_clock_ms() - published.progress.polled_ms > _SILENCE_MS:
            await self._look_up("heartbeat", heartbeat_group(topic), self._read_heartbeats, age_s_max)

    async def refresh_table(self, topic: str, published: Catalog | None, age_s_max: float) -> None:
        if published is None or published.progress is None:
            await self._look_up("status", topic, self._read_status, age_s_max)

    def source(self, topic: str, published: Catalog | None) -> SourceReport | None:
        heartbeats = self._heartbeats.get(heartbeat_group(topic), {})
        if published is not None:
            return latest_report(published, heartbeats.values())
        heartbeat = heartbeats.get(topic)
        return None if heartbeat is None else heartbeat.report()

    def table(self, topic: str, published: Catalog | None) -> CatalogTable | None:
        """The record that replaces the published one, if any. The catalog of release 0.4 does not report a failure."""
        status = self._tables.get(topic) if published is None or published.progress is None else None
        return status if status is not None and status.problem else None

    async def _look_up(self, kind: str, name: str, read: Callable[[str], Awaitable[None]], age_s_max: float) -> None:
        key, clock = (kind, name), asyncio.get_running_loop().time
        now_s = clock()
        if now_s < self._retry_s.get(key, 0):
            return
        if key in self._started_s:
            if now_s - self._started_s[key] < age_s_max:
                return
            # Concurrent reads use the previous result.
            self._started_s[key] = now_s
        try:
            async with asyncio.timeout(self._timeout_s):
                await read(name)
            self._started_s[key] = now_s
        except (ClientError, TimeoutError) as error:
            is_denied = isinstance(error, BrokerError) and error.code == ErrorCode.GROUP_AUTHORIZATION_FAILED
            self._retry_s[key] = clock() + (self._denied_retry_s if is_denied else _RETRY_S)

    async def _read_heartbeats(self, group: str) -> None:
        self._heartbeats[group] = await read_heartbeats(self._admin, group)

    async def _read_status(self, topic: str) -> None:
        self._tables[topic] = await read_status(self._admin, topic)


def latest_report(published: Catalog, heartbeats: Collection[Heartbeat]) -> SourceReport | None:
    """That of the catalog, unless a worker of release 0.4 has run the source last, as can happen during a rolling upgrade.

    Any heartbeat of its group counts, because a new or returning table has none yet. The catalog reports snapshots more exactly.
    """
    report = source_report(published)
    latest = max(heartbeats, key=lambda heartbeat: heartbeat.polled_ms, default=None)
    if latest is None or latest.complete_ms is not None or (report is not None and report.polled_ms >= latest.polled_ms):
        return report
    return SourceReport(latest.connector, latest.polled_ms, latest.polled_ms)
