"""Finds the offsets at which a topic's records so far are whole Kafka transactions. The classes are pure.

A *cut* is such an offset for each partition. The first cut is at or after the `floor`, where the topic ended when its reader started.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass, field
from itertools import islice
from typing import Final, final

from odradek.records.header import BatchHeader
from odradek.sql.serving.subscriptions.position import Offsets, has_reached

# Later commits are combined while this many wait in a partition.
_PARTS_MAX: Final = 256


@dataclass(slots=True)
class _Part:
    """What one transaction has written to one partition, or several that cannot be separated. The epochs are by producer id."""

    end: int = 0
    timestamp_ms: int = 0
    first_epochs: dict[int, int] = field(default_factory=dict)
    last_epochs: dict[int, int] = field(default_factory=dict)

    def extend(self, later: _Part) -> None:
        self.end = later.end
        self.first_epochs = later.first_epochs | self.first_epochs
        self.last_epochs |= later.last_epochs

    def belongs_to(self, epochs: dict[int, int]) -> bool:
        """Whether it has one of these transactions, or an earlier one of their producers."""
        return any(epoch <= epochs.get(producer_id, -1) for producer_id, epoch in self.first_epochs.items())


@dataclass(slots=True)
class _Partition:
    # The offset of the last cut.
    cut: int = 0
    # The parts after the cut whose markers have arrived.
    parts: deque[_Part] = field(default_factory=deque)
    open_part: _Part = field(default_factory=_Part)
    open_producers: set[int] = field(default_factory=set)

    def end_of(self, part_count: int) -> int:
        return self.parts[part_count - 1].end if part_count else self.cut


@final
class KafkaCommits:
    """The commits of Kafka transactions, from the headers of the fetched batches.

    A transaction's markers reach its partitions at different times, and do not list them. But all its records precede its first marker.
    So a part is *confirmed* once the reader has reached high watermarks that it requested after that part's marker: it has then seen
    every other part. The producer id and epoch identify a transaction (KIP-890). With older brokers, a producer's transactions share
    their epoch, so those of several partitions are combined until the producer pauses.
    """

    def __init__(self, floor: Offsets) -> None:
        # None after the first cut.
        self.floor: Offsets | None = floor
        self._partitions = [_Partition() for _ in floor]
        self._confirmed: Offsets = (0,) * len(floor)
        # The offsets that are confirmed once the reader has reached the high watermarks, and those watermarks.
        self._awaited: tuple[Offsets, Offsets] | None = None

    @property
    def is_waiting(self) -> bool:
        return self.floor is not None or any(partition.parts or partition.open_producers for partition in self._partitions)

    def on_batches(self, number: int, headers: Sequence[BatchHeader]) -> None:
        partition = self._partitions[number]
        for header in headers:
            if header.is_control():
                partition.open_producers.discard(header.producer_id)
            # The cleaner can keep an empty batch longer than its marker.
            elif header.is_transactional() and header.record_count:
                partition.open_producers.add(header.producer_id)
                partition.open_part.first_epochs.setdefault(header.producer_id, header.producer_epoch)
                partition.open_part.last_epochs[header.producer_id] = header.producer_epoch
            if not partition.open_producers:
                self._close_part(number, header.next_offset(), header.max_timestamp)

    def _close_part(self, number: int, end: int, timestamp_ms: int) -> None:
        partition = self._partitions[number]
        part, partition.open_part = partition.open_part, _Part()
        part.end, part.timestamp_ms = end, timestamp_ms
        floor = 0 if self.floor is None else self.floor[number]
        if partition.parts and (partition.parts[-1].end < floor or len(partition.parts) >= _PARTS_MAX):
            partition.parts[-1].extend(part)
        else:
            partition.parts.append(part)

    def needs_watermarks(self, positions: Offsets) -> bool:
        """Whether the caller has to request the high watermarks now, and pass them to `on_watermarks`."""
        if len(positions) == 1 or self._awaited is not None or positions == self._confirmed:
            return False
        return has_reached(positions, self.floor) if self.floor else any(partition.parts for partition in self._partitions)

    def on_watermarks(self, positions: Offsets, watermarks: Offsets) -> None:
        """The reader was at `positions` before its request."""
        self._awaited = positions, watermarks

    def take_cuts(self, positions: Offsets) -> list[Offsets]:
        """Return the new cuts in commit order. The reader has the records before `positions`."""
        for number, partition in enumerate(self._partitions):
            # Retention moves a reader past offsets without a batch.
            if not partition.open_producers and positions[number] > partition.end_of(len(partition.parts)):
                self._close_part(number, positions[number], 0)
        if len(positions) == 1:
            self._confirmed = positions
        elif self._awaited is not None and has_reached(positions, self._awaited[1]):
            self._confirmed, self._awaited = self._awaited[0], None
        cuts = []
        while (counts := self._next_commit()) is not None:
            for partition, count in zip(self._partitions, counts, strict=True):
                for _ in range(count):
                    partition.cut = partition.parts.popleft().end
            cuts.append(tuple(partition.cut for partition in self._partitions))
            self.floor = None
        return cuts

    def _next_commit(self) -> list[int] | None:
        """The number of parts that the next cut takes from each partition, or None if that is not known yet."""
        counts = self._oldest_parts() if self.floor is None else self._parts_until(self.floor)
        if counts is not None and len(counts) > 1:
            counts = self._with_other_parts(counts)
        if counts is None:
            return None
        ends = tuple(partition.end_of(count) for partition, count in zip(self._partitions, counts, strict=True))
        return counts if has_reached(self._confirmed, ends) else None

    def _oldest_parts(self) -> list[int] | None:
        heads = [(partition.parts[0].timestamp_ms, number) for number, partition in enumerate(self._partitions) if partition.parts]
        if not heads:
            return None
        counts = [0] * len(self._partitions)
        counts[min(heads)[1]] = 1
        return counts

    def _parts_until(self, floor: Offsets) -> list[int] | None:
        counts = []
        for partition, offset in zip(self._partitions, floor, strict=True):
            count = next((count for count in range(len(partition.parts) + 1) if partition.end_of(count) >= offset), None)
            if count is None:
                return None
            counts.append(count)
        return counts

    def _with_other_parts(self, counts: list[int]) -> list[int] | None:
        """Add the other parts of the same transactions, and the parts that precede those. Return None if one has no marker yet."""
        while True:
            epochs: dict[int, int] = {}
            for partition, count in zip(self._partitions, counts, strict=True):
                for part in islice(partition.parts, count):
                    for producer_id, epoch in part.last_epochs.items():
                        epochs[producer_id] = max(epoch, epochs.get(producer_id, epoch))
            if any(partition.open_part.belongs_to(epochs) for partition in self._partitions):
                return None
            needed = []
            for partition, count in zip(self._partitions, counts, strict=True):
                related = [index + 1 for index, part in enumerate(partition.parts) if part.belongs_to(epochs)]
                needed.append(max([count, *related]))
            if needed == counts:
                return counts
            counts = needed


@final
class FetchedOffsets:
    """Notices when the fetched batches are not the log as it was written.

    After a gap, the rows may be a state that never existed: compaction removes a record in favor of one that comes much later.
    """

    def __init__(self, starts: Offsets) -> None:
        # The caller resets this once it has requested new end offsets.
        self.has_gap = False
        # Whether the consumer has discarded fetched batches, as it does after a restore.
        self.has_repeated = False
        self._ends = list(starts)

    def on_batches(self, number: int, headers: Sequence[BatchHeader]) -> None:
        for header in headers:
            self.has_gap |= header.base_offset > self._ends[number] or header.record_count <= header.last_offset_delta
            self.has_repeated |= header.base_offset < self._ends[number]
            self._ends[number] = header.next_offset()

    def on_positions(self, positions: Offsets) -> None:
        for number, position in enumerate(positions):
            if position > self._ends[number]:
                self.has_gap = True
                self._ends[number] = position
