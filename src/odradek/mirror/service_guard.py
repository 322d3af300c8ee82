"""Keeps a flow from writing a service's state while that service runs in the target (`core.service_state`)."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Mapping
from typing import Final, final

from odradek.base.identifiers import TopicPartition
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.group_description import DEAD, EMPTY
from odradek.mirror.core.flow import Flow
from odradek.mirror.core.progress import Progress
from odradek.mirror.core.service_state import (
    COMMAND_TOPIC_SUFFIX,
    SQL,
    STREAMS,
    TargetServices,
    is_exclusive,
    may_be_running,
    service_by_key,
    service_by_name,
    user_of_named_topic,
)
from odradek.security.acl import AclOperation
from odradek.services.cluster_permissions import allows_on_cluster

# Changelogs are written with every transaction, and listing all groups that often would cost more than copying them.
_BUSY_TOPICS_AGE_S_MAX: Final = 1.0


@final
class ServiceGuard:
    """`progress` is the flow's current progress. The methods raise ClientError."""

    def __init__(self, flow: Flow, target: AdminClient, progress: Mapping[TopicPartition, Progress]) -> None:
        self._flow = flow
        self._target = target
        self._progress = progress
        self._services: TargetServices | None = None
        self._read_s = 0.0

    async def obstacles_by_name(self, topics: Collection[str]) -> dict[str, str]:
        """Why source topics must not be copied now, going by their names in the target."""
        copies = {topic: copy for topic in topics if service_by_name(copy := self._flow.naming.in_target(topic))}
        if not copies:
            return {}
        is_busy = all(service_by_name(copy) in (STREAMS, SQL) and not copy.endswith(COMMAND_TOPIC_SUFFIX) for copy in copies.values())
        services = await self._current_services(_BUSY_TOPICS_AGE_S_MAX if is_busy else 0)
        existing = {} if services.sees_all_groups else (await self._target.describe_topics(copies.values())).topics
        obstacles = {}
        for topic, copy in copies.items():
            is_foreign = copy in existing and bool(existing[copy].partitions) and not self._is_exclusive(topic)
            if user := user_of_named_topic(copy, services, is_foreign=is_foreign):
                obstacles[topic] = _obstacle(copy, user)
        return obstacles

    async def obstacle_by_key(self, topic: str, key: bytes | None) -> str | None:
        """The same for a topic with any name. A service creates its topics and writes to them, which tells its topic from a copy."""
        service = None if self._is_exclusive(topic) else service_by_key(key)
        if service is None:
            return None
        copy = self._flow.naming.in_target(topic)
        if not may_be_running(service, await self._current_services(_BUSY_TOPICS_AGE_S_MAX)):
            return None
        policy = (await self._target.topic_settings([copy], ["cleanup.policy"])).done.get(copy, {}).get("cleanup.policy")
        return _obstacle(copy, service) if policy is None or policy.value == "compact" else None

    def _is_exclusive(self, topic: str) -> bool:
        progress = self._progress.get(TopicPartition(topic, 0))
        # Earlier releases did not record who created a copy.
        return progress is not None and (progress.copy is None or is_exclusive(progress.copy))

    async def _current_services(self, age_s_max: float) -> TargetServices:
        now_s = asyncio.get_running_loop().time()
        if self._services is None or now_s - self._read_s >= age_s_max:
            groups = await self._target.list_groups()
            topics = (await self._target.describe_topics(None)).topics
            commands = [name for name in topics if service_by_name(name) == SQL and name.endswith(COMMAND_TOPIC_SUFFIX)]
            self._services = TargetServices(
                active_groups={group.group_id: group.protocol_type for group in groups if group.state not in (EMPTY, DEAD)},
                sees_all_groups=await allows_on_cluster(self._target, AclOperation.DESCRIBE) is not False,
                command_topics={name: self._flow.naming.keeps_names and self._is_exclusive(name) for name in commands},
            )
            self._read_s = now_s
        return self._services


def _obstacle(copy: str, service: str) -> str:
    if service == SQL:
        remedy = "stop the server there and delete its command topic"
        return f"{copy} holds the state of the target's SQL server; exclude it with topics.exclude, or {remedy}"
    return f"{copy} holds the state of {service} that is running in the target; exclude it with topics.exclude, or stop the service there"
