"""Syncs the target's topics with the source's: creates missing topics, adds partitions, and copies settings."""

from __future__ import annotations

import logging
from collections.abc import Collection, Mapping
from typing import final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.topic_calls import NewTopic
from odradek.client.errors import BrokerError, ClientError, Refused
from odradek.mirror.core.flow import Flow
from odradek.mirror.core.topic_changes import TopicState, topic_changes

log = logging.getLogger("odradek.mirror")


@final
class TopicKeeping:
    """An error with one topic is logged once and does not affect other topics."""

    def __init__(self, flow: Flow, source: AdminClient, target: AdminClient) -> None:
        self._flow = flow
        self._source = source
        self._target = target
        self._told: set[tuple[str, str]] = set()

    async def refresh(self) -> list[TopicPartition]:
        """Sync the topics, and return the source partitions whose copies exist.

        Raises:
            ClientError: a request to one of the clusters failed.
        """
        cluster = await self._source.describe_topics(None)
        chosen = {name: len(topic.partitions) for name, topic in cluster.topics.items() if topic.partitions and self._flow.copies(name)}
        for name in cluster.topics:
            if self._flow.would_loop(name):
                self._tell_once(name, "it is copied back under the same name, and would loop forever")
        names = {name: self._flow.naming.in_target(name) for name in chosen}
        wanted = {names[name]: state for name, state in (await self._states(self._source, chosen)).items()}
        described = await self._target.describe_topics(names.values())
        counts = {name: len(topic.partitions) for name, topic in described.topics.items() if topic.error_code == ErrorCode.NONE}
        existing = await self._states(self._target, counts)
        changes = topic_changes(
            wanted,
            existing,
            is_excluded=self._flow.settings_excluded.takes,
            replication_factor=min(self._flow.replication_factor, len((await self._target.describe_cluster()).brokers)),
        )
        created = await self._target.create_topics(changes.new)
        self._tell("was not created", created.refused)
        grown = await self._target.add_partitions(changes.partition_counts)
        self._tell("did not get its new partitions", grown.refused)
        if self._flow.copies_settings:
            altered = await self._target.alter_settings_by_topic(changes.settings)
            self._tell("did not get its settings", altered.refused)
        counts |= {name: wanted[name].partition_count for name in created.done} | {
            name: wanted[name].partition_count for name in grown.done
        }
        return [TopicPartition(name, index) for name, count in chosen.items() for index in range(min(count, counts.get(names[name], 0)))]

    async def _states(self, admin: AdminClient, counts: Mapping[str, int]) -> dict[str, TopicState]:
        if not counts:
            return {}
        settings = await admin.topic_settings(list(counts))
        for name, error in settings.refused.items():
            # The next refresh accounts for a topic that was just created or deleted.
            if not (isinstance(error, BrokerError) and error.code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION):
                self._tell_once(name, f"its settings cannot be read, so the copy is not created or updated: {error}")
        return {
            name: TopicState(counts[name], {setting: one.value for setting, one in found.items() if one.is_own and one.value is not None})
            for name, found in settings.done.items()
        }

    def _tell(self, what: str, refused: Mapping[str, ClientError]) -> None:
        for name, error in refused.items():
            if isinstance(error, Refused) and error.code == ErrorCode.TOPIC_ALREADY_EXISTS:
                # Another mirror created the topic first. The next refresh finds it.
                continue
            self._tell_once(name, f"it {what}: {error}")

    def _tell_once(self, topic: str, reason: str) -> None:
        if (topic, reason) not in self._told:
            self._told.add((topic, reason))
            log.warning("a topic is not fully mirrored", extra={"flow": str(self._flow), "topic": topic, "reason": reason})


async def ready_internal(admin: AdminClient, names: Collection[str], *, partitions: int = 1) -> None:
    """Create the mirror's internal topics if they do not exist.

    Raises:
        ClientError: a topic cannot be created.
    """
    replicas = min(len((await admin.describe_cluster()).brokers), 3)
    new = NewTopic(partitions, replicas, {"cleanup.policy": "compact"})
    for error in (await admin.create_topics(dict.fromkeys(names, new))).refused.values():
        if not isinstance(error, Refused) or error.code != ErrorCode.TOPIC_ALREADY_EXISTS:
            raise error
