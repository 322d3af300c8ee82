"""Syncs the target's topics with the source's: creates missing topics, adds partitions, and copies settings."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Collection, Mapping, Sequence
from typing import Final, NamedTuple, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.topic_calls import NewTopic
from odradek.client.errors import BrokerError, ClientError
from odradek.mirror.core.flow import HAS_PASSWORDS, Flow
from odradek.mirror.core.topic_changes import TopicState, topic_changes
from odradek.mirror.reading import topic_id_of
from odradek.mirror.service_guard import ServiceGuard
from odradek.mirror.topic_selection import select_topics

log = logging.getLogger("odradek.mirror")

TIMESTAMP_TYPE: Final = "message.timestamp.type"
REPLACES_TIMESTAMPS: Final = (
    f"its copy has {TIMESTAMP_TYPE}=LogAppendTime, which replaces the timestamps; set CreateTime until the failover"
)
_TIERING: Final = "remote.storage.enable"
_WITHOUT_TIERING: Final = r"; enable tiered storage in the target, or add remote\..*,local\.retention\..* to config.properties.exclude"
# How long a broker may take to learn of a new topic.
_METADATA_PAUSES_S: Final = (0.05, 0.1, 0.2, 0.4, 0.8, 1.6)


class SyncedTopics(NamedTuple):
    """The source partitions whose copies exist. Topics have their names in the source."""

    partitions: Sequence[TopicPartition]
    copy_ids: Mapping[str, str | None]
    # The topics whose copies were just created.
    created: Collection[str]


@final
class TopicKeeping:
    """An error with one topic is logged once and does not affect other topics."""

    def __init__(self, flow: Flow, source: AdminClient, target: AdminClient, services: ServiceGuard) -> None:
        self._flow = flow
        self._services = services
        self._source = source
        self._target = target
        self._told: set[tuple[str, str]] = set()

    async def refresh(self) -> SyncedTopics:
        """Sync the topics, except those that hold the state of a service that is running in the target.

        Raises:
            ClientError: a request to one of the clusters failed.
        """
        cluster = await self._source.describe_topics(None)
        selection = await select_topics(self._flow, cluster.topics, self._target)
        chosen = {name: len(topic.partitions) for name, topic in cluster.topics.items() if topic.partitions and name in selection.copied}
        for name, reason in selection.uncertain.items():
            self._tell_once(name, reason)
        for name in cluster.topics:
            if self._flow.would_loop(name):
                self._tell_once(name, "it is copied back under the same name, and would loop forever")
            elif self._flow.withholds(name):
                self._tell_once(name, HAS_PASSWORDS)
        for name, reason in (await self._services.obstacles_by_name(chosen)).items():
            self._tell_once(name, reason)
            del chosen[name]
        names = {name: self._flow.naming.in_target(name) for name in chosen}
        wanted = {names[name]: state for name, state in (await self._states(self._source, chosen)).items()}
        described = await self._target.describe_topics(names.values())
        counts = {name: len(topic.partitions) for name, topic in described.topics.items() if topic.error_code == ErrorCode.NONE}
        existing = await self._states(self._target, counts, checks_timestamps=True)
        changes = topic_changes(
            wanted,
            existing,
            is_excluded=self._flow.settings_excluded.takes,
            replication_factor=min(self._flow.replication_factor, len((await self._target.describe_cluster()).brokers)),
        )
        created = await self._target.create_topics(changes.new)
        for name, error in created.refused.items():
            is_tiered = changes.new[name].settings.get(_TIERING) == "true"
            self._tell("was not created", {name: error}, _WITHOUT_TIERING if is_tiered else "")
        grown = await self._target.add_partitions(changes.partition_counts)
        self._tell("did not get its new partitions", grown.refused)
        if self._flow.copies_settings:
            altered = await self._target.alter_settings_by_topic(changes.settings)
            self._tell("did not get its settings", altered.refused)
        counts |= {name: wanted[name].partition_count for name in created.done} | {
            name: wanted[name].partition_count for name in grown.done
        }
        ids = {name: topic_id_of(topic) for name, topic in described.topics.items() if topic.partitions}
        ids |= await self._new_ids(created.done)
        copy_ids = {name: ids[copy] for name, copy in names.items() if copy in ids}
        partitions = [TopicPartition(name, index) for name in copy_ids for index in range(min(chosen[name], counts.get(names[name], 0)))]
        return SyncedTopics(partitions, copy_ids, {name for name, copy in names.items() if copy in created.done})

    async def _new_ids(self, names: Collection[str]) -> dict[str, str | None]:
        ids: dict[str, str | None] = {}
        for pause_s in _METADATA_PAUSES_S:
            if missing := [name for name in names if name not in ids]:
                described = (await self._target.describe_topics(missing)).topics
                ids |= {name: topic_id_of(topic) for name, topic in described.items() if topic.partitions}
            if len(ids) == len(names):
                break
            await asyncio.sleep(pause_s)
        return ids

    async def _states(self, admin: AdminClient, counts: Mapping[str, int], *, checks_timestamps: bool = False) -> dict[str, TopicState]:
        if not counts:
            return {}
        settings = await admin.topic_settings(list(counts))
        for name, error in settings.refused.items():
            # The next refresh accounts for a topic that was just created or deleted.
            if not (isinstance(error, BrokerError) and error.code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION):
                self._tell_once(name, f"its settings cannot be read, so the copy is not created or updated: {error}")
        for name, found in settings.done.items():
            if checks_timestamps and TIMESTAMP_TYPE in found and found[TIMESTAMP_TYPE].value == "LogAppendTime":
                self._tell_once(name, REPLACES_TIMESTAMPS)
        return {
            name: TopicState(counts[name], {setting: one.value for setting, one in found.items() if one.is_own and one.value is not None})
            for name, found in settings.done.items()
        }

    def _tell(self, what: str, refused: Mapping[str, ClientError], advice: str = "") -> None:
        for name, error in refused.items():
            if isinstance(error, BrokerError) and error.code == ErrorCode.TOPIC_ALREADY_EXISTS:
                # Another mirror created the topic first. The next refresh finds it.
                continue
            self._tell_once(name, f"it {what}: {error}{advice}")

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
        if not isinstance(error, BrokerError) or error.code != ErrorCode.TOPIC_ALREADY_EXISTS:
            raise error
