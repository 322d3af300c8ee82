"""What has to be done in the target so that its topics are like those of the source: new ones, more partitions, settings.

Only settings of the topic itself are copied. What is set for the copy alone is taken back, so that a default holds there as in the source;
settings that are excluded are never touched. Partitions and topics that the source loses stay in the target.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import final

from odradek.client.admin.core.topic_calls import NewTopic


@final
@dataclass(frozen=True, slots=True)
class TopicState:
    """A topic as it is: the number of its partitions, and the settings that it has itself."""

    partition_count: int
    settings: Mapping[str, str]


@final
@dataclass(slots=True)
class TopicChanges:
    """By names in the target. A setting of None is taken back."""

    new: dict[str, NewTopic] = field(default_factory=dict)
    partition_counts: dict[str, int] = field(default_factory=dict)
    settings: dict[str, dict[str, str | None]] = field(default_factory=dict)


def topic_changes(
    wanted: Mapping[str, TopicState], existing: Mapping[str, TopicState], *, is_excluded: Callable[[str], bool], replication_factor: int
) -> TopicChanges:
    """`wanted` are the topics of the source, under their names in the target."""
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
