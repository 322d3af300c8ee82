"""Topic name validation.

Topic names appear in directory names and metric names. Metric names treat `.` and `_` as the same character, so a name that differs from an
existing one only in those is rejected (`org.apache.kafka.common.internals.Topic`).
"""

from __future__ import annotations

import re
from collections.abc import Iterable

from odradek.metadata.topics import TopicsDelta

NAME_LENGTH_MAX = 249
QUOTED_LENGTH_MAX = 300
GROUP_METADATA_TOPIC = "__consumer_offsets"
TRANSACTION_STATE_TOPIC = "__transaction_state"
SHARE_GROUP_STATE_TOPIC = "__share_group_state"
INTERNAL_TOPICS = frozenset({GROUP_METADATA_TOPIC, TRANSACTION_STATE_TOPIC, SHARE_GROUP_STATE_TOPIC})
_LEGAL_NAME = re.compile(r"[a-zA-Z0-9._-]+", re.ASCII)


def topic_name_complaint(name: str) -> str | None:
    """Return Kafka's error message for an invalid topic name, or None if it is valid."""
    if not name:
        return "Topic name is invalid: the empty string is not allowed"
    if name in (".", ".."):
        return f"Topic name is invalid: '{name}' is not allowed"
    if len(name) > NAME_LENGTH_MAX:
        return f"Topic name is invalid: the length of '{abbreviated(name)}' is longer than the max allowed length {NAME_LENGTH_MAX}"
    if _LEGAL_NAME.fullmatch(name) is None:
        return f"Topic name is invalid: '{name}' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'"
    return None


def abbreviated(name: str) -> str:
    """Shorten a name from a request for an error message, which a response may repeat for every partition."""
    return name if len(name) <= QUOTED_LENGTH_MAX else f"{name[:QUOTED_LENGTH_MAX]}..."


def is_internal_topic(name: str) -> bool:
    """Whether the cluster keeps its own state in the topic."""
    return name in INTERNAL_TOPICS


class TopicNameCollisions:
    """Existing topic names, keyed by the name with `.` replaced by `_`. Names with neither character cannot collide and are omitted."""

    __slots__ = ("_names_by_form",)

    def __init__(self, names: Iterable[str] = ()) -> None:
        self._names_by_form: dict[str, set[str]] = {}
        for name in names:
            self._add(name)

    def colliding_with(self, name: str) -> str | None:
        """Return an existing topic that collides with `name`, which may be `name` itself."""
        if "." not in name and "_" not in name:
            return None
        names = self._names_by_form.get(_form(name))
        return min(names) if names else None

    def follow(self, delta: TopicsDelta) -> None:
        """Apply topic creations and deletions."""
        for deleted in delta.deleted_topics.values():
            names = self._names_by_form.get(_form(deleted.name))
            if names is not None:
                names.discard(deleted.name)
                if not names:
                    del self._names_by_form[_form(deleted.name)]
        for changed in delta.changed_topics.values():
            if changed.before is None:
                self._add(changed.name)

    def _add(self, name: str) -> None:
        if "." in name or "_" in name:
            self._names_by_form.setdefault(_form(name), set()).add(name)


def _form(name: str) -> str:
    return name.replace(".", "_")
