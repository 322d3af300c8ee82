"""Broker settings: partition logs.

Directories, segments, retention, timestamps, compaction, and the defaults that topics take from their broker.
"""

from __future__ import annotations

from odradek.config.bounds import DOUBLE_MAX, LONG_MAX, RECORD_SIZE_MAX
from odradek.config.declaration import (
    CLUSTER_WIDE,
    HIGH,
    HOUR_MS,
    INERT,
    LOW,
    MINUTE_MS,
    PER_BROKER,
    boolean,
    double,
    integer,
    listing,
    long,
    optional_integer,
    optional_listing,
    optional_long,
    string,
)
from odradek.config.setting import Synonym
from odradek.config.validators import Elements, GzipLevel, OneOf

LOG_DIR = listing(
    "log.dir",
    ("/tmp/kafka-logs",),
    "The directory of the partition logs, used if log.dirs is not set.",
    importance=HIGH,
    validator=Elements(is_empty_allowed=False),
)

LOG_DIRS = optional_listing("log.dirs", "The directories of the partition logs; each partition is in one of them.", importance=HIGH)

# Stands for every entry of log.dirs.
ALL_LOG_DIRS = "*"

CORDONED_LOG_DIRS = listing(
    "cordoned.log.dirs",
    (),
    "Log directories that receive no new partitions; * means all.",
    scope=PER_BROKER,
    validator=Elements(is_null_allowed=True),
)

LOG_DIR_FAILURE_TIMEOUT_MS = long(
    "log.dir.failure.timeout.ms",
    30_000,
    "A broker shuts down if it cannot report a failed log directory to the controller for this long.",
    importance=LOW,
    minimum=1,
)

NUM_RECOVERY_THREADS_PER_DATA_DIR = integer(
    "num.recovery.threads.per.data.dir",
    2,
    "How many threads open and recover the logs of one directory when the node starts.",
    importance=HIGH,
    scope=CLUSTER_WIDE,
    minimum=1,
)

LOG_SEGMENT_BYTES = integer(
    "log.segment.bytes",
    1_073_741_824,
    "A new segment is rolled when the next batch would make the active one larger than this.",
    importance=HIGH,
    scope=CLUSTER_WIDE,
    minimum=1_048_576,
)

LOG_ROLL_HOURS = integer(
    "log.roll.hours", 168, "The same as log.roll.ms, in hours; log.roll.ms takes precedence.", importance=HIGH, minimum=1
)

LOG_ROLL_MS = optional_long(
    "log.roll.ms",
    "A new segment is rolled when the active one is this old, even if it is not full.",
    importance=HIGH,
    scope=CLUSTER_WIDE,
    synonyms=(Synonym(LOG_ROLL_HOURS, HOUR_MS),),
)

LOG_ROLL_JITTER_HOURS = integer(
    "log.roll.jitter.hours", 0, "The same as log.roll.jitter.ms, in hours; log.roll.jitter.ms takes precedence.", importance=HIGH, minimum=0
)

LOG_ROLL_JITTER_MS = optional_long(
    "log.roll.jitter.ms",
    "The maximum random jitter subtracted from a segment's roll time, so that segments do not all roll together.",
    importance=HIGH,
    scope=CLUSTER_WIDE,
    synonyms=(Synonym(LOG_ROLL_JITTER_HOURS, HOUR_MS),),
)

LOG_RETENTION_MINUTES = optional_integer(
    "log.retention.minutes", "The same as log.retention.ms, in minutes; log.retention.ms takes precedence.", importance=HIGH
)

LOG_RETENTION_HOURS = integer(
    "log.retention.hours",
    168,
    "The same as log.retention.ms, in hours; the settings in minutes and milliseconds take precedence.",
    importance=HIGH,
)

LOG_RETENTION_MS = optional_long(
    "log.retention.ms",
    "Segments whose newest record is older than this are deleted; -1 is no limit. An expired active segment is rolled first.",
    importance=HIGH,
    scope=CLUSTER_WIDE,
    synonyms=(
        Synonym(LOG_RETENTION_MINUTES, MINUTE_MS),
        Synonym(LOG_RETENTION_HOURS, HOUR_MS),
    ),
)

LOG_RETENTION_BYTES = long(
    "log.retention.bytes",
    -1,
    "The oldest segments of a partition are deleted as long as at least this many bytes remain; -1 is no limit.",
    importance=HIGH,
    scope=CLUSTER_WIDE,
)

LOG_RETENTION_CHECK_INTERVAL_MS = long(
    "log.retention.check.interval.ms", 300_000, "How often the broker checks for segments that are eligible for deletion.", minimum=1
)

LOG_INITIAL_TASK_DELAY_MS = long(
    "log.initial.task.delay.ms",
    30_000,
    "The delay after startup before the first retention check and the first offset checkpoint.",
    importance=LOW,
    minimum=0,
    internal=True,
)

LOG_CLEANUP_POLICY = listing(
    "log.cleanup.policy",
    ("delete",),
    "What happens to old records: delete removes whole segments, compact keeps the last record of each key.",
    scope=CLUSTER_WIDE,
    validator=Elements(("compact", "delete")),
)

LOG_SEGMENT_DELETE_DELAY_MS = long(
    "log.segment.delete.delay.ms",
    60_000,
    "How long the renamed files of a deleted segment stay on disk.",
    importance=HIGH,
    scope=CLUSTER_WIDE,
    minimum=0,
)

LOG_INDEX_SIZE_MAX_BYTES = integer(
    "log.index.size.max.bytes",
    10_485_760,
    "The maximum size of a segment's offset or time index; a full index rolls the segment.",
    scope=CLUSTER_WIDE,
    minimum=4,
)

LOG_INDEX_INTERVAL_BYTES = integer(
    "log.index.interval.bytes", 4096, "The number of record bytes between two index entries.", scope=CLUSTER_WIDE, minimum=0
)

LOG_PREALLOCATE = boolean("log.preallocate", False, "Whether the file of a new segment is preallocated.", scope=CLUSTER_WIDE, effect=INERT)

LOG_FLUSH_INTERVAL_MESSAGES = long(
    "log.flush.interval.messages",
    LONG_MAX,
    "How many records may stay unsynced. Any limit turns write.caching off, so every write is synced.",
    importance=HIGH,
    scope=CLUSTER_WIDE,
    minimum=1,
)

LOG_FLUSH_SCHEDULER_INTERVAL_MS = long(
    "log.flush.scheduler.interval.ms", LONG_MAX, "The default of log.flush.interval.ms.", importance=HIGH
)

LOG_FLUSH_INTERVAL_MS = optional_long(
    "log.flush.interval.ms",
    "How long a record may stay unsynced; defaults to log.flush.scheduler.interval.ms. Any limit turns write.caching off.",
    importance=HIGH,
    scope=CLUSTER_WIDE,
    synonyms=(Synonym(LOG_FLUSH_SCHEDULER_INTERVAL_MS),),
)

LOG_FLUSH_OFFSET_CHECKPOINT_INTERVAL_MS = integer(
    "log.flush.offset.checkpoint.interval.ms",
    60_000,
    "How often the recovery point of each log is checkpointed.",
    importance=HIGH,
    minimum=0,
)

LOG_FLUSH_START_OFFSET_CHECKPOINT_INTERVAL_MS = integer(
    "log.flush.start.offset.checkpoint.interval.ms",
    60_000,
    "How often the start offset of each log is checkpointed.",
    importance=HIGH,
    minimum=0,
)

LOG_MESSAGE_TIMESTAMP_TYPE = string(
    "log.message.timestamp.type",
    "CreateTime",
    "Whether records keep the producer's timestamp or get the log append time.",
    scope=CLUSTER_WIDE,
    validator=OneOf(("CreateTime", "LogAppendTime")),
)

LOG_MESSAGE_TIMESTAMP_BEFORE_MAX_MS = long(
    "log.message.timestamp.before.max.ms", LONG_MAX, "How far in the past a record's timestamp may be.", scope=CLUSTER_WIDE, minimum=0
)

LOG_MESSAGE_TIMESTAMP_AFTER_MAX_MS = long(
    "log.message.timestamp.after.max.ms", 3_600_000, "How far in the future a record's timestamp may be.", scope=CLUSTER_WIDE, minimum=0
)

MESSAGE_MAX_BYTES = integer(
    "message.max.bytes", 1_048_588, "The maximum size of a record batch, after compression.", importance=HIGH, scope=CLUSTER_WIDE, minimum=0
)

MAX_DECOMPRESSED_MESSAGE_BYTES = integer(
    "max.decompressed.message.bytes",
    RECORD_SIZE_MAX,
    "The maximum decompressed size of one record in a compressed batch. Produce, compaction and timestamp lookups fail on a larger one.",
    scope=CLUSTER_WIDE,
    minimum=1,
    maximum=RECORD_SIZE_MAX,
)

COMPRESSION_TYPE = string(
    "compression.type",
    "producer",
    "The compression codec of stored batches; producer keeps the producer's codec.",
    importance=HIGH,
    scope=CLUSTER_WIDE,
    validator=OneOf(("uncompressed", "zstd", "lz4", "snappy", "gzip", "producer")),
)

COMPRESSION_GZIP_LEVEL = integer(
    "compression.gzip.level",
    -1,
    "The gzip compression level, 1 to 9; -1 is the library's default.",
    scope=CLUSTER_WIDE,
    validator=GzipLevel(),
)

COMPRESSION_LZ4_LEVEL = integer(
    "compression.lz4.level", 9, "The lz4 compression level, 1 to 17.", scope=CLUSTER_WIDE, minimum=1, maximum=17
)

COMPRESSION_ZSTD_LEVEL = integer(
    "compression.zstd.level", 3, "The zstd compression level, -131072 to 22.", scope=CLUSTER_WIDE, minimum=-131_072, maximum=22
)

MIN_INSYNC_REPLICAS = integer(
    "min.insync.replicas",
    1,
    "The minimum ISR size for a write with acks=all to be accepted.",
    importance=HIGH,
    scope=CLUSTER_WIDE,
    minimum=1,
)

LOG_CLEANER_ENABLE = boolean("log.cleaner.enable", True, "Whether the log cleaner runs. It compacts logs with the cleanup policy compact.")

LOG_CLEANER_THREADS = integer(
    "log.cleaner.threads", 1, "The number of logs that are compacted concurrently.", scope=CLUSTER_WIDE, minimum=0
)

LOG_CLEANER_DEDUPE_BUFFER_SIZE = long(
    "log.cleaner.dedupe.buffer.size",
    134_217_728,
    "The memory for the keys of the logs being compacted, in bytes.",
    scope=CLUSTER_WIDE,
)

LOG_CLEANER_IO_BUFFER_SIZE = integer(
    "log.cleaner.io.buffer.size",
    524_288,
    "The memory for reading and writing while compacting, in bytes.",
    scope=CLUSTER_WIDE,
    minimum=0,
)

LOG_CLEANER_IO_BUFFER_LOAD_FACTOR = double(
    "log.cleaner.io.buffer.load.factor",
    0.9,
    "How full the deduplication buffer may get before a compaction pass ends.",
    scope=CLUSTER_WIDE,
)

LOG_CLEANER_IO_MAX_BYTES_PER_SECOND = double(
    "log.cleaner.io.max.bytes.per.second",
    DOUBLE_MAX,
    "The maximum bytes per second that the log cleaner reads and writes.",
    scope=CLUSTER_WIDE,
)

LOG_CLEANER_BACKOFF_MS = long(
    "log.cleaner.backoff.ms",
    15_000,
    "How long the log cleaner sleeps when there is nothing to compact.",
    scope=CLUSTER_WIDE,
    minimum=0,
)

LOG_CLEANER_MIN_CLEANABLE_RATIO = double(
    "log.cleaner.min.cleanable.ratio",
    0.5,
    "A log is compacted when at least this fraction of it is not compacted yet.",
    scope=CLUSTER_WIDE,
    minimum=0,
    maximum=1,
)

LOG_CLEANER_DELETE_RETENTION_MS = long(
    "log.cleaner.delete.retention.ms",
    86_400_000,
    "How long a compacted log retains tombstones. While it is not set, they also wait up to 30 days for groups that have not read them.",
    scope=CLUSTER_WIDE,
    minimum=0,
)

LOG_CLEANER_MIN_COMPACTION_LAG_MS = long(
    "log.cleaner.min.compaction.lag.ms", 0, "A record younger than this is not compacted away.", scope=CLUSTER_WIDE, minimum=0
)

LOG_CLEANER_MAX_COMPACTION_LAG_MS = long(
    "log.cleaner.max.compaction.lag.ms",
    LONG_MAX,
    "The maximum time that a record remains uncompacted.",
    scope=CLUSTER_WIDE,
    minimum=1,
)

LOG_LOCAL_RETENTION_MS = long(
    "log.local.retention.ms",
    -2,
    "The local retention time of segments that were copied to remote storage; -2 uses log.retention.ms.",
    scope=CLUSTER_WIDE,
    minimum=-2,
)

LOG_LOCAL_RETENTION_BYTES = long(
    "log.local.retention.bytes",
    -2,
    "The local retention size of segments that were copied to remote storage; -2 uses log.retention.bytes.",
    scope=CLUSTER_WIDE,
    minimum=-2,
)

LOG_REMOTE_COPY_LAG_MS = long(
    "log.remote.copy.lag.ms",
    0,
    "The age at which a closed segment is copied to remote storage, unless log.remote.copy.lag.bytes comes first; -1 uses local retention.",
    scope=CLUSTER_WIDE,
    minimum=-1,
)

LOG_REMOTE_COPY_LAG_BYTES = long(
    "log.remote.copy.lag.bytes",
    -1,
    "The amount of newer data at which a closed segment is copied, unless log.remote.copy.lag.ms comes first; -1 uses local retention.",
    scope=CLUSTER_WIDE,
    minimum=-1,
)

PRODUCER_ID_EXPIRATION_MS = integer(
    "producer.id.expiration.ms",
    86_400_000,
    "A producer id expires after this long without a write.",
    importance=LOW,
    scope=CLUSTER_WIDE,
    minimum=1,
)

PRODUCER_ID_EXPIRATION_CHECK_INTERVAL_MS = integer(
    "producer.id.expiration.check.interval.ms",
    600_000,
    "How often the broker checks for expired producer ids.",
    importance=LOW,
    minimum=1,
    internal=True,
)

TRANSACTION_PARTITION_VERIFICATION_ENABLE = boolean(
    "transaction.partition.verification.enable",
    True,
    "Whether a leader verifies with the coordinator that its partition is in the transaction before a transactional write.",
    importance=LOW,
    scope=CLUSTER_WIDE,
)
