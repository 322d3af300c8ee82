"""Bugs of clusters that the simulator has to find, planted as those in `planted_bugs`: each for as long as a `with` lasts.

They show only when a leader is lost at the wrong moment. So leaders are lost all the time here, and nothing else goes wrong.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from unittest.mock import patch

from odradek.broker.fetch import plan as plan_module
from odradek.broker.replicas.partition import Partition
from odradek.controller.partition_change import PartitionChange
from odradek.metadata.partition_registration import PartitionRegistration
from odradek.raft.election_state import ElectionState
from odradek.raft.quorum_state_file import QuorumStateFile
from odradek.replication.in_sync import InSyncReplicas, Proposal
from odradek.storage.log.tail import LogTail
from tests.simulator.cluster_faults import ClusterFaultBudget, ClusterFaultKind
from tests.simulator.cluster_moments import BUDGET, MOMENTS_DEFAULT, SETTINGS, simulate_cluster_moments
from tests.simulator.cluster_simulation import ClusterPlan, simulate_cluster
from tests.simulator.durability.plan import DurabilityPlan, Event, Shape, Theme, TopicPlan
from tests.simulator.durability.simulation import simulate_durability
from tests.simulator.fault_schedule import FaultKind
from tests.simulator.record_simulation import Outcome
from tests.system.simulation.planted_moments import Plant, Scenario

SUCCEEDED = ClusterFaultBudget(((ClusterFaultKind.ISOLATION, 4), (FaultKind.PROCESS_CRASH, 1), (FaultKind.POWER_CUT, 2)), pause_ms_max=60)
DEAD = ClusterFaultBudget(((FaultKind.PROCESS_CRASH, 3), (ClusterFaultKind.ISOLATION, 2), (FaultKind.POWER_CUT, 2)))
SLOW = ClusterFaultBudget(
    ((ClusterFaultKind.SLOW_LINKS, 3), (FaultKind.PROCESS_CRASH, 4), (ClusterFaultKind.ISOLATION, 2)), pause_ms_max=60
)
SECONDS = 8


def of_succeeded_leaders(seed: int) -> Outcome:
    """Leaders are cut off for longer than their sessions last, and go on believing that they lead."""
    return simulate_cluster(seed, ClusterPlan(seconds=SECONDS, budget=SUCCEEDED, settings={"broker.session.timeout.ms": "1500"}))


def of_power_losses_with_write_caching(seed: int) -> Outcome:
    """One replica at a time loses what it has not flushed, so the cluster still has every record."""
    budget = replace(DEAD, waits_for_copies=True)
    return simulate_cluster(seed, ClusterPlan(seconds=SECONDS, budget=budget, settings={"write.caching": "true"}))


def of_blackouts_with_a_lost_disk(seed: int) -> Outcome:
    """Only the followers have what a leader acknowledged just before all nodes lost power, and it lost its disk."""
    weights = {Event.SLOW_DISK: 3, Event.BLACKOUT: 2, Event.RECOVER: 2}
    topic = TopicPlan(name="topic-1", partitions_count=2, configs={"min.insync.replicas": "2"}, allows_unclean=False)
    plan = DurabilityPlan(
        theme=Theme(name="blackouts"),
        shape=Shape(3, has_dedicated_controller=True),
        has_two_log_directories=False,
        has_remote_store=False,
        policies=(),
        topics=(topic,),
        caches_writes=False,
        weights=weights,
        steady_pause_ms=5,
    )
    return simulate_durability(seed, SECONDS, plan=plan)


def of_dead_leaders(seed: int) -> Outcome:
    """Leaders die more often than they are cut off."""
    return simulate_cluster(seed, ClusterPlan(seconds=SECONDS, budget=DEAD))


def of_slow_copies(seed: int) -> Outcome:
    """Followers take a batch at a time, over links of which many are slow, and two nodes are in trouble at once."""
    settings = {"replica.fetch.max.bytes": "1", "replica.fetch.response.max.bytes": "1", "broker.session.timeout.ms": "1500"}
    return simulate_cluster(seed, ClusterPlan(seconds=SECONDS, brokers_count=5, budget=SLOW, settings=settings))


def _in_moments(budget: ClusterFaultBudget, **settings: str) -> Scenario:
    """What `budget` weighs, within moments of a cluster: far cheaper, and enough for most bugs."""

    def simulated(seed: int) -> Outcome:
        named = {name.replace("_", "."): value for name, value in settings.items()}
        plan = ClusterPlan(topics_count=1, budget=replace(BUDGET, weights=budget.weights), settings=SETTINGS | named)
        return simulate_cluster_moments(seed * MOMENTS_DEFAULT, plan=plan)

    return simulated


moments_of_succeeded_leaders = _in_moments(SUCCEEDED)
# Leaders that are cut off give up their followers before they are succeeded.
moments_without_followers = _in_moments(
    SUCCEEDED, broker_session_timeout_ms="1500", replica_lag_time_max_ms="200", replica_fetch_wait_max_ms="50"
)
moments_of_slow_copies = _in_moments(SLOW, replica_fetch_max_bytes="1", replica_fetch_response_max_bytes="1")


@contextmanager
def high_watermark_is_one_ahead() -> Iterator[None]:
    """The last record of a partition is committed though only its leader has it."""

    lowest_end_offset = InSyncReplicas.lowest_end_offset

    def one_ahead(replicas: InSyncReplicas, leader_end_offset: int, now_ms: int) -> int:
        return min(lowest_end_offset(replicas, leader_end_offset, now_ms) + 1, leader_end_offset)

    with patch.object(InSyncReplicas, "lowest_end_offset", one_ahead):
        yield


@contextmanager
def high_watermark_waits_for_nobody() -> Iterator[None]:
    """`acks=all` is `acks=1`."""
    with patch.object(InSyncReplicas, "lowest_end_offset", lambda replicas, leader_end_offset, now_ms: leader_end_offset):
        yield


@contextmanager
def followers_cut_to_the_high_watermark() -> Iterator[None]:
    """As Kafka did before leader epochs (KIP-101): what was acknowledged may be above the high watermark that a follower knows."""
    apply = Partition.apply

    def apply_and_cut(partition: Partition, registration: PartitionRegistration) -> None:
        is_new_epoch = registration.leader_epoch > partition.leader_epoch
        apply(partition, registration)
        if is_new_epoch and not partition.is_leader:
            partition.log.truncate_to(partition.log.high_watermark)

    with patch.object(Partition, "apply", apply_and_cut):
        yield


@contextmanager
def followers_join_before_they_have_caught_up() -> Iterator[None]:
    """Whoever fetches is proposed for the in-sync set, and may lead without the latest records."""
    propose = InSyncReplicas.propose

    def propose_early(replicas: InSyncReplicas, *, high_watermark: int, epoch_start_offset: int, **rest: int) -> Proposal | None:
        return propose(replicas, high_watermark=0, epoch_start_offset=0, **rest)

    with patch.object(InSyncReplicas, "propose", propose_early):
        yield


@contextmanager
def proposed_sets_count_at_once() -> Iterator[None]:
    """A leader that nobody hears any more proposes to be alone in sync, and commits by that (KIP-497 counts the larger set)."""

    def lowest_end_offset(replicas: InSyncReplicas, leader_end_offset: int, now_ms: int) -> int:
        counted = replicas.in_sync if replicas._proposal is None else replicas._proposal.broker_epochs
        return min([leader_end_offset, *(follower.end_offset for follower in replicas._followers if follower.replica in counted)])

    with patch.object(InSyncReplicas, "lowest_end_offset", lowest_end_offset):
        yield


@contextmanager
def first_live_replica_is_elected() -> Iterator[None]:
    """Whether it is in sync nobody asks."""
    with (
        patch.object(PartitionChange, "_is_clean_leader", PartitionChange._is_acceptable),
        patch("odradek.controller.leadership.plain_shrink", lambda *_: None),
    ):
        yield


@contextmanager
def new_leaders_have_forgotten_the_producers() -> Iterator[None]:
    """Followers copy records and not what they say of their producers: who sends again after an election writes twice."""
    apply = Partition.apply

    def apply_and_forget(partition: Partition, registration: PartitionRegistration) -> None:
        was_leader = partition.is_leader
        apply(partition, registration)
        if partition.is_leader and not was_leader:
            partition.log.producers.entries.clear()

    with patch.object(Partition, "apply", apply_and_forget):
        yield


@contextmanager
def leaders_do_not_say_where_logs_part() -> Iterator[None]:
    """A follower goes on behind its own end, whatever a former leader has written there."""
    with patch.object(plan_module, "_agrees_on_epoch", lambda partition, fetch, result: True):
        yield


@contextmanager
def new_leaders_do_not_open_their_epoch() -> Iterator[None]:
    """The log knows an epoch only when a record of it is there: what a former leader wrote meanwhile seems to be in it."""
    apply = Partition.apply

    def apply_without_the_epoch(partition: Partition, registration: PartitionRegistration) -> None:
        with patch.object(type(partition.log.leader_epochs), "assign", lambda epochs, epoch, start_offset: False):
            apply(partition, registration)

    with patch.object(Partition, "apply", apply_without_the_epoch):
        yield


@contextmanager
def replicas_keep_the_holes_of_power_cuts() -> Iterator[None]:
    """What is missing in the middle of a log is copied from nobody, and missing for consumers when the replica leads."""
    with patch.object(Partition, "_close_hole", lambda partition, registration: setattr(partition.log, "hole_offset", None)):
        yield


@contextmanager
def followers_fetch_before_the_sync() -> Iterator[None]:
    """A follower's fetch acknowledges records that a power loss can still take from it."""
    with patch.object(LogTail, "is_sync_pending", lambda tail: False):
        yield


@contextmanager
def votes_are_not_waited_for() -> Iterator[None]:
    """Epoch and vote are written, and the disk takes its time: a power cut takes them back when others have counted on them."""

    def write(file: QuorumStateFile, state: ElectionState, kraft_version: int, voter_ids: Sequence[int]) -> None:
        file._filesystem.replace(file._path, state.to_json(kraft_version, voter_ids).encode(), sync=False)

    with patch.object(QuorumStateFile, "write", write):
        yield


PLANTED_CLUSTER_BUGS: Mapping[Plant, Scenario] = {
    high_watermark_is_one_ahead: moments_of_succeeded_leaders,
    high_watermark_waits_for_nobody: moments_of_succeeded_leaders,
    followers_cut_to_the_high_watermark: of_slow_copies,
    followers_join_before_they_have_caught_up: moments_of_slow_copies,
    proposed_sets_count_at_once: moments_without_followers,
    first_live_replica_is_elected: of_slow_copies,
    new_leaders_have_forgotten_the_producers: of_dead_leaders,
    leaders_do_not_say_where_logs_part: of_succeeded_leaders,
    new_leaders_do_not_open_their_epoch: of_succeeded_leaders,
    replicas_keep_the_holes_of_power_cuts: of_power_losses_with_write_caching,
    followers_fetch_before_the_sync: of_blackouts_with_a_lost_disk,
    votes_are_not_waited_for: of_dead_leaders,
}
