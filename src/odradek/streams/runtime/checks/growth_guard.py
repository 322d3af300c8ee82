"""Keeps a record away from the wrong task's state, after its topic has gained partitions or another partitioner has placed it.

Producers can use a new partition count before the group learns of it, and some keys then move between the partitions that are already
assigned. No repair could separate such a key's state again. So a task that receives a key of another partition is held until current
metadata shows that the state still fits the topics. If it does, and the source has `expected_keys`, the worker starts again to realign it.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from typing import Final, NamedTuple, final

from odradek.client import ClientError, ConsumerRecord, TopicPartition
from odradek.streams.assignment.partitions import AssignmentError, PartitionCountChanged
from odradek.streams.assignment.task_id import TaskId
from odradek.streams.errors import MisplacedKey
from odradek.streams.runtime.batch_scans import keys_fit
from odradek.streams.runtime.internal_topics import InternalTopics
from odradek.streams.runtime.running_task import RunningTask
from odradek.streams.topology.key_partitioners import KEY_PARTITIONERS, KeyPartitioner
from odradek.streams.topology.nodes import SourceNode
from odradek.streams.topology.topology import Topology

_RETRY_S: Final = 0.1
_COMMIT_ATTEMPTS: Final = 100
# If a topic's keys follow no known partitioner, every batch looks moved. After a few lookups, one per `_QUIET_S` has to be enough.
_LOOKUPS_WITHOUT_LIMIT: Final = 5
_QUIET_S: Final = 1.0


class _Suspect(NamedTuple):
    task: RunningTask
    partition: TopicPartition
    records: Sequence[ConsumerRecord]
    suffix_bytes: int
    declared: KeyPartitioner


@final
class GrowthGuard:
    """`run` is a background task of the worker. `on_accepted` receives each batch once growth cannot explain where its keys are."""

    def __init__(
        self,
        topology: Topology,
        running: Mapping[TaskId, RunningTask],
        on_accepted: Callable[[str, Sequence[ConsumerRecord]], None],
        *,
        is_exactly_once: bool,
    ) -> None:
        self._is_exactly_once = is_exactly_once
        self._misplaced: MisplacedKey | None = None
        self._topology, self._running, self._on_accepted = topology, running, on_accepted
        self._clock = asyncio.get_running_loop().time
        # The partition counts that fit the state, and the partitioners that the producers were last seen to use.
        self._counts: Mapping[str, int] = {}
        self._partitioners: dict[str, KeyPartitioner] = {}
        self._lookups: Counter[str] = Counter()
        self._quiet_until_s: dict[str, float] = {}
        self._suspects: list[_Suspect] = []
        self._has_suspects = asyncio.Event()

    def check(self, task: RunningTask, partition: TopicPartition, records: Sequence[ConsumerRecord]) -> None:
        """Call this before the task can process the records."""
        part, topic = task.core.sub_topology, partition.topic
        source = part.source_for(topic, self._topology)
        if self._misplaced is not None or (source is not None and source.expected_keys is not None):
            self._check_every_key(source, partition, records)
            return
        # From a single partition, keys can move only to new ones.
        is_exposed = part.stores and topic not in part.repartition_sources and self._counts.get(topic) != 1
        if is_exposed and self._clock() >= self._quiet_until_s.get(topic, 0.0) and source is not None:
            suffix_bytes = source.key_serde.window_suffix_bytes
            if not self._fits(self._partitioners.get(topic, source.partitioner), partition, records, suffix_bytes):
                task.is_held = True
                self._suspects.append(_Suspect(task, partition, records, suffix_bytes, source.partitioner))
                self._has_suspects.set()
                return
        self._on_accepted(topic, records)

    def _check_every_key(self, source: SourceNode | None, partition: TopicPartition, records: Sequence[ConsumerRecord]) -> None:
        """All tasks are held, because any of them may join its next record with the misplaced one."""
        if self._misplaced is None and source is not None and source.expected_keys is not None:
            group, count = source.expected_keys
            if partition.partition < count and (
                count == 1 or keys_fit(list(records), source.key_serde.window_suffix_bytes, source.partitioner, count, partition.partition)
            ):
                return
            self._misplaced = MisplacedKey(group)
            self._has_suspects.set()
        for task in self._running.values():
            task.is_held = True

    def _fits(self, partitioner: KeyPartitioner, partition: TopicPartition, records: Sequence[ConsumerRecord], suffix_bytes: int) -> bool:
        count = self._counts.get(partition.topic)
        return count is not None and keys_fit(list(records), suffix_bytes, partitioner, count, partition.partition)

    async def run(self, topics: InternalTopics) -> None:
        """Raises PartitionCountChanged and MisplacedKey."""
        while await self._has_suspects.wait():
            # The metadata only covers the records that were fetched before it was requested.
            covered, misplaced = len(self._suspects), self._misplaced
            try:
                self._counts = await topics.verified_source_counts()
            except PartitionCountChanged:
                await self._commit_processed()
                raise
            except AssignmentError:
                # The group's assignment reports any other problem.
                pass
            except ClientError as error:
                if not error.retriable:
                    raise
                await asyncio.sleep(_RETRY_S)
                continue
            if misplaced is not None:
                if not self._is_exactly_once:
                    await self._commit_processed()
                raise misplaced
            if self._misplaced is None:
                self._release(covered)

    def _release(self, count: int) -> None:
        released, self._suspects = self._suspects[:count], self._suspects[count:]
        for task, partition, records, suffix_bytes, declared in released:
            task.is_held = any(one.task is task for one in self._suspects)
            fitting = (one for one in (declared, *KEY_PARTITIONERS.values()) if self._fits(one, partition, records, suffix_bytes))
            self._partitioners[partition.topic] = next(fitting, declared)
            self._on_accepted(partition.topic, records)
        for topic in {one.partition.topic for one in released}:
            self._lookups[topic] += 1
            if self._lookups[topic] > _LOOKUPS_WITHOUT_LIMIT:
                self._quiet_until_s[topic] = self._clock() + _QUIET_S
        if not self._suspects:
            self._has_suspects.clear()

    async def _commit_processed(self) -> None:
        """With at_least_once, the repaired application would otherwise add the uncommitted records to its state again."""
        for _ in range(_COMMIT_ATTEMPTS):
            for task in self._running.values():
                task.is_held = True
                task.core.context.commit_requested |= task.state.is_dirty
            if not any(task.state.is_dirty for task in self._running.values()):
                return
            await asyncio.sleep(_RETRY_S)
