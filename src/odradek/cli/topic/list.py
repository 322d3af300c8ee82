"""`odradek topic list`: lists topics with their partition, replica and under-replicated partition counts (`kafka-topics --list`)."""

from __future__ import annotations

import argparse
from contextlib import suppress
from typing import Final

from odradek.cli.common.cluster_command import Report, add_cluster_arguments, add_watch_argument, glance, listing
from odradek.cli.output.table import TABLE, terminal_width
from odradek.client.admin.cluster_view import ClusterView
from odradek.client.connection.core.cluster import NO_LEADER, TopicDescription
from odradek.client.errors import ClientError
from odradek.toolkit.display.platform_topics import has_state_suffix, is_platform_topic

_COLUMNS: Final = ("topic", "partitions", "replicas", "out_of_sync", "leaderless")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    scope = parser.add_mutually_exclusive_group()
    scope.add_argument("--all", action="store_true", help="also show the topics of the brokers and services, which a terminal hides")
    scope.add_argument("--exclude-internal", action="store_true", help="exclude the brokers' internal topics from any output")
    add_cluster_arguments(parser)
    add_watch_argument(parser)


def run(options: argparse.Namespace) -> int:
    async def report(cluster: ClusterView) -> Report:
        topics = sorted((await cluster.describe_topics(None)).topics.values(), key=lambda topic: topic.name)
        rows = [_row(topic) for topic in topics if not (options.exclude_internal and topic.is_internal)]
        # Scripts read JSON and pipes, so those have every topic.
        is_for_terminal = options.output == TABLE and terminal_width() is not None
        hidden = await _platform_topics(cluster, topics) if is_for_terminal and not options.all else set()
        shown = [row for row in rows if row["topic"] not in hidden]
        listed = listing(options.output, _COLUMNS, shown, none="no topics; `odradek topic create NAME` creates one")
        if hidden_count := len(rows) - len(shown):
            listed.notes.append(f"not shown: {hidden_count} internal topic{'s' * (hidden_count > 1)}; add --all")
        return listed

    return glance(options, report)


async def _platform_topics(cluster: ClusterView, topics: list[TopicDescription]) -> set[str]:
    group_ids: set[str] = set()
    if any(has_state_suffix(topic.name) for topic in topics):
        # Without the groups, these topics are only shown too.
        with suppress(ClientError):
            group_ids = {group.group_id for group in await cluster.list_groups()}
    return {topic.name for topic in topics if topic.is_internal or is_platform_topic(topic.name, group_ids)}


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
