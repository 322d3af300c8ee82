"""Settings of producers."""

from __future__ import annotations

from odradek.config.client.common_settings import COMMON_SETTINGS
from odradek.config.declaration import HIGH, INERT, LOW, REFUSED, boolean, class_name, integer, long, optional_string, string
from odradek.config.setting import Setting
from odradek.config.validators import GzipLevel, NonEmptyText, OneOf

ACKS = string(
    "acks",
    "all",
    "The acknowledgments that a write needs: all in-sync replicas (all), the leader only (1), or none (0).",
    importance=LOW,
    validator=OneOf(("all", "-1", "0", "1")),
)
ALLOW_AUTO_CREATE_TOPICS = boolean("allow.auto.create.topics", True, "Whether sending to a missing topic may create it.")
BATCH_SIZE = integer("batch.size", 16_384, "The maximum size of a batch for one partition, in bytes.", minimum=0)
BUFFER_MEMORY = long("buffer.memory", 33_554_432, "The maximum bytes of records waiting to be sent.", importance=HIGH, minimum=0)
CLIENT_RACK = string("client.rack", "", "The rack of this producer, for `partitioner.rack.aware`.", importance=LOW)
COMPRESSION_TYPE = string(
    "compression.type", "none", "How batches are compressed.", importance=HIGH, validator=OneOf(("none", "gzip", "snappy", "lz4", "zstd"))
)
COMPRESSION_GZIP_LEVEL = integer(
    "compression.gzip.level", -1, "The gzip compression level; -1 is the library's default.", validator=GzipLevel()
)
COMPRESSION_LZ4_LEVEL = integer("compression.lz4.level", 9, "The lz4 compression level.", minimum=1, maximum=17)
COMPRESSION_ZSTD_LEVEL = integer("compression.zstd.level", 3, "The zstd compression level.", minimum=-131_072, maximum=22)
DELIVERY_TIMEOUT_MS = integer(
    "delivery.timeout.ms", 120_000, "The time limit for delivering a record, including queueing and retries.", minimum=0
)
ENABLE_IDEMPOTENCE = boolean("enable.idempotence", True, "Whether retried records are written exactly once and in order.", importance=LOW)
LINGER_MS = long("linger.ms", 5, "How long a batch that is not full waits for more records.", minimum=0)
MAX_BLOCK_MS = long("max.block.ms", 60_000, "How long a call waits for buffer space, metadata or the transaction coordinator.", minimum=0)
MAX_IN_FLIGHT = integer(
    "max.in.flight.requests.per.connection", 5, "The maximum number of in-flight requests per broker.", importance=LOW, minimum=1
)
MAX_REQUEST_SIZE = integer("max.request.size", 1_048_576, "The maximum size of a record or a request, in bytes.", minimum=0)
METADATA_MAX_IDLE_MS = long(
    "metadata.max.idle.ms",
    300_000,
    "How long the producer keeps refreshing the metadata of a topic that it no longer sends to.",
    importance=LOW,
    minimum=5_000,
)
ADAPTIVE_PARTITIONING = boolean(
    "partitioner.adaptive.partitioning.enable", True, "Whether fewer records without a key are sent to slower brokers.", importance=LOW
)
PARTITIONER_IGNORE_KEYS = boolean("partitioner.ignore.keys", False, "Whether the partitioner ignores record keys.")
PARTITIONER_CLASS = class_name("partitioner.class", None, "Only Kafka's RoundRobinPartitioner; pass `partitioner` for a custom one.")
PARTITIONER_RACK_AWARE = boolean(
    "partitioner.rack.aware",
    False,
    "Whether records without a key go to partitions whose leader is in `client.rack`, if there are any.",
    importance=LOW,
)
RETRIES = integer("retries", 2_147_483_647, "The maximum number of retries per batch.", importance=HIGH, minimum=0)
TRANSACTION_TIMEOUT_MS = integer(
    "transaction.timeout.ms", 60_000, "The time after which the coordinator aborts an open transaction.", importance=LOW
)
TRANSACTIONAL_ID = optional_string(
    "transactional.id", "The id that identifies this transactional producer across restarts.", importance=LOW, validator=NonEmptyText()
)

PRODUCER_SETTINGS: dict[str, Setting[object]] = {
    setting.name: setting
    for setting in (
        *COMMON_SETTINGS,
        ACKS,
        ALLOW_AUTO_CREATE_TOPICS,
        BATCH_SIZE,
        BUFFER_MEMORY,
        CLIENT_RACK,
        COMPRESSION_TYPE,
        COMPRESSION_GZIP_LEVEL,
        COMPRESSION_LZ4_LEVEL,
        COMPRESSION_ZSTD_LEVEL,
        DELIVERY_TIMEOUT_MS,
        ENABLE_IDEMPOTENCE,
        LINGER_MS,
        MAX_BLOCK_MS,
        MAX_IN_FLIGHT,
        MAX_REQUEST_SIZE,
        ADAPTIVE_PARTITIONING,
        PARTITIONER_IGNORE_KEYS,
        PARTITIONER_CLASS,
        PARTITIONER_RACK_AWARE,
        RETRIES,
        TRANSACTION_TIMEOUT_MS,
        TRANSACTIONAL_ID,
        class_name("key.serializer", None, "A Java class; pass `key_serializer` instead.", importance=HIGH, effect=REFUSED),
        class_name("value.serializer", None, "A Java class; pass `value_serializer` instead.", importance=HIGH, effect=REFUSED),
        METADATA_MAX_IDLE_MS,
        string("buffer.memory.allocation.strategy", "full", "Batches always grow as needed.", effect=INERT),
        long("partitioner.availability.timeout.ms", 0, "Unresponsive brokers are avoided after this long.", importance=LOW, effect=INERT),
        boolean("transaction.two.phase.commit.enable", False, "Transactions without a timeout.", importance=LOW, effect=REFUSED),
    )
}
