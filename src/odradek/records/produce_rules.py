"""A topic's validation rules for produced batches, precomputed from its config because the produce path needs them for every batch.

Compiled by mypyc; the module also runs interpreted.
"""

from __future__ import annotations

from typing import Final, final

from mypy_extensions import i64

from odradek.config.bounds import RECORD_SIZE_MAX
from odradek.config.topic.log_configuration import LogConfiguration, SubjectRule, TimestampType
from odradek.records.compression import Codec, codec_named
from odradek.records.header import INT64_MAX

PRODUCER_CODEC: Final = "producer"
KEEPS_CODEC: Final = -1


@final
class ProduceRules:
    """The rules of one topic. Immutable: a config change creates a new instance."""

    __slots__ = (
        "has_schema_validation",
        "is_compacted",
        "is_every_record_checked",
        "is_log_append_time",
        "key_subjects",
        "message_bytes_max",
        "record_bytes_max",
        "target_codec",
        "target_level",
        "timestamp_after_max_ms",
        "timestamp_before_max_ms",
        "value_subjects",
    )

    def __init__(self, configuration: LogConfiguration) -> None:
        is_log_append_time = configuration.message_timestamp_type is TimestampType.LOG_APPEND_TIME
        has_earliest = configuration.message_timestamp_before_max_ms < INT64_MAX and not is_log_append_time
        has_record_limit = configuration.max_decompressed_message_bytes < RECORD_SIZE_MAX
        self.message_bytes_max: i64 = configuration.max_message_bytes
        self.record_bytes_max: i64 = configuration.max_decompressed_message_bytes
        self.is_compacted: bool = configuration.is_compacted
        self.is_log_append_time: bool = is_log_append_time
        self.timestamp_before_max_ms: i64 = configuration.message_timestamp_before_max_ms
        self.timestamp_after_max_ms: i64 = configuration.message_timestamp_after_max_ms
        # -1 keeps the producer's codec.
        self.target_codec: i64 = KEEPS_CODEC
        self.target_level: int | None = None
        self.key_subjects: SubjectRule | None = configuration.key_subjects
        self.value_subjects: SubjectRule | None = configuration.value_subjects
        self.has_schema_validation: bool = self.key_subjects is not None or self.value_subjects is not None
        # Whether the batch header is not enough for validation, because it has no keys, record sizes or minimum timestamp.
        self.is_every_record_checked: bool = configuration.is_compacted or has_earliest or has_record_limit or self.has_schema_validation
        if configuration.compression_type != PRODUCER_CODEC:
            self._aim_at(codec_named(configuration.compression_type), configuration)

    def _aim_at(self, codec: Codec, configuration: LogConfiguration) -> None:
        self.target_codec = int(codec)
        if codec == Codec.GZIP:
            self.target_level = configuration.compression_gzip_level
        elif codec == Codec.LZ4:
            self.target_level = configuration.compression_lz4_level
        elif codec == Codec.ZSTD:
            self.target_level = configuration.compression_zstd_level

    def timestamp_latest_ms(self, now_ms: i64) -> i64:
        """Return the latest timestamp that a record may have, capped at the int64 maximum."""
        if self.timestamp_after_max_ms > INT64_MAX - now_ms:
            return INT64_MAX
        return now_ms + self.timestamp_after_max_ms
