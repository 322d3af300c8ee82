"""A group's offsets expire after a week without members, and state does not. So each commit also saves its offsets in a compacted topic.

The *position topic* has one record for each input partition, and its name makes every reset tool delete it together with the changelogs:

    orders:0    {"cluster": "Mk..", "log": "9f..", "topic": "c4..", "offset": 10, "epoch": 0, "metadata": "AgAA.."}

The group's offset always wins, so a user can still reset it. The saved position replaces only one that is missing. This module has the
format, and decides when an application must stop because its state fits no position. `position_topic` and `start_check` do the I/O.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

import msgspec

from odradek.client import OffsetAndMetadata, TopicPartition
from odradek.services.core.offset_values import UNVERIFIED_COPY
from odradek.streams.errors import FatalError, PositionLost
from odradek.streams.runtime.positions.offset_metadata import CHANGELOG_END_PREFIX, changelog_end_name, decode_offset_metadata

# The key of the record that an application writes before it uses a position topic. No topic has such a name.
_START_KEY: Final = b"(start)"
_NAMED_MAX: Final = 5


class Position(msgspec.Struct, frozen=True, omit_defaults=True):
    """`cluster`, `log` and `topic` are the ids of the cluster, of the position topic and of the input."""

    cluster: str
    log: str
    topic: str = ""
    offset: int = -1
    epoch: int | None = None
    metadata: str = ""
    # In the start record: the application had neither offsets nor state.
    is_first_start: bool = False
    # In the start record: the positions before this offset belong to state that was deleted.
    valid_from: int = 0


_ENCODE: Final = msgspec.json.Encoder().encode
_DECODE: Final = msgspec.json.Decoder(Position).decode


@dataclass(slots=True)
class SavedPositions:
    """The records of the position topic `name` before `next_offset`. `log_id` is empty if the topic does not exist."""

    name: str
    cluster_id: str = ""
    log_id: str = ""
    next_offset: int = 0
    latest: dict[TopicPartition, Position] = field(default_factory=dict)
    last: Position | None = None
    has_first_start: bool = False
    _record_offsets: dict[TopicPartition, int] = field(default_factory=dict)

    def emptied(self) -> SavedPositions:
        return SavedPositions(self.name, self.cluster_id, self.log_id)

    def position_record(self, partition: TopicPartition, offset: OffsetAndMetadata, topic_id: str) -> tuple[bytes, bytes]:
        position = Position(self.cluster_id, self.log_id, topic_id, offset.offset, offset.leader_epoch, offset.metadata)
        return f"{partition.topic}:{partition.partition}".encode(), _ENCODE(position)

    def start_record(self, *, is_first_start: bool, valid_from: int) -> tuple[bytes, bytes]:
        return _START_KEY, _ENCODE(Position(self.cluster_id, self.log_id, is_first_start=is_first_start, valid_from=valid_from))

    def add(self, record_offset: int, key: bytes | None, value: bytes) -> None:
        """Raises FatalError."""
        topic, _, index = (key or b"").decode(errors="replace").rpartition(":")
        try:
            self.last = position = _DECODE(value)
            partition = None if key == _START_KEY else TopicPartition(topic, int(index))
        except ValueError as error:
            raise FatalError(
                f"{self.name} has a record that is not a position ({error}). Delete the topic; the next commit saves the positions again"
            ) from error
        if partition is not None:
            self.latest[partition], self._record_offsets[partition] = position, record_offset
        elif self._is_own(position):
            self.has_first_start |= position.is_first_start
            self.latest = {known: saved for known, saved in self.latest.items() if self._record_offsets[known] >= position.valid_from}

    def _is_own(self, position: Position) -> bool:
        """A promoted standby keeps the ids of the topics, and a topic that was recreated keeps its cluster. A mirror keeps neither."""
        return position.log == self.log_id or (bool(position.cluster) and position.cluster == self.cluster_id)

    @property
    def is_copy(self) -> bool:
        """Whether a mirror has written the last record."""
        return self.last is not None and not self._is_own(self.last)

    def offsets(self, partitions: Collection[TopicPartition], topic_ids: Mapping[str, str]) -> dict[TopicPartition, OffsetAndMetadata]:
        """The positions that were saved in this cluster, and in the topics that have these ids."""
        found = ((partition, self.latest[partition]) for partition in partitions if partition in self.latest)
        return {
            partition: OffsetAndMetadata(position.offset, position.metadata, position.epoch)
            for partition, position in found
            if self._is_own(position) and position.topic == topic_ids.get(partition.topic)
        }

    def recreated(self, partitions: Collection[TopicPartition], topic_ids: Mapping[str, str]) -> list[TopicPartition]:
        """The partitions whose records the application has read from an earlier topic of the same name."""
        found = ((partition, self.latest[partition]) for partition in sorted(partitions) if partition in self.latest)
        return [
            partition
            for partition, position in found
            if self._is_own(position) and position.offset > 0 and position.topic != topic_ids[partition.topic]
        ]

    def has_outlived_state(self, existing_topic_ids: Collection[str]) -> bool:
        """Whether the positions belong to changelogs that were all deleted. Deleting those and the group is a reset by hand."""
        own = (position for position in self.latest.values() if self._is_own(position))
        names = (name for position in own for name in decode_offset_metadata(position.metadata)[1])
        recorded = {name for name in names if name.startswith(CHANGELOG_END_PREFIX)}
        return bool(recorded) and recorded.isdisjoint(map(changelog_end_name, existing_topic_ids))


def check_not_recreated(group_id: str, recreated: Collection[TopicPartition]) -> None:
    if recreated:
        raise PositionLost(
            f"the topic of {_listed(recreated)} was deleted and created again, so the state includes records that no longer exist",
            f"odradek group reset-offsets {group_id} {_topic_options(recreated)} --to-earliest",
        )


def check_not_deleted(group_id: str, offsets: Mapping[TopicPartition, OffsetAndMetadata], log_starts: Mapping[TopicPartition, int]) -> None:
    """An offset without metadata was set by a user, who has thereby accepted a gap."""
    counts = {partition: start - offsets[partition].offset for partition, start in log_starts.items() if offsets[partition].metadata}
    if deleted := {partition: count for partition, count in counts.items() if count > 0}:
        raise input_deleted(group_id, deleted)


def input_deleted(group_id: str, counts: Mapping[TopicPartition, int]) -> PositionLost:
    return PositionLost(
        f"retention or a user has deleted {sum(counts.values()):,} offsets of {_listed(counts)} before they were processed",
        f"odradek group reset-offsets {group_id} {_topic_options(counts)} --to-earliest",
    )


def check_not_copied(
    group_id: str, saved: SavedPositions, committed: Mapping[TopicPartition, OffsetAndMetadata], without_offsets: Collection[TopicPartition]
) -> None:
    """`without_offsets` are the inputs that have records, but no offset.

    A mirror copies each topic and the offsets at different times. Only `odradek mirror failover` can verify that they belong together,
    and it then commits offsets without metadata, like a user.
    """
    is_unverified = any(offset.metadata == UNVERIFIED_COPY for offset in committed.values())
    if saved.is_copy:
        is_unverified |= any(offset.metadata for offset in committed.values())
        is_unverified |= any(partition in saved.latest and saved.latest[partition].offset > 0 for partition in without_offsets)
    if is_unverified:
        commands = [f"odradek group reset-offsets {group_id} --all-topics --to-current"] if committed else []
        commands += [f"odradek group reset-offsets {group_id} {_topic_options(without_offsets)} --to-earliest"] if without_offsets else []
        raise PositionLost(
            "a mirror has copied the state or the offsets from another cluster, and they may be from different times. If that cluster is "
            f"available, wait until the mirror has no lag, and run `odradek mirror failover {group_id}`",
            " && ".join(commands),
        )


def check_position_known(group_id: str, saved: SavedPositions, changelogs_with_state: Sequence[TopicPartition]) -> None:
    """For an application without committed offsets."""
    if changelogs_with_state and not saved.latest and not saved.has_first_start:
        changelog = changelogs_with_state[0].topic
        raise PositionLost(
            f"{changelog} has state, but the offsets that belong to it have expired or were deleted, and no copy of them was saved",
            f"odradek group reset-offsets {group_id} --topic TOPIC:PARTITION --to-offset OFFSET",
        )


def position_outdated(group_id: str, changelog: TopicPartition) -> PositionLost:
    return PositionLost(
        f"the offsets have expired or were deleted, and {changelog} has newer state than their saved copy, as after Java or an earlier "
        "release has run the application",
        f"odradek group reset-offsets {group_id} --topic TOPIC:PARTITION --to-offset OFFSET",
    )


def _listed(partitions: Collection[TopicPartition]) -> str:
    first = ", ".join(map(str, sorted(partitions)[:_NAMED_MAX]))
    return first if len(partitions) <= _NAMED_MAX else f"{first} and {len(partitions) - _NAMED_MAX:,} more"


def _topic_options(partitions: Collection[TopicPartition]) -> str:
    indexes: dict[str, list[str]] = {}
    for topic, index in sorted(partitions):
        indexes.setdefault(topic, []).append(str(index))
    return " ".join(f"--topic {topic}:{','.join(listed)}" for topic, listed in indexes.items())
