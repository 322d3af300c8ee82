"""Converts a ZooKeeper tree to the records of a KRaft snapshot (`ZkMigrationClient.scala`). Pure.

The result depends only on the tree, so every machine computes the same snapshot.

No broker is registered and no partition has a leader, as after a shutdown of the whole cluster. The controller elects leaders from the
migrated ISRs as brokers start, and each election increments the leader epoch past any epoch in the logs.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from odradek.base.identifiers import METADATA_TOPIC_NAME, MIGRATING_DIRECTORY, NO_NODE, TopicPartition, Uuid, uuid_from_text
from odradek.controller.activation import bootstrap_records
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.feature_levels import ELIGIBLE_LEADER_REPLICAS_VERSION
from odradek.metadata.image import EMPTY_IMAGE, MetadataImage
from odradek.metadata.record_codec import MetadataRecord
from odradek.migration.config_conversion import broker_config_records, topic_config_records
from odradek.migration.derived_ids import derived_id
from odradek.migration.findings import Findings, MigrationFailed, listed
from odradek.migration.security_records import acl_records, token_records, user_and_quota_records
from odradek.migration.takeover_check import check_dormant_acls, check_resource_configs
from odradek.migration.znodes import BROKER_IDS, CONSUMERS, TOPICS, Tree, parsing, state_path
from odradek.protocol.internal_records.metadata import PartitionRecord, ProducerIdsRecord, TopicRecord

_KRAFT_MIGRATION: Final = "/migration"
_PRODUCER_IDS: Final = "/latest_producer_id_block"
# 4.3-IV0, so that Apache Kafka 4.3 can serve the result too. An operator raises it after the migration.
MIGRATED_METADATA_VERSION: Final = 30


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterMetadata:
    """A converted cluster. `running_brokers` are those that are registered in ZooKeeper.

    The partitions in `never_led` have never had a leader, so their brokers have not created their logs.
    """

    cluster_id: str
    records: Sequence[MetadataRecord]
    image: MetadataImage
    partitions: Mapping[TopicPartition, PartitionRecord]
    running_brokers: Sequence[str]
    never_led: Collection[TopicPartition]

    @property
    def broker_ids(self) -> set[int]:
        """The brokers that have a replica."""
        return {broker for partition in self.partitions.values() for broker in partition.replicas}


def feature_records() -> list[MetadataRecord]:
    """The features of a new cluster, except eligible leader replicas (ELR), which would change how min.insync.replicas is configured."""
    return bootstrap_records(MIGRATED_METADATA_VERSION, {ELIGIBLE_LEADER_REPLICAS_VERSION: 0})


def convert_cluster(tree: Tree, findings: Findings) -> ClusterMetadata:
    """Convert everything in `tree`.

    Raises:
        MigrationFailed: the tree is not a Kafka cluster's, or a znode is malformed.
    """
    cluster_id = tree.document("/cluster/id").get("id")
    if not isinstance(cluster_id, str):
        raise MigrationFailed("ZooKeeper has no Kafka cluster at this path", "use the brokers' zookeeper.connect, including its chroot")
    topics = list(tree.children(TOPICS))
    records = feature_records()
    partitions: dict[TopicPartition, PartitionRecord] = {}
    for topic in topics:
        topic_id = _topic_id(tree, cluster_id, topic)
        converted = _partition_records(tree, topic, topic_id)
        records += [TopicRecord(name=topic, topic_id=topic_id), *converted]
        partitions |= {TopicPartition(topic, record.partition_id): record for record in converted}
    records += topic_config_records(tree, topics, findings)
    records += broker_config_records(tree, findings)
    records += user_and_quota_records(tree, findings)
    records += _producer_id_records(tree)
    records += acl_records(tree, cluster_id, findings)
    records += token_records(tree)
    image = _image_of(records)
    check_resource_configs(image, findings)
    check_dormant_acls(image, findings)
    _check_pending_work(tree, partitions, findings)
    _check_partitions(tree, partitions, findings)
    return ClusterMetadata(
        cluster_id=cluster_id,
        records=records,
        image=image,
        partitions=partitions,
        running_brokers=tree.children(BROKER_IDS),
        never_led={partition for partition in partitions if state_path(*partition) not in tree.znodes},
    )


def _image_of(records: Sequence[MetadataRecord]) -> MetadataImage:
    delta = MetadataDelta(EMPTY_IMAGE)
    for record in records:
        delta.replay(record)
    return delta.apply(0, 0)


def _topic_id(tree: Tree, cluster_id: str, topic: str) -> Uuid:
    path = f"{TOPICS}/{topic}"
    text = tree.document(path).get("topic_id")
    if text is None:
        return derived_id(cluster_id, path, tree.znodes[path].created_zxid)
    with parsing(path):
        return uuid_from_text(text)


def _partition_records(tree: Tree, topic: str, topic_id: Uuid) -> list[PartitionRecord]:
    path = f"{TOPICS}/{topic}"
    assignment = tree.document(path)
    with parsing(path):
        records = [
            PartitionRecord(
                partition_id=index,
                topic_id=topic_id,
                replicas=[int(broker) for broker in assignment["partitions"][str(index)]],
                adding_replicas=list(assignment.get("adding_replicas", {}).get(str(index), ())),
                removing_replicas=list(assignment.get("removing_replicas", {}).get(str(index), ())),
                leader=NO_NODE,
            )
            for index in range(len(assignment["partitions"]))
        ]
    for record in records:
        # Each broker reports the directories of its replicas when it starts.
        record.directories = [MIGRATING_DIRECTORY] * len(record.replicas)
        _add_state(tree, state_path(topic, record.partition_id), record)
    return records


def _add_state(tree: Tree, path: str, record: PartitionRecord) -> None:
    if path not in tree.znodes:
        # The partition has never had a leader, so all of its replicas are empty.
        record.isr, record.leader_epoch, record.partition_epoch = list(record.replicas), 0, 0
        return
    state = tree.document(path)
    with parsing(path):
        record.isr = [int(broker) for broker in state["isr"]]
        record.leader_epoch = int(state["leader_epoch"])
        record.leader_recovery_state = int(state.get("leader_recovery_state", 0))
    record.partition_epoch = tree.znodes[path].version


def _producer_id_records(tree: Tree) -> list[MetadataRecord]:
    """Continue after the last allocated block. A reused producer id would make brokers discard new records as duplicates."""
    block = tree.document(_PRODUCER_IDS)
    if not block:
        return []
    with parsing(_PRODUCER_IDS):
        return [ProducerIdsRecord(broker_id=-1, broker_epoch=-1, next_producer_id=int(block["block_end"]) + 1)]


def _check_pending_work(tree: Tree, partitions: Mapping[TopicPartition, PartitionRecord], findings: Findings) -> None:
    # zookeeper-security-migration creates this znode without data.
    if _KRAFT_MIGRATION in tree.znodes and tree.znodes[_KRAFT_MIGRATION].data:
        findings.blockers.append(
            "Apache Kafka's own KRaft migration has been started (the znode /migration exists), so ZooKeeper may be out of date; "
            "finish or revert that migration"
        )
    if deleted := tree.children("/admin/delete_topics"):
        findings.blockers.append(f"topics are being deleted: {listed(deleted)}; run all old brokers until the deletions finish")
    moving = [partition for partition, record in partitions.items() if record.adding_replicas or record.removing_replicas]
    if moving or "/admin/reassign_partitions" in tree.znodes:
        findings.blockers.append(
            f"partitions are being reassigned: {listed(moving) or 'see /admin/reassign_partitions'}; "
            "let the reassignments finish, or cancel them with kafka-reassign-partitions"
        )
    if groups := tree.children(CONSUMERS):
        findings.notices.append(f"offsets that consumers of Kafka 0.8 stored in ZooKeeper are not migrated: groups {listed(groups)}")


def _check_partitions(tree: Tree, partitions: Mapping[TopicPartition, PartitionRecord], findings: Findings) -> None:
    if broken := [partition for partition, record in partitions.items() if not record.isr or not set(record.isr) <= set(record.replicas)]:
        findings.blockers.append(
            f"the ISR is empty or contains a broker that is not a replica: {listed(broken)}; elect a leader on the old cluster"
        )
    if METADATA_TOPIC_NAME in tree.children(TOPICS):
        findings.blockers.append(f"KRaft reserves the topic name {METADATA_TOPIC_NAME}; delete that topic on the old cluster")
    if without_id := [topic for topic in tree.children(TOPICS) if "topic_id" not in tree.document(f"{TOPICS}/{topic}")]:
        findings.notices.append(f"topics without a topic id get one: {listed(without_id)}")
    shrunk = [partition for partition, record in partitions.items() if len(record.isr) < len(record.replicas)]
    if shrunk and tree.children(BROKER_IDS):
        findings.notices.append(f"partitions are under-replicated: {listed(shrunk)}; let them catch up before you stop the brokers")
