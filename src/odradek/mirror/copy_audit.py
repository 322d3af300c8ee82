"""Keeps a running flow's progress true to its copies.

A copy that was deleted is copied again from its start, and one that has lost its end from there. Records of other writers are reported, but
do not stop the flow, because several sources and local producers may share a topic on purpose.
"""

from __future__ import annotations

import logging
from collections.abc import Collection, Mapping
from typing import final

from odradek.base.identifiers import TopicPartition
from odradek.client.admin.admin_client import AdminClient
from odradek.client.connection.agreed_metadata import agreed_topics
from odradek.client.errors import ClientError
from odradek.mirror.copy_checks import Condition, CopyEnds, condition_of, copies_under_other_names, first_foreign_offset
from odradek.mirror.core.copy_state import CopyState
from odradek.mirror.core.flow import Flow
from odradek.mirror.core.origin import Origin
from odradek.mirror.core.progress import Progress
from odradek.mirror.reading import topic_id_of
from odradek.mirror.topic_keeping import SyncedTopics
from odradek.mirror.transactions import Transactions

log = logging.getLogger("odradek.mirror")


@final
class CopyAudit:
    """The methods raise ClientError."""

    def __init__(self, flow: Flow, source: AdminClient, target: AdminClient, stored: Transactions) -> None:
        self._flow = flow
        self._source = source
        self._target = target
        self._stored = stored
        # No copy has an unreported record of another writer before these offsets.
        self._checked_to: dict[TopicPartition, int] = {}
        self._reported: set[TopicPartition] = set()

    async def reconcile(
        self, topics: SyncedTopics, source_ids: Mapping[str, str | None], ends: Mapping[TopicPartition, CopyEnds]
    ) -> set[TopicPartition]:
        """Give every partition a progress that describes its current copy. Returns those whose progress went back."""
        stored, changed = self._stored, set()
        described: dict[TopicPartition, Progress] = {}
        deleted: dict[TopicPartition, Progress] = {}
        for partition in topics.partitions:
            progress = stored.progress.get(partition, Progress(0, source_ids.get(partition.topic)))
            new_copy = CopyState(topics.copy_ids[partition.topic], is_adopted=partition.topic not in topics.created)
            condition = await condition_of(
                self._flow,
                self._source,
                self._target,
                partition,
                progress=progress,
                offsets=stored.offsets[partition],
                copy_ids=topics.copy_ids,
                ends=ends.get(partition),
            )
            if condition is Condition.DELETED:
                deleted[partition] = Progress(0, source_ids.get(partition.topic), copy=new_copy)
            elif condition is Condition.TRUNCATED:
                await self.truncate(partition, ends[partition].high_watermark, topics.copy_ids)
                changed.add(partition)
            elif progress.copy is None:
                described[partition] = progress._replace(copy=self._adopted(partition, progress, new_copy, ends.get(partition)))
            elif progress.copy.topic_id != new_copy.topic_id:
                described[partition] = progress._replace(copy=progress.copy._replace(topic_id=new_copy.topic_id))
        earlier_names = await copies_under_other_names(self._flow, self._target, {each: stored.progress[each] for each in deleted})
        for topic in sorted({partition.topic for partition in deleted}):
            await self._confirm(topic, topics.copy_ids)
            self._warn_of_new_copy(topic, earlier_names.get(topic))
        await stored.reset(deleted)
        await stored.store(described)
        return changed | deleted.keys()

    async def truncate(self, partition: TopicPartition, end: int, copy_ids: Mapping[str, str | None]) -> None:
        """Move the progress back to the first record that a copy has lost from its end, as after an unclean election."""
        await self._confirm(partition.topic, copy_ids)
        progress = self._stored.progress[partition]
        assert progress.copy is not None
        offset = self._stored.offsets[partition].translated_back(end) or 0
        details = {"flow": str(self._flow), "topic": partition.topic, "partition": partition.partition, "offset": offset}
        log.warning("a copy has lost its last records; copying them again", extra=details)
        position = progress.position.at(offset)
        history = position.history if position.landmarks else None
        await self._stored.rewind(partition, Progress(offset, progress.topic_id, history, progress.copy.truncated(end)))

    async def report_other_writers(self, ends: Mapping[TopicPartition, CopyEnds], origins: Mapping[TopicPartition, Origin]) -> None:
        """Warn once for each partition. With an origin, the records are those that the opposite flow has not copied."""
        shared: dict[TopicPartition, Progress] = {}
        for partition, end in ends.items():
            progress, origin = self._stored.progress[partition], origins.get(partition)
            state, copy = progress.copy, self._flow.copy_of(partition)
            if state is None or partition in self._reported or (origin is None and state.shared_from is not None):
                continue
            unchecked = range(self._checked_to.get(partition, 0), end.stable)
            offset = await first_foreign_offset(self._target, copy, state, origin, unchecked)
            self._checked_to[partition] = end.stable
            if offset is None:
                continue
            self._reported.add(partition)
            details = {"flow": str(self._flow), "topic": copy.topic, "partition": copy.partition, "offset": offset}
            if origin is None:
                log.warning(
                    "a copy has records of another writer",
                    extra={
                        **details,
                        "help": (
                            "this is expected if several sources or producers share the topic; "
                            "otherwise, find the client that wrote this offset"
                        ),
                    },
                )
                shared[partition] = progress._replace(copy=state._replace(shared_from=offset))
            else:
                log.warning(
                    "the target has records that never reached the source",
                    extra={**details, "help": "they were not replicated before a failover; `odradek mirror status` lists their ranges"},
                )
        await self._stored.store(shared)

    def shared(self, partitions: Collection[TopicPartition]) -> list[TopicPartition]:
        """Those of the partitions whose copies are known to have records of another writer."""
        states = {partition: self._stored.progress[partition].copy for partition in partitions}
        return [each for each, state in states.items() if each in self._reported or (state and state.shared_from is not None)]

    def _warn_of_new_copy(self, topic: str, earlier_name: str | None) -> None:
        details = {"flow": str(self._flow), "topic": topic}
        if earlier_name is None:
            log.warning(
                "a copy was deleted; copying its topic again from the start",
                extra={**details, "help": "to stop copying a topic, exclude it"},
            )
        else:
            log.warning(
                "the replication policy has changed; copying a topic again from the start, under its new name",
                extra={**details, "help": f"its earlier copy {earlier_name} is no longer updated"},
            )

    def _adopted(self, partition: TopicPartition, progress: Progress, new_copy: CopyState, ends: CopyEnds | None) -> CopyState:
        """The first state of a copy. What MirrorMaker 2 or an earlier release has left in it counts as the flow's own."""
        offsets = self._stored.offsets[partition]
        if progress.offset == 0:
            return new_copy
        if progress.is_mapped_by(offsets):
            return CopyState(new_copy.topic_id, offsets.copy_end)
        if ends is None:
            raise ClientError(f"the copy of {partition} has no leader")
        if ends.high_watermark == 0:
            details = {"flow": str(self._flow), "topic": partition.topic, "partition": partition.partition, "offset": progress.offset}
            log.warning(
                "a copy is empty, but MirrorMaker 2's progress skips the source's first records",
                extra={**details, "help": "to copy the records before this offset, delete the copy now"},
            )
        return CopyState(new_copy.topic_id, ends.high_watermark)

    async def _confirm(self, topic: str, copy_ids: Mapping[str, str | None]) -> None:
        """A broker with stale metadata must not cause records to be copied twice."""
        name = self._flow.naming.in_target(topic)
        described = (await self._target.describe_topics([name])).topics[name]
        if topic_id_of(described) != copy_ids[topic] or not await agreed_topics(self._target.requester.pool, {name: described}):
            raise ClientError(f"the topic {name} is changing in the target")
