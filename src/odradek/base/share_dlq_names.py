"""Names the dead letter queues (DLQs) that brokers create for share groups: `__dlq.GROUP.TOPIC`, one for each topic that a group reads.

The authorizer takes the source topic from the name, and applies that topic's ACLs. A name cannot be altered as a topic config can, and
it survives a backup. MirrorMaker skips names that start with `__`, and no group can choose one as its DLQ.

The group's part has no dot, so that the name has one reading. It has no underscore either, because the controller rejects a name that
differs from an existing one only in dots and underscores.
"""

from __future__ import annotations

import hashlib
import re
from typing import Final

PREFIX: Final = "__dlq"
# The topics that `odradek dlq` keeps for a DLQ have one of these roles in their prefix, as in `__dlq-retry.GROUP.TOPIC`.
RETRY_ROLE: Final = "retry"
RESOLVED_ROLE: Final = "resolved"
# The offsets of the group `GROUP.dead-letters` record which of a group's dead letters are resolved.
GROUP_SUFFIX: Final = ".dead-letters"
GROUP_CHARACTERS_MAX: Final = 40
_NAME_CHARACTERS_MAX: Final = 249
SOURCE_CHARACTERS_MAX: Final = _NAME_CHARACTERS_MAX - len(f"{PREFIX}-{RESOLVED_ROLE}..") - GROUP_CHARACTERS_MAX
_HASH_MARKER: Final = "--"
_HASH_LENGTH: Final = 12
_NAME: Final = re.compile(rf"{PREFIX}(?:-(?P<role>{RETRY_ROLE}|{RESOLVED_ROLE}))?\.(?P<group>[A-Za-z0-9-]+)(?:\.(?P<source>.+))?")


def share_dlq_name(group_id: str, source_topic: str) -> str:
    """The DLQ for the group's jobs from `source_topic`. A job from the DLQ's retry topic returns to the same DLQ."""
    start = f"{PREFIX}.{group_part(group_id)}"
    retry_start = companion_name(start, RETRY_ROLE)
    if source_topic.startswith((f"{retry_start}.", retry_start + _HASH_MARKER)):
        return start + source_topic.removeprefix(retry_start)
    if len(source_topic) > SOURCE_CHARACTERS_MAX:
        return start + _HASH_MARKER + _hash(source_topic)
    return f"{start}.{source_topic}"


def is_share_dlq(topic: str) -> bool:
    found = _parse(topic)
    return found is not None and found["role"] is None


def source_of(topic: str) -> str | None:
    """The source topic of a DLQ or of its companion, or None for any other topic. It is empty if the name had no space for it."""
    found = _parse(topic)
    return None if found is None else found["source"] or ""


def group_part_of(dlq_topic: str) -> str:
    """The `group_part` in the name of a share group's DLQ."""
    found = _parse(dlq_topic)
    assert found is not None, "the caller has checked the name"
    return found["group"] if found["source"] else found["group"][: -len(_HASH_MARKER) - _HASH_LENGTH]


def group_id_of(dlq_topic: str) -> str | None:
    """The group of a share group's DLQ, or None if its name has a hash in place of the group id."""
    part = group_part_of(dlq_topic)
    return None if _HASH_MARKER in part else part


def companion_name(dlq_topic: str, role: str) -> str:
    """The topic with this role for any DLQ. A suffix would change the source topic in the name of a share group's DLQ."""
    if is_share_dlq(dlq_topic):
        return f"{PREFIX}-{role}{dlq_topic.removeprefix(PREFIX)}"
    return f"{dlq_topic}.{role}"


def _parse(topic: str) -> re.Match[str] | None:
    return _NAME.fullmatch(topic) if len(topic) <= _NAME_CHARACTERS_MAX else None


def group_part(group_id: str) -> str:
    """The part of a DLQ's name that identifies the group."""
    readable = re.sub(r"[^A-Za-z0-9]+", "-", group_id)
    if readable == group_id and 0 < len(group_id) <= GROUP_CHARACTERS_MAX:
        return group_id
    suffix = _HASH_MARKER + _hash(group_id)
    return readable[: GROUP_CHARACTERS_MAX - len(suffix)] + suffix


def _hash(text: str) -> str:
    return hashlib.sha256(text.encode(errors="surrogatepass")).hexdigest()[:_HASH_LENGTH]
