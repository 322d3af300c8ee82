"""`odradek cluster status`: shows the nodes, the quorum leader and the under-replicated partitions on one screen.

Kafka spreads this over `kafka-cluster`, `kafka-metadata-quorum` and `kafka-topics --under-replicated-partitions`.
"""

from __future__ import annotations

import argparse
import json
import time
from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from odradek.base.identifiers import TopicPartition
from odradek.base.quick_dataclass import dataclass
from odradek.base.units import duration_text
from odradek.cli.common.chosen_cluster import add_client_config_argument
from odradek.cli.common.cluster_command import Report, add_cluster_arguments, add_watch_argument, glance
from odradek.cli.output.table import JSON, flowing_lines, table_lines, terminal_width
from odradek.cli.problems import CommandFailed
from odradek.client.admin.cluster_view import ClusterView
from odradek.client.admin.consistent_view import agreeing_view
from odradek.client.admin.core.cluster_calls import BrokerListing, ClusterListing, QuorumDescription
from odradek.client.admin.redundancy import redundancy_warnings
from odradek.client.connection.core.cluster import NO_LEADER, Cluster, PartitionDescription
from odradek.client.errors import UnsupportedByBroker
from odradek.protocol.node_problems import SILENT_QUORUM, Problem

if TYPE_CHECKING:
    from odradek.protocol.standby import StandbyStatus

# Keeps the status on one screen. `-o json` lists every partition.
PARTITIONS_SHOWN_MAX: Final = 10
# A controller fetches the metadata log at least twice a second.
SILENT_MS_MIN: Final = 3_000
_NODE_COLUMNS: Final = ("node", "roles", "address", "rack", "state", "metadata_lag")
_PARTITION_COLUMNS: Final = ("topic", "partition", "leader", "replicas", "in_sync", "missing")


@dataclass(frozen=True, slots=True)
class ClusterStatus:
    """`quorum` is None for a cluster without KRaft or a controller. `incomplete` has the offline and under-replicated partitions."""

    listing: ClusterListing
    quorum: QuorumDescription | None
    partitions_count: int
    incomplete: Sequence[tuple[TopicPartition, PartitionDescription]]
    warnings: Sequence[str] = ()
    problems: Sequence[Problem] = ()
    # None unless the cluster has a standby, or is not a primary.
    standby: StandbyStatus | None = None

    @property
    def leaderless_count(self) -> int:
        return sum(found.leader_id == NO_LEADER for _, found in self.incomplete)


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_cluster_arguments(parser)
    add_client_config_argument(parser)
    add_watch_argument(parser)


def run(options: argparse.Namespace) -> int:
    async def report(cluster: ClusterView) -> Report:
        status = await _status(cluster)
        lines = [json.dumps(status_data(status), ensure_ascii=False)] if options.output == JSON else status_lines(status)
        if SILENT_QUORUM in status.problems:
            return Report(lines, [CommandFailed("no controller responds, so this is the last state that a broker knows")])
        return Report(lines)

    return glance(options, report)


async def _status(cluster: ClusterView) -> ClusterStatus:
    listing, found = await agreeing_view(cluster, None)
    problems = []
    try:
        quorum = await cluster.responding_quorum()
        if quorum is None:
            problems.append(SILENT_QUORUM)
    except UnsupportedByBroker:
        quorum = None
    partitions_count = sum(len(topic.partitions) for topic in found.topics.values())
    warnings = await redundancy_warnings(cluster, listing, quorum, found)
    problems += await cluster.broker_problems(listing, quorum)
    standby = await cluster.standby_status(min(found.brokers)) if found.brokers else None
    if standby is not None and standby.accepts_writes and not (standby.renewals_ms or standby.peer_servers or standby.warnings):
        standby = None
    return ClusterStatus(listing, quorum, partitions_count, incomplete_partitions(found), warnings, problems, standby)


def incomplete_partitions(cluster: Cluster) -> list[tuple[TopicPartition, PartitionDescription]]:
    """The partitions that are offline or under-replicated."""
    return [
        (TopicPartition(name, index), found)
        for name, topic in sorted(cluster.topics.items())
        for index, found in topic.partitions.items()
        if found.leader_id == NO_LEADER or found.out_of_sync_ids
    ]


def node_rows(listing: ClusterListing, quorum: QuorumDescription | None) -> list[dict[str, object]]:
    """Every broker and every controller, by node id."""
    voters = quorum.voters if quorum is not None else {}
    rows: list[dict[str, object]] = []
    for node_id in sorted({*listing.brokers, *voters}):
        broker = listing.brokers.get(node_id)
        endpoint = broker.address if broker is not None else quorum.endpoints.get(node_id) if quorum is not None else None
        rows.append(
            {
                "node": node_id,
                "roles": ",".join([*(["broker"] if broker is not None else []), *(["controller"] if node_id in voters else [])]),
                "address": None if endpoint is None else str(endpoint),
                "rack": None if broker is None else broker.rack,
                "state": _state(node_id, broker, quorum),
                "metadata_lag": None if quorum is None else quorum.lag(node_id),
                "silent_ms": None if quorum is None else quorum.silent_ms(node_id),
            }
        )
    return rows


def _state(node_id: int, broker: BrokerListing | None, quorum: QuorumDescription | None) -> str:
    silent_ms = quorum.silent_ms(node_id) if quorum is not None else None
    silence = f", silent for {duration_text(silent_ms)}" if silent_ms is not None and silent_ms >= SILENT_MS_MIN else ""
    if broker is not None and broker.is_fenced:
        # A fenced broker is registered but not advertised to clients: it is down, starting or stopping.
        return f"fenced{silence}"
    return "serves" + silence if broker is not None else f"votes{silence}"


def status_lines(status: ClusterStatus) -> list[str]:
    width = terminal_width()
    serving = sum(not broker.is_fenced for broker in status.listing.brokers.values())
    quorum = status.quorum
    facts = [
        f"cluster {status.listing.cluster_id}",
        f"brokers {serving} of {len(status.listing.brokers)} up",
        *([f"quorum led by node {quorum.leader_id} in epoch {quorum.leader_epoch}"] if quorum is not None else []),
    ]
    lines = [*flowing_lines(facts, width=width), *table_lines(_NODE_COLUMNS, node_rows(status.listing, quorum), width=width)]
    if status.standby is not None:
        # `topic describe` imports this module too, and must start fast.
        from odradek.cli.standby.status_text import role_lines

        lines += role_lines(status.standby, time.time_ns() // 1_000_000)
    for problem in status.problems:
        label = "warning" if problem.is_early_warning else "problem"
        lines.append(f"{label}: {problem.what}; {problem.remedy}")
    lines += [f"warning: {warning}" for warning in status.warnings]
    incomplete, leaderless = len(status.incomplete), status.leaderless_count
    if not incomplete:
        return [*lines, f"partitions {status.partitions_count}, all fully in sync"]
    lines.append(f"partitions {status.partitions_count}, {incomplete} under-replicated, {leaderless} without a leader")
    # Offline partitions are the most urgent, so they come first.
    shown = sorted(status.incomplete, key=lambda found: found[1].leader_id != NO_LEADER)[:PARTITIONS_SHOWN_MAX]
    lines += table_lines(_PARTITION_COLUMNS, [partition_row(*found) for found in shown], width=width)
    if incomplete > len(shown):
        lines.append(f"and {incomplete - len(shown)} more")
    return [*lines, f"why: odradek topic describe {shown[0][0].topic} --why"]


def partition_row(partition: TopicPartition, found: PartitionDescription) -> dict[str, object]:
    return {
        "topic": partition.topic,
        "partition": partition.partition,
        "leader": None if found.leader_id == NO_LEADER else found.leader_id,
        "replicas": _listed(found.replica_ids),
        "in_sync": _listed(found.in_sync_ids),
        "missing": _listed(found.out_of_sync_ids),
    }


def _listed(node_ids: Sequence[int]) -> str | None:
    return ",".join(map(str, node_ids)) or None


def status_data(status: ClusterStatus) -> dict[str, object]:
    quorum = status.quorum
    return {
        "cluster_id": status.listing.cluster_id,
        "quorum_leader": None if quorum is None else quorum.leader_id,
        "quorum_epoch": None if quorum is None else quorum.leader_epoch,
        "nodes": [row | {"roles": str(row["roles"]).split(",")} for row in node_rows(status.listing, quorum)],
        **({"standby": status.standby.to_json()} if status.standby is not None else {}),
        "warnings": list(status.warnings),
        "problems": [
            {"what": problem.what, "remedy": problem.remedy, "is_early_warning": problem.is_early_warning} for problem in status.problems
        ],
        "partitions": status.partitions_count,
        "partitions_without_leader": status.leaderless_count,
        "partitions_out_of_sync": [
            {
                "topic": partition.topic,
                "partition": partition.partition,
                "leader": None if found.leader_id == NO_LEADER else found.leader_id,
                "replicas": found.replica_ids,
                "in_sync": found.in_sync_ids,
            }
            for partition, found in status.incomplete
        ],
    }
