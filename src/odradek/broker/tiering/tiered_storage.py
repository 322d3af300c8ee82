"""Schedules a node's tiered storage work (`RemoteLogManager`, KIP-405, KIP-950).

Every `remote.log.manager.task.interval.ms`, each tiered replica learns how much of its log the store has, which lets local retention
delete those segments. Leaders also run one copy task and one expiration task per partition.

When a topic is deleted, or disables tiering with `remote.log.delete.on.disable`, the leader of the `__remote_log_metadata` partition that
lists its segments deletes them. A topic that is merely unknown keeps its segments, and they are reported.

If a topic enables tiering again before all those deletions are recorded, its uploads and retention pause for up to `LATE_DELETION_MS`.
Local segments are thus not deleted while their copies may still be. Duplicates and unfinished uploads are removed only if all their records
are stored elsewhere. Every deletion is recorded first, so it resumes after a restart.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Coroutine
from contextlib import suppress
from functools import partial
from typing import Final, NamedTuple, final

from odradek.base.errors import StorageFailure
from odradek.base.identifiers import Uuid, uuid_to_text
from odradek.broker.background import Tasks
from odradek.broker.replicas.partition import Partition
from odradek.broker.replicas.registry import PartitionRegistry
from odradek.broker.tiering.copier import SegmentCopier
from odradek.broker.tiering.expirer import SegmentExpirer
from odradek.broker.tiering.metadata_topic import Identity, MetadataUnavailable
from odradek.broker.tiering.metadata_topic_creation import MetadataTopicCreation
from odradek.broker.tiering.parts import Leadership, TieringParts
from odradek.broker.tiering.segment_owner import SegmentOwner
from odradek.config.broker.remote_settings import REMOTE_LOG_MANAGER_TASK_INTERVAL_MS
from odradek.config.topic.log_configuration import LONG_MAX
from odradek.config.topic.remote_rules import has_remote_storage, is_remote_deletion_requested
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.image import EMPTY_IMAGE, MetadataImage
from odradek.storage.log.log import Log
from odradek.storage.tiered.lineage import copied_offset
from odradek.storage.tiered.metadata_codec import REMOTE_LOG_METADATA_TOPIC, metadata_partition
from odradek.storage.tiered.reconciliation import lost_epochs
from odradek.storage.tiered.remote_log import RemoteLog
from odradek.storage.tiered.remote_segment import SegmentState
from odradek.storage.tiered.store import SegmentStore, StoreError

log = logging.getLogger(__name__)

# An unknown topic may just be newer than this node's metadata, so its segments are reported only after this long.
UNKNOWN_TOPIC_MS: Final = 600_000
# How long after tiering is enabled again a deletion can still be recorded: by a request in flight, or by a broker with stale metadata.
LATE_DELETION_MS: Final = 60_000
# The delay before rechecking partitions whose metadata is still loading or has changed.
SOON_S: Final = 0.5


class _Work(NamedTuple):
    """Identifies a task by its partition and kind."""

    identity: Identity
    kind: str


@final
class TieredStorage:
    """The tiered storage of one node. `store` holds the segments, and `remote_log` lists them for readers."""

    __slots__ = (
        "_copier",
        "_creation",
        "_distrusted_until_ms",
        "_expirer",
        "_hurry",
        "_image",
        "_is_closed",
        "_known_ids",
        "_owner",
        "_partitions",
        "_parts",
        "_report_at_ms",
        "_running",
        "_tasks",
    )

    def __init__(self, parts: TieringParts, partitions: PartitionRegistry, creation: MetadataTopicCreation, tasks: Tasks) -> None:
        self._parts = parts
        self._partitions = partitions
        self._creation = creation
        self._tasks = tasks
        self._copier = SegmentCopier(parts)
        self._owner = SegmentOwner(parts)
        self._expirer = SegmentExpirer(parts, self._owner)
        self._running: dict[_Work, asyncio.Task[None]] = {}
        self._hurry = asyncio.Event()
        self._image = EMPTY_IMAGE
        self._is_closed = False
        # Topics that this node has seen with remote segments. One that is no longer in the image was deleted.
        self._known_ids: set[Uuid] = set()
        # When to report segments that belong to no tiered topic.
        self._report_at_ms: dict[Identity, int] = {}
        # Partitions whose tiering was disabled, and when their remaining copies count again. None until tiering is enabled again.
        self._distrusted_until_ms: dict[Identity, int | None] = {}

    @property
    def store(self) -> SegmentStore:
        return self._parts.store

    @property
    def parts(self) -> TieringParts:
        """The shared dependencies of copying and deletion, including the metric counters."""
        return self._parts

    def remote_log(self, topic_id: Uuid, index: int) -> RemoteLog | None:
        """The remote segments of one of this node's partitions, or None until they have been read from `__remote_log_metadata`."""
        return self._parts.metadata.remote_log(topic_id, index)

    def may_have_segments(self, partition: Partition) -> bool:
        """False once the partition is known to have no remote segment whose deletion is not recorded."""
        remote = self.remote_log(partition.topic_id, partition.index)
        return remote is None or any(segment.state is not SegmentState.DELETE_STARTED for segment in remote.segments())

    def delete_segments(self, partition: Partition, reason: Callable[[], str | None]) -> None:
        """Start to delete all remote segments of the partition, for as long as `reason` returns one."""
        remote = self.remote_log(partition.topic_id, partition.index)
        if remote is not None:
            self._begin(_Work((partition.topic_id, partition.index), "delete"), self._expirer.delete_all(remote, reason))

    def on_metadata_update(self, delta: MetadataDelta, image: MetadataImage) -> None:
        """Schedule an early check after leader changes, topic configuration changes and deletions."""
        self._image = image
        self._owner.image = image
        for name in delta.configs.changed_topics:
            topic = image.topics.by_name.get(name)
            if topic is not None and (self._has_remote_storage(topic.id) or self._deletion_reason(topic.id) is not None):
                self._known_ids.add(topic.id)
                if not self._has_remote_storage(topic.id):
                    self._distrusted_until_ms.update({(topic.id, index): None for index in topic.partitions})
        if delta.topics.deleted_topics:
            self._distrusted_until_ms = {key: ms for key, ms in self._distrusted_until_ms.items() if key[0] in image.topics.by_id}
        if delta.topics.changed_topics or delta.topics.deleted_topics or delta.configs.changed_topics:
            self._hurry.set()

    async def run(self) -> None:
        """Check all partitions periodically until `close`."""
        while not self._is_closed:
            self._hurry.clear()
            # A check misses the partitions that have no log yet.
            has_all_logs = not self._partitions.deferred_count
            is_complete = await self._look() and has_all_logs
            pause_s = self._parts.configuration[REMOTE_LOG_MANAGER_TASK_INTERVAL_MS] / 1_000
            try:
                async with asyncio.timeout(pause_s if is_complete else min(pause_s, SOON_S)):
                    await self._hurry.wait()
            except TimeoutError:
                continue
            # Changes arrive in bursts.
            await asyncio.sleep(min(pause_s, SOON_S))

    async def _look(self) -> bool:
        """Start the work that is due. Return False if some partition could not be checked yet."""
        tiered = [partition for partition in self._partitions if partition.log.configuration.remote_storage_enable]
        topic = self._parts.metadata.topic
        if topic is None:
            if tiered:
                await self._creation.create()
            return not tiered
        count = len(topic.partitions)
        led = {index for index in topic.partitions if self._leads(index)}
        self._parts.metadata.follow({metadata_partition(partition.topic_id, partition.index, count) for partition in tiered} | led)
        remote_logs = [(partition, self.remote_log(partition.topic_id, partition.index)) for partition in tiered]
        for partition, remote in remote_logs:
            if remote is not None and not partition.log.is_offline:
                self._look_at(partition, remote)
        self._look_for_unwanted(led)
        return all(remote is not None for _, remote in remote_logs)

    def _leads(self, index: int) -> bool:
        partition = self._partitions.get(REMOTE_LOG_METADATA_TOPIC, index)
        return partition is not None and partition.is_leader

    def _look_at(self, partition: Partition, remote: RemoteLog) -> None:
        held = partition.log
        identity = (partition.topic_id, partition.index)
        self._restore_epochs(held, remote)
        if self._may_still_be_deleted(identity, remote):
            return
        held.highest_remote_offset = copied_offset(remote, held.leader_epochs.entries, held.local_log_start_offset, held.log_end_offset)
        if partition.is_leader:
            leadership = Leadership(partition, partition.leader_epoch)
            self._begin(_Work(identity, "copy"), self._copier.copy_all(leadership))
            self._begin(_Work(identity, "expire"), self._expirer.expire(leadership, remote))

    def _may_still_be_deleted(self, identity: Identity, remote: RemoteLog) -> bool:
        """Whether the partition has copies from before tiering was disabled that local retention must not rely on yet."""
        if identity not in self._distrusted_until_ms:
            return False
        now_ms = self._parts.clock.monotonic_ms()
        until_ms = self._distrusted_until_ms.pop(identity) or now_ms + LATE_DELETION_MS
        if now_ms >= until_ms or remote.start_offset is None:
            return False
        self._distrusted_until_ms[identity] = until_ms
        return True

    def _restore_epochs(self, held: Log, remote: RemoteLog) -> None:
        """Recover the leader epochs of the remote segments if the checkpoint has lost them. Reads find segments by epoch."""
        earlier = lost_epochs(remote, held.leader_epochs, held.log_start_offset, held.local_log_start_offset)
        # A failed disk takes the log offline and is reported there.
        with suppress(StorageFailure):
            held.restore_leader_epochs(earlier)
        if earlier:
            log.info(
                "restored leader epochs from the remote log metadata",
                extra={"partition": str(held.topic_partition), "first_offset": earlier[0].start_offset},
            )

    def _look_for_unwanted(self, led: set[int]) -> None:
        """Delete the segments of partitions that are no longer tiered, if the reason is on record."""
        now_ms = self._parts.clock.monotonic_ms()
        report_at_ms: dict[Identity, int] = {}
        for identity, remote in (found for index in led for found in self._parts.metadata.logs_of(index)):
            topic_id = identity[0]
            if self._has_remote_storage(topic_id) or not (segments := remote.segments()):
                continue
            if self._deletion_reason(topic_id) is not None or any(it.state is SegmentState.DELETE_STARTED for it in segments):
                self._begin(_Work(identity, "delete"), self._expirer.delete_all(remote, partial(self._deletion_reason, topic_id)))
                continue
            report_at_ms[identity] = self._report_at_ms.get(identity, now_ms + UNKNOWN_TOPIC_MS)
            if report_at_ms[identity] <= now_ms:
                report_at_ms[identity] = LONG_MAX
                log.warning(
                    "remote segments belong to no tiered topic and are kept, because no deletion is on record",
                    extra={
                        "partition": str(segments[0].topic_partition),
                        "topic_id": uuid_to_text(topic_id),
                        "segments": len(segments),
                        "help": "if no cluster needs the records, delete the objects under TOPIC-TOPICID/ in the remote store",
                    },
                )
        self._report_at_ms = report_at_ms

    def _deletion_reason(self, topic_id: Uuid) -> str | None:
        """The recorded reason to delete all remote segments of a topic, if there is one."""
        topic = self._image.topics.by_id.get(topic_id)
        if topic is None:
            is_deleted = topic_id in self._known_ids or self._parts.was_topic_deleted(topic_id)
            return "its topic was deleted" if is_deleted else None
        is_requested = is_remote_deletion_requested(self._image.configs.of_topic(topic.name))
        return "tiered storage was disabled with remote.log.delete.on.disable" if is_requested else None

    def _has_remote_storage(self, topic_id: Uuid) -> bool:
        topic = self._image.topics.by_id.get(topic_id)
        return topic is not None and has_remote_storage(self._image.configs.of_topic(topic.name))

    def _begin(self, work: _Work, doing: Coroutine[None, None, None]) -> None:
        if work in self._running:
            doing.close()
        else:
            task = self._running[work] = self._tasks.create_task(self._do(work, doing), name="tiering")
            # A task that is cancelled before its first step never awaits `doing`.
            task.add_done_callback(lambda _: doing.close())

    async def _do(self, work: _Work, doing: Coroutine[None, None, None]) -> None:
        try:
            await doing
        except (MetadataUnavailable, StoreError, StorageFailure) as error:
            log.warning(
                "remote segment copy or deletion failed; retrying at the next interval",
                extra={"work": work.kind, "topic_id": uuid_to_text(work.identity[0]), "partition": work.identity[1], "reason": str(error)},
            )
        finally:
            del self._running[work]

    def close(self) -> None:
        """Cancel the running tasks and start no more. The next leader deletes and repeats an interrupted copy.

        A stopping node first hands over its leaderships, which takes a while. Nothing would cancel tasks that started during that time.
        """
        self._is_closed = True
        self._hurry.set()
        for task in self._running.values():
            task.cancel()
        self._parts.metadata.close()
