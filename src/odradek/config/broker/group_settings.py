"""Broker settings: the group coordinator, classic and consumer groups.

Sessions, heartbeats, assignment, and the internal topics that keep the coordinators' state.
"""

from __future__ import annotations

from odradek.config.bounds import INT_MAX
from odradek.config.declaration import CLUSTER_WIDE, HIGH, INERT, boolean, integer, listing, long, short, string
from odradek.config.validators import Elements, OneOfAnyCase

GROUP_COORDINATOR_REBALANCE_PROTOCOLS = listing(
    "group.coordinator.rebalance.protocols",
    ("classic", "consumer", "streams"),
    "The enabled rebalance protocols. consumer also needs group.version 1, and streams needs streams.version 1.",
    validator=Elements(("consumer", "classic", "share", "streams"), is_empty_allowed=False),
)

GROUP_COORDINATOR_THREADS = integer(
    "group.coordinator.threads",
    4,
    "The number of group coordinator threads in a Java broker.",
    importance=HIGH,
    effect=INERT,
    minimum=1,
)

GROUP_COORDINATOR_BACKGROUND_THREADS = integer(
    "group.coordinator.background.threads",
    2,
    "Threads for assignments and regular expressions in a Java broker.",
    importance=HIGH,
    effect=INERT,
    minimum=1,
)

GROUP_COORDINATOR_APPEND_LINGER_MS = integer(
    "group.coordinator.append.linger.ms",
    -1,
    "How long the group coordinator accumulates records before it writes them; -1 adapts to the load.",
    effect=INERT,
    minimum=-1,
)

GROUP_COORDINATOR_CACHED_BUFFER_MAX_BYTES = integer(
    "group.coordinator.cached.buffer.max.bytes",
    1_048_588,
    "The largest buffer the group coordinator keeps between two writes.",
    scope=CLUSTER_WIDE,
    effect=INERT,
    minimum=524_288,
)

GROUP_INITIAL_REBALANCE_DELAY_MS = integer(
    "group.initial.rebalance.delay.ms",
    3000,
    "How long the coordinator waits for more members before the first rebalance of a new classic group.",
)

GROUP_MIN_SESSION_TIMEOUT_MS = integer(
    "group.min.session.timeout.ms", 6000, "The minimum session timeout that a member of a classic group may request."
)

GROUP_MAX_SESSION_TIMEOUT_MS = integer(
    "group.max.session.timeout.ms", 1_800_000, "The maximum session timeout that a member of a classic group may request."
)

GROUP_MAX_SIZE = integer("group.max.size", INT_MAX, "The maximum number of members in a classic group.", minimum=1)

GROUP_CONSUMER_SESSION_TIMEOUT_MS = integer(
    "group.consumer.session.timeout.ms",
    45_000,
    "A member of a consumer group that sends no heartbeat for this long is removed.",
    minimum=1,
)

GROUP_CONSUMER_MIN_SESSION_TIMEOUT_MS = integer(
    "group.consumer.min.session.timeout.ms", 45_000, "The minimum session timeout that a consumer group can configure.", minimum=1
)

GROUP_CONSUMER_MAX_SESSION_TIMEOUT_MS = integer(
    "group.consumer.max.session.timeout.ms", 60_000, "The maximum session timeout that a consumer group can configure.", minimum=1
)

GROUP_CONSUMER_HEARTBEAT_INTERVAL_MS = integer(
    "group.consumer.heartbeat.interval.ms", 5000, "How often members of a consumer group send a heartbeat.", minimum=1
)

GROUP_CONSUMER_MIN_HEARTBEAT_INTERVAL_MS = integer(
    "group.consumer.min.heartbeat.interval.ms",
    5000,
    "The minimum heartbeat interval that a consumer group can configure.",
    minimum=1,
)

GROUP_CONSUMER_MAX_HEARTBEAT_INTERVAL_MS = integer(
    "group.consumer.max.heartbeat.interval.ms",
    15_000,
    "The maximum heartbeat interval that a consumer group can configure.",
    minimum=1,
)

GROUP_CONSUMER_MAX_SIZE = integer("group.consumer.max.size", INT_MAX, "The maximum number of members in a consumer group.", minimum=1)

GROUP_CONSUMER_ASSIGNORS = listing(
    "group.consumer.assignors",
    ("uniform", "range"),
    "The assignors a consumer group may use; the first is the default.",
    validator=Elements(is_empty_allowed=False),
)

GROUP_CONSUMER_ASSIGNMENT_INTERVAL_MS = integer(
    "group.consumer.assignment.interval.ms",
    1000,
    "The minimum time between two assignments of a consumer group.",
    scope=CLUSTER_WIDE,
    minimum=0,
)

GROUP_CONSUMER_MIN_ASSIGNMENT_INTERVAL_MS = integer(
    "group.consumer.min.assignment.interval.ms",
    0,
    "The minimum assignment interval that a consumer group can configure.",
    minimum=0,
)

GROUP_CONSUMER_MAX_ASSIGNMENT_INTERVAL_MS = integer(
    "group.consumer.max.assignment.interval.ms",
    15_000,
    "The maximum assignment interval that a consumer group can configure.",
    minimum=0,
)

GROUP_CONSUMER_ASSIGNOR_OFFLOAD_ENABLE = boolean(
    "group.consumer.assignor.offload.enable",
    True,
    "Whether a Java broker computes the assignments of consumer groups on a background thread.",
    scope=CLUSTER_WIDE,
    effect=INERT,
    internal=True,
)

GROUP_CONSUMER_MIGRATION_POLICY = string(
    "group.consumer.migration.policy",
    "bidirectional",
    "The directions in which a non-empty group may migrate between the classic and the consumer protocol.",
    validator=OneOfAnyCase(("DISABLED", "DOWNGRADE", "UPGRADE", "BIDIRECTIONAL")),
)

GROUP_CONSUMER_REGEX_REFRESH_INTERVAL_MS = integer(
    "group.consumer.regex.refresh.interval.ms",
    600_000,
    "How often regex subscriptions are resolved again.",
    minimum=10_000,
    internal=True,
)


OFFSETS_TOPIC_NUM_PARTITIONS = integer(
    "offsets.topic.num.partitions", 50, "The number of partitions of the offsets topic.", importance=HIGH, minimum=1
)

OFFSETS_TOPIC_REPLICATION_FACTOR = short(
    "offsets.topic.replication.factor", 3, "The replication factor of the offsets topic.", importance=HIGH, minimum=1
)

OFFSETS_TOPIC_SEGMENT_BYTES = integer(
    "offsets.topic.segment.bytes", 104_857_600, "The segment size of the offsets topic.", importance=HIGH, minimum=1
)

OFFSETS_TOPIC_COMPRESSION_CODEC = integer(
    "offsets.topic.compression.codec",
    0,
    "The compression codec of the offsets topic: 0 none, 1 gzip, 2 snappy, 3 lz4, 4 zstd.",
    importance=HIGH,
)

OFFSETS_RETENTION_MINUTES = integer(
    "offsets.retention.minutes",
    INT_MAX,
    "How long the offsets of a group without members are kept. By default they stay, unless the coordinator nears its limit of groups.",
    importance=HIGH,
    minimum=1,
)

OFFSETS_RETENTION_CHECK_INTERVAL_MS = long(
    "offsets.retention.check.interval.ms", 600_000, "How often the coordinator checks for expired offsets.", importance=HIGH, minimum=1
)

OFFSETS_COMMIT_TIMEOUT_MS = integer(
    "offsets.commit.timeout.ms",
    5000,
    "How long a commit waits for the replicas of the offsets topic.",
    importance=HIGH,
    minimum=1,
)

OFFSETS_LOAD_BUFFER_SIZE = integer(
    "offsets.load.buffer.size",
    5_242_880,
    "The read size in bytes when a coordinator loads its groups.",
    importance=HIGH,
    minimum=1,
)

OFFSET_METADATA_MAX_BYTES = integer(
    "offset.metadata.max.bytes", 4096, "The maximum size of the metadata string in an offset commit.", importance=HIGH
)
