"""Recognizes the internal topics of brokers and services, which are neither pruned nor exported."""

from __future__ import annotations

import re
from collections.abc import Collection
from typing import Final

from odradek.base.identifiers import TopicPartition
from odradek.cli.apply.cluster import Cluster
from odradek.client.admin.core.config_calls import Resource
from odradek.client.connection.core.cluster import TopicDescription
from odradek.config.broker.own_settings import AUDIT_TOPIC
from odradek.config.resource_type import ResourceType
from odradek.web.connect_topics import STATUS_KEYS, first_records, is_config_record

_INTERNAL_NAME: Final = re.compile(
    r"""_.*
    | .*-(changelog|repartition|subscription-(registration|response)(-\d+)?-topic)  # Streams
    | (.*\.)?heartbeats | mm2.*internal | .*checkpoints.internal  # the mirror
    | .*ksql_processing_log""",
    re.IGNORECASE | re.VERBOSE,
)
_STATE_NAME: Final = re.compile(r"(config|offset|status|schema)(s|es)?$|connect.*(config|offset|status)", re.IGNORECASE)
# The keys of the registry's records, and of Connect's source offsets.
_STATE_KEY: Final = re.compile(rb'\{.*"keytype" ?:|(\{"schema":null,"payload":)?\["[^"]*", ?[{n]')


def has_internal_name(topic: str) -> bool:
    return _INTERNAL_NAME.fullmatch(topic) is not None


def internal_topics(cluster: Cluster, topics: Collection[TopicDescription]) -> set[str]:
    """Connect's and the registry's topics can have any name, but are compacted. Their first records decide, or else their name."""
    internal = {one.name for one in topics if one.is_internal or has_internal_name(one.name)} | _audit_topics(cluster)
    others = [one for one in topics if one.name not in internal]
    policies = cluster.run(cluster.admin.topic_settings([one.name for one in others], ["cleanup.policy"])).all()
    for topic in (one for one in others if policies[one.name]["cleanup.policy"].value == "compact"):
        cluster.progress.show(f"inspecting topic {topic.name}")
        records = cluster.run(first_records(cluster.admin, [TopicPartition(topic.name, index) for index in topic.partitions]))
        if any(_is_state(one.key or b"", one.value) for one in records) if records else _STATE_NAME.search(topic.name):
            internal.add(topic.name)
    return internal


def _is_state(key: bytes, value: bytes | None) -> bool:
    return key.startswith(STATUS_KEYS) or _STATE_KEY.match(key) is not None or is_config_record(key, value)


def _audit_topics(cluster: Cluster) -> set[str]:
    brokers = [Resource(ResourceType.BROKER, str(one)) for one in cluster.run(cluster.admin.describe_topics([])).brokers]
    described = cluster.run(cluster.admin.settings.describe(brokers[:1], [AUDIT_TOPIC.name])).done
    return {one.value for settings in described.values() for one in settings.values() if one.value}
