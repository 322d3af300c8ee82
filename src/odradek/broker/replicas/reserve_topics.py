"""The topics that a full disk still accepts, because the cluster or its operator needs them to free space."""

from __future__ import annotations

from typing import Final

from odradek.base.identifiers import REMOTE_LOG_METADATA_TOPIC
from odradek.config.broker.automatic_replication import SERVICE_TOPICS
from odradek.controller.topic_names import INTERNAL_TOPICS

# Tiered storage frees local space only after it has recorded a copy.
_NAMES: Final = frozenset({*INTERNAL_TOPICS, REMOTE_LOG_METADATA_TOPIC, *SERVICE_TOPICS})


def may_use_reserve(topic: str) -> bool:
    is_sql_command_topic = topic.startswith("_confluent-ksql-") and topic.endswith("_command_topic")
    return topic in _NAMES or is_sql_command_topic
