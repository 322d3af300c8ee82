"""Broker settings: streams groups."""

from __future__ import annotations

from odradek.config.bounds import INT_MAX
from odradek.config.declaration import CLUSTER_WIDE, integer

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
