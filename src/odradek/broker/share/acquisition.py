"""Selects and locks the records that one ShareFetch gets from one share partition (`SharePartition.acquire`).

Available in-flight records come first, then new ones. In batch-optimized mode the record limit is soft: an acquisition ends at the end of a
producer batch or an in-flight batch. In record-limit mode (KIP-1206) it is exact, and the rest of the batch stays available.

Records that have used half of their delivery attempts are redelivered in smaller and smaller groups, and alone on the last attempt. One
record that crashes its consumer therefore does not exhaust the attempts of its neighbours.

mypyc compiles this module.
"""

from __future__ import annotations

from bisect import bisect_right
from typing import Final, final

from odradek.broker.share.in_flight import ACQUIRED, AVAILABLE, InFlightRecords, Run

# The first offset, the last offset and the delivery count.
AcquiredRange = tuple[int, int, int]

# Records are not isolated before their third delivery.
ISOLATING_COUNT_MIN: Final = 2


@final
class Demand:
    """What a member requests. `records_max` decreases as the partitions of the request are served."""

    __slots__ = ("batch_size", "is_record_limit", "member_id", "records_max")

    def __init__(self, member_id: str, records_max: int, batch_size: int, is_record_limit: bool) -> None:
        self.member_id = member_id
        self.records_max = records_max
        self.batch_size = batch_size
        self.is_record_limit = is_record_limit


@final
class FetchedBatches:
    """The offsets of consecutive producer batches. `aborted` lists the ranges of those that belong to aborted transactions."""

    __slots__ = ("aborted", "first_offsets", "last_offsets")

    def __init__(self) -> None:
        self.first_offsets: list[int] = []
        self.last_offsets: list[int] = []
        self.aborted: list[tuple[int, int]] = []

    def end_of_batch_with(self, offset: int) -> int:
        """Return the last offset of the batch that contains `offset`, or `offset` itself if it is in a gap between batches."""
        index = bisect_right(self.first_offsets, offset) - 1
        return offset if index < 0 else max(offset, self.last_offsets[index])


@final
class Acquisition:
    """One acquisition of about `records_max` records, whose locks last until `deadline_ms`. The result is in `acquired`."""

    __slots__ = ("_batches", "_deadline_ms", "_delivery_count_limit", "_demand", "_records", "_records_left", "acquired")

    def __init__(
        self, records: InFlightRecords, batches: FetchedBatches, demand: Demand, records_max: int, deadline_ms: int, count_limit: int
    ) -> None:
        self._records = records
        self._batches = batches
        self._demand = demand
        self._records_left = records_max
        self._deadline_ms = deadline_ms
        self._delivery_count_limit = count_limit
        self.acquired: list[AcquiredRange] = []

    def take_available(self, first_offset: int, last_offset: int) -> None:
        """Acquire the available in-flight records of the range."""
        records = self._records
        runs = records.runs
        index = max(records.index_of(first_offset), 0)
        while self._records_left > 0 and index < len(runs) and runs[index].first_offset <= last_offset:
            run = runs[index]
            if run.state != AVAILABLE:
                index += 1
            elif run.batch_size == 0:
                index = self._take_unrecorded(index, min(run.last_offset, last_offset))
            else:
                index = self._take_from_batch(index, last_offset)

    def take_new(self) -> None:
        """Acquire records that are not in flight yet."""
        records = self._records
        last_offset = self._batches.last_offsets[-1]
        if self._records_left > 0 and records.end_offset <= last_offset:
            for run in self._new_runs(records.end_offset, last_offset):
                records.append(run)

    def _take_unrecorded(self, index: int, last_offset: int) -> int:
        """Acquire offsets for which the share coordinator had no state as if they were new. Returns the index of the next run."""
        records = self._records
        new_runs = self._new_runs(records.runs[index].first_offset, last_offset)
        records.split(index, new_runs[-1].last_offset + 1)
        records.runs[index : index + 1] = new_runs
        return index + len(new_runs)

    def _new_runs(self, first_offset: int, last_offset: int) -> list[Run]:
        last_wanted = first_offset + self._records_left - 1
        if last_wanted < last_offset:
            last_offset = min(last_offset, self._batches.end_of_batch_with(last_wanted))
        demand = self._demand
        if demand.is_record_limit:
            run = self._first_delivery(first_offset, min(last_offset, last_wanted))
            if last_offset <= last_wanted:
                return [run]
            run.batch_size = last_offset - first_offset + 1
            rest = Run(last_wanted + 1, last_offset, AVAILABLE, 0, run.batch_size)
            rest.batch_offset = first_offset
            return [run, rest]
        runs = []
        if last_offset - first_offset >= demand.batch_size:
            batch_size = max(demand.batch_size, 1)
            for batch_offset in self._batches.first_offsets:
                if batch_offset > last_offset:
                    break
                if batch_offset - first_offset >= batch_size:
                    runs.append(self._first_delivery(first_offset, batch_offset - 1))
                    first_offset = batch_offset
        runs.append(self._first_delivery(first_offset, last_offset))
        return runs

    def _first_delivery(self, first_offset: int, last_offset: int) -> Run:
        size = last_offset - first_offset + 1
        run = Run(first_offset, last_offset, ACQUIRED, 1, size)
        run.member_id = self._demand.member_id
        run.deadline_ms = self._deadline_ms
        self._records_left -= size
        self.acquired.append((first_offset, last_offset, 1))
        return run

    def _take_from_batch(self, index: int, last_offset: int) -> int:
        """Acquire from the in-flight batch whose first available run is at `index`. Returns the index of the run after the batch."""
        runs = self._records.runs
        batch_offset = runs[index].batch_offset
        available = []
        while index < len(runs) and runs[index].batch_offset == batch_offset and runs[index].first_offset <= last_offset:
            if runs[index].state == AVAILABLE:
                available.append(runs[index])
            index += 1
        runs_count = len(runs)
        isolating_count = max(ISOLATING_COUNT_MIN, (self._delivery_count_limit + 1) // 2)
        is_isolated = any(run.delivery_count >= isolating_count for run in available)
        if not (is_isolated and self.acquired):
            self._redeliver(available, last_offset, isolating_count)
        if is_isolated:
            self._records_left = 0
        return index + len(runs) - runs_count

    def _redeliver(self, available: list[Run], last_offset: int, isolating_count: int) -> None:
        limit = self._delivery_count_limit
        taken = 0
        taken_max = self._records_left if self._demand.is_record_limit else available[0].batch_size
        is_halved = False
        for run in available:
            if limit > ISOLATING_COUNT_MIN and run.delivery_count == limit - 1:
                if taken:
                    break
                taken_max = 1
            if run.delivery_count >= isolating_count and not is_halved:
                is_halved = True
                share = max(1, run.batch_size >> (run.delivery_count - isolating_count + 1))
                if share > taken:
                    taken_max = min(taken_max, share)
            end_offset = min(run.first_offset + taken_max - taken, last_offset + 1)
            if end_offset <= run.last_offset:
                self._records.split(self._records.index_of(run.first_offset), end_offset)
            self._lock(run, is_joined=taken > 0)
            taken += run.size
            if taken >= taken_max:
                break
        self._records_left -= taken

    def _lock(self, run: Run, *, is_joined: bool) -> None:
        """Lock `run`. With `is_joined`, it extends the previous range of the result if it can."""
        run.state = ACQUIRED
        run.delivery_count += 1
        run.member_id = self._demand.member_id
        run.deadline_ms = self._deadline_ms
        acquired = self.acquired
        if is_joined and acquired[-1][1:] == (run.first_offset - 1, run.delivery_count):
            acquired[-1] = (acquired[-1][0], run.last_offset, run.delivery_count)
        else:
            acquired.append((run.first_offset, run.last_offset, run.delivery_count))


def without_aborted(acquired: list[AcquiredRange], aborted: list[tuple[int, int]]) -> list[AcquiredRange]:
    """Remove the `aborted` ranges from `acquired`. Both are sorted."""
    kept = []
    index = 0
    for range_first, last_offset, delivery_count in acquired:
        first_offset = range_first
        while index < len(aborted) and aborted[index][0] <= last_offset:
            aborted_first, aborted_last = aborted[index]
            if aborted_first > first_offset:
                kept.append((first_offset, aborted_first - 1, delivery_count))
            first_offset = max(first_offset, aborted_last + 1)
            if aborted_last > last_offset:
                break
            index += 1
        if first_offset <= last_offset:
            kept.append((first_offset, last_offset, delivery_count))
    return kept
