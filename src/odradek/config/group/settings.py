"""Group settings. Unset values come from the broker (`odradek.config.group.table`)."""

from __future__ import annotations

from odradek.config.broker import group_settings as broker
from odradek.config.broker import share_group_settings as broker_share
from odradek.config.broker import streams_group_settings as broker_streams
from odradek.config.declaration import INERT, LOW, boolean, inherited, integer, optional_string, string
from odradek.config.group.offset_reset import OffsetResetStrategy
from odradek.config.setting import Synonym
from odradek.config.validators import OneOf

CONSUMER_ASSIGNMENT_INTERVAL_MS = inherited(
    "consumer.assignment.interval.ms",
    broker.GROUP_CONSUMER_ASSIGNMENT_INTERVAL_MS,
    "The minimum time between two assignments of this consumer group.",
)

CONSUMER_ASSIGNOR_OFFLOAD_ENABLE = inherited(
    "consumer.assignor.offload.enable",
    broker.GROUP_CONSUMER_ASSIGNOR_OFFLOAD_ENABLE,
    "Whether a Java broker computes the assignment of this consumer group on a background thread.",
    internal=True,
)

CONSUMER_HEARTBEAT_INTERVAL_MS = inherited(
    "consumer.heartbeat.interval.ms",
    broker.GROUP_CONSUMER_HEARTBEAT_INTERVAL_MS,
    "How often the members of this consumer group send a heartbeat.",
)

CONSUMER_SESSION_TIMEOUT_MS = inherited(
    "consumer.session.timeout.ms",
    broker.GROUP_CONSUMER_SESSION_TIMEOUT_MS,
    "A member of this consumer group that sends no heartbeat for this long is removed.",
)

ERRORS_DEADLETTERQUEUE_COPY_RECORD_ENABLE = boolean(
    "errors.deadletterqueue.copy.record.enable",
    False,
    "Whether this share group's dead letter records contain the original key and value. If unset, only those in automatic DLQs do.",
)

ERRORS_DEADLETTERQUEUE_TOPIC_NAME = string(
    "errors.deadletterqueue.topic.name",
    "",
    "The DLQ for this share group's rejected and exhausted records. If unset, brokers create one per topic; empty discards them.",
)

SHARE_ASSIGNMENT_INTERVAL_MS = inherited(
    "share.assignment.interval.ms",
    broker_share.GROUP_SHARE_ASSIGNMENT_INTERVAL_MS,
    "The minimum time between two assignments of this share group.",
)

SHARE_ASSIGNOR_OFFLOAD_ENABLE = inherited(
    "share.assignor.offload.enable",
    broker_share.GROUP_SHARE_ASSIGNOR_OFFLOAD_ENABLE,
    "Whether a Java broker computes the assignment of this share group on a background thread.",
    internal=True,
)

SHARE_AUTO_OFFSET_RESET = string(
    "share.auto.offset.reset",
    "earliest",
    "Where this share group starts reading: earliest, latest, or by_duration:PnDTnHnMn.nS before now.",
    validator=OffsetResetStrategy(),
)

SHARE_DELIVERY_COUNT_LIMIT = inherited(
    "share.delivery.count.limit",
    broker_share.GROUP_SHARE_DELIVERY_COUNT_LIMIT,
    "The maximum number of delivery attempts for a record in this share group.",
    minimum=2,
)

SHARE_HEARTBEAT_INTERVAL_MS = inherited(
    "share.heartbeat.interval.ms",
    broker_share.GROUP_SHARE_HEARTBEAT_INTERVAL_MS,
    "How often the members of this share group send a heartbeat.",
)

SHARE_ISOLATION_LEVEL = string(
    "share.isolation.level",
    "read_committed",
    "Whether this share group reads records of open and aborted transactions.",
    validator=OneOf(("read_committed", "read_uncommitted")),
)

SHARE_PARTITION_MAX_RECORD_LOCKS = inherited(
    "share.partition.max.record.locks",
    broker_share.GROUP_SHARE_PARTITION_MAX_RECORD_LOCKS,
    "The maximum number of locked records per partition in this share group.",
    minimum=100,
)

SHARE_RECORD_LOCK_DURATION_MS = inherited(
    "share.record.lock.duration.ms",
    broker_share.GROUP_SHARE_RECORD_LOCK_DURATION_MS,
    "How long a consumer of this share group holds the lock on a record before the record is redelivered.",
    minimum=1000,
)

# The redelivery backoff is not in Apache Kafka, so DescribeConfigs lists it only if set.
SHARE_REDELIVERY_BACKOFF_MAX_MS = integer(
    "share.redelivery.backoff.max.ms",
    60_000,
    "The maximum delay before this share group redelivers a record.",
    minimum=1,
    maximum=3_600_000,
    internal=True,
)

SHARE_REDELIVERY_BACKOFF_MS = integer(
    "share.redelivery.backoff.ms",
    1_000,
    "The delay before this share group redelivers a record for the first time. It doubles with each attempt; 0 disables it.",
    minimum=0,
    maximum=3_600_000,
    internal=True,
)

SHARE_RENEW_ACKNOWLEDGE_ENABLE = boolean(
    "share.renew.acknowledge.enable", True, "Whether a consumer of this share group may renew its record locks."
)

SHARE_SESSION_TIMEOUT_MS = inherited(
    "share.session.timeout.ms",
    broker_share.GROUP_SHARE_SESSION_TIMEOUT_MS,
    "A member of this share group that sends no heartbeat for this long is removed.",
)

STREAMS_ACCEPTABLE_RECOVERY_LAG = inherited(
    "streams.acceptable.recovery.lag",
    broker_streams.GROUP_STREAMS_ACCEPTABLE_RECOVERY_LAG,
    "The changelog lag up to which a member of this streams group considers a task caught up.",
    internal=True,
)

STREAMS_ASSIGNMENT_INTERVAL_MS = inherited(
    "streams.assignment.interval.ms",
    broker_streams.GROUP_STREAMS_ASSIGNMENT_INTERVAL_MS,
    "The minimum time between two assignments of this streams group.",
)

STREAMS_ASSIGNOR_NAME = optional_string(
    "streams.assignor.name",
    "The task assignor of this streams group. The only one is sticky.",
    effect=INERT,
    synonyms=(Synonym(broker_streams.GROUP_STREAMS_ASSIGNORS),),
)

STREAMS_ASSIGNOR_OFFLOAD_ENABLE = inherited(
    "streams.assignor.offload.enable",
    broker_streams.GROUP_STREAMS_ASSIGNOR_OFFLOAD_ENABLE,
    "Whether a Java broker computes the assignment of this streams group on a background thread.",
    internal=True,
)

STREAMS_HEARTBEAT_INTERVAL_MS = inherited(
    "streams.heartbeat.interval.ms",
    broker_streams.GROUP_STREAMS_HEARTBEAT_INTERVAL_MS,
    "How often the members of this streams group send a heartbeat.",
)

STREAMS_INITIAL_REBALANCE_DELAY_MS = inherited(
    "streams.initial.rebalance.delay.ms",
    broker_streams.GROUP_STREAMS_INITIAL_REBALANCE_DELAY_MS,
    "How long this streams group waits for more members before its first assignment.",
)

STREAMS_NUM_STANDBY_REPLICAS = inherited(
    "streams.num.standby.replicas",
    broker_streams.GROUP_STREAMS_NUM_STANDBY_REPLICAS,
    "The number of standby replicas per task in this streams group.",
)

STREAMS_NUM_WARMUP_REPLICAS = inherited(
    "streams.num.warmup.replicas",
    broker_streams.GROUP_STREAMS_NUM_WARMUP_REPLICAS,
    "The maximum number of warm-up tasks in this streams group.",
    internal=True,
)

STREAMS_RACK_AWARE_ASSIGNMENT_TAGS = inherited(
    "streams.rack.aware.assignment.tags",
    broker_streams.GROUP_STREAMS_RACK_AWARE_ASSIGNMENT_TAGS,
    "The client tags that members of this streams group should set. A member is told which it lacks; the sticky assignor ignores them.",
    importance=LOW,
)

STREAMS_SESSION_TIMEOUT_MS = inherited(
    "streams.session.timeout.ms",
    broker_streams.GROUP_STREAMS_SESSION_TIMEOUT_MS,
    "A member of this streams group that sends no heartbeat for this long is removed.",
)

STREAMS_TASK_OFFSET_INTERVAL_MS = inherited(
    "streams.task.offset.interval.ms",
    broker_streams.GROUP_STREAMS_TASK_OFFSET_INTERVAL_MS,
    "How often the members of this streams group report the changelog offsets of their tasks.",
    internal=True,
)
