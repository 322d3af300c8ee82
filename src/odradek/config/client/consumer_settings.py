"""Settings of consumers."""

from __future__ import annotations

from odradek.config.client.common_settings import COMMON_SETTINGS
from odradek.config.declaration import HIGH, INERT, LOW, REFUSED, boolean, class_name, integer, listing, optional_string, string
from odradek.config.group.offset_reset import OffsetResetStrategy
from odradek.config.setting import Setting
from odradek.config.validators import NonEmptyText, OneOf, OneOfAnyCase

ALLOW_AUTO_CREATE_TOPICS = boolean("allow.auto.create.topics", False, "Whether subscribing to a missing topic may create it.")
AUTO_COMMIT_INTERVAL_MS = integer("auto.commit.interval.ms", 5_000, "How often offsets are auto-committed.", importance=LOW, minimum=0)
AUTO_OFFSET_RESET = string(
    "auto.offset.reset",
    "earliest",
    "Where to start reading when there is no committed offset. By default, a consumer without a group starts at the end.",
    validator=OffsetResetStrategy(is_none_allowed=True),
)
CHECK_CRCS = boolean("check.crcs", True, "Whether batch checksums are verified.", importance=LOW)
CLIENT_RACK = string(
    "client.rack", "", "The rack of this client, which fetches from a replica in the same rack if there is one.", importance=LOW
)
DEFAULT_API_TIMEOUT_MS = integer("default.api.timeout.ms", 60_000, "The default timeout of a call.", minimum=0)
ENABLE_AUTO_COMMIT = boolean(
    "enable.auto.commit", True, "Whether the offsets of returned records are committed automatically on a later poll."
)
EXCLUDE_INTERNAL_TOPICS = boolean("exclude.internal.topics", True, "Whether regex subscriptions exclude internal topics.")
FETCH_MAX_BYTES = integer("fetch.max.bytes", 52_428_800, "The maximum bytes in a fetch response.", minimum=0)
FETCH_MAX_WAIT_MS = integer("fetch.max.wait.ms", 500, "How long a broker waits for `fetch.min.bytes`.", importance=LOW, minimum=0)
FETCH_MIN_BYTES = integer("fetch.min.bytes", 1, "How many bytes a broker waits for.", importance=HIGH, minimum=0)
GROUP_ID = optional_string("group.id", "The consumer group that this consumer belongs to.", importance=HIGH)
GROUP_INSTANCE_ID = optional_string(
    "group.instance.id", "The id of a static member, which keeps its partitions across a restart.", validator=NonEmptyText()
)
GROUP_PROTOCOL = string(
    "group.protocol",
    "classic",
    "The rebalance protocol: classic (a member assigns partitions) or consumer (the coordinator does, KIP-848).",
    importance=HIGH,
    validator=OneOfAnyCase(("CONSUMER", "CLASSIC")),
)
GROUP_REMOTE_ASSIGNOR = optional_string("group.remote.assignor", "The server-side assignor, with group.protocol=consumer.")
HEARTBEAT_INTERVAL_MS = integer("heartbeat.interval.ms", 3_000, "How often this member sends a heartbeat.", importance=HIGH)
ISOLATION_LEVEL = string(
    "isolation.level",
    "read_committed",
    "Whether records of open and aborted transactions are read.",
    validator=OneOf(("read_committed", "read_uncommitted")),
)
MAX_PARTITION_FETCH_BYTES = integer(
    "max.partition.fetch.bytes", 1_048_576, "The maximum bytes per partition in a fetch response.", importance=HIGH, minimum=0
)
MAX_POLL_INTERVAL_MS = integer(
    "max.poll.interval.ms", 300_000, "The maximum time between polls before the member's partitions are reassigned.", minimum=1
)
MAX_POLL_RECORDS = integer("max.poll.records", 500, "The maximum number of records that one poll returns.", minimum=1)
PARTITION_ASSIGNMENT_STRATEGY = listing(
    "partition.assignment.strategy",
    ("range", "cooperative-sticky"),
    "The assignors for group.protocol=classic: range, roundrobin, sticky, cooperative-sticky, or their Java class names.",
)
SESSION_TIMEOUT_MS = integer(
    "session.timeout.ms", 45_000, "A member that sends no heartbeat for this long is removed from the group.", importance=HIGH
)

CONSUMER_SETTINGS: dict[str, Setting[object]] = {
    setting.name: setting
    for setting in (
        *COMMON_SETTINGS,
        ALLOW_AUTO_CREATE_TOPICS,
        AUTO_COMMIT_INTERVAL_MS,
        AUTO_OFFSET_RESET,
        CHECK_CRCS,
        CLIENT_RACK,
        DEFAULT_API_TIMEOUT_MS,
        ENABLE_AUTO_COMMIT,
        EXCLUDE_INTERNAL_TOPICS,
        FETCH_MAX_BYTES,
        FETCH_MAX_WAIT_MS,
        FETCH_MIN_BYTES,
        GROUP_ID,
        GROUP_INSTANCE_ID,
        GROUP_PROTOCOL,
        GROUP_REMOTE_ASSIGNOR,
        HEARTBEAT_INTERVAL_MS,
        ISOLATION_LEVEL,
        MAX_PARTITION_FETCH_BYTES,
        MAX_POLL_INTERVAL_MS,
        MAX_POLL_RECORDS,
        PARTITION_ASSIGNMENT_STRATEGY,
        SESSION_TIMEOUT_MS,
        class_name("key.deserializer", None, "A Java class; pass `key_deserializer` instead.", importance=HIGH, effect=REFUSED),
        class_name("value.deserializer", None, "A Java class; pass `value_deserializer` instead.", importance=HIGH, effect=REFUSED),
        boolean("internal.throw.on.fetch.stable.offset.unsupported", False, "Only for Kafka Streams.", internal=True, effect=INERT),
        string("share.acknowledgement.mode", "implicit", "Only for share consumers.", effect=INERT),
        string("share.acquire.mode", "BATCH_OPTIMIZED", "Only for share consumers.", effect=INERT),
    )
}
