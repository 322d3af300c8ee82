"""Samples a worker's input, and warns once per topic if its keys are not where the source's partitioner puts them."""

from __future__ import annotations

import logging
from collections.abc import Collection
from typing import Final, final

from odradek.client import Consumer, ConsumerRecord, TopicPartition
from odradek.streams.topology.copartitioning import depends_on_partitioner, partitioner_problem
from odradek.streams.topology.nodes import SourceNode
from odradek.streams.topology.topology import SubTopology, Topology

log = logging.getLogger("odradek.streams")

_SAMPLES_PER_BATCH: Final = 16


@final
class PartitionerCheck:
    def __init__(self, topology: Topology, consumer: Consumer) -> None:
        self._topology, self._consumer = topology, consumer
        self._watched: dict[str, tuple[SourceNode, int]] = {}
        self._reported: set[str] = set()

    async def watch(self, part: SubTopology, partitions: Collection[TopicPartition]) -> None:
        """Look up the partition counts of a task's input. Raises ClientError."""
        for topic, _ in sorted(partitions):
            if depends_on_partitioner(part, topic) and (source := part.source_for(topic, self._topology)):
                self._watched[topic] = source, await self._consumer.partition_count(topic)

    def sample(self, topic: str, records: list[ConsumerRecord]) -> None:
        if topic in self._watched and topic not in self._reported:
            source, count = self._watched[topic]
            if count > 1 and (problem := partitioner_problem(source, records[:: len(records) // _SAMPLES_PER_BATCH + 1], count)):
                self._reported.add(topic)
                log.warning("a key is in an unexpected partition, so joins and queries can miss it: %s", problem)
