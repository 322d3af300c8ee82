"""The metadata image in the form that self-balancing plans on."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import final

from odradek.balancer.brokers import Brokers
from odradek.balancer.moves import Move
from odradek.base.identifiers import TopicPartition, Uuid
from odradek.metadata.image import MetadataImage
from odradek.metadata.partition_registration import PartitionRegistration


@final
@dataclass(slots=True)
class ClusterState:
    """`replicas` has the target replicas of the `ongoing` moves. `holders` are the brokers with a replica that is not still being added."""

    brokers: Brokers
    states: dict[TopicPartition, PartitionRegistration] = field(default_factory=dict)
    replicas: dict[TopicPartition, tuple[int, ...]] = field(default_factory=dict)
    ongoing: dict[TopicPartition, Move] = field(default_factory=dict)
    holders: set[int] = field(default_factory=set)
    topic_ids: dict[str, Uuid] = field(default_factory=dict)

    @classmethod
    def of(cls, image: MetadataImage) -> ClusterState:
        registered = image.cluster.brokers
        fenced = frozenset(broker_id for broker_id, broker in registered.items() if not broker.is_active)
        cordoned = frozenset(
            broker_id
            for broker_id, broker in registered.items()
            if broker.directories and set(broker.directories) <= set(broker.cordoned_directories or ())
        )
        hosts = {broker_id: broker.host for broker_id, broker in registered.items()}
        cluster = cls(Brokers.on_hosts({broker_id: broker.rack for broker_id, broker in registered.items()}, hosts, fenced, cordoned))
        for topic in image.topics.by_name.values():
            cluster.topic_ids[topic.name] = topic.id
            for index, state in topic.partitions.items():
                partition = TopicPartition(topic.name, index)
                before = after = state.replicas
                if state.is_reassigning:
                    before = tuple(one for one in state.replicas if one not in state.adding_replicas)
                    after = tuple(one for one in state.replicas if one not in state.removing_replicas)
                    cluster.ongoing[partition] = Move(partition, before, after)
                cluster.states[partition] = state
                cluster.replicas[partition] = after
                cluster.holders.update(before)
        return cluster


def awaited_replicas(state: PartitionRegistration) -> list[int]:
    """The replicas that must join the ISR before the partition's reassignment can complete.

    A reassignment that removes more replicas than it adds also waits for those that stay (`PartitionChange`).
    """
    needs_all = len(state.adding_replicas) < len(state.removing_replicas)
    return [
        one
        for one in state.replicas
        if one not in state.isr and (one in state.adding_replicas or (needs_all and one not in state.removing_replicas))
    ]
