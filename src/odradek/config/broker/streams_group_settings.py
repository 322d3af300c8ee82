"""Broker settings: streams groups."""

from __future__ import annotations

from odradek.config.bounds import INT_MAX
from odradek.config.declaration import CLUSTER_WIDE, INERT, LOW, boolean, class_name, integer, listing, long
from odradek.config.validators import Elements

# The only task assignor, as in Apache Kafka.
STICKY_ASSIGNOR = "sticky"
IN_MEMORY_DESCRIPTION_PLUGIN = "org.apache.kafka.server.streams.InMemoryTopologyDescriptionPlugin"

GROUP_STREAMS_SESSION_TIMEOUT_MS = integer(
    "group.streams.session.timeout.ms",
    45_000,
    "A member of a streams group that sends no heartbeat for this long is removed.",
    minimum=1,
)


GROUP_STREAMS_MIN_SESSION_TIMEOUT_MS = integer(
    "group.streams.min.session.timeout.ms",
    45_000,
    "The minimum session timeout that a streams group can configure.",
    minimum=1,
)


GROUP_STREAMS_MAX_SESSION_TIMEOUT_MS = integer(
    "group.streams.max.session.timeout.ms",
    60_000,
    "The maximum session timeout that a streams group can configure.",
    minimum=1,
)


GROUP_STREAMS_HEARTBEAT_INTERVAL_MS = integer(
    "group.streams.heartbeat.interval.ms", 5000, "How often members of a streams group send a heartbeat.", minimum=1
)


GROUP_STREAMS_MIN_HEARTBEAT_INTERVAL_MS = integer(
    "group.streams.min.heartbeat.interval.ms",
    5000,
    "The minimum heartbeat interval that a streams group can configure.",
    minimum=1,
)


GROUP_STREAMS_MAX_HEARTBEAT_INTERVAL_MS = integer(
    "group.streams.max.heartbeat.interval.ms",
    15_000,
    "The maximum heartbeat interval that a streams group can configure.",
    minimum=1,
)


GROUP_STREAMS_MAX_SIZE = integer("group.streams.max.size", INT_MAX, "The maximum number of members in a streams group.", minimum=1)


GROUP_STREAMS_ASSIGNMENT_INTERVAL_MS = integer(
    "group.streams.assignment.interval.ms",
    1000,
    "The minimum time between two assignments of a streams group.",
    scope=CLUSTER_WIDE,
    minimum=0,
)


GROUP_STREAMS_MIN_ASSIGNMENT_INTERVAL_MS = integer(
    "group.streams.min.assignment.interval.ms",
    0,
    "The minimum assignment interval that a streams group can configure.",
    minimum=0,
)


GROUP_STREAMS_MAX_ASSIGNMENT_INTERVAL_MS = integer(
    "group.streams.max.assignment.interval.ms",
    15_000,
    "The maximum assignment interval that a streams group can configure.",
    minimum=0,
)


GROUP_STREAMS_NUM_STANDBY_REPLICAS = integer(
    "group.streams.num.standby.replicas", 0, "The number of standby replicas per task in a streams group.", minimum=0
)


GROUP_STREAMS_MAX_STANDBY_REPLICAS = integer(
    "group.streams.max.standby.replicas",
    2,
    "The maximum number of standby replicas that a streams group can configure.",
    minimum=0,
)


GROUP_STREAMS_INITIAL_REBALANCE_DELAY_MS = integer(
    "group.streams.initial.rebalance.delay.ms",
    3000,
    "How long the coordinator waits for more members before the first rebalance of a new streams group.",
    minimum=0,
)


GROUP_STREAMS_ASSIGNOR_OFFLOAD_ENABLE = boolean(
    "group.streams.assignor.offload.enable",
    True,
    "Whether a Java broker computes the assignments of streams groups on a background thread.",
    scope=CLUSTER_WIDE,
    effect=INERT,
    internal=True,
)


GROUP_STREAMS_ASSIGNORS = listing(
    "group.streams.assignors",
    (STICKY_ASSIGNOR,),
    "The task assignors of streams groups.",
    effect=INERT,
    validator=Elements(is_empty_allowed=False),
)


GROUP_STREAMS_RACK_AWARE_ASSIGNMENT_TAGS = listing(
    "group.streams.rack.aware.assignment.tags",
    (),
    "The client tags that members of a streams group should set. A member is told which it lacks; the sticky assignor ignores them.",
    importance=LOW,
)


GROUP_STREAMS_TASK_OFFSET_INTERVAL_MS = integer(
    "group.streams.task.offset.interval.ms",
    60_000,
    "How often members of a streams group report the changelog offsets of their tasks.",
    minimum=1,
    internal=True,
)


GROUP_STREAMS_MIN_TASK_OFFSET_INTERVAL_MS = integer(
    "group.streams.min.task.offset.interval.ms",
    15_000,
    "The minimum task offset interval that a streams group can configure.",
    effect=INERT,
    minimum=1,
    internal=True,
)


GROUP_STREAMS_ACCEPTABLE_RECOVERY_LAG = long(
    "group.streams.acceptable.recovery.lag",
    10_000,
    "The changelog lag up to which a member of a streams group considers a task caught up.",
    minimum=0,
    internal=True,
)


GROUP_STREAMS_NUM_WARMUP_REPLICAS = integer(
    "group.streams.num.warmup.replicas",
    2,
    "The maximum number of warm-up tasks in a streams group.",
    effect=INERT,
    minimum=0,
    internal=True,
)


GROUP_STREAMS_MAX_WARMUP_REPLICAS = integer(
    "group.streams.max.warmup.replicas",
    20,
    "The maximum number of warm-up tasks that a streams group can configure.",
    effect=INERT,
    minimum=0,
    internal=True,
)


GROUP_STREAMS_TOPOLOGY_DESCRIPTION_PLUGIN_CLASS = class_name(
    "group.streams.topology.description.plugin.class",
    None,
    f"Set it to {IN_MEMORY_DESCRIPTION_PLUGIN} to keep the topology descriptions of streams groups.",
)
