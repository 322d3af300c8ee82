"""How far the topic of a circuit view is. This module is pure, and its structs are stored.

A position is the metadata of an offset in the publication's group, for partition 0 of the topic. It commits with the records, and Kafka
deletes it with the topic.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

import msgspec


class Progress(NamedTuple):
    """A result of a view. See `ReadPosition` and `CircuitView.input_offsets`. `clock_ms` is 0 unless the view reads the clock."""

    catalog: int = 0
    transactions: int = 0
    input_offsets: int = 0
    clock_ms: int = 0

    def includes(self, other: Progress) -> bool:
        """A rebuilt copy can lack the last deletes, and so have lower input offsets. The transaction topic then decides."""
        has_records = self.input_offsets >= other.input_offsets or self.transactions >= other.transactions
        return has_records and self.catalog >= other.catalog and self.clock_ms >= other.clock_ms


class Position(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The topic has the result at `progress`, unless that is wrong and `is_held`. `term` identifies the publisher's producer."""

    query_id: str
    term: str
    progress: Progress = Progress()
    complete_ms: int | None = None
    is_held: bool = False
    # The counts of the result's problems, and of the rows that have no record.
    problems: dict[str, int] = {}
    omitted: dict[str, int] = {}
    # Set while a replacement keeps the view from publishing: the number of commands that the publisher has applied.
    stopped_at: int | None = None


class TopicMark(msgspec.Struct, frozen=True):
    """Identifies the content of a topic. `ends` is by partition, and includes the marker of the last transaction."""

    topic: str
    topic_id: str
    ends: list[int]
    term: str

    def matches(self, topic_id: str, ends: Mapping[int, int]) -> bool:
        """The brokers write a transaction's markers after they have confirmed its commit."""
        if topic_id != self.topic_id or len(ends) != len(self.ends):
            return False
        return all(ends.get(partition) in (end - 1, end) for partition, end in enumerate(self.ends))

    def precedes(self, topic_id: str, ends: Mapping[int, int]) -> bool:
        """Whether the topic may have only got further records."""
        if not topic_id or topic_id != self.topic_id or len(ends) != len(self.ends):
            return False
        return all(ends.get(partition, -1) >= end - 1 for partition, end in enumerate(self.ends))


def decode_position(metadata: str | None) -> Position | None:
    """A tool that resets the group's offsets drops their metadata."""
    try:
        return msgspec.json.decode(metadata or "", type=Position)
    except msgspec.DecodeError:
        return None
