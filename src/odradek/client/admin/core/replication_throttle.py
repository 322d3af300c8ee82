"""The limit on copying while replicas move (KIP-73): a rate for each broker, and for each topic the replicas that it holds for.

`kafka-reassign-partitions --throttle` sets the same, and its `--verify` takes it away. So whoever comes later can do that for either.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from itertools import groupby
from typing import Final

from odradek.client.admin.core.replica_moves import Move
from odradek.client.admin.core.topic_calls import TopicSetting
from odradek.config.broker.dynamic import FOLLOWER_REPLICATION_THROTTLED_RATE, LEADER_REPLICATION_THROTTLED_RATE
from odradek.config.topic.settings import FOLLOWER_REPLICATION_THROTTLED_REPLICAS, LEADER_REPLICATION_THROTTLED_REPLICAS

RATE_NAMES: Final = (LEADER_REPLICATION_THROTTLED_RATE.name, FOLLOWER_REPLICATION_THROTTLED_RATE.name)
REPLICAS_NAMES: Final = (LEADER_REPLICATION_THROTTLED_REPLICAS.name, FOLLOWER_REPLICATION_THROTTLED_REPLICAS.name)
# Means every replica of a topic: somebody has set that for good.
_ALL: Final = "*"


def limited_replicas(moves: Iterable[Move]) -> dict[str, dict[str, str | None]]:
    """The settings of each topic that name the replicas which are copied, and those that copy."""
    changes: dict[str, dict[str, str | None]] = {}
    copied = sorted((move for move in moves if move.added_ids), key=lambda move: move.partition)
    for topic, of_topic in groupby(copied, key=lambda move: move.partition.topic):
        found = list(of_topic)
        sources = [f"{move.partition.partition}:{broker_id}" for move in found for broker_id in move.before]
        targets = [f"{move.partition.partition}:{broker_id}" for move in found for broker_id in move.added_ids]
        changes[topic] = dict(zip(REPLICAS_NAMES, (",".join(sources), ",".join(targets)), strict=True))
    return changes


def limited_topics(settings_by_topic: Mapping[str, Mapping[str, TopicSetting]]) -> list[str]:
    """The topics of which single replicas are limited, because they were moved."""
    return [
        topic
        for topic, settings in settings_by_topic.items()
        if any(name in settings and settings[name].is_own and settings[name].value not in (None, "", _ALL) for name in REPLICAS_NAMES)
    ]
