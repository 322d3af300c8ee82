"""The decisions of a standby's active controller while it follows the primary. Each returns metadata records for one commit.

The driver alternates between `on_progress`, with the reports of its brokers, and `on_snapshot`, with a new snapshot of the primary. It
commits the records of each call before the next. A new active controller starts with a new `Follower`, and loses only its candidates.

Invariant: a consistent point is only replaced by a later one, unless an operator rejoins or a partition has to be copied again.
A full standby also removes from its point what the primary has deleted (`standby/trimming.py`).
"""

from __future__ import annotations

import random
from dataclasses import replace
from functools import partial
from typing import Final, final

from odradek.base.identifiers import Uuid
from odradek.metadata import standby_state as stored
from odradek.metadata.image import MetadataImage
from odradek.metadata.record_codec import MetadataRecord
from odradek.metadata.standby_offsets import (
    PROMOTION_LEASE,
    later_point_removal_records,
    lease_removal_records,
    leases_of,
    point_records,
    recorded_point,
    stored_point,
)
from odradek.metadata.standby_state import StandbyState, standby_state, standby_values, value_record
from odradek.standby import followed_metadata, foreign_records, rejoin, trimming
from odradek.standby.candidates import Candidate, Candidates
from odradek.standby.followed_metadata import OwnCluster
from odradek.standby.later_point import LaterCandidates
from odradek.standby.log_comparison import stored_gaps
from odradek.standby.point_differences import PointDifferences
from odradek.standby.progress import AHEAD, COPYING, FOREIGN, LOST, BrokerSettings, Progress
from odradek.standby.snapshot import PartitionKey, Snapshot, copied_partitions, copied_topics, partition_names

# The state is one string in a metadata record.
EMPTIED_TOPICS_MAX: Final = 20
TRIMMED_TOPICS_MAX: Final = 20
SERVERS_MAX: Final = 10
PROBLEM_LENGTH_MAX: Final = 2_000
KEEP_POINT: Final = "`odradek standby promote --detach` makes this cluster a second primary with its point, and does not stop the first"
REMEDY: Final = f"`odradek standby rejoin` follows the primary again, and {KEEP_POINT}"
FULL_REMEDY: Final = (
    "Add disk space, or lower the retention or delete topics on the primary. If compacted or tiered topics have filled it, "
    "`odradek standby rejoin` gives up the point, and copies the compacted topics again"
)


@final
class Follower:
    """`latest` is the newest snapshot, and `recorded` the candidate that this controller has made the point."""

    def __init__(self, own: OwnCluster, rng: random.Random) -> None:
        self._own = own
        self._rng = rng
        self._candidates = Candidates()
        self._later_candidates = LaterCandidates()
        self._differences = PointDifferences()
        # The last report of each broker, and the snapshot's digest and reports with which the settings were last applied.
        self._broker_settings: dict[int, BrokerSettings] = {}
        self._applied: tuple[str, dict[int, BrokerSettings]] | None = None
        # The topics that the snapshots after the point have. The others are deleted when one of those becomes the point.
        self._newest_use_ms: dict[Uuid, int] = {}
        self.latest: Snapshot | None = None
        self.recorded: Candidate | None = None

    @property
    def is_waiting(self) -> bool:
        """Whether a snapshot is waiting for its records."""
        return self._candidates.oldest is not None

    # Snapshots

    def halting_reason(self, image: MetadataImage, snapshot: Snapshot) -> str | None:
        """Why following this snapshot would destroy the point, or data that the primary never had."""
        state = standby_state(image)
        if state.peer_id and snapshot.generation != state.peer_generation:
            return f"the primary has started a new history, as after a restore or failback; only a new standby can follow it. {KEEP_POINT}"
        if state.has_point and snapshot.lease_id != state.lease_id:
            return f"this standby was removed, or away for longer than odradek.standby.lease.ms, and may have missed tombstones; {REMEDY}"
        recorded, changed = self._differences.recorded(image), self._differences.in_snapshot(image, snapshot)
        online = {key: recorded[key] for key in changed if key in recorded and key not in snapshot.offline}
        shrunk = [key for key, point in online.items() if (now := snapshot.point_of(key)) and now.end < point.end]
        return _lost_by_primary(image, shrunk) if shrunk else None

    def lease_to_request(self, image: MetadataImage, snapshot: Snapshot, now_ms: int) -> str | None:
        """The id of the lease that the primary has to grant before the next snapshot counts, or None if the lease is valid."""
        lease_id = standby_state(image).lease_id
        if lease_id and snapshot.lease_id == lease_id:
            return None
        # A new id voids the renewals that are still in flight.
        is_inherited = snapshot.lease_id.startswith(PROMOTION_LEASE) and not standby_state(image).must_clear
        return f"{PROMOTION_LEASE if is_inherited else 'copy'}.{now_ms}.{self._rng.getrandbits(32)}"

    def on_lease(self, image: MetadataImage, snapshot: Snapshot, lease_id: str) -> list[MetadataRecord]:
        self._candidates.clear()
        state = standby_state(image)
        has_missed_tombstones = bool(copied_topics(image)) and not lease_id.startswith(PROMOTION_LEASE)
        leased = replace(
            state, lease_id=lease_id, peer_id=snapshot.cluster_id, peer_generation=snapshot.generation, must_clear=has_missed_tombstones
        )
        return [leased.record()]

    def space_records(self, image: MetadataImage, snapshot: Snapshot, *, is_full: bool) -> list[MetadataRecord]:
        """On a full standby, delete what `snapshot` no longer has, without waiting for a new point. `on_snapshot` comes next."""
        state = standby_state(image)
        if not is_full or state.is_saving:
            return _changed(state, replace(state, is_full=is_full))
        if not state.has_point:
            # The log start offsets are those of the oldest candidate.
            self._candidates.drop_if_trimmed_by(snapshot)
            return _changed(state, replace(state, is_full=True))
        records = trimming.trimming_records(image, snapshot)
        names = {topic.name for topic in snapshot.topics.values()}
        # `on_snapshot` removes a topic whose name was reused.
        deleted = [topic for topic in copied_topics(image) if topic.name not in names]
        if records or deleted:
            self._candidates.clear()
            self._later_candidates.clear()
        trimmed = sorted({*state.trimmed_topics, *trimming.trimmed_topics(image, snapshot), *(topic.name for topic in deleted)})
        after = replace(state, is_full=True, trimmed_topics=tuple(trimmed[:TRIMMED_TOPICS_MAX]))
        return [*records, *followed_metadata.removal_records([topic.id for topic in deleted]), *_changed(state, after)]

    def on_snapshot(self, image: MetadataImage, candidate: Candidate) -> list[MetadataRecord]:
        """Accept a new snapshot, and remove the topics that are in its way. `creation_records` comes next."""
        state, snapshot = standby_state(image), candidate.snapshot
        self.latest = snapshot
        if state.is_saving:
            return []
        if untiered := followed_metadata.tiered_but_compacted(image, snapshot):
            keys = [(topic.id, index) for topic in untiered for index in topic.partitions]
            changes = [record for topic in untiered for record in followed_metadata.untiering_records(image, topic)]
            return [*changes, *self._starting_again(image, keys)]
        self._newest_use_ms.update(dict.fromkeys(snapshot.topics, candidate.requested_ms))
        removed = followed_metadata.conflicting_topics(image, snapshot)
        if not state.has_point:
            removed += [topic for topic in copied_topics(image) if topic.id not in snapshot.topics and topic not in removed]
        if removed:
            self._candidates.clear()
        if not snapshot.offline:
            self._candidates.add(candidate)
        in_point = stored_point(image) if removed and state.has_point else {}
        emptied = sorted({*state.emptied_topics, *(topic.name for topic in removed if topic.id in in_point)})
        after = replace(
            state,
            loss_generation=snapshot.loss_generation,
            emptied_topics=tuple(emptied[:EMPTIED_TOPICS_MAX]),
            peer_servers=",".join(snapshot.servers.split(",")[:SERVERS_MAX]),
            warnings=followed_metadata.warnings_about(image, snapshot, self._own),
        )
        return followed_metadata.removal_records([topic.id for topic in removed]) + _changed(state, after)

    def on_overdue_snapshot(self, image: MetadataImage, candidate: Candidate, progress: Progress) -> None:
        """Keep a snapshot that `on_snapshot` has accepted as a candidate for the later point."""
        if standby_state(image).has_point:
            self._later_candidates.add(image, candidate, progress)

    def creation_records(self, image: MetadataImage) -> list[MetadataRecord]:
        """The next topics and partitions to create, until this returns nothing. Raises CannotPlace."""
        assert self.latest is not None
        return [] if standby_state(image).is_saving else followed_metadata.creation_records(image, self.latest, self._own, self._rng)

    def provisional_records(self, image: MetadataImage) -> list[MetadataRecord]:
        """Without a point, apply the settings and log starts of the oldest candidate, and let tiering go as far as it."""
        oldest = self._candidates.oldest
        if standby_state(image).has_point or oldest is None:
            return []
        return self._snapshot_records(image, oldest.snapshot)

    def renewal(self, image: MetadataImage) -> dict[str, list[int]]:
        """The point's end offsets of the compacted topics, by topic id. The primary may remove tombstones below them."""
        if self.latest is None or not standby_state(image).has_point:
            return {}
        compacted = {topic_id for topic_id, topic in self.latest.topics.items() if topic.is_compacted}
        offsets = self._differences.stored(image)
        return {topic_id.hex(): [point.end for point in points] for topic_id, points in offsets.items() if topic_id in compacted}

    # Progress

    def on_progress(self, image: MetadataImage, progress: Progress) -> list[MetadataRecord]:
        """Record a new point, or the next step of a repair."""
        state = standby_state(image)
        reported = {**self._broker_settings, **progress.settings}
        self._broker_settings = {broker_id: settings for broker_id, settings in reported.items() if broker_id in image.cluster.brokers}
        self._candidates.drop_disrupted(progress)
        if ahead := progress.keys_in(AHEAD):
            return halting_records(image, _lost_by_primary(image, ahead))
        if foreign := progress.keys_in(FOREIGN):
            return foreign_records.halting_records_for(image, foreign)
        if state.is_saving:
            return self._records_after_saving(image, state, progress)
        if lost := progress.keys_in(LOST):
            return self._starting_again(image, lost)
        with_gaps = progress.with_gaps.union(gap.key for gap in stored_gaps(image))
        if with_gaps and (with_gaps := with_gaps.difference(rejoin.being_cleared(image))):
            return self._starting_again(image, sorted(with_gaps))
        if state.must_clear:
            self._candidates.clear()
            return self._records_after_lost_lease(image, state, progress)
        finished = rejoin.finished_clearing_records(image, progress)
        if finished or rejoin.being_cleared(image):
            self._candidates.clear()
            return finished
        complete = self._candidates.take_complete(partial(self._differences.is_copied, image, progress))
        if complete is None:
            return self._later_candidates.on_progress(image, progress)
        return [*self._dropping_later_point(image), *self._point_records(image, state, complete)]

    def _dropping_later_point(self, image: MetadataImage) -> list[MetadataRecord]:
        self._later_candidates.clear()
        return list(later_point_removal_records(image))

    def _starting_again(self, image: MetadataImage, keys: list[PartitionKey]) -> list[MetadataRecord]:
        """Give up the point, and copy these partitions again."""
        self._candidates.clear()
        without_point = replace(standby_state(image), has_point=False, emptied_topics=(), trimmed_topics=())
        records = [*rejoin.clearing_records(image, keys), *self._dropping_later_point(image)]
        return [*records, value_record(stored.POINT_MS, None), without_point.record()]

    def _records_after_saving(self, image: MetadataImage, state: StandbyState, progress: Progress) -> list[MetadataRecord]:
        if self.latest is None or rejoin.unsaved(image, progress) or rejoin.undecided(image, progress, self.latest):
            return []
        records = rejoin.records_after_saving(image, progress, self.latest)
        for cluster_id in leases_of(image):
            records += lease_removal_records(image, cluster_id)
        return [*records, *point_records(image, {}), replace(state, is_saving=False, is_restored_after_fork=False).record()]

    def _records_after_lost_lease(self, image: MetadataImage, state: StandbyState, progress: Progress) -> list[MetadataRecord]:
        """Clear the compacted logs, once a fetch has found and saved the divergent records of each."""
        if self.latest is None or not state.lease_id:
            return []
        compacted = {topic_id for topic_id, topic in self.latest.topics.items() if topic.is_compacted}
        keys = [key for key in copied_partitions(image) if key[0] in compacted]
        settled = {*progress.keys_in(COPYING), *rejoin.being_cleared(image)}
        if not settled.issuperset(keys):
            return []
        return [*rejoin.clearing_records(image, keys), replace(state, must_clear=False).record()]

    def _point_records(self, image: MetadataImage, state: StandbyState, candidate: Candidate) -> list[MetadataRecord]:
        snapshot = candidate.snapshot
        self.recorded = candidate
        self._newest_use_ms = {topic_id: ms for topic_id, ms in self._newest_use_ms.items() if ms >= candidate.requested_ms}
        deleted = [topic.id for topic in copied_topics(image) if topic.id not in snapshot.topics and topic.id not in self._newest_use_ms]
        after = replace(state, has_point=True, is_rejoining=False, emptied_topics=(), trimmed_topics=(), is_full=False, problem="")
        records = self._snapshot_records(image, snapshot) + followed_metadata.removal_records(deleted)
        return [*records, value_record(stored.POINT_MS, str(candidate.requested_ms)), *_changed(state, after)]

    def _snapshot_records(self, image: MetadataImage, snapshot: Snapshot) -> list[MetadataRecord]:
        # The settings come last, because they can change the partitions that the epoch records replace.
        records = self._differences.replacing_records(image, snapshot)
        if (snapshot.digest, self._broker_settings) != self._applied:
            self._applied = (snapshot.digest, self._broker_settings)
            records += followed_metadata.settings_records(image, snapshot, self._own, self._broker_settings.values())
        return records

    # Status

    def lag_records(self, image: MetadataImage, progress: Progress) -> list[MetadataRecord]:
        """Store how many records the primary is known to have after the point. Without a point, count those that are not copied yet."""
        if standby_state(image).has_point:
            lag = self._differences.lag(image, progress, self.latest)
        elif self.latest is not None:
            lag = 0
            for topic_id, topic in self.latest.topics.items():
                for index, point in enumerate(topic.partitions):
                    reported = progress.leaders.get((topic_id, index))
                    lag += max(0, point.end - max(point.start, 0 if reported is None else reported.replicated_offset))
        else:
            return []
        return [] if standby_values(image).get(stored.LAG_RECORDS) == str(lag) else [value_record(stored.LAG_RECORDS, str(lag))]

    def obstacle(self, image: MetadataImage, progress: Progress) -> str:
        """Why the oldest snapshot is not the point yet, if there is more to it than lag."""
        if progress.full_broker_ids and not standby_state(image).is_saving:
            return f"a disk of broker {progress.full_broker_ids[0]} is full. {FULL_REMEDY}"
        for key, reported in progress.leaders.items():
            if reported.error:
                return f"{partition_names(image, [key])} cannot be copied: {reported.error}"
        if silent := progress.silent(image):
            return f"no leader of {partition_names(image, silent)} responds in this cluster"
        if standby_state(image).is_saving and self.latest is not None:
            if unsaved := rejoin.unsaved(image, progress):
                return f"saving the divergent records of {partition_names(image, unsaved)}"
            undecided = rejoin.undecided(image, progress, self.latest)
            return f"waiting for all replicas of {partition_names(image, undecided)} to report" if undecided else ""
        if standby_state(image).must_clear:
            return "comparing the compacted logs with the primary's, before they are copied again"
        if clearing := rejoin.being_cleared(image):
            return f"waiting for all replicas of {partition_names(image, clearing)}, which are copied again"
        if short := progress.short_of(recorded_point(image)):
            return f"this cluster has lost records of {partition_names(image, short)}, and is fetching them again"
        oldest = self._candidates.oldest
        missing = None if oldest is None else oldest.missing(progress, recorded_point(image))
        return "" if missing is None else f"waiting for the replicas of {partition_names(image, [missing])} to catch up"


def halting_records(image: MetadataImage, reason: str) -> list[MetadataRecord]:
    return [replace(standby_state(image), is_halted=True, problem=reason[:PROBLEM_LENGTH_MAX]).record()]


def problem_records(image: MetadataImage, problem: str) -> list[MetadataRecord]:
    state = standby_state(image)
    if state.is_halted:
        return []
    return _changed(state, replace(state, problem=problem[:PROBLEM_LENGTH_MAX]))


def _changed(before: StandbyState, after: StandbyState) -> list[MetadataRecord]:
    return [] if before == after else [after.record()]


def _lost_by_primary(image: MetadataImage, keys: list[PartitionKey]) -> str:
    return f"the primary has lost committed records of {partition_names(image, keys)}; {REMEDY}"
