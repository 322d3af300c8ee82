"""Computes the changes that make the target's topics match the source's: new topics, more partitions, and settings.

Only topic-level overrides are copied. An override that exists only in the target is removed, so that the default applies as in the source.
Excluded settings are never changed. Partitions and topics that disappear from the source stay in the target.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import final

from odradek.client.admin.core.topic_calls import NewTopic


@final
@dataclass(frozen=True, slots=True)
class TopicState:
    """A topic's partition count and its topic-level overrides."""

    partition_count: int
    settings: Mapping[str, str]


@final
@dataclass(slots=True)
class TopicChanges:
    """The changes, by topic name in the target. A setting whose value is None is removed."""

    new: dict[str, NewTopic] = field(default_factory=dict)
    partition_counts: dict[str, int] = field(default_factory=dict)
    settings: dict[str, dict[str, str | None]] = field(default_factory=dict)


def topic_changes(
    wanted: Mapping[str, TopicState], existing: Mapping[str, TopicState], *, is_excluded: Callable[[str], bool], replication_factor: int
) -> TopicChanges:
    """`wanted` holds the source topics, under their names in the target."""
    changes = TopicChanges()
    for name, source in wanted.items():
        settings = {setting: value for setting, value in source.settings.items() if not is_excluded(setting)}
        target = existing.get(name)
        if target is None:
            changes.new[name] = NewTopic(source.partition_count, replication_factor, settings)
            continue
        if target.partition_count < source.partition_count:
            changes.partition_counts[name] = source.partition_count
        own = {setting: value for setting, value in target.settings.items() if not is_excluded(setting)}
        differing: dict[str, str | None] = {setting: value for setting, value in settings.items() if own.get(setting) != value}
        differing |= dict.fromkeys(own.keys() - settings.keys())
        if differing:
            changes.settings[name] = differing
    return changes
