"""Warns once if sampled keys are not where their source's partitioner puts them, or if merged topics place keys differently.

This covers only what `GrowthGuard` cannot enforce: SQL's older persistent queries, custom processors, and keys that
the program places itself.
"""

from __future__ import annotations

import logging
from collections.abc import Collection, Sequence
from typing import Final, final

from odradek.client import Consumer, ConsumerRecord, TopicPartition
from odradek.streams.runtime.fault_log import FaultLog
from odradek.streams.topology.copartitioning import depends_on_partitioner, merge_problem, merged_inputs, partitioner_problem
from odradek.streams.topology.nodes import SourceNode
from odradek.streams.topology.topology import SubTopology, Topology

log = logging.getLogger("odradek.streams")

_SAMPLES_PER_BATCH: Final = 16


@final
class PartitionerCheck:
    def __init__(self, topology: Topology, consumer: Consumer, fault_log: FaultLog | None = None) -> None:
        self._topology, self._consumer = topology, consumer
        self._fault_log = fault_log
        self._watched: dict[str, tuple[SourceNode, int]] = {}
        self._reported: set[str] = set()
        self._reported_operators: set[str] = set()
        # Like `TaskContext.warnings`.
        self.warnings: list[str] = []

    async def watch(self, part: SubTopology, partitions: Collection[TopicPartition]) -> None:
        """Look up the partition counts of a task's input. Raises ClientError."""
        for topic, _ in sorted(partitions):
            if depends_on_partitioner(part, topic) and (source := part.source_for(topic, self._topology)) and not source.is_unchecked:
                self._watched[topic] = source, await self._consumer.partition_count(topic)
        for topics, node in merged_inputs(self._topology, part, {one.topic for one in partitions}).items():
            counts = {topic: await self._consumer.partition_count(topic) for topic in topics}
            if node.name not in self._reported_operators and (problem := merge_problem(self._topology, part, counts)):
                self._reported_operators.add(node.name)
                self.warnings.append(f"operator {node.name}: merged topics can split the state of a key. Call repartition() before it")
                log.warning(
                    "merged topics can put one key into different tasks, which splits its state: %s",
                    f"{node.name} ({node.location}) reads {', '.join(topics)}, but {problem}. Call repartition() before that operator",
                )

    def sample(self, topic: str, records: Sequence[ConsumerRecord]) -> None:
        if topic in self._watched and topic not in self._reported:
            source, count = self._watched[topic]
            sampled = records[:: len(records) // _SAMPLES_PER_BATCH + 1]
            if count > 1 and self._fault_log is not None:
                self._fault_log.note_keys(source, sampled, count)
            elif count > 1 and (problem := partitioner_problem(source, sampled, count)):
                self._reported.add(topic)
                record, fix = problem
                self.warnings.append(f"topic {topic}: a key is in an unexpected partition, so joins and queries can miss it. {fix}")
                detail = f"offset {record.offset} of {topic}-{record.partition}, read at {source.location}. {fix}"
                log.warning("a key is in an unexpected partition, so joins and queries can miss it: %s", detail)
