"""Plans the migration of the nodes on one machine: the snapshot, the new settings, and everything that blocks or changes.

Every node receives the whole snapshot, so any majority of the controllers can start first, and no broker ever sees metadata without its
partitions. Raft assumes that equal offsets mean equal content. Machines that read ZooKeeper at different times must therefore prove that
they read the same state, which is the purpose of the fingerprint.

The fingerprint cannot protect a machine that is not migrated again after ZooKeeper has changed. The snapshot's end offset therefore grows
when an old broker runs or one of Kafka's tools writes to ZooKeeper. Raft then replaces the older snapshot, and stops a node that has a
newer one than the leader.
"""

from __future__ import annotations

import hashlib
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from odradek.metadata.record_codec import encode_metadata_records
from odradek.migration.behavior_checks import check_behavior, check_unclean_election
from odradek.migration.cluster_metadata import MIGRATED_METADATA_VERSION, ClusterMetadata, convert_cluster
from odradek.migration.config_conversion import dynamic_config_of
from odradek.migration.directory_checks import check_identity, check_logs, check_shutdown
from odradek.migration.directory_survey import FoundDirectory
from odradek.migration.findings import Findings, MigrationFailed, listed
from odradek.migration.server_properties import Choices, convert_properties, is_dedicated_controller, log_directories_of, resolved
from odradek.migration.znodes import CONTROLLER_EPOCH, NOTIFICATIONS, TOPICS, Tree, Znode, parsing

_FINGERPRINT_DIGITS: Final = 16


@dataclass(frozen=True, slots=True, kw_only=True)
class NodePlan:
    """One node's new settings and its directories. The last directory holds the metadata log."""

    node_id: int
    properties: Mapping[str, str]
    directories: Sequence[FoundDirectory]


@dataclass(frozen=True, slots=True, kw_only=True)
class Plan:
    """`values` and `end_offset` describe the snapshot. `other_nodes` are the brokers and controllers that this run does not migrate."""

    cluster: ClusterMetadata
    values: Sequence[bytes]
    end_offset: int
    fingerprint: str
    nodes: Sequence[NodePlan]
    other_nodes: Sequence[int]
    findings: Findings


def plan_migration(
    tree: Tree,
    files: Sequence[Mapping[str, str]],
    choices: Choices,
    survey: Callable[[str], FoundDirectory],
    *,
    allow_unclean: bool = False,
) -> Plan:
    """Plan the migration of the nodes whose server.properties are `files`. `survey` describes a local directory.

    Raises:
        MigrationFailed: the tree is malformed, or a node's id is unknown.
    """
    findings = Findings()
    cluster = convert_cluster(tree, findings)
    nodes = []
    for old in files:
        node = _plan_node(tree, cluster, old, choices, survey, findings)
        if not cluster.running_brokers:
            check_shutdown(node.directories, node.node_id, findings, allow_unclean=allow_unclean)
        nodes.append(node)
    for node in nodes:
        check_behavior(tree, cluster, node.node_id, node.properties, choices, findings)
    check_unclean_election(cluster, [node.properties for node in nodes], findings)
    ids = Counter(node.node_id for node in nodes)
    findings.blockers += [f"node {node_id} is given {count} times; check --config" for node_id, count in ids.items() if count > 1]
    if new_controllers := sorted(choices.controllers.keys() - cluster.broker_ids - ids.keys()):
        findings.notices.append(f"controllers without replicas must be migrated too, not formatted: nodes {listed(new_controllers)}")
    values = list(encode_metadata_records(cluster.records, MIGRATED_METADATA_VERSION))
    return Plan(
        cluster=cluster,
        values=values,
        end_offset=_end_offset(tree),
        fingerprint=_fingerprint(tree, cluster.cluster_id, values, choices),
        nodes=nodes,
        other_nodes=sorted({*cluster.broker_ids, *map(int, cluster.running_brokers), *choices.controllers} - ids.keys()),
        findings=findings,
    )


def check_ready(plan: Plan, fingerprint: str | None) -> None:
    """Verify that the plan may be written. `fingerprint` is the one that the operator expects.

    Raises:
        MigrationFailed: it may not.
    """
    if plan.cluster.running_brokers:
        raise MigrationFailed(
            f"brokers are still registered in ZooKeeper: {listed(plan.cluster.running_brokers)}",
            "stop every broker and wait for its ZooKeeper session to end, or pass --dry-run",
        )
    if plan.findings.blockers:
        raise MigrationFailed("the migration is blocked, and no log directory was changed", "fix the blockers and run the command again")
    if fingerprint is None and plan.other_nodes:
        raise MigrationFailed(
            f"this run does not include nodes {listed(plan.other_nodes)}, which must get exactly the same metadata",
            "run --dry-run once on the stopped cluster, and pass the --fingerprint that it prints on every machine",
        )
    if fingerprint not in (None, plan.fingerprint):
        raise MigrationFailed(
            f"the fingerprint is not {fingerprint}: ZooKeeper, --controllers or the Odradek version has changed since the dry run",
            "repeat the dry run, then migrate every machine with the new fingerprint, including those that are already migrated",
        )


def _plan_node(
    tree: Tree,
    cluster: ClusterMetadata,
    old: Mapping[str, str],
    choices: Choices,
    survey: Callable[[str], FoundDirectory],
    findings: Findings,
) -> NodePlan:
    directories = {path: survey(path) for path in log_directories_of(old)}
    node_id = _node_id(resolved(old), list(directories.values()))
    is_controller_only = is_dedicated_controller(old)
    if old.get("process.roles", "").strip() and not is_controller_only:
        raise MigrationFailed(f"the file of node {node_id} is already a KRaft broker's", "pass the server.properties of the old broker")
    if is_controller_only and node_id in cluster.broker_ids:
        findings.blockers.append(f"node {node_id}: a dedicated controller cannot have the id of a broker")
    properties = convert_properties(old, node_id, dynamic_config_of(tree, node_id), choices, findings)
    for directory in directories.values():
        check_identity(directory, node_id, cluster.cluster_id, findings, may_be_new=is_controller_only)
    check_logs(list(directories.values()), node_id, cluster, findings)
    metadata_path = resolved(properties)["metadata.log.dir"].rstrip("/") or "/"
    if earlier := {found.journal.metadata_directory for found in directories.values() if found.journal} - {metadata_path}:
        findings.blockers.append(f"node {node_id}: an earlier run used metadata.log.dir={min(earlier)}; use it again, or roll back first")
    metadata_directory = directories.pop(metadata_path, None)
    if metadata_directory is None:
        metadata_directory = survey(metadata_path)
        check_identity(metadata_directory, node_id, cluster.cluster_id, findings, may_be_new=True)
    return NodePlan(node_id=node_id, properties=properties, directories=[*directories.values(), metadata_directory])


def _node_id(old: Mapping[str, str], directories: Sequence[FoundDirectory]) -> int:
    # A generated broker id is stored only in meta.properties.
    candidates = [old.get("node.id"), old.get("broker.id"), *(directory.identity.get("broker.id") for directory in directories)]
    for text in candidates:
        if text is not None and text.strip().isdecimal():
            return int(text)
    raise MigrationFailed(
        f"neither the configuration nor {directories[0].path}/meta.properties has a broker id", "run the command on the broker's machine"
    )


def _end_offset(tree: Tree) -> int:
    """A sum of counters that never decrease. It misses only direct edits of a znode while no broker runs."""
    return _controller_epoch(tree) + sum(
        max(0, tree.znodes[path].child_version) for path in (TOPICS, *NOTIFICATIONS) if path in tree.znodes
    )


def _controller_epoch(tree: Tree) -> int:
    """The number of controller elections. It changes if an old broker runs at all, even if nothing else does. The first epoch is 1."""
    with parsing(CONTROLLER_EPOCH):
        return max(1, int(tree.znodes.get(CONTROLLER_EPOCH, Znode(b"1")).data))


def _fingerprint(tree: Tree, cluster_id: str, values: Sequence[bytes], choices: Choices) -> str:
    digest = hashlib.sha256()
    for part in (cluster_id.encode(), choices.voters.encode(), str(_end_offset(tree)).encode(), *values):
        digest.update(len(part).to_bytes(4, "big") + part)
    return digest.hexdigest()[:_FINGERPRINT_DIGITS]
