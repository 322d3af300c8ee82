"""The effective configuration of a partition's log, after merging topic, broker and default values (`LogConfig.java`).

This is the only configuration that storage depends on, so a test can open a log in one line. A topic config change replaces the whole
value.
"""

from __future__ import annotations

from odradek.base.quick_dataclass import dataclass
from odradek.base.quick_tuple import NamedTuple
from odradek.config.bounds import RECORD_SIZE_MAX
from odradek.config.topic.timestamp_type import TimestampType as TimestampType

MESSAGE_SIZE_MAX_DEFAULT = 1_048_588
NO_LIMIT = -1
# The value of local.retention.ms and local.retention.bytes that means the same as the total retention.
AS_WHOLE_LOG = -2
# The value of remote.copy.lag.ms and remote.copy.lag.bytes that means the same as the local retention.
AS_LOCAL_RETENTION = -1
LONG_MAX = 2**63 - 1


class SubjectRule(NamedTuple):
    """The subjects whose schemas a topic accepts. `strategy` is a class name without its package, and the default `context` is empty."""

    is_key: bool
    strategy: str
    context: str


@dataclass(frozen=True, slots=True, kw_only=True)
class LogConfiguration:
    """Names are Kafka's topic settings with `.` as `_`. Sizes in bytes, times in milliseconds."""

    segment_bytes: int = 1 << 30
    segment_ms: int = 604_800_000
    segment_jitter_ms: int = 0
    segment_index_bytes: int = 10 << 20
    index_interval_bytes: int = 4096
    retention_ms: int = 604_800_000
    retention_bytes: int = NO_LIMIT
    file_delete_delay_ms: int = 60_000
    max_message_bytes: int = MESSAGE_SIZE_MAX_DEFAULT
    max_decompressed_message_bytes: int = RECORD_SIZE_MAX
    message_timestamp_type: TimestampType = TimestampType.CREATE_TIME
    message_timestamp_before_max_ms: int = LONG_MAX
    message_timestamp_after_max_ms: int = 3_600_000
    # "producer" keeps what the producer chose; else none, gzip, snappy, lz4, zstd.
    compression_type: str = "producer"
    compression_gzip_level: int = -1
    compression_lz4_level: int = 9
    compression_zstd_level: int = 3
    is_compacted: bool = False
    is_deleted_by_retention: bool = True
    # Whether records are acknowledged before they are durable: `write.caching`, unless one of Kafka's flush settings limits that.
    is_write_cached: bool = False
    min_insync_replicas: int = 1
    unclean_leader_election_enable: bool = False
    preallocate: bool = False
    delete_retention_ms: int = 86_400_000
    min_compaction_lag_ms: int = 0
    max_compaction_lag_ms: int = LONG_MAX
    min_cleanable_dirty_ratio: float = 0.5
    # Whether the log can start in the remote store. This depends on the topic alone: a broker without a store must not forget that part.
    remote_storage_enable: bool = False
    remote_log_copy_disable: bool = False
    local_retention_ms: int = AS_WHOLE_LOG
    local_retention_bytes: int = AS_WHOLE_LOG
    remote_copy_lag_ms: int = 0
    remote_copy_lag_bytes: int = AS_LOCAL_RETENTION
    # None if the schema ids of keys or values are not validated.
    key_subjects: SubjectRule | None = None
    value_subjects: SubjectRule | None = None

    @property
    def is_copied_to_remote(self) -> bool:
        """Whether segments are copied to the remote store. They then stay on the local disk at least until they are copied."""
        return self.remote_storage_enable and not self.remote_log_copy_disable

    @property
    def effective_local_retention_ms(self) -> int:
        """How long a segment stays on the local disk. Negative for no limit."""
        if self.is_copied_to_remote and self.local_retention_ms != AS_WHOLE_LOG:
            return self.local_retention_ms
        return self.retention_ms

    @property
    def effective_local_retention_bytes(self) -> int:
        """How many bytes stay on the local disk. Negative for no limit."""
        if self.is_copied_to_remote and self.local_retention_bytes != AS_WHOLE_LOG:
            return self.local_retention_bytes
        return self.retention_bytes
