"""Group settings. Unset values come from the broker (`odradek.config.group.table`)."""

from __future__ import annotations

from odradek.config.broker import group_settings as broker
from odradek.config.broker import share_group_settings as broker_share
from odradek.config.broker import streams_group_settings as broker_streams
from odradek.config.declaration import boolean, inherited, integer, string
from odradek.config.group.dead_letter_topic import DeadLetterTopicName
from odradek.config.group.offset_reset import OffsetResetStrategy
from odradek.config.validators import OneOf

CONSUMER_ASSIGNMENT_INTERVAL_MS = inherited(
    "consumer.assignment.interval.ms",
    broker.GROUP_CONSUMER_ASSIGNMENT_INTERVAL_MS,
    "The minimum time between two assignments of this consumer group.",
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

# The dead letter queue (KIP-1191) and the redelivery backoff are not in Apache Kafka 4.3, so DescribeConfigs lists them only if set.
ERRORS_DEADLETTERQUEUE_COPY_RECORD_ENABLE = boolean(
    "errors.deadletterqueue.copy.record.enable",
    False,
    "Whether this share group's dead letter records contain the original key and value in addition to the headers that locate them.",
    internal=True,
)

ERRORS_DEADLETTERQUEUE_TOPIC_NAME = string(
    "errors.deadletterqueue.topic.name",
    "",
    "The topic for records that this share group rejects or that reach its delivery limit; empty for none.",
    validator=DeadLetterTopicName(),
    internal=True,
)

SHARE_ASSIGNMENT_INTERVAL_MS = inherited(
    "share.assignment.interval.ms",
    broker_share.GROUP_SHARE_ASSIGNMENT_INTERVAL_MS,
    "The minimum time between two assignments of this share group.",
)

SHARE_AUTO_OFFSET_RESET = string(
    "share.auto.offset.reset",
    "latest",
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
    "read_uncommitted",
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
    0,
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

STREAMS_ASSIGNMENT_INTERVAL_MS = inherited(
    "streams.assignment.interval.ms",
    broker_streams.GROUP_STREAMS_ASSIGNMENT_INTERVAL_MS,
    "The minimum time between two assignments of this streams group.",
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

STREAMS_SESSION_TIMEOUT_MS = inherited(
    "streams.session.timeout.ms",
    broker_streams.GROUP_STREAMS_SESSION_TIMEOUT_MS,
    "A member of this streams group that sends no heartbeat for this long is removed.",
)
