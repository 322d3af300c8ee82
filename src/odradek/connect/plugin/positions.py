"""The positions that a sink stores with its data, so that a crash repeats no record. `core/sink_runs.py` explains when one applies.

A sink sets `positions` in `open`. Each write then stores the `moves` of its records, only if the target still has their `expected`
positions, and raises `PositionMoved` otherwise. That fences a replaced task, and resolves a write whose response was lost.

A target with transactions stores the position in the transaction of the records. Any other target stores a batch's range first, as a
position with an `end`. After a crash, the task passes exactly that range to `write` again, and the target recognizes the repeat.

A target whose position does not show a loss of data has a mark in `Run.target`. The sink compares it in `flush`, and raises `lost`.
"""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from enum import Enum, auto
from typing import TYPE_CHECKING, Final, NamedTuple, final

from odradek.base.identifiers import TopicPartition
from odradek.connect.data.record import ConnectRecord
from odradek.connect.plugin.errors import PositionLost, RetriableError

if TYPE_CHECKING:
    from odradek.client.history.core.position import LogPosition

LARGE_POLL_RECORDS: Final = 5_000


class Run(NamedTuple):
    """One pass over a partition. `start` is the offset of its first record."""

    id: int
    start: int
    # The target's offset, as far as the sink knows. It is 0 until the first write.
    stored: int = 0
    # For a target without positions: the end of the last batch that may have been sent.
    end: int = 0
    # The sink's mark of the target that has the records, such as a hash of an index's UUID. It is 0 until the first write.
    target: int = 0


class IfLost(Enum):
    """What a sink does if its target has lost the position that it had stored."""

    FAIL = auto()
    # Writing a record twice changes nothing, so the run is repeated.
    REPLAY = auto()
    # The target is expected to drop old data, as a rotated file does. The sink also never goes back to an earlier position.
    CONTINUE = auto()


class Slot(NamedTuple):
    """What a position is stored under. The run's id is unique, and the partition helps a person who reads the target."""

    run_id: int
    partition: TopicPartition


class TargetPosition(NamedTuple):
    """The target has all records before `offset`, and may have some of those before `end`."""

    offset: int
    # Identifies the log up to the higher of the two offsets; see `LogPosition`.
    history: str = ""
    end: int = 0
    # What the sink needs to repeat the records before `end` in the same way.
    note: str = ""

    @property
    def text(self) -> str:
        return json.dumps(self, separators=(",", ":"))

    @staticmethod
    def parse(text: str | bytes) -> TargetPosition:
        return TargetPosition(*json.loads(text))


class Move(NamedTuple):
    slot: Slot
    expected: TargetPosition | None
    new: TargetPosition


class PositionMoved(RetriableError):
    """The target has another position than the task expects. The task reads it, and resumes there."""

    def __init__(self) -> None:
        super().__init__("the target's position has changed: another task has written, a response was lost, or the target was restored")


# Returns the positions that exist. Raises RetriableError while the target is unavailable.
type ReadPositions = Callable[[Collection[Slot]], Awaitable[Mapping[Slot, TargetPosition]]]
# Stores the state that an earlier release has left for a partition as the position of a new run, and returns whether there was any.
type AdoptPosition = Callable[[Slot], Awaitable[bool]]


@final
class TargetPositions:
    """The task keeps `runs`, `stored` and `histories` up to date. Outside a task, as in a DLQ retry, there are no runs and no moves."""

    def __init__(
        self,
        read: ReadPositions | None,
        *,
        if_lost: IfLost = IfLost.FAIL,
        adopt: AdoptPosition | None = None,
        commits_batches: bool = False,
        poll_records_max: int | None = None,
    ) -> None:
        """`read` is None if the target can store nothing. With `commits_batches`, the consumer group stores each batch's range.

        Storing a position costs the same for any number of records, so `poll_records_max` can raise the default of `max.poll.records`.
        """
        self.poll_records_max = poll_records_max
        self.read = read
        self.if_lost = if_lost
        self.adopt = adopt
        self.commits_batches = commits_batches
        self.runs: dict[TopicPartition, Run] = {}
        self.stored: dict[TopicPartition, TargetPosition] = {}
        # Each reaches to the last record that the sink has received.
        self.histories: dict[TopicPartition, LogPosition] = {}
        # The names for the commands in an error's remedy.
        self.connector = self.group = ""

    def slot(self, partition: TopicPartition) -> Slot | None:
        run = self.runs.get(partition)
        return None if run is None else Slot(run.id, partition)

    def is_written(self, record: ConnectRecord) -> bool:
        """Whether an earlier attempt at the current batch has stored the record."""
        position = self.stored.get(partition_of(record))
        return position is not None and (record.offset or 0) < position.offset

    def unwritten(self, records: Sequence[ConnectRecord]) -> Sequence[ConnectRecord]:
        firsts = last_records(reversed(records))
        if not any(map(self.is_written, firsts)):
            return records
        return [record for record in records if not self.is_written(record)]

    def unfinished(self, record: ConnectRecord) -> TargetPosition | None:
        """The stored position whose range has the record."""
        position = self.stored.get(partition_of(record))
        return position if position is not None and position.offset <= (record.offset or 0) < position.end else None

    def moves(self, records: Iterable[ConnectRecord]) -> list[Move]:
        """Move past these records."""
        ends = {partition_of(record): (record.offset or 0) + 1 for record in last_records(records)}
        return [self.move(partition, end) for partition, end in sorted(ends.items()) if partition in self.runs]

    def move(self, partition: TopicPartition, offset: int, end: int = 0, note: str = "") -> Move:
        """The partition must have a run."""
        history = self.histories[partition].at(max(offset, end)).history
        return Move(Slot(self.runs[partition].id, partition), self.stored.get(partition), TargetPosition(offset, history, end, note))

    def on_stored(self, moves: Iterable[Move]) -> None:
        for move in moves:
            self.set(move.slot.partition, move.new)

    def set(self, partition: TopicPartition, position: TargetPosition | None) -> None:
        self.runs[partition] = self.runs[partition]._replace(stored=0 if position is None else position.offset)
        if position is None:
            self.stored.pop(partition, None)
        else:
            self.stored[partition] = position

    def mark(self, partition: TopicPartition, target: int) -> None:
        """The next commit stores it."""
        self.runs[partition] = self.runs[partition]._replace(target=target)

    def lost(self, finding: str) -> PositionLost:
        """The error for a target that has lost records."""
        return PositionLost(
            f"{finding}. Stop the connector. To write the topics again, run `odradek connect offsets {self.connector} --reset`. A "
            "target that appends, such as a file, a stream or a table without a key, would get its remaining records twice, so remove "
            f"those first. To continue with the next record, run `odradek group reset-offsets {self.group} --all-topics --to-current`. "
            "Then resume it"
        )

    def forget(self, partition: TopicPartition) -> None:
        for by_partition in (self.runs, self.stored, self.histories):
            by_partition.pop(partition, None)


def partition_of(record: ConnectRecord) -> TopicPartition:
    """The partition that a record was read from, whatever a transformation has made of its topic."""
    return TopicPartition(record.original_topic, record.original_partition or 0)


def last_records(records: Iterable[ConnectRecord]) -> Iterable[ConnectRecord]:
    """The last record of each partition."""
    return {(record.original_topic, record.original_partition): record for record in records}.values()


def check_expected(moves: Iterable[Move], found: Mapping[Slot, TargetPosition]) -> None:
    """Raises PositionMoved."""
    if any(found.get(move.slot) != move.expected for move in moves):
        raise PositionMoved
