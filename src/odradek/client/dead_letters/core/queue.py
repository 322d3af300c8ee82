"""Decides which records of a DLQ topic are open. Several owners can share a topic, and each has its own queue in it.

A record is open until it is resolved, that is, retried or discarded.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple, final

from odradek.base.identifiers import TopicPartition
from odradek.client.dead_letters.core.letter import UNKNOWN_OWNER, DeadLetter, Owner, OwnerKind
from odradek.client.dead_letters.core.offset_set import OffsetSet


class LetterPage(NamedTuple):
    """All records of a partition in a range of offsets."""

    partition: TopicPartition
    offsets: range
    letters: Sequence[DeadLetter]


@final
@dataclass(slots=True)
class Queue:
    """`resolved` and `being_tried` have the offsets by partition. With `is_in_connect`, a Connect worker stores and changes them."""

    topic: str
    owner: Owner
    resolved: defaultdict[int, OffsetSet] = field(default_factory=lambda: defaultdict(OffsetSet))
    is_in_connect: bool = False
    being_tried: Mapping[int, OffsetSet] = field(default_factory=dict)

    def owns(self, letter: DeadLetter) -> bool:
        """A connector without context headers writes records that name no owner."""
        return letter.owner == self.owner or (self.is_in_connect and letter.owner == UNKNOWN_OWNER)

    def is_open(self, letter: DeadLetter) -> bool:
        resolved = self.resolved.get(letter.partition.partition)
        return self.owns(letter) and (resolved is None or letter.record.offset not in resolved)

    def is_being_tried(self, letter: DeadLetter) -> bool:
        """Whether a Connect worker stopped during its retry, so that it may have been delivered."""
        return letter.record.offset in self.being_tried.get(letter.partition.partition, ())

    def floor(self, partition: int) -> int:
        """No record before this offset is open."""
        resolved = self.resolved.get(partition)
        return 0 if resolved is None else resolved.floor

    def resolve(self, letter: DeadLetter) -> None:
        self.resolved[letter.partition.partition].add(letter.record.offset)

    def skip_others(self, page: LetterPage) -> None:
        """Mark the offsets that this queue does not own. The stored state then stays small, and later searches start after them."""
        resolved = self.resolved[page.partition.partition]
        position = page.offsets.start
        for letter in page.letters:
            if self.owns(letter):
                resolved.add_range(position, letter.record.offset)
                position = letter.record.offset + 1
        resolved.add_range(position, page.offsets.stop)


def connector_queue(connector: str, state: Mapping[str, Any]) -> Queue:
    """`state` is a Connect worker's response to `GET /connectors/NAME/dlq/state`."""
    partitions = {int(index): marks for index, marks in state["partitions"].items()}
    return Queue(
        state["topic"],
        Owner(OwnerKind.CONNECTOR, connector),
        defaultdict(OffsetSet, {index: OffsetSet.parse(marks["resolved"]) for index, marks in partitions.items()}),
        is_in_connect=True,
        being_tried={index: OffsetSet.parse(marks["being_tried"]) for index, marks in partitions.items()},
    )
