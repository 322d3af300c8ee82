"""The replication throttle of a reassignment (KIP-73): a rate on each broker, and on each topic the list of replicas that it applies to.

An operator may have set the same settings. `ThrottleChanges` therefore records what a command changed, and undoes only that.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import groupby
from typing import Final, final

from odradek.balancer.moves import Move
from odradek.base.identifiers import TopicPartition
from odradek.client.admin.core.topic_calls import ListChange
from odradek.config.broker.dynamic import FOLLOWER_REPLICATION_THROTTLED_RATE, LEADER_REPLICATION_THROTTLED_RATE
from odradek.config.resource_type import AlterOperation
from odradek.config.topic.settings import FOLLOWER_REPLICATION_THROTTLED_REPLICAS, LEADER_REPLICATION_THROTTLED_REPLICAS

RATE_NAMES: Final = (LEADER_REPLICATION_THROTTLED_RATE.name, FOLLOWER_REPLICATION_THROTTLED_RATE.name)
REPLICAS_NAMES: Final = (LEADER_REPLICATION_THROTTLED_REPLICAS.name, FOLLOWER_REPLICATION_THROTTLED_REPLICAS.name)
# Throttles every replica of a topic.
_ALL: Final = "*"
# A key in `added_replicas` for moving replicas that were already listed: they need the rates, but there is no entry to remove.
# It is not a separate field, because earlier releases reject a state file with an unknown field.
_ALREADY_LISTED: Final = "already.listed"


def limited_replicas(moves: Iterable[Move]) -> dict[str, dict[str, str]]:
    """For each topic, the settings that list the source and the target replicas of `moves`."""
    changes: dict[str, dict[str, str]] = {}
    copied = sorted((move for move in moves if move.added_ids), key=lambda move: move.partition)
    for topic, of_topic in groupby(copied, key=lambda move: move.partition.topic):
        found = list(of_topic)
        sources = [f"{move.partition.partition}:{broker_id}" for move in found for broker_id in move.before]
        targets = [f"{move.partition.partition}:{broker_id}" for move in found for broker_id in move.added_ids]
        changes[topic] = dict(zip(REPLICAS_NAMES, (",".join(sources), ",".join(targets)), strict=True))
    return changes


# By broker id or topic name, then by setting name. A setting that is not set on the resource itself is absent or None.
SettingsByName = Mapping[str, Mapping[str, str | None]]
ChangesByName = Mapping[str, Mapping[str, str | ListChange | None]]


@final
@dataclass(slots=True)
class ThrottleChanges:
    """What has been changed and not yet undone, by broker id or topic name and then by setting name. The fields are valid JSON."""

    previous_rates: dict[str, dict[str, str | None]] = field(default_factory=dict)
    written_rates: dict[str, dict[str, str]] = field(default_factory=dict)
    added_replicas: dict[str, dict[str, list[str]]] = field(default_factory=dict)

    @property
    def is_empty(self) -> bool:
        return not self.written_rates and not self.added_replicas

    def set_rates(self, current: SettingsByName, bytes_per_s: int, earlier: Sequence[ThrottleChanges]) -> SettingsByName:
        """Record and return the changes that set the rates in `current` to `bytes_per_s`. `earlier` is as in `restored_rates`."""
        # A rate that another command wrote is not the operator's.
        restored = restored_rates(earlier, current)
        for broker, rates in current.items():
            if rates:
                self.previous_rates[broker] = {**rates, **restored.get(broker, {})}
                self.written_rates[broker] = dict.fromkeys(rates, str(bytes_per_s))
        return self.written_rates

    def add_replicas(self, current: SettingsByName, moves: Iterable[Move]) -> ChangesByName:
        """Record and return the changes that add the replicas of `moves` to the throttled replicas in `current`."""
        changes: dict[str, dict[str, ListChange]] = {}
        for topic, settings in limited_replicas(moves).items():
            for name, wanted in settings.items():
                existing = _entries(current.get(topic, {}).get(name))
                if listed := [entry for entry in _entries(wanted) if entry in existing or _ALL in existing]:
                    self.added_replicas.setdefault(topic, {}).setdefault(_ALREADY_LISTED, []).extend(listed)
                added = [entry for entry in _entries(wanted) if entry not in existing]
                if added and _ALL not in existing:
                    self.added_replicas.setdefault(topic, {}).setdefault(name, []).extend(added)
                    changes.setdefault(topic, {})[name] = ListChange(AlterOperation.APPEND, added)
        return changes

    def merge(self, later: ThrottleChanges) -> None:
        for broker, written in later.written_rates.items():
            self.previous_rates.setdefault(broker, {}).update(later.previous_rates[broker])
            self.written_rates.setdefault(broker, {}).update(written)
        for topic, settings in later.added_replicas.items():
            for name, added in settings.items():
                self.added_replicas.setdefault(topic, {}).setdefault(name, []).extend(added)

    def limited_to(self, brokers: Collection[str], topics: Collection[str]) -> ThrottleChanges:
        return ThrottleChanges(
            {broker: rates for broker, rates in self.previous_rates.items() if broker in brokers},
            {broker: rates for broker, rates in self.written_rates.items() if broker in brokers},
            {topic: added for topic, added in self.added_replicas.items() if topic in topics},
        )

    def covers(self, partition: TopicPartition) -> bool:
        """Whether the throttle was set for a move of `partition`."""
        prefix = f"{partition.partition}:"
        return any(entry.startswith(prefix) for added in self.added_replicas.get(partition.topic, {}).values() for entry in added)

    def restored_replicas(self, current: SettingsByName) -> ChangesByName:
        """The changes that remove the added replicas from `current` and keep all others."""
        changes: dict[str, dict[str, ListChange]] = {}
        for topic, settings in self.added_replicas.items():
            for name, added in settings.items():
                # An addition that was denied needs no undoing, which would be denied too.
                if present := _entries(current.get(topic, {}).get(name)).keys() & added:
                    changes.setdefault(topic, {})[name] = ListChange(AlterOperation.SUBTRACT, sorted(present))
        return changes

    def emptied_lists(self, current: SettingsByName) -> SettingsByName:
        """The changes that delete the empty overrides that SUBTRACT leaves."""
        return {
            topic: dict.fromkeys(names)
            for topic, settings in self.added_replicas.items()
            if (names := [name for name in settings if current.get(topic, {}).get(name) == ""])
        }


def restored_rates(history: Sequence[ThrottleChanges], current: SettingsByName) -> SettingsByName:
    """The changes that undo `history`, which starts with the oldest. A rate that the operator has changed in the meantime stays."""
    changes: dict[str, dict[str, str | None]] = {}
    for broker, rates in current.items():
        for name, value in rates.items():
            restored = value
            for one in reversed(history):
                if restored is not None and one.written_rates.get(broker, {}).get(name) == restored:
                    restored = one.previous_rates[broker][name]
            if restored != value:
                changes.setdefault(broker, {})[name] = restored
    return changes


def is_applied(change: str | ListChange | None, value: str | None) -> bool:
    """Whether a setting's value reflects `change`."""
    if not isinstance(change, ListChange):
        return value == change
    present = _entries(value).keys()
    return present >= set(change.entries) if change.operation is AlterOperation.APPEND else present.isdisjoint(change.entries)


def _entries(value: str | None) -> dict[str, None]:
    return dict.fromkeys(entry.strip() for entry in (value or "").split(",") if entry.strip())
