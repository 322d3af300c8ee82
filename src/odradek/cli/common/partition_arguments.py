"""Parses and formats partitions as Kafka's tools do: `orders` is a whole topic, and `orders:0,2` is two of its partitions."""

from __future__ import annotations

import argparse
from collections.abc import Iterable
from itertools import groupby
from typing import TYPE_CHECKING, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.base.quick_dataclass import dataclass
from odradek.cli.common.chosen_cluster import TOPIC_NAMES
from odradek.cli.problems import CommandFailed
from odradek.client.connection.core.cluster import NO_LEADER, Cluster
from odradek.client.errors import BrokerError

if TYPE_CHECKING:
    from odradek.client.admin.admin_client import AdminClient


@final
@dataclass(frozen=True, slots=True)
class PartitionSelection:
    """Partitions of one topic. `partitions` is None for the whole topic."""

    topic: str
    partitions: tuple[int, ...] | None


def partition_selection(text: str) -> PartitionSelection:
    """An argparse type for `TOPIC` or `TOPIC:0,1`."""
    topic, colon, numbers = text.partition(":")
    parts = numbers.split(",") if colon else []
    if not topic or not all(part.isascii() and part.isdigit() for part in parts):
        raise argparse.ArgumentTypeError(f"{text!r} is not TOPIC or TOPIC:0,1")
    return PartitionSelection(topic, tuple(int(part) for part in parts) if colon else None)


def selected(selections: Iterable[PartitionSelection], cluster: Cluster) -> list[TopicPartition]:
    """Return the selected partitions without duplicates.

    Raises:
        CommandFailed: a topic that is selected as a whole cannot be described.
    """
    found: dict[TopicPartition, None] = {}
    for selection in selections:
        partitions = selection.partitions
        if partitions is None:
            topic = cluster.topics.get(selection.topic)
            refuse_undescribed(selection.topic, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION if topic is None else topic.error_code)
            partitions = tuple(topic.partitions) if topic is not None else ()
        found.update(dict.fromkeys(TopicPartition(selection.topic, index) for index in partitions))
    return list(found)


def refuse_undescribed(topic: str, error_code: int) -> None:
    """Check a topic's error code from a metadata response.

    Raises:
        CommandFailed: the topic does not exist or has another error.
    """
    if error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
        raise CommandFailed(
            f"topic {topic} does not exist   [{ErrorCode.UNKNOWN_TOPIC_OR_PARTITION.name} {error_code}]", help_line=TOPIC_NAMES
        )
    if error_code != ErrorCode.NONE:
        raise CommandFailed(f'topic "{topic}" cannot be described: {BrokerError(error_code)}')


async def refuse_missing(admin: AdminClient, partition: TopicPartition, refusal: BrokerError) -> None:
    """If `refusal` is UNKNOWN_TOPIC_OR_PARTITION, find out whether the topic or only the partition is missing.

    Raises:
        CommandFailed: the topic or the partition does not exist.
    """
    if refusal.code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
        refuse_unusable([partition], await admin.describe_topics([partition.topic]))


def refuse_unusable(partitions: Iterable[TopicPartition], cluster: Cluster) -> None:
    """Check that every partition exists and has a leader.

    Raises:
        CommandFailed: a partition is missing or has no leader.
    """
    for topic in sorted({partition.topic for partition in partitions}):
        refuse_undescribed(topic, cluster.topics[topic].error_code if topic in cluster.topics else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
    missing = [partition for partition in partitions if cluster.partition(partition) is None]
    if missing:
        raise CommandFailed(f"{_listed(missing)} does not exist   [UNKNOWN_TOPIC_OR_PARTITION {int(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)}]")
    headless = [one for one in partitions if (found := cluster.partition(one)) is not None and found.leader_id == NO_LEADER]
    if headless:
        raise CommandFailed(f"{_listed(headless)} has no leader now   [LEADER_NOT_AVAILABLE {int(ErrorCode.LEADER_NOT_AVAILABLE)}]")


def compact(partitions: Iterable[TopicPartition]) -> str | None:
    """Format partitions as `orders:0,2 users:1`, or return None if there are none."""
    topics = groupby(sorted(partitions), key=lambda partition: partition.topic)
    return " ".join(f"{topic}:{','.join(str(one.partition) for one in members)}" for topic, members in topics) or None


def as_data(partitions: Iterable[TopicPartition]) -> list[dict[str, object]]:
    """Group partitions by topic for JSON output."""
    topics = groupby(sorted(partitions), key=lambda partition: partition.topic)
    return [{"topic": topic, "partitions": [one.partition for one in members]} for topic, members in topics]


def _listed(partitions: Iterable[TopicPartition]) -> str:
    return ", ".join(f"partition {partition}" for partition in partitions)
