"""Broker settings: share groups and their coordinator."""

from __future__ import annotations

from odradek.config.declaration import CLUSTER_WIDE, HIGH, INERT, LOW, boolean, integer, listing, short, string
from odradek.config.validators import Elements

GROUP_SHARE_SESSION_TIMEOUT_MS = integer(
    "group.share.session.timeout.ms",
    45_000,
    "A member of a share group that sends no heartbeat for this long is removed.",
    minimum=1,
)


GROUP_SHARE_MIN_SESSION_TIMEOUT_MS = integer(
    "group.share.min.session.timeout.ms", 45_000, "The minimum session timeout that a share group can configure.", minimum=1
)


GROUP_SHARE_MAX_SESSION_TIMEOUT_MS = integer(
    "group.share.max.session.timeout.ms", 60_000, "The maximum session timeout that a share group can configure.", minimum=1
)


GROUP_SHARE_HEARTBEAT_INTERVAL_MS = integer(
    "group.share.heartbeat.interval.ms", 5000, "How often members of a share group send a heartbeat.", minimum=1
)


GROUP_SHARE_MIN_HEARTBEAT_INTERVAL_MS = integer(
    "group.share.min.heartbeat.interval.ms",
    5000,
    "The minimum heartbeat interval that a share group can configure.",
    minimum=1,
)


GROUP_SHARE_MAX_HEARTBEAT_INTERVAL_MS = integer(
    "group.share.max.heartbeat.interval.ms",
    15_000,
    "The maximum heartbeat interval that a share group can configure.",
    minimum=1,
)


GROUP_SHARE_MAX_SIZE = integer("group.share.max.size", 200, "The maximum number of members in a share group.", minimum=1, maximum=1000)


GROUP_SHARE_ASSIGNORS = listing(
    "group.share.assignors", ("simple",), "The assignors of share groups.", effect=INERT, validator=Elements(is_empty_allowed=False)
)


GROUP_SHARE_ASSIGNMENT_INTERVAL_MS = integer(
    "group.share.assignment.interval.ms",
    1000,
    "The minimum time between two assignments of a share group.",
    scope=CLUSTER_WIDE,
    minimum=0,
)


GROUP_SHARE_MIN_ASSIGNMENT_INTERVAL_MS = integer(
    "group.share.min.assignment.interval.ms",
    0,
    "The minimum assignment interval that a share group can configure.",
    minimum=0,
)


GROUP_SHARE_MAX_ASSIGNMENT_INTERVAL_MS = integer(
    "group.share.max.assignment.interval.ms",
    15_000,
    "The maximum assignment interval that a share group can configure.",
    minimum=0,
)


GROUP_SHARE_ASSIGNOR_OFFLOAD_ENABLE = boolean(
    "group.share.assignor.offload.enable",
    True,
    "Whether a Java broker computes the assignments of share groups on a background thread.",
    scope=CLUSTER_WIDE,
    effect=INERT,
    internal=True,
)


GROUP_SHARE_DELIVERY_COUNT_LIMIT = integer(
    "group.share.delivery.count.limit",
    5,
    "The maximum number of delivery attempts for a record in a share group.",
    minimum=2,
    maximum=10,
)


GROUP_SHARE_MIN_DELIVERY_COUNT_LIMIT = integer(
    "group.share.min.delivery.count.limit",
    2,
    "The minimum delivery limit that a share group can configure.",
    minimum=2,
    maximum=5,
)


GROUP_SHARE_MAX_DELIVERY_COUNT_LIMIT = integer(
    "group.share.max.delivery.count.limit",
    10,
    "The maximum delivery limit that a share group can configure.",
    minimum=5,
    maximum=25,
)


GROUP_SHARE_RECORD_LOCK_DURATION_MS = integer(
    "group.share.record.lock.duration.ms",
    30_000,
    "How long a share consumer holds the lock on a record before the record is redelivered.",
    minimum=1000,
    maximum=3_600_000,
)


GROUP_SHARE_MIN_RECORD_LOCK_DURATION_MS = integer(
    "group.share.min.record.lock.duration.ms",
    15_000,
    "The minimum record lock duration that a share group can configure.",
    minimum=1000,
    maximum=30_000,
)


GROUP_SHARE_MAX_RECORD_LOCK_DURATION_MS = integer(
    "group.share.max.record.lock.duration.ms",
    60_000,
    "The maximum record lock duration that a share group can configure.",
    minimum=30_000,
    maximum=3_600_000,
)


GROUP_SHARE_PARTITION_MAX_RECORD_LOCKS = integer(
    "group.share.partition.max.record.locks",
    2000,
    "The maximum number of locked records per partition in a share group.",
    minimum=100,
    maximum=10_000,
)


GROUP_SHARE_MIN_PARTITION_MAX_RECORD_LOCKS = integer(
    "group.share.min.partition.max.record.locks",
    100,
    "The minimum number of record locks that a share group can configure.",
    minimum=100,
    maximum=2000,
)


GROUP_SHARE_MAX_PARTITION_MAX_RECORD_LOCKS = integer(
    "group.share.max.partition.max.record.locks",
    4000,
    "The maximum number of record locks that a share group can configure.",
    minimum=2000,
    maximum=10_000,
)


GROUP_SHARE_MAX_SHARE_SESSIONS = integer(
    "group.share.max.share.sessions", 2000, "The maximum number of share sessions per broker.", minimum=1
)


GROUP_SHARE_INITIALIZE_RETRY_INTERVAL_MS = integer(
    "group.share.initialize.retry.interval.ms",
    30_000,
    "The backoff before the coordinator retries initializing a share partition.",
    importance=LOW,
    minimum=1,
    internal=True,
)


GROUP_SHARE_PERSISTER_CLASS_NAME = string(
    "group.share.persister.class.name",
    "org.apache.kafka.server.share.persister.DefaultStatePersister",
    "The Java class that keeps the state of share groups.",
    effect=INERT,
    internal=True,
)


GROUP_SHARE_DLQ_MANAGER_CLASS_NAME = string(
    "group.share.dlq.manager.class.name",
    "org.apache.kafka.server.share.dlq.DefaultShareGroupDLQManager",
    "The Java class that writes the dead letter records of share groups.",
    effect=INERT,
    internal=True,
)


ERRORS_DEADLETTERQUEUE_AUTO_CREATE_TOPICS_ENABLE = boolean(
    "errors.deadletterqueue.auto.create.topics.enable",
    False,
    "Whether the broker creates the topic in a share group's errors.deadletterqueue.topic.name if it does not exist.",
    scope=CLUSTER_WIDE,
)


ERRORS_DEADLETTERQUEUE_TOPIC_NAME_PREFIX = string(
    "errors.deadletterqueue.topic.name.prefix",
    "dlq.",
    "The prefix that the dead letter topics of share groups must have; empty allows any name.",
    scope=CLUSTER_WIDE,
)


SHARE_COORDINATOR_THREADS = integer(
    "share.coordinator.threads", 1, "The number of share coordinator threads in a Java broker.", effect=INERT, minimum=1
)


SHARE_COORDINATOR_APPEND_LINGER_MS = integer(
    "share.coordinator.append.linger.ms",
    -1,
    "How long the share coordinator accumulates records before it writes them; -1 adapts to the load.",
    effect=INERT,
    minimum=-1,
)


SHARE_COORDINATOR_CACHED_BUFFER_MAX_BYTES = integer(
    "share.coordinator.cached.buffer.max.bytes",
    1_048_588,
    "The largest buffer the share coordinator keeps between two writes.",
    scope=CLUSTER_WIDE,
    effect=INERT,
    minimum=524_288,
)


SHARE_COORDINATOR_LOAD_BUFFER_SIZE = integer(
    "share.coordinator.load.buffer.size",
    5_242_880,
    "The read size in bytes when the share coordinator loads its state.",
    importance=HIGH,
    minimum=1,
)


SHARE_COORDINATOR_WRITE_TIMEOUT_MS = integer(
    "share.coordinator.write.timeout.ms",
    5000,
    "How long a write of the share coordinator waits for replicas.",
    importance=HIGH,
    minimum=1,
)


SHARE_COORDINATOR_COLD_PARTITION_SNAPSHOT_INTERVAL_MS = integer(
    "share.coordinator.cold.partition.snapshot.interval.ms",
    300_000,
    "How often a snapshot of an idle share partition is written.",
    importance=LOW,
    minimum=1,
    internal=True,
)


SHARE_COORDINATOR_SNAPSHOT_UPDATE_RECORDS_PER_SNAPSHOT = integer(
    "share.coordinator.snapshot.update.records.per.snapshot",
    500,
    "The number of update records between two snapshots of a share partition.",
    minimum=0,
    maximum=500,
)


SHARE_COORDINATOR_STATE_TOPIC_NUM_PARTITIONS = integer(
    "share.coordinator.state.topic.num.partitions",
    50,
    "The number of partitions of the share group state topic.",
    importance=HIGH,
    minimum=1,
)


SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR = short(
    "share.coordinator.state.topic.replication.factor",
    3,
    "The replication factor of the share group state topic.",
    importance=HIGH,
    minimum=1,
)


SHARE_COORDINATOR_STATE_TOPIC_MIN_ISR = short(
    "share.coordinator.state.topic.min.isr", 2, "The min.insync.replicas of the share group state topic.", importance=HIGH, minimum=1
)


SHARE_COORDINATOR_STATE_TOPIC_SEGMENT_BYTES = integer(
    "share.coordinator.state.topic.segment.bytes",
    104_857_600,
    "The segment size of the share group state topic.",
    importance=HIGH,
    minimum=1,
)


SHARE_COORDINATOR_STATE_TOPIC_COMPRESSION_CODEC = integer(
    "share.coordinator.state.topic.compression.codec",
    0,
    "The compression of the share group state topic, as in offsets.topic.compression.codec.",
    importance=HIGH,
)


SHARE_COORDINATOR_STATE_TOPIC_PRUNE_INTERVAL_MS = integer(
    "share.coordinator.state.topic.prune.interval.ms",
    300_000,
    "How often records of share group state that are no longer needed are deleted.",
    importance=LOW,
    minimum=1,
    internal=True,
)
