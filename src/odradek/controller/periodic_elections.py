"""The controller's periodic leader elections.

Leadership moves back to preferred replicas, and leaderless partitions that allow it get an unclean election
(`QuorumController#registerElectPreferred`, `#registerElectUnclean`). Each pass scans the partitions once, and then elects its candidates
in rounds.

A decision with several batches can be interrupted, for example after it has unfenced a broker but before it has elected that broker
everywhere. A further pass therefore elects clean leaders for leaderless partitions after a failover or a failed write.
"""

from __future__ import annotations

from collections import Counter, deque
from typing import Final

from odradek.base.identifiers import Uuid
from odradek.base.quick_dataclass import dataclass
from odradek.controller.leadership import Leadership
from odradek.controller.partition_change import Election
from odradek.metadata.image import MetadataImage
from odradek.metadata.partition_registration import NO_LEADER
from odradek.metadata.record_codec import MetadataRecord

# Kafka's limit per round, which keeps other requests from waiting long. The remaining elections follow shortly.
ELECTIONS_AT_ONCE_MAX: Final = 1_000
# Limits a round in which most candidates cannot be elected.
CANDIDATES_AT_ONCE_MAX: Final = 5_000


@dataclass(frozen=True, slots=True, kw_only=True)
class ElectionTimes:
    """The intervals between periodic elections; None disables them.

    A broker gets its preferred leaderships back when other brokers hold more than `imbalance_percentage_max` of them.
    """

    preferred_interval_ms: int | None = 300_000
    unclean_interval_ms: int = 300_000
    imbalance_percentage_max: int = 0


class PeriodicElections:
    """Schedules the periodic elections. As in Kafka, the intervals start when the controller becomes active."""

    __slots__ = ("_candidates", "_election", "_is_repair_due", "_next_preferred_ms", "_next_unclean_ms", "_times")

    def __init__(self, times: ElectionTimes) -> None:
        self._times = times
        self._next_preferred_ms = self._next_unclean_ms = 0
        self._is_repair_due = False
        # The pass in progress: its type, and the topic id and index of its remaining partitions.
        self._election = Election.ONLINE
        self._candidates: deque[tuple[Uuid, int]] = deque()

    def start(self, now_ms: int) -> None:
        """Start the intervals."""
        self._next_preferred_ms = now_ms + (self._times.preferred_interval_ms or 0)
        self._next_unclean_ms = now_ms + self._times.unclean_interval_ms
        self._candidates.clear()
        self._is_repair_due = True

    def on_decision_interrupted(self) -> None:
        """Schedule clean elections for the partitions that a partly written decision may have left without a leader."""
        self._is_repair_due = True

    def due(self, image: MetadataImage, leadership: Leadership, now_ms: int) -> list[MetadataRecord]:
        """Return the records of the next round. Only one type runs per call, because several may affect the same partition."""
        while self._candidates or self._start_pass(image, leadership, now_ms):
            records = self._round(image, leadership)
            if records or self._candidates:
                return records
        return []

    def _start_pass(self, image: MetadataImage, leadership: Leadership, now_ms: int) -> bool:
        """Start the next pass that is due, and return whether there is one."""
        if self._is_repair_due:
            self._is_repair_due = False
            self._election = Election.ONLINE
            self._candidates = _leaderless(image)
        elif now_ms >= self._next_unclean_ms:
            self._next_unclean_ms = now_ms + max(self._times.unclean_interval_ms, 1)
            self._election = Election.UNCLEAN
            self._candidates = _leaderless(image)
        elif self._times.preferred_interval_ms is not None and now_ms >= self._next_preferred_ms:
            self._next_preferred_ms = now_ms + max(self._times.preferred_interval_ms, 1)
            self._election = Election.PREFERRED
            self._candidates = self._out_of_balance(image)
        else:
            return False
        return True

    def _out_of_balance(self, image: MetadataImage) -> deque[tuple[Uuid, int]]:
        topics = image.topics.by_id.values()
        due = _active_brokers(image)
        if percentage_max := self._times.imbalance_percentage_max:
            states = [state for topic in topics for state in topic.partitions.values()]
            preferred = Counter(state.replicas[0] for state in states)
            lost = Counter(state.replicas[0] for state in states if state.leader != state.replicas[0])
            due = {broker_id for broker_id in due if 100 * lost[broker_id] > percentage_max * preferred[broker_id]}
        return deque(
            (topic.id, index)
            for topic in topics
            for index, state in topic.partitions.items()
            if state.leader != (first := state.replicas[0]) and first in due and (first in state.isr or state.leader == NO_LEADER)
        )

    def _round(self, image: MetadataImage, leadership: Leadership) -> list[MetadataRecord]:
        """Elect the next candidates. They were found in an earlier image, so each one is checked again."""
        records: list[MetadataRecord] = []
        election = self._election
        for _ in range(min(len(self._candidates), CANDIDATES_AT_ONCE_MAX)):
            topic_id, index = self._candidates.popleft()
            topic = image.topics.by_id.get(topic_id)
            state = None if topic is None else topic.partitions.get(index)
            if topic is None or state is None or (state.has_preferred_leader if election is Election.PREFERRED else state.has_leader):
                continue
            if election is Election.UNCLEAN and leadership.election_of(topic) is not Election.UNCLEAN:
                continue
            record = leadership.elected(topic, index, election)
            if record is not None and (election is not Election.ONLINE or record.leader >= 0):
                records.append(record)
                if len(records) == ELECTIONS_AT_ONCE_MAX:
                    break
        return records


def _leaderless(image: MetadataImage) -> deque[tuple[Uuid, int]]:
    """Return the leaderless partitions that have a replica on an active broker."""
    active = _active_brokers(image)
    return deque(
        (topic.id, index)
        for topic in image.topics.by_id.values()
        for index, state in topic.partitions.items()
        if state.leader == NO_LEADER and not active.isdisjoint(state.replicas)
    )


def _active_brokers(image: MetadataImage) -> set[int]:
    return {broker.node_id for broker in image.cluster.brokers.values() if broker.is_active}
