"""The state machine of a share partition: the delivery state of one topic partition for one share group (KIP-932).

    AVAILABLE -> ACQUIRED -> ACKNOWLEDGED                       accepted
                          -> (BACKING_OFF ->) AVAILABLE         released, or the lock expired
                          -> (ARCHIVING ->) ARCHIVED            rejected, or the delivery limit is reached
                          -> AVAILABLE, without counting        released as unseen
    ARCHIVED  -> AVAILABLE, from the first delivery             requeued from the dead letter queue

It is pure: the time and the group's rules are arguments. An acquisition is not stored, so undoing it needs no write either.
Every other change out of ACQUIRED or ARCHIVING is a `Transition`, which the caller stores with the share coordinator and then passes to
`commit` or `roll_back`. Until then its records can be neither acquired nor acknowledged, and the start offset does not pass them. A record
is therefore redelivered only after its previous delivery has been counted durably, and an acknowledgement below the start offset can be
confirmed without a write.

Kafka limits the distance between the start offset and the last acquired offset. A record in backoff would then stop its partition, so in a
group with a backoff only the incomplete records count. The complete ones in between are merged into few runs.

mypyc compiles this module.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.broker.share.acknowledgements import ACCEPT, GAP, REJECT, RENEW, AcknowledgementBatch, typed_ranges
from odradek.broker.share.acquisition import AcquiredRange, Acquisition, Demand, FetchedBatches, without_aborted
from odradek.broker.share.in_flight import (
    ACKNOWLEDGED,
    ACQUIRED,
    ARCHIVED,
    ARCHIVING,
    AVAILABLE,
    BACKING_OFF,
    DEAD_LETTERED,
    NO_MEMBER,
    WRITING,
    InFlightRecords,
    Run,
    is_complete,
)
from odradek.broker.share.rules import DeliveryRules
from odradek.coordinator.share.state import StateBatch
from odradek.protocol.share_requeue import REQUEUED

# The runs that one state write changes.
Transition = list[Run]

NO_OFFSET: Final = -1
NEVER: Final = 1 << 62
# The delay before the leader repeats a failed state write that no client will repeat.
RETRY_MS: Final = 1_000
# With a backoff, no new records are acquired beyond this many runs. It bounds the memory, and a stored snapshot to about 200 kB.
RUNS_MAX: Final = 10_000
# Nor beyond this many offsets in flight, because the count of the complete ones is an int32.
SPAN_MAX: Final = 1 << 30
MERGED_RUNS_MIN: Final = 64

# Kafka's error messages.
NOTHING_IN_FLIGHT: Final = "Batch record not found. The request batch offsets are not found in the cache."
FIRST_PAST_END: Final = "Batch record not found. The first offset in request is past acquired records."
LAST_PAST_END: Final = "Batch record not found. The last offset in request is past acquired records."
BATCH_NOT_ACQUIRED: Final = "The batch cannot be acknowledged. The batch is not in the acquired state."
OFFSET_NOT_ACQUIRED: Final = "The offset cannot be acknowledged. The offset is not acquired."
RENEW_DISABLED: Final = "Renewing acquisition locks is not enabled for the group."

TOO_MANY_REQUEUED: Final = (
    "The partition has too many scattered jobs in flight. Retry the others once the group's workers have finished them."
)
STILL_ARCHIVING: Final = "A record is still being moved to the dead letter queue."


@final
class SharePartition:
    """`deadline_ms` is never later than the next time at which `expire` has work."""

    __slots__ = ("_available_from", "_merge_at_count", "deadline_ms", "has_dead_letters", "records")

    def __init__(self, start_offset: int, stored: Iterable[StateBatch] = ()) -> None:
        """`stored` is the share coordinator's state: sorted batches that do not overlap.

        Raises:
            RequestRefused: the stored state is invalid.
        """
        self.records = records = InFlightRecords(start_offset)
        for first_offset, last_offset, state, delivery_count in stored:
            if not records.end_offset <= first_offset <= last_offset or state not in (AVAILABLE, ACKNOWLEDGED, ARCHIVING, ARCHIVED):
                raise RequestRefused(ErrorCode.UNKNOWN_SERVER_ERROR, f"The stored share state is invalid at offset {first_offset}.")
            if first_offset > records.end_offset:
                records.append(Run(records.end_offset, first_offset - 1, AVAILABLE, 0, 0))
            records.append(Run(first_offset, last_offset, state, delivery_count, last_offset - first_offset + 1))
        records.advance()
        self.deadline_ms = NEVER
        # May be true although no record is ARCHIVING; `dead_letters` corrects it.
        self.has_dead_letters = any(run.state == ARCHIVING for run in records.runs)
        # No record below this offset is available.
        self._available_from = start_offset
        self._merge_at_count = MERGED_RUNS_MIN

    # Acquiring

    def _free_locks(self, rules: DeliveryRules) -> int:
        """Return how many new records the in-flight limit allows. It is negative if a batch has exceeded the limit."""
        records = self.records
        span = records.end_offset - records.start_offset
        if not rules.backoff_ms:
            return rules.record_locks_max - span
        if len(records.runs) >= RUNS_MAX or span >= SPAN_MAX:
            return 0
        return rules.record_locks_max - (span - records.complete_count)

    def fetch_offset(self, rules: DeliveryRules) -> int:
        """Return the offset of the next record to deliver, or NO_OFFSET if none is available and the in-flight limit is reached."""
        records = self.records
        if self._available_from < records.end_offset:
            runs = records.runs
            for index in range(max(records.index_of(self._available_from), 0), len(runs)):
                if runs[index].state == AVAILABLE:
                    self._available_from = runs[index].first_offset
                    return self._available_from
        self._available_from = records.end_offset
        return records.end_offset if self._free_locks(rules) > 0 else NO_OFFSET

    def last_offset_wanted(self, first_offset: int, records_max: int, rules: DeliveryRules) -> int:
        """Return the highest offset that `acquire` needs to see if the fetched batches start at `first_offset`."""
        records = self.records
        room = self._free_locks(rules)
        left = min(records_max, room) if room > 0 else records_max
        last_offset = first_offset
        if self._available_from < records.end_offset:
            runs = records.runs
            for index in range(max(records.index_of(max(first_offset, self._available_from)), 0), len(runs)):
                run = runs[index]
                if run.state != AVAILABLE or run.last_offset < first_offset:
                    continue
                begin = max(run.first_offset, first_offset)
                if _is_far(last_offset, begin, rules):
                    return last_offset
                last_offset = run.batch_offset + run.batch_size - 1 if run.batch_size else min(run.last_offset, begin + left - 1)
                left -= run.last_offset - begin + 1
                if left <= 0:
                    return last_offset
        if room <= 0 or _is_far(last_offset, records.end_offset, rules):
            return last_offset
        return max(first_offset, records.end_offset) + left - 1

    def acquire(self, demand: Demand, batches: FetchedBatches, rules: DeliveryRules, now_ms: int) -> list[AcquiredRange]:
        """Lock records for a member. `batches` were read from `fetch_offset`, and there is at least one."""
        records = self.records
        fetch_offset = self.fetch_offset(rules)
        if fetch_offset == NO_OFFSET:
            return []
        room = self._free_locks(rules)
        if batches.first_offsets[0] > fetch_offset:
            # Compaction has removed the offsets in between.
            fetch_offset = batches.first_offsets[0]
            records.skip_to(fetch_offset, (AVAILABLE,))
        deadline_ms = now_ms + rules.lock_duration_ms
        records_max = min(demand.records_max, room) if room > 0 else demand.records_max
        acquisition = Acquisition(records, batches, demand, records_max, deadline_ms, rules.delivery_count_limit)
        if fetch_offset < records.end_offset:
            acquisition.take_available(fetch_offset, batches.last_offsets[-1])
        if room > 0:
            acquisition.take_new()
        acquired = acquisition.acquired
        if batches.aborted:
            for first_offset, last_offset in batches.aborted:
                records.archive(first_offset, last_offset, (ACQUIRED, AVAILABLE))
            records.advance()
            acquired = without_aborted(acquired, batches.aborted)
        if acquired and deadline_ms < self.deadline_ms:
            self.deadline_ms = deadline_ms
        return acquired

    def on_log_start(self, log_start_offset: int) -> int:
        """Archive the offsets that retention or DeleteRecords has removed, and return how many of them were unfinished.

        Those that wait for the dead letter queue keep waiting.
        """
        records = self.records
        finished_before = records.start_offset + records.complete_count
        records.skip_to(log_start_offset, (AVAILABLE, ACQUIRED, BACKING_OFF))
        return records.start_offset + records.complete_count - finished_before

    # Ending a delivery

    def acknowledge(self, member_id: str, batches: Sequence[AcknowledgementBatch], rules: DeliveryRules, now_ms: int) -> Transition:
        """Apply well-formed acknowledgements: all of them, or none. Offsets below the start offset are ignored.

        Raises:
            RequestRefused: the member does not hold one of the records.
        """
        records = self.records
        ended_offset = NO_OFFSET
        for batch in batches:
            if batch.last_offset >= records.start_offset:
                self._check_held(member_id, batch, rules)
                if batch.first_offset == ended_offset:
                    raise RequestRefused(ErrorCode.INVALID_RECORD_STATE, OFFSET_NOT_ACQUIRED)
                ended_offset = NO_OFFSET if batch.acknowledge_types[-1] == RENEW else batch.last_offset
        transition: Transition = []
        for batch in batches:
            for first_offset, last_offset, acknowledge_type in typed_ranges(batch):
                for run in records.isolate(first_offset, last_offset, (ACQUIRED,)):
                    if acknowledge_type == RENEW:
                        run.deadline_ms = now_ms + rules.lock_duration_ms
                        self.deadline_ms = min(self.deadline_ms, run.deadline_ms)
                    elif batch.is_unseen:
                        run.member_id = NO_MEMBER
                        run.delivery_count -= 1
                        self._make_available(run)
                    else:
                        next_state = _state_after(acknowledge_type, run, rules)
                        run.is_rejected = acknowledge_type == REJECT
                        transition.append(self._begin(run, next_state))
        return transition

    def _check_held(self, member_id: str, batch: AcknowledgementBatch, rules: DeliveryRules) -> None:
        records = self.records
        runs = records.runs
        if not runs:
            raise RequestRefused(ErrorCode.INVALID_RECORD_STATE, NOTHING_IN_FLIGHT)
        if batch.last_offset >= records.end_offset:
            raise RequestRefused(ErrorCode.INVALID_REQUEST, FIRST_PAST_END if batch.first_offset >= records.end_offset else LAST_PAST_END)
        for index in range(max(records.index_of(batch.first_offset), 0), len(runs)):
            run = runs[index]
            if run.first_offset > batch.last_offset:
                break
            if run.state != ACQUIRED or run.member_id != member_id:
                raise RequestRefused(ErrorCode.INVALID_RECORD_STATE, _why_not_held(run))
        if not rules.is_renew_enabled and RENEW in batch.acknowledge_types:
            raise RequestRefused(ErrorCode.INVALID_RECORD_STATE, RENEW_DISABLED)

    def release_member(self, member_id: str, rules: DeliveryRules) -> Transition:
        """Release the records of a member whose share session has ended."""
        held = [run for run in self.records.runs if run.state == ACQUIRED and run.member_id == member_id]
        return [self._take_away(run, rules) for run in held]

    def expire(self, rules: DeliveryRules, now_ms: int) -> Transition:
        """End the locks and backoffs that are due, and retry failed writes."""
        transition: Transition = []
        self.deadline_ms = NEVER
        for run in self.records.runs:
            if run.state not in (ACQUIRED, BACKING_OFF, DEAD_LETTERED):
                continue
            if run.deadline_ms > now_ms:
                self.deadline_ms = min(self.deadline_ms, run.deadline_ms)
            elif run.state == ACQUIRED:
                transition.append(self._take_away(run, rules))
            elif run.state == DEAD_LETTERED:
                transition.append(self._begin(run, ARCHIVED))
            else:
                self._make_available(run)
        return transition

    def _take_away(self, run: Run, rules: DeliveryRules) -> Run:
        run.member_id = NO_MEMBER
        run.is_rejected = False
        return self._begin(run, _state_after_failure(run, rules))

    # The dead letter queue

    def dead_letters(self) -> list[Run]:
        """Return the runs that wait for the dead letter queue. They stay unchanged until they are passed to `on_dead_lettered`."""
        waiting = [run for run in self.records.runs if run.state == ARCHIVING]
        self.has_dead_letters = bool(waiting)
        return waiting

    def on_dead_lettered(self, first_offset: int, last_offset: int) -> Transition:
        """Archive the waiting records of the range. They are now in the dead letter queue, unless it was turned off."""
        transition = self.records.isolate(first_offset, last_offset, (ARCHIVING,))
        for run in transition:
            run.state = DEAD_LETTERED
            self._begin(run, ARCHIVED)
        return transition

    def requeue(self, batches: Sequence[AcknowledgementBatch]) -> Transition:
        """Return complete records to the queue. Those that the group has yet to finish stay as they are. This cannot be rolled back.

        Raises:
            RequestRefused: a record is still being archived, or a limit is reached.
        """
        records = self.records
        if records.end_offset - batches[0].first_offset >= SPAN_MAX:
            raise RequestRefused(ErrorCode.OFFSET_OUT_OF_RANGE)
        if len(records.runs) + 2 * len(batches) > RUNS_MAX:
            raise RequestRefused(ErrorCode.POLICY_VIOLATION, TOO_MANY_REQUEUED)
        for batch in batches:
            if records.has_any(batch.first_offset, batch.last_offset, (ARCHIVING, DEAD_LETTERED, WRITING)):
                raise RequestRefused(ErrorCode.OFFSET_NOT_AVAILABLE, STILL_ARCHIVING)
        records.rewind_to(batches[0].first_offset)
        transition: Transition = []
        for batch in batches:
            for run in records.isolate(batch.first_offset, batch.last_offset, (ACKNOWLEDGED, ARCHIVED)):
                records.complete_count -= run.size
                run.delivery_count = 0
                run.batch_offset = run.first_offset
                run.batch_size = run.size
                transition.append(self._begin(run, REQUEUED))
        return transition

    # State writes

    def _begin(self, run: Run, next_state: int) -> Run:
        run.previous_state = run.state
        run.next_state = next_state
        run.state = WRITING
        if is_complete(next_state):
            self.records.complete_count += run.size
        return run

    def commit(self, transition: Transition, rules: DeliveryRules, now_ms: int) -> None:
        """Finish a transition that the share coordinator has stored."""
        for run in transition:
            run.state = run.next_state
            run.member_id = NO_MEMBER
            if run.state == ARCHIVING:
                self.has_dead_letters = True
            elif run.state == REQUEUED:
                self._make_available(run)
            elif run.state == AVAILABLE:
                backoff_ms = rules.backoff_after(run.delivery_count)
                if backoff_ms:
                    self._back_off(run, now_ms + backoff_ms)
                else:
                    self._make_available(run)
        records = self.records
        records.advance()
        if rules.backoff_ms and len(records.runs) >= self._merge_at_count:
            records.merge_complete()
            self._merge_at_count = min(max(2 * len(records.runs), MERGED_RUNS_MIN), RUNS_MAX)

    def roll_back(self, transition: Transition, now_ms: int) -> None:
        """Undo a transition that could not be stored. A member keeps its lock and may acknowledge again; `expire` retries the others."""
        for run in transition:
            if is_complete(run.next_state):
                self.records.complete_count -= run.size
            run.state = run.previous_state
            if run.member_id == NO_MEMBER:
                run.deadline_ms = now_ms + RETRY_MS
            self.deadline_ms = min(self.deadline_ms, run.deadline_ms)

    def _make_available(self, run: Run) -> None:
        run.state = AVAILABLE
        self._available_from = min(self._available_from, run.first_offset)

    # Backoff

    def _back_off(self, run: Run, deadline_ms: int) -> None:
        run.state = BACKING_OFF
        run.deadline_ms = deadline_ms
        self.deadline_ms = min(self.deadline_ms, deadline_ms)

    def backoffs(self) -> list[Run]:
        """Return the runs that wait for their redelivery."""
        return [run for run in self.records.runs if run.state == BACKING_OFF]

    def resume_backoffs(self, backoffs: Iterable[Run]) -> None:
        """Continue the `backoffs` of an earlier instance. The share coordinator does not store them."""
        for earlier in backoffs:
            for run in self.records.isolate(earlier.first_offset, earlier.last_offset, (AVAILABLE,)):
                if run.delivery_count == earlier.delivery_count:
                    self._back_off(run, earlier.deadline_ms)


def state_batches(transition: Transition) -> tuple[StateBatch, ...]:
    """Return what the share coordinator must store for a transition. Adjacent runs with the same outcome are merged."""
    batches: list[StateBatch] = []
    for run in transition:
        first_offset = run.first_offset
        if batches and batches[-1][1:] == (first_offset - 1, run.next_state, run.delivery_count):
            first_offset = batches.pop().first_offset
        batches.append(StateBatch(first_offset, run.last_offset, run.next_state, run.delivery_count))
    return tuple(batches)


def _is_far(last_offset: int, next_offset: int, rules: DeliveryRules) -> bool:
    """Whether a fetch should end before `next_offset`. Its response is one range of the log, which would include all records in between."""
    return rules.backoff_ms > 0 and next_offset - last_offset > rules.record_locks_max


def _state_after(acknowledge_type: int, run: Run, rules: DeliveryRules) -> int:
    if acknowledge_type == ACCEPT:
        return ACKNOWLEDGED
    if acknowledge_type == GAP:
        return ARCHIVED
    if acknowledge_type == REJECT:
        return ARCHIVING if rules.has_dead_letter_queue else ARCHIVED
    return _state_after_failure(run, rules)


def _state_after_failure(run: Run, rules: DeliveryRules) -> int:
    if run.delivery_count < rules.delivery_count_limit:
        return AVAILABLE
    return ARCHIVING if rules.has_dead_letter_queue else ARCHIVED


def _why_not_held(run: Run) -> str:
    is_whole_batch = run.size == run.batch_size
    if run.state == ACQUIRED and run.member_id != NO_MEMBER:
        return "Member is not the owner of batch record" if is_whole_batch else "Member is not the owner of offset"
    return BATCH_NOT_ACQUIRED if is_whole_batch else OFFSET_NOT_ACQUIRED
