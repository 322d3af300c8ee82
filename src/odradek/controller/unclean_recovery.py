"""Unclean recovery: elects the replica with the longest log when no replica is known to be complete (KIP-966).

A leaderless partition needs recovery when its ISR and its ELR (eligible leader replicas) are both empty, when its last ISR member is
suspect (`has_suspect_isr`), or when its topic allows unclean elections. The driver queries the replicas for their log ends and passes the
results to `note_log_ends`.

The controller elects as soon as every replica has reported. After `timeout_ms` it stops waiting for the others, but only if the last known
leader is back with its log directory. `PartitionChange` erases the last known leader when that directory is lost, so such a partition waits
for every replica or for an operator's unclean election.

Deleted records must not return. A winner that starts before the last leader gets until the timeout to adopt that leader's log start offset
(`broker.replicas.last_leader_starts`).

Only the reports and the timers are kept in memory. A new active controller finds the same partitions in the metadata and starts again.

When a whole cluster restarts, every partition is leaderless. All work is therefore done in slices, between which the driver can yield.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import field
from typing import Final

from odradek.base.identifiers import NO_LEADER_EPOCH, Uuid
from odradek.base.quick_dataclass import dataclass
from odradek.base.quick_tuple import NamedTuple
from odradek.controller.leadership import Leadership, PlacedPartition
from odradek.controller.partition_change import Election
from odradek.metadata.image import MetadataImage
from odradek.metadata.partition_registration import NO_LEADER, PartitionRegistration
from odradek.protocol.internal_records.metadata import PartitionChangeRecord

TIMEOUT_MS_DEFAULT: Final = 30_000
# Limits the duration of one step, and the size of one metadata batch.
SLICE_PARTITIONS_MAX: Final = 1_000

# A topic id and a partition index.
PartitionKey = tuple[Uuid, int]


class LogEnd(NamedTuple):
    """The leader epoch of a log's last record (-1 if the log has none), its log end offset and its log start offset."""

    epoch: int
    offset: int
    start_offset: int = 0


class LogQuery(NamedTuple):
    """A replica whose log end is needed. The result is valid only for this leader epoch and this broker epoch."""

    topic: str
    topic_id: Uuid
    partition: int
    leader_epoch: int
    broker_epoch: int


def longest_log(ends: Mapping[int, LogEnd], last_leader: int = NO_LEADER) -> int:
    """Return the broker with the highest last epoch, then the highest end offset, then the highest start offset. The first one wins a tie.

    A log that retention has emptied has no epoch. Its end offset was committed, so it beats any log that ends earlier. A start offset
    counts only up to the last leader's, because no DeleteRecords request has gone further.
    """
    if last_leader in ends:
        deleted_offset = ends[last_leader].start_offset
        ends = {broker: LogEnd(end.epoch, end.offset, min(end.start_offset, deleted_offset)) for broker, end in ends.items()}
    by_epoch = max(ends, key=ends.__getitem__)
    without_epoch = [broker for broker, end in ends.items() if end.epoch == NO_LEADER_EPOCH]
    return max([by_epoch, *without_epoch], key=lambda broker: (ends[broker].offset, ends[broker].start_offset))


@dataclass(slots=True)
class _Round:
    """The reports for one partition in one leader epoch: the broker epoch and the log end, by broker id."""

    leader_epoch: int
    started_ms: int | None = None
    # Since when the election has waited only for the winner's log start offset.
    deleting_since_ms: int | None = None
    reports: dict[int, tuple[int, LogEnd]] = field(default_factory=dict)
    # When each candidate without a report was first seen, by broker id and broker epoch.
    silent_since_ms: dict[tuple[int, int], int] = field(default_factory=dict)

    def waited_ms(self, silent: Sequence[tuple[int, int]], now_ms: int) -> int:
        """Return how long the recovery has waited. A broker that has only just returned gets the full timeout to report."""
        if self.started_ms is None:
            self.started_ms = now_ms
        self.silent_since_ms = {broker: self.silent_since_ms.get(broker, now_ms) for broker in silent}
        return now_ms - max([self.started_ms, *self.silent_since_ms.values()])


class UncleanRecovery:
    """The active controller's state for all leaderless partitions."""

    __slots__ = ("_rounds", "_timeout_ms", "has_leaderless")

    def __init__(self, timeout_ms: int) -> None:
        self._timeout_ms = timeout_ms
        self._rounds: dict[PartitionKey, _Round] = {}
        # Whether the last `track` found a leaderless partition with several replicas, even one that it does not track.
        self.has_leaderless = False

    def reset(self) -> None:
        """Forget all reports and timers, because this controller has just become active."""
        self._rounds = {}

    def track(self, image: MetadataImage, leadership: Leadership) -> Iterator[None]:
        """Track exactly the leaderless partitions that have a replica on an active broker. Yields between slices; calls must not overlap.

        Partitions that wait for an ISR or ELR member are tracked too, so that an operator's unclean election can use their reports.
        """
        before, rounds, has_leaderless = self._rounds, {}, False
        active = {broker.node_id for broker in image.cluster.brokers.values() if broker.is_active}
        for count, (topic, index, registration) in enumerate(leadership.leaderless_partitions(), start=1):
            if len(registration.replicas) > 1:
                has_leaderless = self.has_leaderless = True
                if not active.isdisjoint(registration.replicas):
                    known = before.get((topic.id, index))
                    is_current = known is not None and known.leader_epoch == registration.leader_epoch
                    rounds[topic.id, index] = known if known is not None and is_current else _Round(registration.leader_epoch)
            if count % SLICE_PARTITIONS_MAX == 0:
                yield
        self.has_leaderless = has_leaderless
        # A `reset` in between has discarded these timers.
        if self._rounds is before:
            self._rounds = rounds

    def slices(self) -> list[Sequence[PartitionKey]]:
        """Return the tracked partitions, as arguments for `queries`, `elections` and `overdue`."""
        keys = list(self._rounds)
        return [keys[first : first + SLICE_PARTITIONS_MAX] for first in range(0, len(keys), SLICE_PARTITIONS_MAX)]

    def queries(self, image: MetadataImage, keys: Sequence[PartitionKey]) -> dict[int, list[LogQuery]]:
        """Return the log ends that active brokers have not reported yet, by broker id."""
        queries: dict[int, list[LogQuery]] = {}
        for (topic, index, registration), _ in self._tracked(image, keys):
            ends = self._log_ends(image, topic.id, index, registration)
            for broker_id in registration.replicas:
                broker = image.cluster.brokers.get(broker_id)
                is_needed = broker_id not in ends or _has_deleted_records(registration, ends, broker_id)
                if broker is not None and broker.is_active and is_needed:
                    query = LogQuery(topic.name, topic.id, index, registration.leader_epoch, broker.epoch)
                    queries.setdefault(broker_id, []).append(query)
        return queries

    def note_log_ends(self, broker_id: int, ends: Mapping[LogQuery, LogEnd]) -> None:
        """Store a broker's reports. Reports for an earlier leader epoch are dropped."""
        for query, end in ends.items():
            current = self._rounds.get((query.topic_id, query.partition))
            if current is not None and current.leader_epoch == query.leader_epoch:
                current.reports[broker_id] = (query.broker_epoch, end)

    def elections(
        self, image: MetadataImage, leadership: Leadership, keys: Sequence[PartitionKey], now_ms: int
    ) -> list[PartitionChangeRecord]:
        """Return the elections that can be decided now."""
        records = []
        for partition, current in self._tracked(image, keys):
            topic, index, registration = partition
            is_unclean_allowed = leadership.election_of(topic) is Election.UNCLEAN
            candidates = leadership.acceptable_leaders(registration)
            if not candidates or not (is_unclean_allowed or registration.has_no_complete_replica):
                current.started_ms = None
                continue
            ends = self._log_ends(image, topic.id, index, registration)
            silent = [(broker, image.cluster.brokers[broker].epoch) for broker in candidates if broker not in ends]
            has_timed_out = current.waited_ms(silent, now_ms) >= self._timeout_ms
            leader = _choose(registration, candidates, ends, is_unclean_allowed=is_unclean_allowed, has_timed_out=has_timed_out)
            if leader is not None and not is_unclean_allowed and _has_deleted_records(registration, ends, leader):
                if current.deleting_since_ms is None:
                    current.deleting_since_ms = now_ms
                if now_ms - current.deleting_since_ms < self._timeout_ms:
                    continue
            record = None if leader is None else leadership.recovered(topic, index, leader)
            if record is not None:
                records.append(record)
        return records

    def starting_early(self, image: MetadataImage, elections: Sequence[PartitionChangeRecord]) -> list[str]:
        """Return the partitions whose new leader starts before another replica, and may so serve deleted records."""
        leaders = {(record.topic_id, record.partition_id): record.leader for record in elections}
        names = []
        for (topic, index, registration), _ in self._tracked(image, list(leaders)):
            ends = self._log_ends(image, topic.id, index, registration)
            elected = ends.get(leaders[topic.id, index])
            last_leader_end = ends.get(registration.last_known_leader)
            witnesses = ends.values() if last_leader_end is None else [last_leader_end]
            if elected is not None and any(end.start_offset > elected.start_offset for end in witnesses):
                names.append(f"{topic.name}-{index}")
        return names

    def best_available(self, image: MetadataImage, leadership: Leadership, partition: PlacedPartition) -> int | None:
        """Return the leader for an operator's unclean election, which waits for no replica. None if no replica can lead."""
        topic, index, registration = partition
        candidates = leadership.acceptable_leaders(registration)
        return _best_of(registration, candidates, self._log_ends(image, topic.id, index, registration)) if candidates else None

    def overdue(self, image: MetadataImage, keys: Sequence[PartitionKey], now_ms: int) -> dict[str, list[int]]:
        """Return the partitions that are still leaderless after the timeout, each with the replicas that have not reported."""
        overdue = {}
        for (topic, index, registration), current in self._tracked(image, keys):
            if current.started_ms is not None and now_ms - current.started_ms >= self._timeout_ms:
                ends = self._log_ends(image, topic.id, index, registration)
                overdue[f"{topic.name}-{index}"] = [broker for broker in registration.replicas if broker not in ends]
        return overdue

    def _tracked(self, image: MetadataImage, keys: Sequence[PartitionKey]) -> list[tuple[PlacedPartition, _Round]]:
        """Return the tracked partitions that are still in the leader epoch in which they were leaderless."""
        tracked = []
        for topic_id, index in keys:
            current, topic = self._rounds.get((topic_id, index)), image.topics.by_id.get(topic_id)
            registration = None if topic is None else topic.partitions.get(index)
            if current is not None and topic is not None and registration is not None and registration.leader_epoch == current.leader_epoch:
                tracked.append((PlacedPartition(topic, index, registration), current))
        return tracked

    def _log_ends(self, image: MetadataImage, topic_id: Uuid, index: int, registration: PartitionRegistration) -> dict[int, LogEnd]:
        """Return the valid reports in replica order. A broker that has restarted since its report may have lost records."""
        current = self._rounds.get((topic_id, index))
        if current is None or current.leader_epoch != registration.leader_epoch:
            return {}
        return {
            broker: report[1]
            for broker in registration.replicas
            if (report := current.reports.get(broker)) is not None and image.cluster.can_be_in_sync(broker, report[0])
        }


def _has_deleted_records(registration: PartitionRegistration, ends: Mapping[int, LogEnd], broker: int) -> bool:
    """Whether the last leader's log start offset is within the log of `broker`, which can then adopt it."""
    end, last_leader_end = ends.get(broker), ends.get(registration.last_known_leader)
    return end is not None and last_leader_end is not None and end.start_offset < last_leader_end.start_offset <= end.offset


def _choose(
    registration: PartitionRegistration,
    candidates: Sequence[int],
    ends: Mapping[int, LogEnd],
    *,
    is_unclean_allowed: bool,
    has_timed_out: bool,
) -> int | None:
    """Return the replica to elect, or None to keep waiting. `candidates` are the replicas that can lead now."""
    if len(ends) == len(registration.replicas):
        # The winner may not be a candidate until it has reported its new log directory. A shorter log must not overtake it.
        return longest_log({broker: ends[broker] for broker in (*candidates, *ends)}, registration.last_known_leader)
    if is_unclean_allowed:
        has_compared = all(broker in ends for broker in candidates) and any(ends[broker].offset > 0 for broker in candidates)
        may_elect = has_compared or has_timed_out
    else:
        may_elect = has_timed_out and registration.last_known_leader in candidates
    return _best_of(registration, candidates, ends) if may_elect else None


def _best_of(registration: PartitionRegistration, candidates: Sequence[int], ends: Mapping[int, LogEnd]) -> int:
    """Return the candidate with the longest log. If the controller could not query the last known leader, trust it, as Kafka does."""
    last_leader = registration.last_known_leader
    if last_leader in candidates and last_leader not in ends:
        return last_leader
    reported = {broker: ends[broker] for broker in candidates if broker in ends}
    silent = [broker for broker in candidates if broker not in ends]
    # A replica that has not reported may have records. One that has reported an empty log has none.
    return silent[0] if silent and not any(end.offset > 0 for end in reported.values()) else longest_log(reported, last_leader)
