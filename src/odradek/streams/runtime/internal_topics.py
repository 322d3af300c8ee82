"""Creates and validates the application's repartition and changelog topics, and checks the topology against those that exist."""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.client import AdminClient, BrokerError, NewTopic, OperationTimedOut, TopicPartition
from odradek.client.admin.core.offset_calls import Committed
from odradek.services.core.offset_values import is_position_topic
from odradek.streams.assignment.partitions import (
    AssignmentError,
    InternalTopic,
    PartitionCountChanged,
    SubtopologyTopics,
    TaskLayout,
    lay_out_tasks,
)
from odradek.streams.assignment.topology_change import (
    ExistingTopics,
    Incompatibility,
    IncompatibleTopology,
    find_incompatibilities,
    store_name,
    unused_topics,
)
from odradek.streams.runtime.positions.offset_metadata import decode_offset_metadata
from odradek.streams.runtime.positions.position_reader import offsets_of_application
from odradek.streams.settings import REPLICATION_FACTOR, TOPOLOGY_CHANGE, StreamsSettings
from odradek.streams.stores.signatures import SIGNATURE_PREFIX, signature_name

log = logging.getLogger("odradek.streams")

_RETRY_S: Final = 0.1
# Brokers learn of a new topic at different times, so a topic counts as missing only after several attempts.
_MISSING_ATTEMPTS: Final = 10
_CREATION_ATTEMPTS: Final = 300
_POLICY: Final = "cleanup.policy"


@final
class InternalTopics:
    """The methods raise AssignmentError if the topics do not fit the topology, and ClientError."""

    def __init__(self, admin: AdminClient, subtopologies: Sequence[SubtopologyTopics], settings: StreamsSettings) -> None:
        self.subtopologies = subtopologies
        self._admin = admin
        self._settings = settings
        self._source_topics = {topic for one in subtopologies for topic in one.source_topics}
        self._repartition_topics = {topic for one in subtopologies for topic in one.repartition_sources}

    async def prepare(self) -> None:
        """At startup: check the topology, and create the internal topics, so that every instance reports a problem with its cause."""
        layout = await self.check_topology()
        if layout is not None:
            await self._create(layout.internal_topics)

    async def check_topology(self) -> TaskLayout | None:
        """Raise IncompatibleTopology if starting would lose state or records. Return None if a pattern matches no topic yet."""
        layout, reasons = await self.find_problems()
        for reason in reasons:
            report_incompatibility(reason.text, self._settings)
        return layout

    async def find_problems(self) -> tuple[TaskLayout | None, list[Incompatibility]]:
        """The layout, and the reasons for which `check_topology` raises."""
        counts = await self._counts(None)
        counts |= await self._wait_for_sources(counts)
        if any(one.source_patterns and not _matches(one, counts) for one in self.subtopologies):
            return None, []
        layout = lay_out_tasks(self.subtopologies, counts)
        existing = await self._existing(counts, layout)
        return layout, list(find_incompatibilities(self._settings.application_id, layout.internal_topics, existing))

    async def layout(self) -> TaskLayout:
        """The tasks that follow from the current source topics."""
        has_patterns = any(one.source_patterns for one in self.subtopologies)
        return lay_out_tasks(
            self.subtopologies, await self._counts(None if has_patterns else self._source_topics | self._repartition_topics)
        )

    async def verified_source_counts(self) -> dict[str, int]:
        """The current partition counts of the input topics. Raises PartitionCountChanged if the existing state does not fit them."""
        layout = await self.layout()
        if layout.internal_topics:
            _check_counts(layout.internal_topics, await self._counts(layout.internal_topics))
        return Counter(one.topic for partitions in layout.inputs.values() for one in partitions)

    async def ensure(self, partition_counts: Mapping[str, int]) -> TaskLayout:
        """On the group leader: lay out the tasks for these source topics, and create the internal topics that are missing."""
        counts = {**partition_counts, **await self._wait_for_sources(partition_counts)}
        if unknown := self._repartition_topics - counts.keys():
            counts |= await self._counts(unknown)
        layout = lay_out_tasks(self.subtopologies, counts)
        await self._create(layout.internal_topics)
        return layout

    async def _wait_for_sources(self, known: Collection[str]) -> dict[str, int]:
        """The partition counts of the source topics that are not in `known`, as far as they exist."""
        found: dict[str, int] = {}
        for _ in range(_MISSING_ATTEMPTS):
            if not (missing := self._source_topics - {*known, *found}):
                break
            await asyncio.sleep(_RETRY_S)
            found |= await self._counts(missing)
        return found

    async def _existing(self, counts: Collection[str], layout: TaskLayout) -> ExistingTopics:
        """Details that this user may not read are left out: the check must not need more permissions than Kafka Streams does."""
        group_id = self._settings.application_id
        used = sorted(layout.internal_topics.keys() & set(counts))
        described = (await self._admin.topic_settings(used, [_POLICY])).done if used else {}
        policies = {name: found[_POLICY].value or "" for name, found in described.items() if _POLICY in found}
        unprocessed: dict[str, int] = {}
        changelogs: frozenset[str] = frozenset()
        if unused := unused_topics(group_id, {*layout.internal_topics, *self._source_topics}, counts):
            committed = await self._offsets(group_id)
            for partition, end in (await self._admin.log_end_offsets([one for one in committed if one.topic in unused])).items():
                unprocessed[partition.topic] = unprocessed.get(partition.topic, 0) + max(end - committed[partition].offset, 0)
            changelogs = await self._committed_changelogs(used, unused, [one.metadata for one in committed.values() if one.metadata])
        return ExistingTopics(frozenset(counts), policies, unprocessed, changelogs)

    async def _offsets(self, group_id: str) -> Mapping[TopicPartition, Committed]:
        try:
            return await offsets_of_application(self._admin, group_id)
        except BrokerError:
            return {}

    async def _committed_changelogs(self, used: Collection[str], unused: Collection[str], metadata: Collection[str]) -> frozenset[str]:
        """A name is not enough: `shop-eu-counts-changelog` can belong to the application `shop` or to `shop-eu`."""
        if not metadata:
            return frozenset()
        group_id, changelogs = self._settings.application_id, [name for name in (*used, *unused) if name.endswith("-changelog")]
        if signatures := {name for text in metadata for name in decode_offset_metadata(text)[1] if name.startswith(SIGNATURE_PREFIX)}:
            return frozenset(name for name in changelogs if signature_name(store_name(group_id, name)) in signatures)
        # Java records no signatures. A changelog then counts unless a group with a longer matching id has offsets.
        rivals = {name[:end] for name in unused for end in range(len(group_id) + 1, len(name)) if name[end] == "-"}
        prefixes = tuple(f"{rival}-" for rival, offsets in (await self._admin.committed_offsets(sorted(rivals))).done.items() if offsets)
        return frozenset(name for name in changelogs if name in used or not name.startswith(prefixes))

    async def _create(self, topics: Mapping[str, InternalTopic]) -> None:
        for attempt in range(1, _CREATION_ATTEMPTS + 1):
            counts = await self._counts(topics) if topics else {}
            _check_counts(topics, counts)
            if not (missing := {name: self._new_topic(topic) for name, topic in topics.items() if name not in counts}):
                return
            created = await self._admin.create_topics(missing)
            for name in created.done:
                log.info("created an internal topic", extra={"topic": name, "partitions": missing[name].partition_count})
            for name, error in created.refused.items():
                code = error.code if isinstance(error, BrokerError) else None
                # A broker that is starting or restarting does not count.
                lacks_brokers = code == ErrorCode.INVALID_REPLICATION_FACTOR
                if lacks_brokers and attempt == 1:
                    log.warning("waiting for more brokers to create an internal topic", extra={"topic": name, "reason": str(error)})
                if not (error.retriable or code == ErrorCode.TOPIC_ALREADY_EXISTS or (lacks_brokers and attempt < _CREATION_ATTEMPTS)):
                    raise AssignmentError(f"the internal topic {name} cannot be created: {error}") from error
            await asyncio.sleep(_RETRY_S)
        raise OperationTimedOut("the internal topics were not created in time")

    def _new_topic(self, topic: InternalTopic) -> NewTopic:
        assert topic.partition_count is not None, "the layout has every count"
        return NewTopic(topic.partition_count, self._settings[REPLICATION_FACTOR], topic.settings)

    async def _counts(self, names: Collection[str] | None) -> dict[str, int]:
        """The partition counts of those topics that exist."""
        topics = (await self._admin.describe_topics(None if names is None else sorted(names))).topics
        for name, topic in topics.items():
            if topic.error_code in (ErrorCode.TOPIC_AUTHORIZATION_FAILED, ErrorCode.INVALID_TOPIC_EXCEPTION):
                error = BrokerError(topic.error_code)
                raise AssignmentError(f"the topic {name} cannot be used: {error}", topics=[name]) from error
        return {name: len(topic.partitions) for name, topic in topics.items() if topic.partitions and not topic.is_internal}


def report_incompatibility(reason: str, settings: StreamsSettings, *, wrong_state: str | None = None) -> None:
    """Raise IncompatibleTopology or log a warning, as `topology.change.check` selects."""
    if settings[TOPOLOGY_CHANGE] == "fail":
        error = IncompatibleTopology(f"{reason}. To start anyway, set topology.change.check=warn")
        error.wrong_state = wrong_state
        raise error
    log.warning(
        "the topology is incompatible with the existing internal topics: %s",
        reason,
        extra={"help": "topology.change.check=warn lets the application start, but state or records may be lost"},
    )


def _check_counts(topics: Mapping[str, InternalTopic], counts: Mapping[str, int]) -> None:
    for name, count in counts.items():
        if count != topics[name].partition_count:
            raise PartitionCountChanged(
                f"the internal topic {name} has {count} partitions, but the topology needs {topics[name].partition_count}; "
                "after a source topic has gained partitions, its keys no longer reach the tasks that have their state, so "
                "compute the state again with `odradek streams rebuild`, or start over with `odradek streams reset`",
                topics=[name],
            )


def _matches(subtopology: SubtopologyTopics, topics: Collection[str]) -> bool:
    return any(pattern.fullmatch(topic) for pattern in subtopology.source_patterns for topic in topics if not is_position_topic(topic))
