"""Decides what the active controller moves when self-balancing is enabled: repairs first, then full disks and imbalance.

It uses ordinary reassignments and writes no state, so Apache Kafka controllers can share the quorum. A new active controller starts its
timers from zero and derives everything else from the metadata, so a failover delays decisions but never hastens them. It treats the
reassignments that it finds as an operator's, which it changes only when they wait for a broker that is gone.

- Redundancy: a move keeps the replication factor, and the controller removes a replica only after its replacement has joined the ISR.
  Balancing moves only partitions whose replicas are all in sync, and only while every broker with replicas is up.
- Stability: balancing starts at a wider tolerance than it ends at, a plan must reduce the imbalance that started it, and a partition that
  has moved stays for `COOLDOWN_INTERVALS`. Only lasting traffic starts a plan.

A redirected move keeps its other targets and what they have copied. An original replica replaces the lost target where possible, and
another broker does otherwise. A target that copies but gets no closer to the leader only causes a warning. If another replica is lost
during a move, the move continues, and that replica is rebuilt afterwards.

A disk looks full until its old replicas are deleted, so the controller waits for its own `log.segment.delete.delay.ms` before it moves more
replicas off that disk.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final, NamedTuple, final

from odradek.balancer.balance import plan_balance
from odradek.balancer.cluster_state import ClusterState, awaited_replicas
from odradek.balancer.disks import plan_disks
from odradek.balancer.leaders import leader_dimensions
from odradek.balancer.load import Load, TrafficHistory
from odradek.balancer.moves import DiskMove, Move, partitions_matching
from odradek.balancer.placement import Dimension, Placement, Tolerance
from odradek.balancer.repair import Reasons, plan_repairs
from odradek.base.identifiers import TopicPartition
from odradek.metadata.image import MetadataImage
from odradek.metadata.partition_registration import NO_LEADER, PartitionRegistration

# Balancing starts when a broker's bytes, lasting traffic, replicas or leaders are outside the first tolerance, and brings them inside the
# second. It also starts when a partition could span more racks.
TRIGGER: Final = Tolerance(ratio=0.2, size_bytes=2 << 30, traffic_bytes_per_s=4 << 20)
GOAL: Final = Tolerance(ratio=0.1, size_bytes=1 << 30, traffic_bytes_per_s=2 << 20)
# A plan must reduce uneven traffic by this part of the average broker's traffic. A smaller gain may be noise in the measurements.
TRAFFIC_GAIN_MIN: Final = 0.3
COOLDOWN_INTERVALS: Final = 120
# The pause after a plan that found nothing to move, because the imbalance may be one that no plan can fix.
BACKOFF_INTERVALS: Final = 10
# A move is stalled when its new replica has kept the same size for this long, and for at least the broker timeout.
STALL_INTERVALS: Final = 30
# Brokers that have been down for less than this, and less than the broker timeout, may be restarting and need no operator.
RESTART_MS: Final = 60_000


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Policy:
    """The `odradek.self.balancing.*` settings. `deletion_delay_ms` is how long a broker keeps the files of a replica that has moved."""

    interval_ms: int
    broker_timeout_ms: int
    moves_max: int
    down_percentage_max: int
    deletion_delay_ms: int = 0
    is_paused: bool = False
    excluded_topics: tuple[str, ...] = ()

    @property
    def stall_ms(self) -> int:
        """How long a move may go without progress."""
        return max(self.broker_timeout_ms, STALL_INTERVALS * self.interval_ms)


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Actions:
    """What to do now. `redirected` has ongoing reassignments with new targets, and `cancelled` those to cancel.

    `obstacle` is a problem that needs an operator. `down` has the brokers whose timeout is running.
    """

    moves: Sequence[Move] = ()
    redirected: Sequence[Move] = ()
    cancelled: Sequence[Move] = ()
    disk_moves: Sequence[DiskMove] = ()
    obstacle: str | None = None
    down: Sequence[int] = ()


@final
class SelfBalancer:
    """The state of one term of an active controller."""

    def __init__(self, policy: Policy) -> None:
        self._policy = policy
        self._down_since_ms: dict[int, int] = {}
        self._members: Mapping[int, int] | None = None
        self._balance_due_ms = 0
        # When the last move was seen to have finished, or None while one is running.
        self._idle_since_ms: int | None = None
        self._waiting: deque[Move] = deque()
        # The target replicas of the moves that this balancer has started.
        self._started: dict[TopicPartition, tuple[int, ...]] = {}
        self._moved_at_ms: dict[TopicPartition, int] = {}
        self._disk_moved_at_ms: dict[tuple[TopicPartition, int], int] = {}
        # The size of each replica that a move waits for, and since when it has had that size.
        self._progress: dict[tuple[TopicPartition, int], tuple[int | None, int]] = {}
        # The smallest lag in bytes that each of those replicas has had, and when it got there.
        self._lags: dict[tuple[TopicPartition, int], tuple[int, int]] = {}
        self._previous: ClusterState | None = None
        # The epoch of each broker that an operator has emptied. It gets no replicas until it registers again.
        self._drained_epochs: dict[int, int] = {}
        self._plan_obstacle: str | None = None
        self._deferred_repairs_count = 0
        self._traffic = TrafficHistory()
        self._traffic_due_ms = 0

    def set_policy(self, policy: Policy) -> None:
        """Apply changed settings, and drop the moves that were planned with the old ones."""
        if policy != self._policy:
            self._policy = policy
            self._waiting.clear()
            self._deferred_repairs_count = 0

    @property
    def planned_count(self) -> int:
        """The moves that are planned and wait for others to finish."""
        return len(self._waiting) + self._deferred_repairs_count

    def decide(self, image: MetadataImage, load: Load, now_ms: int, *, has_disk_moves: bool = False) -> Actions:
        """The next actions. The caller passes the moves that the controller rejected to `on_rejected`."""
        cluster = ClusterState.of(image)
        self._close_drained(image, cluster)
        self._observe(image, cluster, now_ms)
        if cluster.ongoing or (has_disk_moves and _full_disk(cluster, load)):
            self._idle_since_ms = None
        elif self._idle_since_ms is None:
            self._idle_since_ms = now_ms
        if now_ms >= self._traffic_due_ms:
            self._traffic.add(load.traffic)
            self._traffic_due_ms = now_ms + self._policy.interval_ms
        if self._policy.is_paused:
            return Actions()
        actions = self._decide(cluster, load, now_ms)
        self._started |= {move.partition: move.after for move in actions.moves}
        self._started |= {move.partition: move.after for move in actions.redirected if move.partition in self._started}
        self._moved_at_ms |= {move.partition: now_ms for move in (*actions.moves, *actions.cancelled)}
        self._disk_moved_at_ms |= {(move.partition, move.broker_id): now_ms for move in actions.disk_moves}
        if actions.moves or actions.disk_moves:
            self._idle_since_ms = None
        return actions

    def on_rejected(self, partitions: Collection[TopicPartition]) -> None:
        for partition in partitions:
            self._started.pop(partition, None)

    def _decide(self, cluster: ClusterState, load: Load, now_ms: int) -> Actions:
        policy, registered = self._policy, cluster.brokers.racks
        # A broker that has been unregistered is not expected back, and one that was only receiving replicas has taken no data with it.
        missing = [one for one in self._down_since_ms if one in registered and one in cluster.holders]
        total = len(cluster.brokers.live) + len(missing)
        if 100 * len(missing) > policy.down_percentage_max * total:
            down_ms = now_ms - min(self._down_since_ms[broker_id] for broker_id in missing)
            may_be_restarting = down_ms < min(RESTART_MS, policy.broker_timeout_ms)
            return Actions(obstacle=None if may_be_restarting else f"{len(missing)} of {total} brokers are down")
        gone = {
            one: f"broker {one} is down" if one in registered else f"broker {one} was removed"
            for one, since_ms in sorted(self._down_since_ms.items())
            if one not in registered or now_ms - since_ms >= policy.broker_timeout_ms
        }
        stalled = self._stalled(cluster, load, now_ms)
        actions = self._repair(cluster, load, gone, stalled)
        outrun = self._outrun(load, now_ms)
        actions = replace(actions, obstacle=actions.obstacle or outrun)
        if self._down_since_ms:
            return replace(actions, down=sorted(self._down_since_ms.keys() - gone.keys()))
        if actions.redirected or actions.cancelled or actions.obstacle:
            return actions
        return self._balance(cluster, load, now_ms)

    def _close_drained(self, image: MetadataImage, cluster: ClusterState) -> None:
        """Treat the brokers that an operator has emptied as cordoned. Deleting a topic or a move of this balancer drains no broker."""
        registered, previous = image.cluster.brokers, self._previous
        empty = cluster.brokers.live.difference(cluster.holders, *(move.after for move in cluster.ongoing.values()))
        if previous is not None and (emptied := empty & previous.holders & previous.brokers.live):
            for partition, state in previous.states.items():
                if cluster.topic_ids.get(partition.topic) == previous.topic_ids[partition.topic] and partition not in self._started:
                    self._drained_epochs |= {one: registered[one].epoch for one in emptied.intersection(state.replicas)}
        self._drained_epochs = {
            one: epoch
            for one, epoch in self._drained_epochs.items()
            if one in registered and registered[one].epoch == epoch and (one in empty or one in cluster.brokers.fenced)
        }
        cluster.brokers = replace(cluster.brokers, cordoned=cluster.brokers.cordoned.union(self._drained_epochs))
        self._previous = cluster

    def _observe(self, image: MetadataImage, cluster: ClusterState, now_ms: int) -> None:
        """Update the timers. Balancing waits for an interval after every change of the brokers and every reassignment by an operator."""
        assigned = cluster.holders.union(*(cluster.states[partition].replicas for partition in cluster.ongoing))
        self._down_since_ms = {one: self._down_since_ms.get(one, now_ms) for one in assigned - cluster.brokers.live}
        # A move that an operator has given other targets is the operator's.
        self._started = {one: move.after for one, move in cluster.ongoing.items() if self._started.get(one) == move.after}
        members = {one: image.cluster.brokers[one].epoch for one in cluster.brokers.targets}
        if members != self._members or len(self._started) < len(cluster.ongoing):
            self._balance_due_ms = now_ms + self._policy.interval_ms
            self._waiting.clear()
        if members.keys() != (self._members or {}).keys():
            self._moved_at_ms.clear()
        self._members = members
        oldest_ms = now_ms - COOLDOWN_INTERVALS * self._policy.interval_ms
        self._moved_at_ms = {partition: at_ms for partition, at_ms in self._moved_at_ms.items() if at_ms > oldest_ms}
        self._disk_moved_at_ms = {replica: at_ms for replica, at_ms in self._disk_moved_at_ms.items() if at_ms > oldest_ms}

    def _stalled(self, cluster: ClusterState, load: Load, now_ms: int) -> dict[TopicPartition, Reasons]:
        """The running brokers that have stopped copying a partition, for example because their disk is full or has failed."""
        known, self._progress = self._progress, {}
        # A broker that does not describe its log directories may well be copying.
        measured = cluster.brokers.live.intersection(load.disks)
        stalled: dict[TopicPartition, dict[int, str]] = {}
        for partition in cluster.ongoing:
            state = cluster.states[partition]
            for one in measured.intersection(awaited_replicas(state)) if state.leader != NO_LEADER else ():
                size = max((disk.replicas[partition] for disk in load.disks.get(one, ()) if partition in disk.replicas), default=None)
                known_size, since_ms = known.get((partition, one), (size, now_ms))
                self._progress[partition, one] = size, since_ms if size == known_size else now_ms
                if size == known_size and now_ms - since_ms >= self._policy.stall_ms:
                    stalled.setdefault(partition, {})[one] = f"broker {one} has stopped copying it"
        return {**stalled}

    def _outrun(self, load: Load, now_ms: int) -> str | None:
        """Describe a new replica that is copying but not catching up. Another broker would do no better, so its move continues."""
        known, self._lags = self._lags, {}
        obstacle = None
        for (partition, one), (size, changed_ms) in sorted(self._progress.items()):
            if size is None:
                continue
            lag = load.sizes.get(partition, size) - size
            smallest, since_ms = known.get((partition, one), (lag, now_ms))
            self._lags[partition, one] = (lag, now_ms) if lag < smallest else (smallest, since_ms)
            if lag >= smallest and changed_ms - since_ms >= self._policy.stall_ms:
                obstacle = obstacle or f"broker {one} copies {partition} no faster than it is written; raise the throttle"
        return obstacle

    def _repair(self, cluster: ClusterState, load: Load, gone: Reasons, stalled: Mapping[TopicPartition, Reasons]) -> Actions:
        abandoned: dict[TopicPartition, Reasons] = {}
        for partition in self._started:
            awaited = awaited_replicas(cluster.states[partition])
            cordoned = {one: f"broker {one} is cordoned" for one in awaited if one in cluster.brokers.cordoned}
            if reasons := {**cordoned, **stalled.get(partition, {})}:
                abandoned[partition] = reasons
        repairs = plan_repairs(cluster, load, gone, abandoned)
        # An operator's moves do not count towards the limit, nor do moves that cannot proceed, so neither delays a repair.
        live = cluster.brokers.live
        copying = sum(
            (partition in self._started or not gone.keys().isdisjoint(move.before))
            and partition not in stalled
            and cluster.states[partition].leader != NO_LEADER
            and live.issuperset(awaited_replicas(cluster.states[partition]))
            for partition, move in cluster.ongoing.items()
        )
        obstacle = None
        if repairs.stuck:
            partition = min(repairs.stuck)
            obstacle = f"{len(repairs.stuck)} partitions cannot be repaired, such as {partition}: {repairs.stuck[partition]}"
        elif unchanged := stalled.keys() - abandoned.keys():
            partition = min(unchanged)
            obstacle = f"the reassignment of {partition} is stalled: {min(stalled[partition].values())}"
        moves = repairs.moves[: max(self._policy.moves_max - copying - len(repairs.redirected), 0)]
        self._deferred_repairs_count = len(repairs.moves) - len(moves)
        return Actions(moves=moves, redirected=repairs.redirected, cancelled=repairs.cancelled, obstacle=obstacle)

    def _balance(self, cluster: ClusterState, load: Load, now_ms: int) -> Actions:
        disk_moves: list[DiskMove] = []
        if not self._waiting and self._is_plan_due(cluster, load, now_ms):
            if silent := sorted(cluster.brokers.targets - load.disks.keys()):
                return Actions(obstacle=f"broker {silent[0]} does not describe its log directories")
            disk_moves = self._plan(cluster, load, now_ms)
        moves: list[Move] = []
        while self._waiting and len(moves) + len(cluster.ongoing) < self._policy.moves_max:
            move = self._waiting.popleft()
            state = cluster.states.get(move.partition)
            if state is not None and state.replicas == move.before and _is_healthy(state):
                moves.append(move)
        return Actions(moves=moves, disk_moves=disk_moves, obstacle=self._plan_obstacle)

    def _is_plan_due(self, cluster: ClusterState, load: Load, now_ms: int) -> bool:
        """A plan needs measurements from after the last move. A disk that has been relieved looks full until its files are deleted."""
        if self._idle_since_ms is None or now_ms < self._balance_due_ms:
            return False
        delay_ms = self._policy.deletion_delay_ms + self._policy.interval_ms if _full_disk(cluster, load) else 0
        return now_ms - self._idle_since_ms >= self._policy.interval_ms + delay_ms

    def _plan(self, cluster: ClusterState, load: Load, now_ms: int) -> list[DiskMove]:
        """Return moves between disks if they relieve a full one, or else queue the moves between brokers."""
        self._plan_obstacle = None
        unhealthy = {partition for partition, state in cluster.states.items() if not _is_healthy(state)}
        pinned = unhealthy | partitions_matching(cluster.replicas, self._policy.excluded_topics)
        if disk_moves := plan_disks(load, pinned | {partition for partition, _ in self._disk_moved_at_ms}, only_full=True)[0]:
            return disk_moves[: self._policy.moves_max]
        full_disk = _full_disk(cluster, load)
        periods = [replace(load, traffic=rates) for rates in self._traffic.periods]
        has_uneven_traffic = bool(periods) and all(period.traffic and _uneven_traffic(cluster, period) for period in periods)
        if full_disk or has_uneven_traffic or any(_imbalance(cluster, load)):
            averaged = replace(load, traffic=self._traffic.average() or load.traffic)
            moves = plan_balance(cluster.replicas, cluster.brokers, averaged, pinned=pinned | self._moved_at_ms.keys(), tolerance=GOAL)
            if _helps(cluster, load, moves) or (has_uneven_traffic and all(_evens_traffic(cluster, period, moves) for period in periods)):
                self._waiting.extend(moves)
            else:
                self._balance_due_ms = now_ms + BACKOFF_INTERVALS * self._policy.interval_ms
                self._plan_obstacle = full_disk and f"{full_disk}, and none of its replicas can move"
        return []


def _is_healthy(state: PartitionRegistration) -> bool:
    return state.leader != NO_LEADER and len(state.isr) == len(state.replicas) and not state.is_reassigning


def _full_disk(cluster: ClusterState, load: Load) -> str | None:
    """Describe a disk that needs relief, if there is one."""
    for one in sorted(cluster.brokers.targets):
        for disk in load.disks.get(one, ()):
            if disk.is_full and not disk.is_cordoned:
                return f"{disk.path} on broker {one} is over 90% full"
    return None


class Imbalance(NamedTuple):
    """The racks and machines that partitions lack, and how far the brokers are outside `TRIGGER`, in total."""

    missing_racks: int
    size_bytes: float
    replicas: float
    leaders: float


def _imbalance(cluster: ClusterState, load: Load, moves: Sequence[Move] = ()) -> Imbalance:
    """The imbalance after `moves`."""
    placement = _placement_after(cluster, load, moves)
    leader_counts, _ = leader_dimensions(placement, TRIGGER)
    return Imbalance(
        missing_racks=_missing_count(placement, placement.racks) + _missing_count(placement, placement.machines),
        size_bytes=_excess(placement.stored),
        replicas=_count_excess(placement.counts),
        leaders=_count_excess(leader_counts),
    )


def _uneven_traffic(cluster: ClusterState, load: Load, moves: Sequence[Move] = ()) -> float:
    """How far the writes to the brokers' replicas, and to their leaders, are outside `TRIGGER` after `moves`."""
    placement = _placement_after(cluster, load, moves)
    _, leader_traffic = leader_dimensions(placement, TRIGGER)
    return _excess(placement.traffic) + _excess(leader_traffic)


def _evens_traffic(cluster: ClusterState, load: Load, moves: Sequence[Move]) -> bool:
    gain = _uneven_traffic(cluster, load) - _uneven_traffic(cluster, load, moves)
    return gain > TRAFFIC_GAIN_MIN * _placement_after(cluster, load, ()).traffic.mean


def _placement_after(cluster: ClusterState, load: Load, moves: Sequence[Move]) -> Placement:
    return Placement(cluster.replicas | {move.partition: move.after for move in moves}, cluster.brokers, load, tolerance=TRIGGER)


def _excess(dimension: Dimension) -> float:
    return sum(map(dimension.excess, dimension.totals.values()))


def _count_excess(counts: Dimension) -> float:
    slack = TRIGGER.ratio * counts.mean
    return sum(max(abs(total - counts.mean) - slack, 0) for total in counts.totals.values() if counts.excess(total))


def _missing_count(placement: Placement, racks: Mapping[int, str | None]) -> int:
    """A rebuild during the outage of a rack puts several replicas into one rack. They spread out again when the rack returns."""
    available_count = len({racks.get(target) for target in placement.targets} - {None})
    if available_count < 2:
        return 0
    return sum(max(min(len(row), available_count) - len({racks.get(one) for one in row}), 0) for row in placement.rows)


def _helps(cluster: ClusterState, load: Load, moves: Sequence[Move]) -> bool:
    """Whether the moves relieve a full disk or reduce the imbalance. Otherwise one that no plan can fix would start moves forever."""
    full = [(one, disk) for one, disks in load.disks.items() for disk in disks if disk.is_full and not disk.is_cordoned]
    if any(one in move.removed_ids and move.partition in disk.replicas for one, disk in full for move in moves):
        return True
    return bool(moves) and _imbalance(cluster, load, moves) < _imbalance(cluster, load)
