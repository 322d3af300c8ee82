"""Topic settings. Unset values come from the broker (`odradek.config.topic.table`)."""

from __future__ import annotations

from odradek.config.broker import log_settings as log
from odradek.config.broker.node_settings import UNCLEAN_LEADER_ELECTION_ENABLE as BROKER_UNCLEAN_LEADER_ELECTION_ENABLE
from odradek.config.broker.own_settings import WRITE_CACHING as BROKER_WRITE_CACHING
from odradek.config.declaration import boolean, inherited, listing, optional_integer, string
from odradek.config.topic.throttled_replicas import ThrottledReplicas
from odradek.config.validators import OneOf, TableName

CLEANUP_POLICY = inherited(
    "cleanup.policy",
    log.LOG_CLEANUP_POLICY,
    "What happens to old records: delete removes whole segments, compact keeps the last record of each key, and an empty list keeps all.",
)

COMPRESSION_TYPE = inherited("compression.type", log.COMPRESSION_TYPE)

COMPRESSION_GZIP_LEVEL = inherited("compression.gzip.level", log.COMPRESSION_GZIP_LEVEL)

COMPRESSION_LZ4_LEVEL = inherited("compression.lz4.level", log.COMPRESSION_LZ4_LEVEL)

COMPRESSION_ZSTD_LEVEL = inherited("compression.zstd.level", log.COMPRESSION_ZSTD_LEVEL)

_STRATEGIES = OneOf(
    tuple(
        f"{package}{name}NameStrategy"
        for package in ("io.confluent.kafka.serializers.subject.", "")
        for name in ("Topic", "Record", "TopicRecord")
    )
)

KEY_SCHEMA_VALIDATION = boolean(
    "confluent.key.schema.validation",
    False,
    "Whether a record's key must have a schema id that is registered for the topic; the payload after the id is not checked.",
    internal=True,
)

KEY_SUBJECT_NAME_STRATEGY = string(
    "confluent.key.subject.name.strategy",
    _STRATEGIES.words[0],
    "The subjects whose schemas are valid for keys.",
    validator=_STRATEGIES,
    internal=True,
)

VALUE_SCHEMA_VALIDATION = boolean(
    "confluent.value.schema.validation",
    False,
    "Whether a record's value must have a schema id that is registered for the topic; the payload after the id is not checked.",
    internal=True,
)

VALUE_SUBJECT_NAME_STRATEGY = string(
    "confluent.value.subject.name.strategy",
    _STRATEGIES.words[0],
    "The subjects whose schemas are valid for values.",
    validator=_STRATEGIES,
    internal=True,
)

SCHEMA_VALIDATION_CONTEXT = string(
    "confluent.schema.validation.context.name",
    "default",
    "The registry context in which schema ids are validated, such as .staging.",
    internal=True,
)

DELETE_RETENTION_MS = inherited("delete.retention.ms", log.LOG_CLEANER_DELETE_RETENTION_MS)

ERRORS_DEADLETTERQUEUE_GROUP_ENABLE = boolean(
    "errors.deadletterqueue.group.enable", False, "Whether share groups may use this topic as their dead letter queue."
)

FILE_DELETE_DELAY_MS = inherited("file.delete.delay.ms", log.LOG_SEGMENT_DELETE_DELAY_MS)

FLUSH_MESSAGES = inherited("flush.messages", log.LOG_FLUSH_INTERVAL_MESSAGES)

FLUSH_MS = inherited(
    "flush.ms",
    log.LOG_FLUSH_INTERVAL_MS,
    "How long a record may stay unsynced. Any limit turns write.caching off, so every write is synced.",
    minimum=0,
)

FOLLOWER_REPLICATION_THROTTLED_REPLICAS = listing(
    "follower.replication.throttled.replicas",
    (),
    "Replicas that are throttled on the follower side, each as partition:broker, or * for all.",
    validator=ThrottledReplicas(),
)

INDEX_INTERVAL_BYTES = inherited("index.interval.bytes", log.LOG_INDEX_INTERVAL_BYTES)

INTERNAL_SEGMENT_BYTES = optional_integer(
    "internal.segment.bytes", "A smaller segment size than segment.bytes allows, for tests.", internal=True
)

LEADER_REPLICATION_THROTTLED_REPLICAS = listing(
    "leader.replication.throttled.replicas",
    (),
    "Replicas that are throttled on the leader side, each as partition:broker, or * for all.",
    validator=ThrottledReplicas(),
)

LOCAL_RETENTION_BYTES = inherited(
    "local.retention.bytes",
    log.LOG_LOCAL_RETENTION_BYTES,
    "The local retention size of segments that were copied to remote storage; -2 uses retention.bytes.",
)

LOCAL_RETENTION_MS = inherited(
    "local.retention.ms",
    log.LOG_LOCAL_RETENTION_MS,
    "The local retention time of segments that were copied to remote storage; -2 uses retention.ms.",
)

MAX_COMPACTION_LAG_MS = inherited("max.compaction.lag.ms", log.LOG_CLEANER_MAX_COMPACTION_LAG_MS)

MAX_DECOMPRESSED_MESSAGE_BYTES = inherited("max.decompressed.message.bytes", log.MAX_DECOMPRESSED_MESSAGE_BYTES)

MAX_MESSAGE_BYTES = inherited("max.message.bytes", log.MESSAGE_MAX_BYTES)

MESSAGE_TIMESTAMP_AFTER_MAX_MS = inherited("message.timestamp.after.max.ms", log.LOG_MESSAGE_TIMESTAMP_AFTER_MAX_MS)

MESSAGE_TIMESTAMP_BEFORE_MAX_MS = inherited("message.timestamp.before.max.ms", log.LOG_MESSAGE_TIMESTAMP_BEFORE_MAX_MS)

MESSAGE_TIMESTAMP_TYPE = inherited("message.timestamp.type", log.LOG_MESSAGE_TIMESTAMP_TYPE)

MIN_CLEANABLE_DIRTY_RATIO = inherited("min.cleanable.dirty.ratio", log.LOG_CLEANER_MIN_CLEANABLE_RATIO)

MIN_COMPACTION_LAG_MS = inherited("min.compaction.lag.ms", log.LOG_CLEANER_MIN_COMPACTION_LAG_MS)

MIN_INSYNC_REPLICAS = inherited("min.insync.replicas", log.MIN_INSYNC_REPLICAS)

# Not in Kafka, so it is only described where it is set.
ODRADEK_ICEBERG_ENABLE = boolean(
    "odradek.iceberg.enable",
    False,
    "Whether the topic's records are written to an Iceberg table in odradek.iceberg.warehouse.",
    internal=True,
)

ODRADEK_ICEBERG_KEEP_MISFITS = boolean(
    "odradek.iceberg.keep.misfits",
    False,
    "Whether the Iceberg table stores a record that no column can hold with null and its original bytes. Otherwise the table stalls.",
    internal=True,
)

ODRADEK_ICEBERG_MODE = string(
    "odradek.iceberg.mode",
    "append",
    "What the Iceberg table holds: append adds a row for each record, and keyed keeps the latest row of each key.",
    validator=OneOf(("append", "keyed")),
    internal=True,
)

ODRADEK_ICEBERG_PLACEHOLDER = string(
    "odradek.iceberg.unavailable.value.placeholder",
    "__debezium_unavailable_value",
    "The value that marks an unchanged column in a keyed Iceberg table. It must equal unavailable.value.placeholder of the CDC source.",
    internal=True,
)

ODRADEK_ICEBERG_TABLE = string(
    "odradek.iceberg.table",
    "",
    "The name of the Iceberg table in odradek.iceberg.namespace. Empty: the topic's name. A change starts a new table.",
    validator=TableName(),
    internal=True,
)

PREALLOCATE = inherited("preallocate", log.LOG_PREALLOCATE)

REMOTE_COPY_LAG_BYTES = inherited(
    "remote.copy.lag.bytes",
    log.LOG_REMOTE_COPY_LAG_BYTES,
    "The amount of newer data at which a closed segment is copied, unless remote.copy.lag.ms comes first; -1 uses local retention.",
)

REMOTE_COPY_LAG_MS = inherited(
    "remote.copy.lag.ms",
    log.LOG_REMOTE_COPY_LAG_MS,
    "The age at which a closed segment is copied to remote storage, unless remote.copy.lag.bytes comes first; -1 uses local retention.",
)

REMOTE_LOG_COPY_DISABLE = boolean(
    "remote.log.copy.disable", False, "Whether copying to remote storage is stopped; existing remote segments stay readable."
)

REMOTE_LOG_DELETE_ON_DISABLE = boolean(
    "remote.log.delete.on.disable", False, "Whether disabling remote storage deletes the remote segments."
)

REMOTE_STORAGE_ENABLE = boolean("remote.storage.enable", False, "Whether closed segments are copied to the remote store.")

RETENTION_BYTES = inherited("retention.bytes", log.LOG_RETENTION_BYTES)

RETENTION_MS = inherited("retention.ms", log.LOG_RETENTION_MS, minimum=-1)

SEGMENT_BYTES = inherited("segment.bytes", log.LOG_SEGMENT_BYTES)

SEGMENT_INDEX_BYTES = inherited("segment.index.bytes", log.LOG_INDEX_SIZE_MAX_BYTES)

SEGMENT_JITTER_MS = inherited("segment.jitter.ms", log.LOG_ROLL_JITTER_MS, minimum=0)

SEGMENT_MS = inherited("segment.ms", log.LOG_ROLL_MS, minimum=1)

UNCLEAN_LEADER_ELECTION_ENABLE = inherited("unclean.leader.election.enable", BROKER_UNCLEAN_LEADER_ELECTION_ENABLE)

WRITE_CACHING = inherited("write.caching", BROKER_WRITE_CACHING, internal=True)
