"""Controller and KRaft metrics, under the names that JMX exporters give Apache Kafka's.

Every node reports the cluster-wide counts from its latest metadata, so aggregate them across nodes with max, not sum.
"""

from __future__ import annotations

from asyncio import sleep
from collections.abc import AsyncIterator
from typing import TYPE_CHECKING, Final, final

from odradek.base.prometheus import COUNTER, VALUES_PER_SLICE, Family, Metric
from odradek.metadata.partition_registration import RECOVERED

if TYPE_CHECKING:
    from odradek.base.clock import Clock
    from odradek.broker.quorum.metadata_publisher import MetadataPublisher
    from odradek.broker.quorum.raft_driver import RaftDriver
    from odradek.metadata.delta import MetadataDelta
    from odradek.metadata.image import MetadataImage

ACTIVE: Final = Metric("kafka_controller_kafkacontroller_activecontrollercount", (), "1 on the active controller, else 0.")
OFFLINE: Final = Metric("kafka_controller_kafkacontroller_offlinepartitionscount", (), "Partitions of the cluster without a leader.")
NOT_PREFERRED: Final = Metric(
    "kafka_controller_kafkacontroller_preferredreplicaimbalancecount", (), "Partitions that are not led by their preferred replica."
)
TOPICS: Final = Metric("kafka_controller_kafkacontroller_globaltopiccount", (), "Number of topics in the cluster.")
PARTITIONS: Final = Metric("kafka_controller_kafkacontroller_globalpartitioncount", (), "Number of partitions in the cluster.")
ACTIVE_BROKERS: Final = Metric("kafka_controller_kafkacontroller_activebrokercount", (), "Number of active brokers.")
FENCED_BROKERS: Final = Metric("kafka_controller_kafkacontroller_fencedbrokercount", (), "Number of fenced brokers.")
UNCLEAN_ELECTIONS: Final = Metric(
    "kafka_controller_controllerstats_uncleanleaderelections_total", (), "Leaders elected from outside the ISR and the ELR.", COUNTER
)
METADATA_ERRORS: Final = Metric(
    "kafka_controller_kafkacontroller_metadataerrorcount", (), "Metadata changes that this node failed to apply."
)
METADATA_LAG: Final = Metric(
    "kafka_server_brokermetadatametrics_last_applied_record_lag_ms", (), "Age of the last applied metadata record; 0 on the quorum leader."
)

VOTE: Final = Metric("kafka_server_raftmetrics_current_vote", (), "The node that this node voted for in the current epoch, or -1.")
STATE: Final = Metric("kafka_server_raftmetrics_current_state", ("current_state",), "1, with this node's quorum state as a label.")
LEADER: Final = Metric("kafka_server_raftmetrics_current_leader", (), "Node id of the quorum leader, or -1 if there is none.")
EPOCH: Final = Metric("kafka_server_raftmetrics_current_epoch", (), "The epoch of the quorum.")
HIGH_WATERMARK: Final = Metric("kafka_server_raftmetrics_high_watermark", (), "High watermark of the metadata log.")
LOG_END: Final = Metric("kafka_server_raftmetrics_log_end_offset", (), "End offset of this node's metadata log.")

OBSERVER: Final = "observer"


@final
class QuorumMetrics:
    def __init__(self, quorum: RaftDriver, metadata: MetadataPublisher, node_id: int, clock: Clock) -> None:
        self._quorum = quorum
        self._metadata = metadata
        self._node_id = node_id
        self._clock = clock
        self._unclean_count = 0

    def on_metadata_update(self, delta: MetadataDelta, image: MetadataImage) -> None:
        for topic in delta.topics.changed_topics.values():
            if topic.before is None:
                continue
            for index, after in topic.changed_partitions.items():
                before = topic.before.partitions.get(index)
                if before is None or not after.has_leader or after.leader in before.isr + before.eligible_leader_replicas:
                    continue
                # A reassignment adds a replica that has caught up to the ISR, and elects it, in one change.
                self._unclean_count += after.leader not in before.adding_replicas or after.leader_recovery_state != RECOVERED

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
            (UNCLEAN_ELECTIONS, self._unclean_count),
            (METADATA_ERRORS, self._metadata.errors_count),
            (METADATA_LAG, 0 if raft.is_leader else max(self._clock.now_ms() - image.last_append_time_ms, 0)),
            (VOTE, raft.voted_id),
            (LEADER, raft.leader_id),
            (EPOCH, raft.epoch),
            (HIGH_WATERMARK, raft.committed_offset),
            (LOG_END, raft.log_end_offset),
        ):
            yield metric, [((), value)]
        state = type(raft.role).__name__.lower() if self._node_id in raft.voter_ids else OBSERVER
        yield STATE, [((state,), 1)]
