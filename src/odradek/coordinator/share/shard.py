"""The share coordinator for one partition of `__share_group_state` (KIP-932, `ShareCoordinatorShard.java`).

The group coordinator initializes and deletes the state of a share partition. The partition's leader reads it and writes updates. Two epochs
fence stale writers: a read raises the leader epoch, and an initialization raises the state epoch.

A recreated group repeats its state epochs, and so do two offset resets in a row, so they do not fence a leader that holds the old state.
Unlike in Apache Kafka, initialized state therefore has no leader epoch, and accepts no write until a leader has read it. This applies to
every initialization, because a pruned log does not show which state was deleted.

The log is pruned up to the oldest snapshot that is still needed. Snapshots of idle share partitions are rewritten, so that they do not
prevent pruning.

mypyc compiles this module.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from itertools import islice
from typing import Final, NamedTuple, final

from odradek.base.error_codes import ErrorCode
from odradek.coordinator.deadlines import Deadlines
from odradek.coordinator.record import CoordinatorRecord, MessageRecord
from odradek.coordinator.shard import ACCEPTED, Moment, Outcome, Payload, Refusal, Ticket
from odradek.coordinator.share import records as share_records
from odradek.coordinator.share.state import (
    UNSET,
    ShareKey,
    SharePartitionState,
    StateBatch,
    StateUpdate,
    combine,
    is_requeue,
    with_requeued,
)
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.feature_levels import SHARE_VERSION
from odradek.metadata.image import EMPTY_IMAGE, MetadataImage
from odradek.protocol.internal_records import share as records

# Limits the work of one timer step to a few milliseconds.
SNAPSHOTS_PER_STEP_MAX: Final = 200
# The `share.version` from which every request must carry its epochs.
CHECKED_EPOCHS_SINCE: Final = 2


@dataclass(frozen=True, slots=True, kw_only=True)
class ShareCoordinatorSettings:
    """The `share.coordinator.*` settings that the shard uses."""

    updates_per_snapshot: int = 500
    cold_snapshot_interval_ms: int = 300_000
    prune_interval_ms: int = 300_000


class Prune(NamedTuple):
    """An effect: delete the records below `offset`."""

    offset: int


@final
class _Stored:
    """One share partition. `batches` may overlap; they are combined only for a read or a snapshot, so that a write takes constant time."""

    def __init__(self, snapshot_epoch: int, snapshot_offset: int) -> None:
        self.state_epoch = 0
        self.leader_epoch = 0
        self.start_offset = UNSET
        self.delivery_complete_count = UNSET
        self.gap_summary = 0
        self.batches: list[StateBatch] = []
        # The highest leader epoch seen. Unlike `leader_epoch`, it survives an initialization.
        self.fencing_leader_epoch = 0
        self.snapshot_epoch = snapshot_epoch
        self.snapshot_offset = snapshot_offset
        self.created_ms = 0
        self.written_ms = 0
        self.updates_count = 0

    def state(self) -> SharePartitionState:
        self.batches = combine(self.batches, self.start_offset)
        batches = tuple(self.batches)
        return SharePartitionState(
            self.state_epoch, self.start_offset, batches, self.delivery_complete_count, self.leader_epoch, self.gap_summary
        )


@final
class ShareShard:
    """A share coordinator shard. Reads respond with a `Payload` of a `SharePartitionState`."""

    def __init__(self, settings: ShareCoordinatorSettings) -> None:
        self._settings = settings
        self._image = EMPTY_IMAGE
        self._stored: dict[ShareKey, _Stored] = {}
        self._deadlines: Deadlines[Callable[[Moment], Outcome]] = Deadlines()
        # The offset of the last record that changed any state. Rewritten snapshots do not count.
        self._last_change_offset = 0
        self._prunable_offset = 0

    def __len__(self) -> int:
        return len(self._stored)

    # Requests

    def initialize(self, ticket: Ticket, key: ShareKey, state_epoch: int, start_offset: int, now: Moment) -> Outcome:
        """Create the state, or replace it with an empty one that starts at `start_offset`."""
        if refusal := self._check_request(key, state_epoch=state_epoch):
            return Outcome.respond(ticket, refusal)
        stored = self._stored.get(key)
        if stored is not None and UNSET != state_epoch < stored.state_epoch:
            return Outcome.refusal(ticket, ErrorCode.FENCED_STATE_EPOCH)
        if refusal := self._check_partition(key):
            return Outcome.respond(ticket, refusal)
        state = SharePartitionState(state_epoch, start_offset, (), UNSET if start_offset == UNSET else 0, leader_epoch=UNSET)
        snapshot_epoch = 0 if stored is None else stored.snapshot_epoch + 1
        record = share_records.snapshot(key, state, snapshot_epoch, created_ms=now.wall_ms, written_ms=now.wall_ms)
        return Outcome([record], [(ticket, ACCEPTED)])

    def read(self, ticket: Ticket, key: ShareKey, leader_epoch: int, now: Moment) -> Outcome:
        """Return the state. A new leader epoch is persisted first, which fences the previous leader."""
        if refusal := self._check_request(key, leader_epoch=leader_epoch) or self._check_leader(key, "Read", leader_epoch, UNSET):
            return Outcome.respond(ticket, refusal)
        stored = self._stored[key]
        outcome = Outcome.respond(ticket, Payload(stored.state()))
        if leader_epoch not in (UNSET, stored.leader_epoch):
            change = StateUpdate(stored.state_epoch, leader_epoch, stored.start_offset, stored.delivery_complete_count, ())
            outcome.records.append(self._record(key, stored, change, now))
        return outcome

    def write(self, ticket: Ticket, key: ShareKey, update: StateUpdate, now: Moment) -> Outcome:
        """Persist an update.

        A request that timed out can arrive after later ones. An update therefore never lowers the start offset, which would deliver
        acknowledged records again, or the count of complete records at the same start offset, which would raise the lag.
        Only a requeue does both, and it is stored as a snapshot.
        """
        if refusal := self._check_request(key, leader_epoch=update.leader_epoch, state_epoch=update.state_epoch):
            return Outcome.respond(ticket, refusal)
        if refusal := self._check_leader(key, "Write", update.leader_epoch, update.state_epoch):
            return Outcome.respond(ticket, refusal)
        stored = self._stored[key]
        if stored.leader_epoch == UNSET != update.leader_epoch:
            return Outcome.refusal(ticket, ErrorCode.FENCED_STATE_EPOCH)
        if is_requeue(update):
            state = with_requeued(stored.state(), update.batches)
            record = share_records.snapshot(key, state, stored.snapshot_epoch + 1, created_ms=now.wall_ms, written_ms=now.wall_ms)
            return Outcome([record], [(ticket, ACCEPTED)])
        start_offset, count = update.start_offset, update.delivery_complete_count
        if start_offset < stored.start_offset:
            start_offset, count = stored.start_offset, stored.delivery_complete_count
        elif start_offset == stored.start_offset:
            count = max(count, stored.delivery_complete_count)
        # Only an increase is stored, so that other updates have exactly Kafka's bytes.
        gap_summary = update.gap_summary if update.gap_summary > stored.gap_summary else 0
        batches = combine(update.batches, start_offset)
        change = StateUpdate(stored.state_epoch, stored.leader_epoch, start_offset, count, batches, gap_summary)
        return Outcome([self._record(key, stored, change, now)], [(ticket, ACCEPTED)])

    def summarize(self, ticket: Ticket, key: ShareKey) -> Outcome:
        """Return the state, or the defaults if it is not initialized."""
        if refusal := self._check_partition(key):
            return Outcome.respond(ticket, refusal)
        stored = self._stored.get(key)
        return Outcome.respond(ticket, Payload(SharePartitionState() if stored is None else stored.state()))

    def delete(self, ticket: Ticket, key: ShareKey) -> Outcome:
        if refusal := self._check_partition(key):
            return Outcome.respond(ticket, refusal)
        return Outcome([share_records.tombstone(key)] if key in self._stored else [], [(ticket, ACCEPTED)])

    def _check_request(self, key: ShareKey, *, leader_epoch: int = 0, state_epoch: int = 0) -> Refusal | None:
        """Reject negative numbers. Below `share.version` 2, a broker of an earlier release may still send an epoch that is `UNSET`."""
        if key.partition < 0:
            return Refusal(ErrorCode.INVALID_REQUEST, "The partition id cannot be a negative number.")
        if self._image.features.level(SHARE_VERSION) < CHECKED_EPOCHS_SINCE:
            return None
        if leader_epoch < 0:
            return Refusal(ErrorCode.INVALID_REQUEST, "The leader epoch cannot be a negative number.")
        if state_epoch < 0:
            return Refusal(ErrorCode.INVALID_REQUEST, "The state epoch cannot be a negative number.")
        return None

    def _check_partition(self, key: ShareKey) -> Refusal | None:
        if refusal := self._check_request(key):
            return refusal
        topic = self._image.topics.by_id.get(key.topic_id)
        return Refusal(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION) if topic is None or key.partition >= len(topic.partitions) else None

    def _check_leader(self, key: ShareKey, operation: str, leader_epoch: int, state_epoch: int) -> Refusal | None:
        stored = self._stored.get(key)
        if stored is None:
            return Refusal(ErrorCode.INVALID_REQUEST, f"{operation} operation on uninitialized share partition not allowed.")
        if UNSET != leader_epoch < stored.fencing_leader_epoch:
            return Refusal(ErrorCode.FENCED_LEADER_EPOCH)
        if UNSET != state_epoch < stored.state_epoch:
            return Refusal(ErrorCode.FENCED_STATE_EPOCH)
        return self._check_partition(key)

    def _record(self, key: ShareKey, stored: _Stored, change: StateUpdate, now: Moment) -> CoordinatorRecord:
        """Return an update record, or a snapshot that includes the change if one is due."""
        if stored.updates_count < self._settings.updates_per_snapshot:
            return share_records.UpdateRecord(key, change, stored.snapshot_epoch)
        start_offset = max(change.start_offset, stored.start_offset)
        batches = tuple(combine([*stored.batches, *change.batches], start_offset))
        gap_summary = max(change.gap_summary, stored.gap_summary)
        state = SharePartitionState(
            stored.state_epoch, start_offset, batches, change.delivery_complete_count, change.leader_epoch, gap_summary
        )
        return share_records.snapshot(key, state, stored.snapshot_epoch + 1, created_ms=now.wall_ms, written_ms=now.wall_ms)

    # State

    def gatherer(self) -> share_records.LatestSnapshots:
        return share_records.LatestSnapshots()

    def replay_gathered(self) -> tuple[int, ...]:
        return ()

    def replay_end_of_transaction(self, producer_id: int, *, is_committed: bool) -> None:
        """This topic has no transactions."""

    def replay(self, record: CoordinatorRecord, *, offset: int, producer_id: int) -> None:
        if isinstance(record, share_records.UpdateRecord):
            self._replay_update(record.key, record.change, record.snapshot_epoch, offset)
            self._last_change_offset = offset
            return
        assert isinstance(record, MessageRecord)
        record_key, value = record.key, record.value
        assert isinstance(record_key, (records.ShareUpdateKey, records.ShareSnapshotKey))
        key = ShareKey(record_key.group_id, record_key.topic_id, record_key.partition)
        if isinstance(value, records.ShareSnapshotValue):
            self._replay_snapshot(key, value, offset)
            if value.create_timestamp != value.write_timestamp:
                return
        elif isinstance(value, records.ShareUpdateValue):
            batches = [StateBatch(it.first_offset, it.last_offset, it.delivery_state, it.delivery_count) for it in value.state_batches]
            change = StateUpdate(UNSET, value.leader_epoch, value.start_offset, value.delivery_complete_count, batches, value.gap_summary)
            self._replay_update(key, change, value.snapshot_epoch, offset)
        elif isinstance(record_key, records.ShareSnapshotKey):
            self._stored.pop(key, None)
        self._last_change_offset = offset

    def _replay_snapshot(self, key: ShareKey, value: records.ShareSnapshotValue, offset: int) -> None:
        before = self._stored.get(key)
        stored = self._stored[key] = _Stored(value.snapshot_epoch, offset)
        stored.state_epoch = value.state_epoch
        stored.leader_epoch = value.leader_epoch
        stored.start_offset = value.start_offset
        stored.delivery_complete_count = value.delivery_complete_count
        stored.gap_summary = value.gap_summary
        stored.batches = [StateBatch(it.first_offset, it.last_offset, it.delivery_state, it.delivery_count) for it in value.state_batches]
        stored.fencing_leader_epoch = value.leader_epoch if before is None else max(value.leader_epoch, before.fencing_leader_epoch)
        stored.created_ms = value.create_timestamp
        stored.written_ms = value.write_timestamp

    def _replay_update(self, key: ShareKey, change: StateUpdate, snapshot_epoch: int, offset: int) -> None:
        stored = self._stored.get(key)
        if stored is None:
            stored = self._stored[key] = _Stored(snapshot_epoch, offset)
        if change.start_offset != UNSET:
            if change.start_offset < stored.start_offset:
                # Apache Kafka 4.3 can write this. Batches that the higher start offset has removed must not reappear.
                stored.batches = combine(stored.batches, stored.start_offset)
            stored.start_offset = change.start_offset
        if change.leader_epoch != UNSET:
            stored.leader_epoch = change.leader_epoch
            stored.fencing_leader_epoch = max(stored.fencing_leader_epoch, change.leader_epoch)
        stored.delivery_complete_count = change.delivery_complete_count
        stored.gap_summary = max(stored.gap_summary, change.gap_summary)
        stored.batches += change.batches
        stored.updates_count += 1

    def on_loaded(self, image: MetadataImage, now: Moment) -> Outcome:
        """Start the timers, and delete the state of topics that were deleted while the shard had no coordinator."""
        self._image = image
        self._deadlines.set("prune", now.monotonic_ms + self._settings.prune_interval_ms, self._prune)
        self._deadlines.set("snapshot", now.monotonic_ms + self._settings.cold_snapshot_interval_ms, self._snapshot_cold)
        return self._delete_unknown_topics()

    def on_metadata_update(self, delta: MetadataDelta, image: MetadataImage, now: Moment) -> Iterator[Outcome]:
        self._image = image
        if delta.topics.deleted_topics:
            yield self._delete_unknown_topics()

    def _delete_unknown_topics(self) -> Outcome:
        # State is created only for topics that a previous leader of this partition knew, and this image is at least as new as its image.
        topics = self._image.topics.by_id
        return Outcome([share_records.tombstone(key) for key in self._stored if key.topic_id not in topics], is_atomic=False)

    # Timers

    def next_deadline_ms(self) -> int | None:
        return self._deadlines.next_ms()

    def act_on_time(self, now: Moment) -> Iterator[Outcome]:
        action = self._deadlines.take_due(now.monotonic_ms)
        if action is not None:
            yield action(now)

    def _prune(self, now: Moment) -> Outcome:
        """Prune what was already redundant one interval ago.

        The delay lets the newer snapshots reach the disk. Otherwise a power loss could lose both them and the records that they replace.
        """
        self._deadlines.set("prune", now.monotonic_ms + self._settings.prune_interval_ms, self._prune)
        offset = self._prunable_offset
        self._prunable_offset = min((stored.snapshot_offset for stored in self._stored.values()), default=self._last_change_offset)
        return Outcome(effects=[Prune(offset)] if offset else ())

    def _snapshot_cold(self, now: Moment) -> Outcome:
        """Rewrite the old snapshots that precede a change. An idle shard writes nothing."""
        interval_ms = self._settings.cold_snapshot_interval_ms
        cold = (
            (key, stored)
            for key, stored in self._stored.items()
            if stored.snapshot_offset < self._last_change_offset and now.wall_ms - stored.written_ms >= interval_ms
        )
        snapshots = [
            share_records.snapshot(key, stored.state(), stored.snapshot_epoch + 1, created_ms=stored.created_ms, written_ms=now.wall_ms)
            for key, stored in islice(cold, SNAPSHOTS_PER_STEP_MAX)
        ]
        delay_ms = 1 if len(snapshots) == SNAPSHOTS_PER_STEP_MAX else interval_ms
        self._deadlines.set("snapshot", now.monotonic_ms + delay_ms, self._snapshot_cold)
        return Outcome(snapshots, is_atomic=False)
