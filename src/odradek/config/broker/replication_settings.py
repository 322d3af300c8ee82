"""Broker settings: replica fetching, ISR membership and high watermark checkpoints."""

from __future__ import annotations

from odradek.config.declaration import CLUSTER_WIDE, HIGH, INERT, boolean, integer, long, optional_integer, optional_string

NUM_REPLICA_FETCHERS = integer(
    "num.replica.fetchers",
    1,
    "The number of fetcher connections to each leader.",
    importance=HIGH,
    scope=CLUSTER_WIDE,
    effect=INERT,
    minimum=1,
)

NUM_REPLICA_ALTER_LOG_DIRS_THREADS = optional_integer(
    "num.replica.alter.log.dirs.threads",
    "The number of concurrent moves between log directories; defaults to one per directory.",
    importance=HIGH,
    effect=INERT,
)

REPLICA_FETCH_BACKOFF_MS = integer(
    "replica.fetch.backoff.ms", 1000, "How long a follower waits after a fetch of a partition failed.", minimum=0
)

REPLICA_FETCH_MAX_BYTES = integer(
    "replica.fetch.max.bytes",
    1_048_576,
    "The maximum bytes per partition in a follower fetch, unless the first batch is larger.",
    minimum=0,
)

REPLICA_FETCH_MIN_BYTES = integer("replica.fetch.min.bytes", 1, "How many bytes a follower's fetch waits for.", importance=HIGH)

REPLICA_FETCH_RESPONSE_MAX_BYTES = integer(
    "replica.fetch.response.max.bytes",
    10_485_760,
    "The maximum bytes in a follower fetch, unless the first batch is larger.",
    minimum=0,
)

REPLICA_FETCH_WAIT_MAX_MS = integer("replica.fetch.wait.max.ms", 500, "How long a follower's fetch waits for bytes.", importance=HIGH)

REPLICA_HIGH_WATERMARK_CHECKPOINT_INTERVAL_MS = long(
    "replica.high.watermark.checkpoint.interval.ms",
    5000,
    "How often the high watermark of each partition is checkpointed.",
    importance=HIGH,
)

REPLICA_LAG_TIME_MAX_MS = long(
    "replica.lag.time.max.ms",
    30_000,
    "A follower that has not caught up with its leader for this long is removed from the ISR.",
    importance=HIGH,
)

REPLICA_SELECTOR_CLASS = optional_string(
    "replica.selector.class",
    "With org.apache.kafka.common.replica.RackAwareReplicaSelector a consumer reads from the replica in its client.rack.",
)

REPLICA_SOCKET_RECEIVE_BUFFER_BYTES = integer(
    "replica.socket.receive.buffer.bytes",
    65_536,
    "The receive buffer of a follower's connection to its leader.",
    importance=HIGH,
    effect=INERT,
)

REPLICA_SOCKET_TIMEOUT_MS = integer(
    "replica.socket.timeout.ms", 30_000, "How long a follower waits for the response to a fetch.", importance=HIGH
)

FOLLOWER_FETCH_LAST_TIERED_OFFSET_ENABLE = boolean(
    "follower.fetch.last.tiered.offset.enable",
    False,
    "Whether a new follower starts replicating after the last tiered offset.",
    scope=CLUSTER_WIDE,
)
