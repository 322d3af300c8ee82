"""Looks up the groups, and returns their contents as the reports that `odradek.changes.readability` decides on."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.changes.readability import SourceReport, TableReport
from odradek.client.admin.admin_client import AdminClient
from odradek.client.errors import BrokerError, ClientError
from odradek.client.history.source_groups.heartbeats import Heartbeat, heartbeat_group, read_heartbeats, report_of_earlier_release
from odradek.client.history.source_groups.status import read_report

_RETRY_S: Final = 5.0


@final
class GroupReports:
    """While the brokers are unavailable, the last status stays and its heartbeat ages. A result younger than `age_s_max` is kept."""

    def __init__(self, admin: AdminClient, *, timeout_s: float, denied_retry_s: float) -> None:
        """A denied request is repeated only after `denied_retry_s`, so that it does not flood the brokers' audit log."""
        self._admin, self._timeout_s, self._denied_retry_s = admin, timeout_s, denied_retry_s
        # By group, and then by topic.
        self._heartbeats: dict[str, dict[str, Heartbeat]] = {}
        self._tables: dict[str, TableReport] = {}
        # By the kind of lookup and its topic: when it last started, and when it may be repeated after a failure.
        self._started_s: dict[tuple[str, str], float] = {}
        self._retry_s: dict[tuple[str, str], float] = {}

    async def refresh_source(self, topic: str, age_s_max: float = 0.0) -> None:
        await self._look_up("heartbeat", heartbeat_group(topic), self._read_heartbeats, age_s_max)

    async def refresh_table(self, topic: str, age_s_max: float = 0.0) -> None:
        await self._look_up("reason", topic, self._read_reason, age_s_max)

    def source(self, topic: str) -> SourceReport | None:
        heartbeat = self._heartbeats.get(heartbeat_group(topic), {}).get(topic)
        return None if heartbeat is None else heartbeat.report()

    def source_of_earlier_release(self, topic: str, of_catalog: SourceReport | None) -> SourceReport | None:
        return report_of_earlier_release(of_catalog, self._heartbeats.get(heartbeat_group(topic), {}).values())

    def table(self, topic: str) -> TableReport:
        return self._tables.get(topic, TableReport(topic))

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

    async def _read_reason(self, topic: str) -> None:
        self._tables[topic] = await read_report(self._admin, topic)
