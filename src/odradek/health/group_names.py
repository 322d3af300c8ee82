"""What the name of a group reveals about its owner."""

from __future__ import annotations

import re
from typing import Final

from odradek.toolkit.display.platform_topics import has_state_suffix

# The service ID is between the prefix and `query_`.
_QUERY_GROUP: Final = re.compile(r"_confluent-ksql-.*?query_(.+)")
_SINK_GROUP_PREFIX: Final = "connect-"


def query_id(group_id: str) -> str | None:
    """The persistent SQL query that uses this group, if any."""
    return found[1] if (found := _QUERY_GROUP.fullmatch(group_id)) else None


def restart_advice(group_id: str) -> str | None:
    """How to start the members of a service's group. Deleting such a group would make its service repeat or skip records."""
    if query_id(group_id):
        return "Resume the query, or start its SQL server."
    if group_id.startswith(_SINK_GROUP_PREFIX):
        return "Resume or restart its connector, or start a Connect worker."
    return None


def group_label(group_id: str) -> str:
    return f"SQL query {name}" if (name := query_id(group_id)) else group_id


def is_internal_topic(topic: str, group_id: str) -> bool:
    """Whether the topic is named like a changelog or repartition topic of the Streams application with this group."""
    return topic.startswith(f"{group_id}-") and has_state_suffix(topic)
