"""What a topic with remote storage may have beside it (KIP-405, KIP-950). The sentences are those of Apache Kafka 4.4."""

from __future__ import annotations

import pytest

from odradek.base.errors import SettingError
from odradek.config.broker.table import BROKER_SETTINGS
from odradek.config.settings import Settings
from odradek.config.topic.table import validate_topic_overrides

BROKER = Settings.of(BROKER_SETTINGS, {"remote.log.storage.system.enable": "true"})


def validate(**overrides: str) -> None:
    named = {name.replace("_", "."): text for name, text in overrides.items()}
    validate_topic_overrides({"remote.storage.enable": "true", **named}, BROKER)


def test_topic_may_keep_less_on_the_local_disk_than_at_all() -> None:
    validate()
    validate(retention_ms="1000", local_retention_ms="1000", retention_bytes="-1", local_retention_bytes="5")
    validate(cleanup_policy="", local_retention_ms="5")


@pytest.mark.parametrize(
    ("overrides", "sentence"),
    [
        (
            {"cleanup_policy": "compact"},
            "Remote log storage only supports topics with cleanup.policy=delete or cleanup.policy being an empty list.",
        ),
        (
            {"retention_bytes": "5", "local_retention_bytes": "6"},
            "Invalid value 6 for configuration local.retention.bytes: Value must not be more than retention.bytes property value: 5",
        ),
        (
            {"retention_ms": "5", "local_retention_ms": "-1"},
            "Invalid value -1 for configuration local.retention.ms: Value must not be -1 as retention.ms value is set as 5.",
        ),
        (
            {"retention_ms": "5", "remote_copy_lag_ms": "6"},
            "Invalid value 6 for configuration remote.copy.lag.ms: Value must not exceed local.retention.ms (effective value: 5)",
        ),
        (
            {"local_retention_bytes": "5", "remote_copy_lag_bytes": "6"},
            "Invalid value 6 for configuration remote.copy.lag.bytes: Value must not exceed local.retention.bytes (effective value: 5)",
        ),
        (
            {"remote_log_copy_disable": "true", "retention_ms": "5", "local_retention_ms": "4"},
            "When `remote.log.copy.disable` is set to true, the `local.retention.ms` and `retention.ms` must be set to the identical value "
            "because there will be no more logs copied to the remote storage.",
        ),
    ],
)
def test_settings_that_remote_storage_cannot_hold_are_refused(overrides: dict[str, str], sentence: str) -> None:
    with pytest.raises(SettingError) as refused:
        validate(**overrides)

    assert str(refused.value) == sentence
