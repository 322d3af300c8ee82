"""Compares a broker's log directories with ZooKeeper, to find everything that could lose records at the first KRaft start. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

from odradek.base.identifiers import METADATA_TOPIC_NAME
from odradek.migration.cluster_metadata import ClusterMetadata
from odradek.migration.directory_survey import FoundDirectory
from odradek.migration.findings import Findings, listed
from odradek.migration.takeover_check import check_record_formats


def check_identity(directory: FoundDirectory, node_id: int, cluster_id: str, findings: Findings, *, may_be_new: bool) -> None:
    """Check that the directory belongs to this broker of the ZooKeeper cluster or, with `may_be_new`, that it is unused."""
    identity, path = directory.identity, directory.path
    problem = None
    if directory.has_run_kraft and directory.journal is None and "broker.id" in identity:
        problem = f"has a metadata log from Apache Kafka's own migration; if that was reverted, move {METADATA_TOPIC_NAME}-0 away"
    elif directory.has_run_kraft:
        problem = "has already been used by a KRaft node, so ZooKeeper is out of date; start the node with its new file"
    elif directory.has_lost_metadata_log:
        problem = "was migrated, but its metadata log is missing, so the node may have run and ZooKeeper may be out of date; mount its disk"
    elif directory.meta_properties is None:
        if not may_be_new or directory.logs:
            problem = "has no meta.properties; check log.dirs and that the disk is mounted, or start the old broker once"
    elif identity.get("version", "0") != "0":
        problem = "is already formatted for KRaft; a new controller needs an empty directory"
    elif identity.get("cluster.id") != cluster_id:
        problem = f"belongs to cluster {identity.get('cluster.id')}, but ZooKeeper has cluster {cluster_id}; check --zookeeper"
    elif identity.get("broker.id") != str(node_id):
        problem = f"belongs to broker {identity.get('broker.id')}; check broker.id and log.dirs"
    if problem is not None:
        findings.blockers.append(f"node {node_id}: {path} {problem}")


def check_shutdown(directories: Sequence[FoundDirectory], node_id: int, findings: Findings, *, allow_unclean: bool) -> None:
    """Check for a clean shutdown. After a power loss, a replica in the ISR may lack acknowledged records and still be elected."""
    unclean = [directory.path for directory in directories if directory.logs and not directory.was_clean]
    if unclean and allow_unclean:
        findings.notices.append(f"node {node_id}: the broker did not shut down cleanly, so its first start recovers {listed(unclean)}")
    elif unclean:
        findings.blockers.append(
            f"node {node_id}: the broker did not shut down cleanly, so {listed(unclean)} may lack acknowledged records; "
            "start the old cluster, wait for full ISRs and stop it again, or pass --allow-unclean-shutdown"
        )


def check_logs(directories: Sequence[FoundDirectory], node_id: int, cluster: ClusterMetadata, findings: Findings) -> None:
    """Check that the broker has exactly the logs that ZooKeeper assigns to it."""
    assigned = {partition: record for partition, record in cluster.partitions.items() if node_id in record.replicas}
    found = [log for directory in directories for log in directory.logs]
    copies = Counter(log.partition for log in found)
    own = [log for log in found if log.partition in assigned]
    missing = [partition for partition in assigned if partition not in copies and partition not in cluster.never_led]
    # On a running cluster, an election may have happened since ZooKeeper was read.
    settled = [] if cluster.running_brokers else own
    blockers: dict[str, Sequence[object]] = {
        "in-sync replicas have no log: {}; check log.dirs and that every disk is mounted": [
            partition for partition in missing if node_id in assigned[partition].isr
        ],
        "logs exist in two log directories: {}; move the outdated copies away": [
            partition for partition in assigned if copies[partition] > 1
        ],
        "logs have a different topic id than ZooKeeper: {}; move each away, or delete its partition.metadata if its records are current": [
            log.partition for log in own if log.topic_id not in (None, assigned[log.partition].topic_id)
        ],
        "logs have a newer leader epoch than ZooKeeper: {}; ZooKeeper is out of date, so check --zookeeper": [
            log.partition for log in settled if log.last_leader_epoch > assigned[log.partition].leader_epoch
        ],
        "replicas are moving between log directories: {}; run the old broker until the moves finish": [
            name for directory in directories for name in directory.future_logs
        ],
    }
    notices: dict[str, Sequence[object]] = {
        "out-of-sync replicas have no log and will be copied from their leaders: {}": [
            partition for partition in missing if node_id not in assigned[partition].isr
        ],
        "logs that are not assigned to this broker will be renamed to -stray at the first start: {}": [
            partition for partition in copies if partition not in assigned
        ],
    }
    check_record_formats(node_id, [log.partition for log in found if log.has_old_format], findings)
    for messages, checks in ((findings.blockers, blockers), (findings.notices, notices)):
        messages.extend(f"node {node_id}: {text.format(listed(names))}" for text, names in checks.items() if names)
