"""Controller and KRaft metrics, under the names that JMX exporters give Apache Kafka's.

Every node reports the cluster-wide counts from its latest metadata, so aggregate them across nodes with max, not sum.
"""

from __future__ import annotations

from asyncio import sleep
from collections.abc import AsyncIterator
from typing import TYPE_CHECKING, Final, final

from odradek.base.prometheus import VALUES_PER_SLICE, Family, Metric

if TYPE_CHECKING:
    from odradek.broker.quorum.metadata_publisher import MetadataPublisher
    from odradek.broker.quorum.raft_driver import RaftDriver

ACTIVE: Final = Metric("kafka_controller_kafkacontroller_activecontrollercount", (), "1 on the active controller, else 0.")
OFFLINE: Final = Metric("kafka_controller_kafkacontroller_offlinepartitionscount", (), "Partitions of the cluster without a leader.")
NOT_PREFERRED: Final = Metric(
    "kafka_controller_kafkacontroller_preferredreplicaimbalancecount", (), "Partitions that are not led by their preferred replica."
)
TOPICS: Final = Metric("kafka_controller_kafkacontroller_globaltopiccount", (), "Number of topics in the cluster.")
PARTITIONS: Final = Metric("kafka_controller_kafkacontroller_globalpartitioncount", (), "Number of partitions in the cluster.")
ACTIVE_BROKERS: Final = Metric("kafka_controller_kafkacontroller_activebrokercount", (), "Number of active brokers.")
FENCED_BROKERS: Final = Metric("kafka_controller_kafkacontroller_fencedbrokercount", (), "Number of fenced brokers.")

STATE: Final = Metric("kafka_server_raftmetrics_current_state", ("current_state",), "1, with this node's quorum state as a label.")
LEADER: Final = Metric("kafka_server_raftmetrics_current_leader", (), "Node id of the quorum leader, or -1 if there is none.")
EPOCH: Final = Metric("kafka_server_raftmetrics_current_epoch", (), "The epoch of the quorum.")
HIGH_WATERMARK: Final = Metric("kafka_server_raftmetrics_high_watermark", (), "High watermark of the metadata log.")
LOG_END: Final = Metric("kafka_server_raftmetrics_log_end_offset", (), "End offset of this node's metadata log.")

OBSERVER: Final = "observer"


@final
class QuorumMetrics:
    def __init__(self, quorum: RaftDriver, metadata: MetadataPublisher, node_id: int) -> None:
        self._quorum = quorum
        self._metadata = metadata
        self._node_id = node_id

    async def families(self) -> AsyncIterator[Family]:
        image = self._metadata.image
        partitions_count = offline_count = others_count = 0
        for topic in image.topics.by_id.values():
            for partition in topic.partitions.values():
                partitions_count += 1
                offline_count += not partition.has_leader
                others_count += not partition.has_preferred_leader
                if partitions_count % VALUES_PER_SLICE == 0:
                    await sleep(0)
        fenced_count = sum(broker.is_fenced for broker in image.cluster.brokers.values())
        raft = self._quorum.node
        for metric, value in (
            (ACTIVE, int(raft.is_leader)),
            (OFFLINE, offline_count),
            (NOT_PREFERRED, others_count),
            (TOPICS, len(image.topics.by_id)),
            (PARTITIONS, partitions_count),
            (ACTIVE_BROKERS, len(image.cluster.brokers) - fenced_count),
            (FENCED_BROKERS, fenced_count),
            (LEADER, raft.leader_id),
            (EPOCH, raft.epoch),
            (HIGH_WATERMARK, raft.committed_offset),
            (LOG_END, raft.log_end_offset),
        ):
            yield metric, [((), value)]
        state = type(raft.role).__name__.lower() if self._node_id in raft.voter_ids else OBSERVER
        yield STATE, [((state,), 1)]
