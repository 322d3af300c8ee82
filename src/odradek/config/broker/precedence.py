"""Resolves broker settings that have several alternative names.

`log.retention.ms` overrides minutes, which override hours. `log.dirs` overrides `log.dir`. The flush interval defaults to the flush
scheduler's interval. Topics take their defaults from the results (`KafkaConfig.logRetentionTimeMillis` and related methods).
"""

from __future__ import annotations

import posixpath

from odradek.config.broker.log_settings import (
    ALL_LOG_DIRS,
    CORDONED_LOG_DIRS,
    LOG_DIR,
    LOG_DIRS,
    LOG_FLUSH_INTERVAL_MS,
    LOG_RETENTION_MS,
    LOG_ROLL_JITTER_MS,
    LOG_ROLL_MS,
)
from odradek.config.broker.node_settings import METADATA_LOG_DIR
from odradek.config.setting import Setting, Synonym
from odradek.config.settings import Settings

# Groups of synonyms in order of precedence, as DescribeConfigs lists them.
SYNONYMS: tuple[tuple[str, ...], ...] = tuple(
    (row.name, *(synonym.setting.name for synonym in row.synonyms)) for row in (LOG_ROLL_MS, LOG_ROLL_JITTER_MS, LOG_RETENTION_MS)
)


def log_directories(settings: Settings) -> list[str]:
    """The directories of the partition logs."""
    directories = settings[LOG_DIRS]
    return list(settings[LOG_DIR] if directories is None else directories)


def cordoned_log_directories(settings: Settings) -> list[str]:
    """The log directories that get no new partitions (KIP-1066)."""
    cordoned = settings[CORDONED_LOG_DIRS] or ()
    return log_directories(settings) if ALL_LOG_DIRS in cordoned else [_as_in_log_dirs(path, settings) for path in cordoned]


def metadata_log_directory(settings: Settings) -> str:
    """The directory of the metadata log."""
    directory = settings[METADATA_LOG_DIR]
    return log_directories(settings)[0] if directory is None else _as_in_log_dirs(directory, settings)


def _as_in_log_dirs(path: str, settings: Settings) -> str:
    """The spelling that `log.dirs` has for `path`, such as with a trailing slash, so that callers can compare directories as text."""
    normalized = posixpath.normpath(path)
    return next((directory for directory in log_directories(settings) if posixpath.normpath(directory) == normalized), path)


def retention_ms(settings: Settings) -> int:
    """Return the retention time, or -1 for no limit."""
    return max(_milliseconds(LOG_RETENTION_MS, settings), -1)


def segment_ms(settings: Settings) -> int:
    """Return the age at which a segment is rolled."""
    return _milliseconds(LOG_ROLL_MS, settings)


def segment_jitter_ms(settings: Settings) -> int:
    """Return the maximum jitter subtracted from the roll time."""
    return _milliseconds(LOG_ROLL_JITTER_MS, settings)


def flush_ms(settings: Settings) -> int:
    """How long a record may stay unflushed."""
    return _milliseconds(LOG_FLUSH_INTERVAL_MS, settings)


def _milliseconds(setting: Setting[int | None], settings: Settings) -> int:
    found = settings.first_of((Synonym(setting), *setting.synonyms))
    assert isinstance(found, int)
    return found
