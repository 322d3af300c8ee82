"""Decides which of the source's topics a flow copies.

A name with the target's alias between dots can belong to a copy, such as `north.west.orders`, or to one of the source's own topics, such as
`shipments.west.new`. Copying the former would start a cycle, and omitting the latter would lose it in a failover. A mirror leaves internal
topics in the source, and a copy has an original in the target. A topic is copied if neither exists, and reported if they disagree.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import NamedTuple

from odradek.base.error_codes import ErrorCode
from odradek.client.admin.admin_client import AdminClient
from odradek.mirror.core.flow import Flow
from odradek.mirror.core.topic_names import HEARTBEATS, Naming


class Selection(NamedTuple):
    """`uncertain` has the reason for each topic that is skipped although it may not be a copy."""

    copied: set[str]
    uncertain: dict[str, str]


async def select_topics(flow: Flow, source_topics: Collection[str], target: AdminClient) -> Selection:
    """Raises ClientError if a request to the target fails."""
    naming = flow.naming
    selected = set(filter(flow.selects, source_topics))
    with_alias = set(filter(naming.came_through_target, selected))
    # A topic that has a copy keeps it, whichever topics appear later.
    copies = await _error_codes(target, [naming.in_target(topic) for topic in with_alias])
    undecided = {topic for topic in with_alias if copies.get(naming.in_target(topic)) != ErrorCode.NONE}
    selection = Selection(selected - undecided, {})
    # Even if its original was deleted, a topic with a mirror's prefix counts as a copy, unless the flow names it.
    doubtful = {topic for topic in undecided if flow.topics.names(topic) or not _has_route_from_target(naming, topic, source_topics)}
    originals = {topic: _original(naming, topic) for topic in doubtful}
    codes = await _error_codes(target, set(originals.values()))
    for topic, original in originals.items():
        is_from_mirror = _is_mirrored_into_source(naming, topic.partition(naming.separator)[0], source_topics)
        if is_from_mirror and codes.get(original) == ErrorCode.NONE:
            continue
        # An original that the mirror may not describe can exist.
        lacks_original = codes.get(original) in (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.INVALID_TOPIC_EXCEPTION)
        if (lacks_original and not is_from_mirror) or flow.topics.names(topic):
            selection.copied.add(topic)
        else:
            selection.uncertain[topic] = (
                f"it is not copied, because its name suggests that it came from the topic {original} in {naming.target}; "
                "add its name to topics to copy it, or to topics.exclude"
            )
    return selection


def _original(naming: Naming, topic: str) -> str:
    """The name that the topic has in the target, if it came from there."""
    parts = topic.split(naming.separator)
    return naming.separator.join(parts[parts.index(naming.target) + 1 :])


def _has_route_from_target(naming: Naming, topic: str, source_topics: Collection[str]) -> bool:
    """Whether mirrors give the target's topics the prefix that this topic has."""
    prefix = topic.removesuffix(_original(naming, topic))
    if prefix == naming.target + naming.separator:
        return _is_mirrored_into_source(naming, naming.target, source_topics)
    return prefix + HEARTBEATS in source_topics


def _is_mirrored_into_source(naming: Naming, alias: str, source_topics: Collection[str]) -> bool:
    separator = naming.separator
    traces = (f"mm2-offsets.{alias}.internal", f"{alias}{separator}checkpoints{separator}internal", f"{alias}{separator}{HEARTBEATS}")
    return any(name in source_topics for name in traces)


async def _error_codes(admin: AdminClient, names: Collection[str]) -> Mapping[str, int]:
    if not names:
        return {}
    described = await admin.describe_topics(sorted(names))
    return {name: topic.error_code for name, topic in described.topics.items()}
