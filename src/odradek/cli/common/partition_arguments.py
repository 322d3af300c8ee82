"""Partitions on the command line: `orders` for all of a topic, `orders:0,2` for some, as in Kafka's tools; and in its output."""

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
from odradek.client.errors import Refused

if TYPE_CHECKING:
    from odradek.client.admin.admin_client import AdminClient


@final
@dataclass(frozen=True, slots=True)
class PartitionSelection:
    """Partitions of one topic; all of them where `partitions` is None."""

    topic: str
    partitions: tuple[int, ...] | None


def partition_selection(text: str) -> PartitionSelection:
    """The partitions of `TOPIC` or `TOPIC:0,1`; raises ArgumentTypeError, as argparse expects."""
    topic, colon, numbers = text.partition(":")
    parts = numbers.split(",") if colon else []
    if not topic or not all(part.isascii() and part.isdigit() for part in parts):
        raise argparse.ArgumentTypeError(f"{text!r} is not TOPIC or TOPIC:0,1")
    return PartitionSelection(topic, tuple(int(part) for part in parts) if colon else None)


def selected(selections: Iterable[PartitionSelection], cluster: Cluster) -> list[TopicPartition]:
    """The selected partitions, each once.

    Raises:
        CommandFailed: a topic that is named as a whole cannot be described.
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
    """Refuse a topic that the cluster did not describe.

    Raises:
        CommandFailed: it does not exist, or cannot be described for another reason.
    """
    if error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
        raise CommandFailed(
            f"there is no topic {topic}   [{ErrorCode.UNKNOWN_TOPIC_OR_PARTITION.name} {error_code}]", help_line=TOPIC_NAMES
        )
    if error_code != ErrorCode.NONE:
        raise CommandFailed(f'topic "{topic}" cannot be described: {Refused(error_code)}')


async def refuse_missing(admin: AdminClient, partition: TopicPartition, refusal: Refused) -> None:
    """Find out which one does not exist, where `refusal` is UNKNOWN_TOPIC_OR_PARTITION: the topic or the partition.

    Raises:
        CommandFailed: one of them does not exist.
    """
    if refusal.code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
        refuse_unusable([partition], await admin.describe_topics([partition.topic]))


def refuse_unusable(partitions: Iterable[TopicPartition], cluster: Cluster) -> None:
    """Every partition has to exist and to have a leader.

    Raises:
        CommandFailed: one does not.
    """
    for topic in sorted({partition.topic for partition in partitions}):
        refuse_undescribed(topic, cluster.topics[topic].error_code if topic in cluster.topics else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
    missing = [partition for partition in partitions if cluster.partition(partition) is None]
    if missing:
        raise CommandFailed(f"there is no {_listed(missing)}   [UNKNOWN_TOPIC_OR_PARTITION {int(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)}]")
    headless = [one for one in partitions if (found := cluster.partition(one)) is not None and found.leader_id == NO_LEADER]
    if headless:
        raise CommandFailed(f"{_listed(headless)} has no leader now   [LEADER_NOT_AVAILABLE {int(ErrorCode.LEADER_NOT_AVAILABLE)}]")


def compact(partitions: Iterable[TopicPartition]) -> str | None:
    """Partitions for people: `orders:0,2 users:1`; None where there are none."""
    topics = groupby(sorted(partitions), key=lambda partition: partition.topic)
    return " ".join(f"{topic}:{','.join(str(one.partition) for one in members)}" for topic, members in topics) or None


def as_data(partitions: Iterable[TopicPartition]) -> list[dict[str, object]]:
    """Partitions for programs."""
    topics = groupby(sorted(partitions), key=lambda partition: partition.topic)
    return [{"topic": topic, "partitions": [one.partition for one in members]} for topic, members in topics]


def _listed(partitions: Iterable[TopicPartition]) -> str:
    return ", ".join(f"partition {partition}" for partition in partitions)
