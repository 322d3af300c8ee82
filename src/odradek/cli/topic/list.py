"""`odradek topic list`: lists topics with their partition, replica and under-replicated partition counts (`kafka-topics --list`)."""

from __future__ import annotations

import argparse
from typing import Final

from odradek.cli.common.cluster_command import Report, add_cluster_arguments, add_watch_argument, glance, listing
from odradek.client.admin.cluster_view import ClusterView
from odradek.client.connection.core.cluster import NO_LEADER, TopicDescription

_COLUMNS: Final = ("topic", "partitions", "replicas", "out_of_sync", "leaderless")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--exclude-internal", action="store_true", help="exclude internal topics")
    add_cluster_arguments(parser)
    add_watch_argument(parser)


def run(options: argparse.Namespace) -> int:
    async def report(cluster: ClusterView) -> Report:
        topics = sorted((await cluster.describe_topics(None)).topics.values(), key=lambda topic: topic.name)
        rows = [_row(topic) for topic in topics if not (options.exclude_internal and topic.is_internal)]
        return listing(options.output, _COLUMNS, rows, none="no topics; `odradek topic create NAME` creates one")

    return glance(options, report)


def _row(topic: TopicDescription) -> dict[str, object]:
    partitions = topic.partitions.values()
    return {
        "topic": topic.name,
        "partitions": len(partitions),
        # Use the minimum, because partitions have extra replicas during a reassignment.
        "replicas": min((len(partition.replica_ids) for partition in partitions), default=None),
        "out_of_sync": sum(bool(partition.out_of_sync_ids) for partition in partitions),
        "leaderless": sum(partition.leader_id == NO_LEADER for partition in partitions),
        "internal": topic.is_internal,
    }
