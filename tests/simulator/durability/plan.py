"""What one seed of the durability scenario consists of: the cluster's shape, its topics, and the events that can occur.

Each seed enables only a random subset of the events (swarm testing). Faults that need a long sequence of a few kinds of events are then
far more likely than if every seed drew from all kinds. A theme favours events and topics that interact; the order of the events, their
targets and their timing are always random.
"""

from __future__ import annotations

import random
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from enum import Enum


class Event(Enum):
    """One step of a run. An event leaves its effect in place: a stopped node stays down until another event starts it."""

    WRITE = "write"
    START = "start"
    STOP = "stop"
    KILL = "kill"
    # Start all nodes with their correct settings and working disks, wait for full ISRs, and verify all records.
    RECOVER = "recover"
    POWER_LOSS = "power loss"
    BLACKOUT = "blackout"
    WIPE_DISK = "wiped disk"
    FAIL_DISK = "failed disk"
    SLOW_DISK = "slow disk"
    ISOLATE = "isolation"
    CHANGE_SETTINGS = "start with different settings"
    REASSIGN = "reassignment"
    MOVE_LOG_DIRECTORY = "move between log directories"
    ELECT_LEADER = "leader election"
    DELETE_RECORDS = "delete records"
    ALTER_TOPIC = "topic config change"
    REAPPLY_CONFIG = "topic config reapplied"
    ADD_PARTITIONS = "partitions added"
    TRANSACTIONS = "transactions"
    # Write for several times `delete.retention.ms`, while one replica is down or copying.
    LONG_TRAFFIC = "long traffic"


# The relative frequency of each event is one of these. Every seed has the basic events.
BASIC_WEIGHTS: Mapping[Event, tuple[float, ...]] = {Event.WRITE: (2, 4), Event.START: (6,), Event.STOP: (3, 6), Event.RECOVER: (0.3,)}
OPTIONAL_WEIGHTS = (1, 2, 4)
# Only the compaction scenario has these events.
COMPACTION_WEIGHTS: Mapping[Event, float] = {Event.TRANSACTIONS: 2, Event.LONG_TRAFFIC: 4}

STEADY_PAUSE_MS = 600
WRITE_CACHING_RATIO = 0.2
RETENTION_MS = "1500"
# The topic configs that a run starts with, and that `Event.ALTER_TOPIC` switches between.
POLICIES: tuple[Mapping[str, str], ...] = (
    {"cleanup.policy": "delete", "retention.ms": "-1"},
    {"cleanup.policy": "delete", "retention.ms": RETENTION_MS},
    {"cleanup.policy": "compact", "retention.ms": "-1"},
    {"cleanup.policy": "compact,delete", "retention.ms": RETENTION_MS},
)
TIERED_POLICIES: tuple[Mapping[str, str], ...] = tuple(
    {"cleanup.policy": "delete", "retention.ms": retention_ms, "remote.storage.enable": "true", "local.retention.bytes": "1"}
    for retention_ms in ("-1", "-1", RETENTION_MS)
)
# A few batches fill a segment, and the cleaner takes every log that has a closed segment.
COMMON_CONFIGS: Mapping[str, str] = {"internal.segment.bytes": "1024", "min.cleanable.dirty.ratio": "0.01", "delete.retention.ms": "500"}


@dataclass(frozen=True, slots=True)
class Shape:
    """The nodes of a cluster. Without a dedicated controller, every broker is also a voter."""

    brokers_count: int
    has_dedicated_controller: bool


# A single dedicated controller is the cheapest quorum, and it stays available while any number of brokers are down.
SHAPES: Mapping[Shape, int] = {Shape(3, True): 4, Shape(4, True): 3, Shape(3, False): 2, Shape(1, False): 1}


@dataclass(frozen=True, slots=True, kw_only=True)
class Theme:
    """The probabilities with which a plan is drawn."""

    name: str
    favoured: frozenset[Event] = frozenset()
    favoured_ratio: float = 0.4
    other_events_ratio: float = 0.05
    remote_store_ratio: float = 0.0
    unclean_ratio: float = 0.1
    steady_writer_ratio: float = 0.3


THEMES = (
    Theme(name="everything", other_events_ratio=0.35, remote_store_ratio=0.3, unclean_ratio=0.35),
    Theme(
        name="lost disks",
        favoured=frozenset({Event.KILL, Event.POWER_LOSS, Event.BLACKOUT, Event.WIPE_DISK, Event.FAIL_DISK, Event.REASSIGN}),
        other_events_ratio=0.1,
    ),
    Theme(name="unclean elections", favoured=frozenset({Event.DELETE_RECORDS}), favoured_ratio=0.9, unclean_ratio=1, steady_writer_ratio=0),
    Theme(
        name="tiered storage",
        favoured=frozenset({Event.POWER_LOSS, Event.CHANGE_SETTINGS, Event.ALTER_TOPIC, Event.REAPPLY_CONFIG, Event.ADD_PARTITIONS}),
        other_events_ratio=0.1,
        remote_store_ratio=1,
    ),
)
COMPACTION = Theme(
    name="compaction",
    favoured=frozenset(
        {Event.KILL, Event.POWER_LOSS, Event.BLACKOUT, Event.WIPE_DISK, Event.REASSIGN, Event.ELECT_LEADER, Event.DELETE_RECORDS}
    ),
    other_events_ratio=0.1,
    unclean_ratio=0,
)
COMPACTION_SETTINGS: Mapping[str, str] = {
    # `transactions` writes its markers without a coordinator.
    "transaction.partition.verification.enable": "false",
    # A producer's last batch, and so its marker, stays until the producer expires.
    "producer.id.expiration.ms": "1500",
    "producer.id.expiration.check.interval.ms": "500",
    "replication.quota.window.num": "2",
}
SLOW_COPY_BYTES_PER_SECOND = 2_000


@dataclass(frozen=True, slots=True, kw_only=True)
class TopicPlan:
    """A topic that `allows_unclean` elections may lose the records that were written before one."""

    name: str
    partitions_count: int
    configs: Mapping[str, str]
    allows_unclean: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class DurabilityPlan:
    """Everything that is drawn before a run starts."""

    theme: Theme
    shape: Shape
    has_two_log_directories: bool
    has_remote_store: bool
    policies: tuple[Mapping[str, str], ...]
    topics: tuple[TopicPlan, ...]
    # Whether the brokers have `write.caching`. A power loss then counts as a loss of data.
    caches_writes: bool
    weights: Mapping[Event, float]
    # The longest pause of a producer that writes all the time. Without one, partitions are idle between `Event.WRITE`s.
    steady_pause_ms: int | None
    retires_keys: bool = False
    # How fast a broker copies the replicas that are outside their ISRs.
    throttle_bytes_per_second: int | None = None
    settings: Mapping[str, str] = field(default_factory=dict)


def draw_plan(rng: random.Random) -> DurabilityPlan:
    """A random plan."""
    theme = rng.choice(THEMES)
    (shape,) = rng.choices(list(SHAPES), list(SHAPES.values()))
    has_remote_store = rng.random() < theme.remote_store_ratio
    policies = (*POLICIES, *TIERED_POLICIES) if has_remote_store else POLICIES
    # Most topics keep their records forever, because only then every lost record is noticed.
    first_policies = (*TIERED_POLICIES, *TIERED_POLICIES, *POLICIES[2:]) if has_remote_store else (*POLICIES, *POLICIES[:1] * 3)
    weights = {event: rng.choice(choices) for event, choices in BASIC_WEIGHTS.items()}
    for event in Event:
        if event in COMPACTION_WEIGHTS:
            continue
        if event not in weights and rng.random() < (theme.favoured_ratio if event in theme.favoured else theme.other_events_ratio):
            weights[event] = rng.choice(OPTIONAL_WEIGHTS)
    names = ("topic-1", "topic-2")[: rng.randint(1, 2)]
    caches_writes = shape.brokers_count > 1 and rng.random() < WRITE_CACHING_RATIO
    return DurabilityPlan(
        theme=theme,
        shape=shape,
        has_two_log_directories=Event.FAIL_DISK in weights or Event.MOVE_LOG_DIRECTORY in weights,
        has_remote_store=has_remote_store,
        policies=policies,
        topics=tuple(_draw_topic(name, rng.choice(first_policies), shape, theme, rng) for name in names),
        caches_writes=caches_writes,
        weights=weights,
        steady_pause_ms=STEADY_PAUSE_MS if rng.random() < theme.steady_writer_ratio else None,
        settings={"write.caching": "true"} if caches_writes else {},
    )


def draw_compaction_plan(rng: random.Random) -> DurabilityPlan:
    """A plan for one compacted partition with transactions, whose replicas are away or copying for longer than `delete.retention.ms`."""
    weights = {Event.WRITE: 2, Event.START: 4, Event.STOP: 1, Event.RECOVER: 0.3, **COMPACTION_WEIGHTS}
    for event in Event:
        ratio = COMPACTION.favoured_ratio if event in COMPACTION.favoured else COMPACTION.other_events_ratio
        if event not in weights and rng.random() < ratio:
            weights[event] = rng.choice(OPTIONAL_WEIGHTS)
    shape = Shape(rng.choice((3, 4)), has_dedicated_controller=True)
    policy = {"cleanup.policy": "compact,delete", "retention.ms": "-1", "follower.replication.throttled.replicas": "*"}
    # Each compaction rewrites all segments, so small ones would be most of a run's cost.
    policy |= {"internal.segment.bytes": "8192", "segment.ms": "500", "segment.jitter.ms": "300"}
    if rng.random() < 0.3:
        policy["max.compaction.lag.ms"] = "700"
    topic = replace(_draw_topic("topic-1", policy, shape, COMPACTION, rng), partitions_count=1)
    return DurabilityPlan(
        theme=COMPACTION,
        shape=shape,
        has_two_log_directories=Event.FAIL_DISK in weights or Event.MOVE_LOG_DIRECTORY in weights,
        has_remote_store=False,
        policies=POLICIES,
        topics=(topic,),
        caches_writes=False,
        weights=weights,
        steady_pause_ms=None,
        retires_keys=True,
        throttle_bytes_per_second=rng.choice((None, SLOW_COPY_BYTES_PER_SECOND)),
        # With small fetches, a copy can stop between any two batches.
        settings={**COMPACTION_SETTINGS, "replica.fetch.max.bytes": rng.choice(("1024", "1048576"))},
    )


def _draw_topic(name: str, policy: Mapping[str, str], shape: Shape, theme: Theme, rng: random.Random) -> TopicPlan:
    is_replicated = shape.brokers_count > 1
    allows_unclean = is_replicated and rng.random() < theme.unclean_ratio
    configs = {**COMMON_CONFIGS, **policy, "min.insync.replicas": "2" if is_replicated and not allows_unclean else "1"}
    # Otherwise only an ElectLeaders request causes an unclean election.
    if allows_unclean and rng.random() < 0.8:
        configs["unclean.leader.election.enable"] = "true"
    return TopicPlan(name=name, partitions_count=rng.randint(1, 2), configs=configs, allows_unclean=allows_unclean)
