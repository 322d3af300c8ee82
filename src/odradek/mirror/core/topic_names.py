"""Selects the topics of a flow and names their remote topics (`DefaultReplicationPolicy`, `IdentityReplicationPolicy`).

By default, `orders` in the cluster `east` becomes `east.orders`. The name records the clusters that a topic has passed through, and a topic
that came through the target is not copied back, so two clusters can mirror each other. With the identity policy, copies cannot be
recognized, so the two directions must select different topics (`Flow.would_loop`).
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Final, final

from odradek.base.java.regex import compile_pattern

HEARTBEATS: Final = "heartbeats"
# Internal topics are never copied, regardless of the settings.
_INTERNAL_PREFIXES: Final = ("__", ".")


@final
@dataclass(frozen=True, slots=True)
class Naming:
    """The replication policy: maps topic names in `source` to names in `target`."""

    source: str
    target: str
    separator: str = "."
    keeps_names: bool = False

    def in_target(self, topic: str) -> str:
        """The name of the remote topic."""
        if self.keeps_names and not self.is_heartbeats(topic):
            return topic
        return f"{self.source}{self.separator}{topic}"

    def in_source(self, copy: str) -> str | None:
        """The source topic of a remote topic, or None if the topic is not a copy."""
        if self.keeps_names and not self.is_heartbeats(copy):
            return copy
        prefix = f"{self.source}{self.separator}"
        return copy.removeprefix(prefix) if copy.startswith(prefix) else None

    def came_through_target(self, topic: str) -> bool:
        """Whether the name suggests that the topic originates from the target, or has passed through it."""
        if self.keeps_names and not self.is_heartbeats(topic):
            return False
        return self.target in topic.split(self.separator)[:-1]

    def is_internal(self, topic: str) -> bool:
        """Whether the topic is internal to a cluster or to a mirror."""
        is_of_mirror = any(
            (topic.startswith("mm2") and topic.endswith(f"{one}internal")) or topic.endswith(f"{one}checkpoints{one}internal")
            for one in (".", self.separator)
        )
        return is_of_mirror or topic.startswith(_INTERNAL_PREFIXES)

    def is_heartbeats(self, topic: str) -> bool:
        """Whether the topic is the heartbeats topic or a copy of one."""
        return topic == HEARTBEATS or topic.endswith(f"{self.separator}{HEARTBEATS}")


@final
@dataclass(frozen=True, slots=True)
class Choice:
    """Selects the names that fully match an `included` pattern and no `excluded` pattern."""

    included: tuple[re.Pattern[str], ...]
    excluded: tuple[re.Pattern[str], ...] = ()

    def takes(self, name: str) -> bool:
        return any(one.fullmatch(name) for one in self.included) and not any(one.fullmatch(name) for one in self.excluded)

    def names(self, name: str) -> bool:
        """Whether an `included` pattern is this very topic name, whose dots may be escaped."""
        return any(compile_pattern(text) in self.included for text in (name, name.replace(".", r"\.")))


def is_selected(topic: str, choice: Choice, naming: Naming, *, with_heartbeats: bool = True) -> bool:
    """Whether the flow copies the topic, unless it came through the target."""
    if naming.is_internal(topic):
        return False
    if naming.is_heartbeats(topic):
        return with_heartbeats and not naming.came_through_target(topic)
    return choice.takes(topic)
