"""The table and validation of topic settings, and their conversion to a log configuration.

An unset value comes from a broker setting (`Setting.synonyms`). The controller uses `validate_topic_overrides`, whose messages go to
clients with INVALID_CONFIG and therefore match Kafka's (`LogConfig.validate`).
"""

# Callers import the settings from here, so this module re-exports all of them.
# ruff: noqa: F403, F405
from __future__ import annotations

from collections.abc import Mapping

from odradek.base.errors import SettingError
from odradek.config.broker.own_settings import SCHEMA_REGISTRY_URL
from odradek.config.broker.precedence import retention_ms
from odradek.config.broker.remote_settings import REMOTE_LOG_STORAGE_SYSTEM_ENABLE
from odradek.config.broker.roles import is_broker
from odradek.config.setting import Setting
from odradek.config.settings import Settings
from odradek.config.topic import settings as topic_settings
from odradek.config.topic.log_configuration import LONG_MAX, LogConfiguration, SubjectRule, TimestampType
from odradek.config.topic.remote_rules import has_remote_storage, refuse_remote_storage
from odradek.config.topic.settings import *

TOPIC_SETTINGS: Mapping[str, Setting[object]] = {
    row.name: row for row in sorted(vars(topic_settings).values(), key=lambda row: getattr(row, "name", "")) if isinstance(row, Setting)
}


def topic_values(overrides: Mapping[str, str], broker: Settings) -> Settings:
    """Return a topic's effective settings: `overrides` on top of the broker's values.

    Unknown overrides are ignored, because a newer node may have written them.

    Raises:
        SettingError: an override is not allowed.
    """
    values = {name: broker.first_of(row.synonyms) for name, row in TOPIC_SETTINGS.items() if row.synonyms}
    # Any negative broker value means no limit, but a topic uses only -1.
    values[RETENTION_MS.name] = retention_ms(broker)
    known = {name: text for name, text in overrides.items() if name in TOPIC_SETTINGS}
    values |= {name: TOPIC_SETTINGS[name].parse(text) for name, text in known.items()}
    return Settings(values, known)


def topic_log_configuration(overrides: Mapping[str, str], broker: Settings) -> LogConfiguration:
    """Return the log configuration of a topic with `overrides` on a broker with the settings `broker`.

    Raises:
        SettingError: an override is not allowed.
    """
    values = topic_values(overrides, broker)
    policies = values[CLEANUP_POLICY]
    small_segment_bytes = values[INTERNAL_SEGMENT_BYTES]
    has_flush_limit = min(values[FLUSH_MESSAGES], values[FLUSH_MS]) < LONG_MAX
    return LogConfiguration(
        segment_bytes=values[SEGMENT_BYTES] if small_segment_bytes is None else small_segment_bytes,
        segment_ms=values[SEGMENT_MS],
        segment_jitter_ms=values[SEGMENT_JITTER_MS],
        segment_index_bytes=values[SEGMENT_INDEX_BYTES],
        index_interval_bytes=values[INDEX_INTERVAL_BYTES],
        retention_ms=values[RETENTION_MS],
        retention_bytes=values[RETENTION_BYTES],
        file_delete_delay_ms=values[FILE_DELETE_DELAY_MS],
        max_message_bytes=values[MAX_MESSAGE_BYTES],
        max_decompressed_message_bytes=values[MAX_DECOMPRESSED_MESSAGE_BYTES],
        message_timestamp_type=_timestamp_type(values[MESSAGE_TIMESTAMP_TYPE]),
        message_timestamp_before_max_ms=values[MESSAGE_TIMESTAMP_BEFORE_MAX_MS],
        message_timestamp_after_max_ms=values[MESSAGE_TIMESTAMP_AFTER_MAX_MS],
        compression_type=_compression(values[COMPRESSION_TYPE]),
        compression_gzip_level=values[COMPRESSION_GZIP_LEVEL],
        compression_lz4_level=values[COMPRESSION_LZ4_LEVEL],
        compression_zstd_level=values[COMPRESSION_ZSTD_LEVEL],
        is_compacted="compact" in policies,
        is_deleted_by_retention="delete" in policies,
        is_write_cached=values[WRITE_CACHING] and not has_flush_limit,
        min_insync_replicas=values[MIN_INSYNC_REPLICAS],
        unclean_leader_election_enable=values[UNCLEAN_LEADER_ELECTION_ENABLE],
        preallocate=values[PREALLOCATE],
        delete_retention_ms=values[DELETE_RETENTION_MS],
        min_compaction_lag_ms=values[MIN_COMPACTION_LAG_MS],
        max_compaction_lag_ms=values[MAX_COMPACTION_LAG_MS],
        min_cleanable_dirty_ratio=values[MIN_CLEANABLE_DIRTY_RATIO],
        remote_storage_enable=values[REMOTE_STORAGE_ENABLE],
        remote_log_copy_disable=values[REMOTE_LOG_COPY_DISABLE],
        local_retention_ms=values[LOCAL_RETENTION_MS],
        local_retention_bytes=values[LOCAL_RETENTION_BYTES],
        remote_copy_lag_ms=values[REMOTE_COPY_LAG_MS],
        remote_copy_lag_bytes=values[REMOTE_COPY_LAG_BYTES],
        key_subjects=_subject_rule(values, is_key=True) if values[KEY_SCHEMA_VALIDATION] else None,
        value_subjects=_subject_rule(values, is_key=False) if values[VALUE_SCHEMA_VALIDATION] else None,
    )


def _subject_rule(values: Settings, *, is_key: bool) -> SubjectRule:
    strategy = values[KEY_SUBJECT_NAME_STRATEGY if is_key else VALUE_SUBJECT_NAME_STRATEGY].rpartition(".")[2]
    context = values[SCHEMA_VALIDATION_CONTEXT].strip(":")
    return SubjectRule(is_key, strategy, "" if context in ("default", ".", "") else f".{context.removeprefix('.')}")


def _timestamp_type(name: str) -> TimestampType:
    return TimestampType.LOG_APPEND_TIME if name == "LogAppendTime" else TimestampType.CREATE_TIME


def _compression(name: str) -> str:
    return "none" if name == "uncompressed" else name


def validate_topic_overrides(overrides: Mapping[str, str | None], broker: Settings, existing: Mapping[str, str] | None = None) -> None:
    """Validate a topic's overrides. `existing` holds its overrides before the change.

    Raises:
        SettingError: the message goes to the client with INVALID_CONFIG.
    """
    absent = [name for name, text in overrides.items() if text is None]
    if absent:
        raise SettingError(f"Null value not supported for topic configs: {','.join(absent)}")
    for name in overrides:
        if name not in TOPIC_SETTINGS:
            raise SettingError(f"Unknown topic config name: {name}")
    values = topic_values({name: text for name, text in overrides.items() if text is not None}, broker)
    if values[MIN_COMPACTION_LAG_MS] > values[MAX_COMPACTION_LAG_MS]:
        raise SettingError(
            f"conflict topic config setting {MIN_COMPACTION_LAG_MS.name} ({values[MIN_COMPACTION_LAG_MS]}) > "
            f"{MAX_COMPACTION_LAG_MS.name} ({values[MAX_COMPACTION_LAG_MS]})"
        )
    for switch in (KEY_SCHEMA_VALIDATION, VALUE_SCHEMA_VALIDATION):
        is_new = values[switch] and overrides[switch.name] != (existing or {}).get(switch.name)
        # A controller-only node does not know the brokers' static settings.
        if is_new and is_broker(broker) and not broker[SCHEMA_REGISTRY_URL]:
            raise SettingError(f"{switch.name} needs {SCHEMA_REGISTRY_URL.name} on every broker; `odradek up --registry` sets it")
    was_remote = has_remote_storage(existing or {})
    refuse_remote_storage(values, was_remote=was_remote, is_system_enabled=broker[REMOTE_LOG_STORAGE_SYSTEM_ENABLE])
