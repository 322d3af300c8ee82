"""Settings of producers."""

from __future__ import annotations

from odradek.config.client.common_settings import COMMON_SETTINGS
from odradek.config.declaration import HIGH, INERT, LOW, REFUSED, boolean, class_name, integer, long, optional_string, string
from odradek.config.setting import Setting
from odradek.config.validators import GzipLevel, NonEmptyText, OneOf

ACKS = string(
    "acks",
    "all",
    "Who has to hold a record before it counts: all replicas in sync, the leader alone (1), or nobody (0).",
    importance=LOW,
    validator=OneOf(("all", "-1", "0", "1")),
)
BATCH_SIZE = integer("batch.size", 16_384, "How many bytes of records for one partition go together at most.", minimum=0)
BUFFER_MEMORY = long("buffer.memory", 33_554_432, "How many bytes may wait for being sent.", importance=HIGH, minimum=0)
COMPRESSION_TYPE = string(
    "compression.type", "none", "How batches are compressed.", importance=HIGH, validator=OneOf(("none", "gzip", "snappy", "lz4", "zstd"))
)
COMPRESSION_GZIP_LEVEL = integer("compression.gzip.level", -1, "The effort of gzip; -1 leaves it to the library.", validator=GzipLevel())
COMPRESSION_LZ4_LEVEL = integer("compression.lz4.level", 9, "The effort of lz4.", minimum=1, maximum=17)
COMPRESSION_ZSTD_LEVEL = integer("compression.zstd.level", 3, "The effort of zstd.", minimum=-131_072, maximum=22)
DELIVERY_TIMEOUT_MS = integer("delivery.timeout.ms", 120_000, "How long a record is tried to be delivered, waiting included.", minimum=0)
ENABLE_IDEMPOTENCE = boolean("enable.idempotence", True, "A record that is sent again is written once, and in order.", importance=LOW)
LINGER_MS = long("linger.ms", 5, "How long a batch that is not full waits for more records.", minimum=0)
MAX_BLOCK_MS = long("max.block.ms", 60_000, "How long a call waits for room, for metadata or for the transaction coordinator.", minimum=0)
MAX_IN_FLIGHT = integer(
    "max.in.flight.requests.per.connection", 5, "How many requests may be on their way to one broker.", importance=LOW, minimum=1
)
MAX_REQUEST_SIZE = integer("max.request.size", 1_048_576, "How many bytes a record, or a request, may have.", minimum=0)
METADATA_MAX_IDLE_MS = long(
    "metadata.max.idle.ms",
    300_000,
    "How long the producer keeps refreshing the metadata of a topic that it no longer sends to.",
    importance=LOW,
    minimum=5_000,
)
ADAPTIVE_PARTITIONING = boolean(
    "partitioner.adaptive.partitioning.enable", True, "Records without a key go less often to brokers that are behind.", importance=LOW
)
PARTITIONER_IGNORE_KEYS = boolean("partitioner.ignore.keys", False, "Keys do not choose the partition.")
PARTITIONER_CLASS = class_name("partitioner.class", None, "Only Kafka's RoundRobinPartitioner; pass `partitioner` for one of your own.")
RETRIES = integer("retries", 2_147_483_647, "How often a batch is sent again.", importance=HIGH, minimum=0)
TRANSACTION_TIMEOUT_MS = integer("transaction.timeout.ms", 60_000, "After how long brokers abort an open transaction.", importance=LOW)
TRANSACTIONAL_ID = optional_string(
    "transactional.id", "The name under which this producer has transactions, across restarts.", importance=LOW, validator=NonEmptyText()
)

PRODUCER_SETTINGS: dict[str, Setting[object]] = {
    setting.name: setting
    for setting in (
        *COMMON_SETTINGS,
        ACKS,
        BATCH_SIZE,
        BUFFER_MEMORY,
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
        RETRIES,
        TRANSACTION_TIMEOUT_MS,
        TRANSACTIONAL_ID,
        class_name("key.serializer", None, "A Java class; pass `key_serializer` instead.", importance=HIGH, effect=REFUSED),
        class_name("value.serializer", None, "A Java class; pass `value_serializer` instead.", importance=HIGH, effect=REFUSED),
        METADATA_MAX_IDLE_MS,
        long(
            "partitioner.availability.timeout.ms", 0, "Brokers that take nothing are avoided after this long.", importance=LOW, effect=INERT
        ),
        boolean("transaction.two.phase.commit.enable", False, "Transactions without a timeout.", importance=LOW, effect=REFUSED),
    )
}
