"""Validates the topic settings for tiered storage (`LogConfig.validateTopicLogConfigValues`, KIP-405, KIP-950).

The error messages are Kafka's.
"""

from __future__ import annotations

from collections.abc import Mapping

from odradek.base.errors import SettingError
from odradek.config.setting import Setting
from odradek.config.settings import Settings
from odradek.config.topic.log_configuration import AS_WHOLE_LOG, NO_LIMIT
from odradek.config.topic.settings import (
    CLEANUP_POLICY,
    LOCAL_RETENTION_BYTES,
    LOCAL_RETENTION_MS,
    REMOTE_COPY_LAG_BYTES,
    REMOTE_COPY_LAG_MS,
    REMOTE_LOG_COPY_DISABLE,
    REMOTE_LOG_DELETE_ON_DISABLE,
    REMOTE_STORAGE_ENABLE,
    RETENTION_BYTES,
    RETENTION_MS,
)

_LIMITS = ((LOCAL_RETENTION_BYTES, RETENTION_BYTES), (LOCAL_RETENTION_MS, RETENTION_MS))


def has_remote_storage(own: Mapping[str, str]) -> bool:
    """Whether a topic with the overrides `own` uses the remote store."""
    return _flag(own, REMOTE_STORAGE_ENABLE)


def is_remote_deletion_requested(own: Mapping[str, str]) -> bool:
    """Whether a topic with the overrides `own` has disabled remote storage and wants its remote segments deleted (KIP-950)."""
    return not _flag(own, REMOTE_STORAGE_ENABLE) and _flag(own, REMOTE_LOG_DELETE_ON_DISABLE)


def _flag(own: Mapping[str, str], setting: Setting[bool]) -> bool:
    text = own.get(setting.name)
    return setting.default if text is None else setting.parse(text)


def refuse_remote_storage(values: Settings, *, was_remote: bool, is_system_enabled: bool) -> None:
    """Validate a topic's tiered storage settings. `was_remote` is whether tiered storage was enabled before the change.

    Raises:
        SettingError: the message goes to the client with INVALID_CONFIG.
    """
    if not values[REMOTE_STORAGE_ENABLE]:
        if was_remote and not values[REMOTE_LOG_DELETE_ON_DISABLE]:
            raise SettingError(
                "It is invalid to disable remote storage without deleting remote data. If you want to keep the remote data and turn "
                "to read only, please set `remote.storage.enable=true,remote.log.copy.disable=true`. If you want to disable remote "
                "storage and delete all remote data, please set `remote.storage.enable=false,remote.log.delete.on.disable=true`."
            )
        return
    if not is_system_enabled:
        raise SettingError("Tiered Storage functionality is disabled in the broker. Topic cannot be configured with remote log storage.")
    if values[CLEANUP_POLICY] not in ((), ("delete",)):
        raise SettingError("Remote log storage only supports topics with cleanup.policy=delete or cleanup.policy being an empty list.")
    for local, whole in _LIMITS:
        _refuse_longer(values, local, whole)
    check_copy_lag(values, REMOTE_COPY_LAG_BYTES, LOCAL_RETENTION_BYTES, values[RETENTION_BYTES])
    check_copy_lag(values, REMOTE_COPY_LAG_MS, LOCAL_RETENTION_MS, values[RETENTION_MS])
    if values[REMOTE_LOG_COPY_DISABLE]:
        for local, whole in _LIMITS:
            if values[local] not in (AS_WHOLE_LOG, values[whole]):
                raise SettingError(
                    f"When `{REMOTE_LOG_COPY_DISABLE.name}` is set to true, the `{local.name}` and `{whole.name}` must be set to the "
                    "identical value because there will be no more logs copied to the remote storage."
                )


def check_copy_lag(values: Settings, lag: Setting[int], local_retention: Setting[int], total_retention: int) -> None:
    """Check that a topic's or a broker's copy lag does not exceed its local retention (KIP-1241).

    Raises:
        SettingError: the message goes to the client.
    """
    limit = values[local_retention]
    if limit == AS_WHOLE_LOG:
        limit = total_retention
    if 0 <= limit < values[lag]:
        raise SettingError(
            f"Invalid value {values[lag]} for configuration {lag.name}: "
            f"Value must not exceed {local_retention.name} (effective value: {limit})"
        )


def _refuse_longer(values: Settings, local: Setting[int], whole: Setting[int]) -> None:
    """Check that local retention does not exceed total retention."""
    if values[whole] == NO_LIMIT or values[local] == AS_WHOLE_LOG:
        return
    if values[local] == NO_LIMIT:
        problem = f"Value must not be -1 as {whole.name} value is set as {values[whole]}."
    elif values[local] > values[whole]:
        problem = f"Value must not be more than {whole.name} property value: {values[whole]}"
    else:
        return
    raise SettingError(f"Invalid value {values[local]} for configuration {local.name}: {problem}")
