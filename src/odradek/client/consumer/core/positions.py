"""The state of each assigned partition: its position, its buffered records, and where the next fetch starts.

`position` is the offset of the next record for the application, and never passes a record that the application has not received.
`fetch_offset` is ahead of it by what is buffered in `parts`. A partition without a position needs a lookup: the committed offset, or
`auto.offset.reset`.

The application takes single records from a `core.record_window`, which updates positions lazily. A state therefore synchronizes that
window before it reports its position, and closes the window before it discards buffered records.
"""

from __future__ import annotations

from collections import OrderedDict, deque
from collections.abc import Iterable, Iterator
from typing import Final, Protocol, final

from odradek.base.identifiers import ZERO_UUID, TopicPartition, Uuid
from odradek.client.consumer.core.fetched_part import FetchedPart
from odradek.client.consumer.core.offsets import FINISHED_OFFSETS_PREFIX, OffsetAndMetadata
from odradek.client.consumer.core.skipped_records import SkippedRecords
from odradek.client.history.core.position import LogPosition

# One part is delivered while the next one is fetched.
PARTS_MAX: Final = 2
NO_REPLICA: Final = -1
NO_EPOCH: Final = -1


class Window(Protocol):
    """Buffered records that the application takes without updating the positions."""

    def sync(self) -> None:
        """Move the positions past the records that were taken."""
        ...

    def close(self) -> None:
        """Synchronize, and deliver no more records."""
        ...


@final
class _Indexes:
    """The states that need attention, so that a poll never scans all partitions. Dictionaries serve as ordered sets."""

    __slots__ = ("failed", "in_progress", "ready", "unpositioned")

    def __init__(self) -> None:
        self.ready: OrderedDict[PartitionState, None] = OrderedDict()
        self.failed: dict[PartitionState, None] = {}
        self.unpositioned: dict[PartitionState, None] = {}
        # The first offset that the latest poll delivered. The application may still be processing the records from there on.
        self.in_progress: dict[PartitionState, int] = {}


@final
class PartitionState:
    """One assigned partition. A partition that is revoked and assigned again gets a new state."""

    __slots__ = (
        "_error",
        "_indexes",
        "_is_full",
        "_is_paused",
        "_is_paused_by_application",
        "_leader_epoch",
        "_position",
        "checked_epoch",
        "checked_source",
        "fetch_epoch",
        "fetch_offset",
        "former_topic_ids",
        "high_watermark",
        "history",
        "is_prefetch_suspended",
        "last_stable_offset",
        "partition",
        "parts",
        "replica_id",
        "replica_until_ms",
        "reset_to",
        "resumed_from",
        "served_turn",
        "skipped",
        "skipped_count",
        "source_id",
        "start_offset",
        "topic_id",
        "truncated_count",
        "window",
    )

    def __init__(self, partition: TopicPartition, indexes: _Indexes) -> None:
        self.partition = partition
        self._indexes = indexes
        self._position: int | None = None
        self.fetch_offset = 0
        self.parts: deque[FetchedPart] = deque()
        # A prefetch has failed. It is repeated when the buffered records have been delivered.
        self.is_prefetch_suspended = False
        # Set while a window holds records of this partition.
        self.window: Window | None = None
        # A partition is paused while the application wants that, or `Consumer.process` has no space for its records.
        self._is_paused = self._is_paused_by_application = self._is_full = False
        # A commit of `Consumer.process` that lists finished records, for as long as the partition is read on from there.
        self.resumed_from: OffsetAndMetadata | None = None
        self.high_watermark: int | None = None
        self.last_stable_offset: int | None = None
        # The leader epochs of the last records before `position` and before `fetch_offset`; `core.truncation` compares them.
        self._leader_epoch = self.fetch_epoch = NO_EPOCH
        # The epoch of the newest leader that is known to have everything that was fetched.
        self.checked_epoch = NO_EPOCH
        # The offsets that were deleted before they were read.
        self.skipped_count = self.truncated_count = 0
        # The note about them for the group's commits, which includes what earlier owners of the partition have skipped.
        self.skipped: SkippedRecords | None = None
        # With `Consumer.track_history`: the history of what was fetched, and the `FetchSource` that is known to have it.
        self.history: LogPosition | None = None
        self.checked_source: object = None
        # The replica that the leader has recommended (KIP-392).
        self.replica_id = self.source_id = NO_REPLICA
        self.replica_until_ms = 0
        # The number of the fetch response that last brought records; `source_id` is the broker that sent it.
        self.served_turn = 0
        # The topic that the position belongs to, and deleted topics of the same name.
        self.topic_id = ZERO_UUID
        self.former_topic_ids: frozenset[Uuid] = frozenset()
        # The timestamp of a pending offset reset: that of the earliest offset, that of the latest, or a time.
        self.reset_to: int | None = None
        # Where reading started. `seek_to_committed` returns here if the group has no committed offset.
        self.start_offset: int | None = None
        self._error: Exception | None = None
        indexes.unpositioned[self] = None

    @property
    def position(self) -> int | None:
        if self.window is not None:
            self.window.sync()
        return self._position

    @property
    def has_position(self) -> bool:
        return self._position is not None

    @property
    def leader_epoch(self) -> int:
        if self.window is not None:
            self.window.sync()
        return self._leader_epoch

    @leader_epoch.setter
    def leader_epoch(self, leader_epoch: int) -> None:
        self._leader_epoch = leader_epoch

    @property
    def error(self) -> Exception | None:
        """What the next poll raises."""
        return self._error

    @error.setter
    def error(self, error: Exception | None) -> None:
        self._error = error
        if error is None:
            self._indexes.failed.pop(self, None)
        else:
            self._indexes.failed[self] = None

    @property
    def is_paused(self) -> bool:
        return self._is_paused

    @is_paused.setter
    def is_paused(self, is_paused: bool) -> None:
        self._is_paused_by_application = is_paused
        self._update_paused()

    def set_full(self, *, is_full: bool) -> None:
        self._is_full = is_full
        self._update_paused()

    def _update_paused(self) -> None:
        is_paused = self._is_paused_by_application or self._is_full
        if is_paused:
            self._close_window()
        self._is_paused = is_paused
        self._update_ready()

    def resume_from(self, commit: OffsetAndMetadata) -> None:
        """The position was set to this commit."""
        self.resumed_from = commit if commit.metadata.startswith(FINISHED_OFFSETS_PREFIX) else None

    @property
    def metadata(self) -> str:
        """The metadata to commit with the position. A list of finished records stays valid until the position moves."""
        if self.resumed_from is None or self.resumed_from.offset != self.position:
            return ""
        return self.resumed_from.metadata

    def seek(self, offset: int, leader_epoch: int = NO_EPOCH) -> None:
        """Continue at `offset`, after a record of this epoch if it is known. Buffered records are discarded."""
        self._discard()
        self._position = self.fetch_offset = offset
        self._leader_epoch = self.fetch_epoch = leader_epoch
        self.reset_to = self.error = self.resumed_from = None
        self._indexes.unpositioned.pop(self, None)
        self._indexes.in_progress.pop(self, None)

    def truncate(self, offset: int, leader_epoch: int) -> None:
        """Seek back to where the log was truncated. Earlier records that the application is still processing stay unconfirmed."""
        self._close_window()
        first_offset = self._indexes.in_progress.get(self, offset)
        self.seek(offset, leader_epoch)
        if first_offset < offset:
            self.mark_in_progress(first_offset)

    def start_at(self, offset: int, leader_epoch: int = NO_EPOCH) -> None:
        """Seek to an offset that the application chose or a lookup found. It applies to whichever topic has the name now."""
        self.seek(offset, leader_epoch)
        self.start_offset = offset
        self.topic_id = ZERO_UUID

    def reset(self, timestamp: int | None) -> None:
        """Drop the position. The new one is looked up by `timestamp`, or is the committed offset for None."""
        self._discard()
        self._position = self.resumed_from = None
        self.reset_to = timestamp
        self._indexes.unpositioned[self] = None
        self._indexes.in_progress.pop(self, None)

    def forget_fetched(self) -> None:
        """Fetch again what was not delivered."""
        self._discard()
        assert self._position is not None, "nothing is fetched without a position"
        self.fetch_offset, self.fetch_epoch = self._position, self._leader_epoch

    def add(self, part: FetchedPart, leader_epoch: int) -> None:
        """Buffer records from the leader of this epoch, or from one of its followers."""
        self.parts.append(part)
        self.is_prefetch_suspended = False
        self.fetch_offset, self.fetch_epoch = part.end_offset, part.end_epoch
        self.checked_epoch = leader_epoch
        self._update_ready()

    def took(self, part: FetchedPart) -> bool:
        """Move the position past what was delivered from `part`, the first one. Return whether the part is used up."""
        self._position = part.next_offset
        if part.leader_epoch != NO_EPOCH:
            self._leader_epoch = part.leader_epoch
        if part.is_empty:
            self.took_all(part)
        return part.is_empty

    def took_all(self, part: FetchedPart) -> None:
        """Move the position past all of `part`, the first one, and drop it."""
        self._position = part.end_offset
        if part.end_epoch != NO_EPOCH:
            self._leader_epoch = part.end_epoch
        self.parts.popleft()
        self._update_ready()

    def needs_check(self, source: object) -> bool:
        """Whether records from this source may belong to another history."""
        return self.history is not None and self.checked_source != source

    def mark_in_progress(self, offset: int) -> None:
        """The latest poll delivered records from `offset` on."""
        self._indexes.in_progress.setdefault(self, offset)

    @property
    def is_in_former_topic(self) -> bool:
        """Whether the position belongs to a deleted topic, and waits for the application to seek."""
        return self.topic_id in self.former_topic_ids

    @property
    def wants_records(self) -> bool:
        """Whether the partition belongs in the next fetch request."""
        parts_max = 1 if self.is_prefetch_suspended else PARTS_MAX
        return self._position is not None and not self._is_paused and len(self.parts) < parts_max and self._error is None

    @property
    def has_records(self) -> bool:
        return bool(self.parts) and not self._is_paused

    def _close_window(self) -> None:
        if self.window is not None:
            self.window.close()

    def _discard(self) -> None:
        self._close_window()
        self.parts.clear()
        self.is_prefetch_suspended = False
        self.checked_epoch = NO_EPOCH
        self._update_ready()

    def _update_ready(self) -> None:
        if self.has_records:
            self._indexes.ready[self] = None
        else:
            self._indexes.ready.pop(self, None)

    def release(self) -> None:
        """The partition is no longer assigned."""
        self.reset(None)
        self.error = None
        del self._indexes.unpositioned[self]


@final
class Positions:
    """The assigned partitions. They take turns: none is served again before all others with records were."""

    def __init__(self) -> None:
        self._states: dict[TopicPartition, PartitionState] = {}
        self._indexes = _Indexes()

    def __iter__(self) -> Iterator[TopicPartition]:
        return iter(list(self._states))

    def __len__(self) -> int:
        return len(self._states)

    def __contains__(self, partition: object) -> bool:
        return partition in self._states

    def get(self, partition: TopicPartition) -> PartitionState | None:
        return self._states.get(partition)

    def __getitem__(self, partition: TopicPartition) -> PartitionState:
        return self._states[partition]

    def assign(self, partitions: Iterable[TopicPartition]) -> None:
        """Replace the assignment. Partitions that stay keep their state."""
        before = self._states
        self._states = {one: before.get(one) or PartitionState(one, self._indexes) for one in dict.fromkeys(partitions)}
        for partition, state in before.items():
            if partition not in self._states:
                state.release()

    def is_current(self, state: PartitionState) -> bool:
        """Whether the partition has stayed assigned since `state` was obtained."""
        return self._states.get(state.partition) is state

    def items(self) -> list[tuple[TopicPartition, PartitionState]]:
        return list(self._states.items())

    def states(self) -> list[PartitionState]:
        return list(self._states.values())

    def offsets(self) -> dict[TopicPartition, OffsetAndMetadata]:
        """The known positions, with their leader epochs."""
        return {
            partition: OffsetAndMetadata(position, state.metadata, None if state.leader_epoch == NO_EPOCH else state.leader_epoch)
            for partition, state in self._states.items()
            if (position := state.position) is not None
        }

    def wanting_records(self) -> list[TopicPartition]:
        return [partition for partition, state in self._states.items() if state.wants_records]

    def with_records(self) -> list[PartitionState]:
        """The partitions that have records to deliver."""
        return list(self._indexes.ready)

    def without_position(self) -> list[PartitionState]:
        return list(self._indexes.unpositioned)

    @property
    def has_news(self) -> bool:
        """Whether a partition has records to deliver or an error to raise."""
        return bool(self._indexes.ready or self._indexes.failed)

    def in_turn(self) -> Iterator[PartitionState]:
        """Each partition that has records, at most once. One that is yielded moves to the back of the queue."""
        ready = self._indexes.ready
        for _ in range(len(ready)):
            state = next(iter(ready))
            ready.move_to_end(state)
            yield state

    @property
    def can_deliver_before_errors(self) -> bool:
        """Whether there are records, and none is of a partition that has an error to raise."""
        return bool(self._indexes.ready) and not any(state in self._indexes.ready for state in self._indexes.failed)

    def take_error(self) -> Exception | None:
        """Remove and return the error of some partition."""
        for state in self._indexes.failed:
            error, state.error = state.error, None
            return error
        return None

    def confirm(self) -> None:
        """The application has finished with the records that it received."""
        self._indexes.in_progress.clear()

    def rewind(self) -> None:
        """Move the positions back before the records that the application had not finished with."""
        for state, offset in list(self._indexes.in_progress.items()):
            state.seek(offset)
