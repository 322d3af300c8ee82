"""Reads what the groups report about a topic that no readable catalog lists."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.changes.catalog import CatalogTable
from odradek.changes.readability import SourceReport
from odradek.client.admin.admin_client import AdminClient
from odradek.client.errors import BrokerError, ClientError
from odradek.services.upstream.source_groups.offsets import Heartbeat, heartbeat_group, read_heartbeats, read_status

_RETRY_S: Final = 5.0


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

    async def refresh_source(self, topic: str, age_s_max: float) -> None:
        await self._look_up("heartbeat", heartbeat_group(topic), self._read_heartbeats, age_s_max)

    async def refresh_table(self, topic: str, age_s_max: float) -> None:
        await self._look_up("status", topic, self._read_status, age_s_max)

    def source(self, topic: str) -> SourceReport | None:
        heartbeat = self._heartbeats.get(heartbeat_group(topic), {}).get(topic)
        return None if heartbeat is None else heartbeat.report()

    def table(self, topic: str) -> CatalogTable | None:
        """A record for the topic, if its status reports a problem."""
        status = self._tables.get(topic)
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
