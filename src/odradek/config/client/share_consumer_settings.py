"""Settings of share consumers."""

from __future__ import annotations

from odradek.config.client import consumer_settings as consumer
from odradek.config.client.common_settings import COMMON_SETTINGS
from odradek.config.declaration import INERT, REFUSED, boolean, integer, optional_string, string
from odradek.config.setting import Setting
from odradek.config.validators import OneOfAnyCase

MAX_POLL_INTERVAL_MS = integer(
    "max.poll.interval.ms", 300_000, "How long the lock of a polled record is renewed while it is not acknowledged.", minimum=1
)
SHARE_ACQUIRE_MODE = string(
    "share.acquire.mode",
    "record_limit",
    "Whether a fetch locks at most the requested number of records (record_limit), or whole batches (batch_optimized).",
    validator=OneOfAnyCase(("BATCH_OPTIMIZED", "RECORD_LIMIT")),
)
# Consumer settings that are group configs for a share group.
_GROUP_CONFIGS = ("auto.offset.reset", "isolation.level", "session.timeout.ms", "heartbeat.interval.ms")
_NOT_APPLICABLE = ("enable.auto.commit", "group.instance.id", "group.protocol", "group.remote.assignor", "partition.assignment.strategy")

SHARE_CONSUMER_SETTINGS: dict[str, Setting[object]] = {
    setting.name: setting
    for setting in (
        *COMMON_SETTINGS,
        consumer.ALLOW_AUTO_CREATE_TOPICS,
        consumer.CHECK_CRCS,
        consumer.CLIENT_RACK,
        consumer.DEFAULT_API_TIMEOUT_MS,
        consumer.FETCH_MAX_BYTES,
        consumer.FETCH_MAX_WAIT_MS,
        consumer.FETCH_MIN_BYTES,
        consumer.GROUP_ID,
        consumer.MAX_POLL_RECORDS,
        consumer.CONSUMER_SETTINGS["key.deserializer"],
        consumer.CONSUMER_SETTINGS["value.deserializer"],
        MAX_POLL_INTERVAL_MS,
        SHARE_ACQUIRE_MODE,
        string("share.acknowledgement.mode", "explicit", "A poll never accepts records; use `process` or `acknowledge`.", effect=REFUSED),
        boolean("enable.metrics.push", False, "Share consumers do not push metrics.", effect=INERT),
        integer("max.partition.fetch.bytes", 1_048_576, "ShareFetch has no limit per partition.", effect=INERT),
        *(optional_string(name, f"Set the group config share.{name} instead.", effect=REFUSED) for name in _GROUP_CONFIGS),
        *(optional_string(name, "It does not apply to share groups.", effect=REFUSED) for name in _NOT_APPLICABLE),
    )
}
