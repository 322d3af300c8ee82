"""Detects a load that its topic's retention is about to delete. Kafka measures a record's age from its timestamp, not from its arrival."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from odradek.client.connection.requester import Requester
from odradek.client.errors import ClientError

SOON_MS: Final = 86_400_000
# Newer and smaller loads cost no request. Retention deletes whole segments, which are at least this large.
AGE_MS_MIN: Final = 60_000
SIZE_BYTES_MIN: Final = 1 << 20
_TIMEOUT_S: Final = 5.0
_DEFAULTS: Final = {
    "cleanup.policy": "delete",
    "message.timestamp.type": "CreateTime",
    "retention.ms": "604800000",
    "retention.bytes": "-1",
}


async def check_retention(requester: Requester, topic: str, age_ms: int, partition_bytes: int) -> str | None:
    """`age_ms` is that of the oldest record. A user who may not describe the topic is warned by Kafka's defaults."""
    if age_ms < AGE_MS_MIN and partition_bytes < SIZE_BYTES_MIN:
        return None
    from odradek.client.admin.admin_client import AdminClient

    try:
        found = (await AdminClient(requester, _TIMEOUT_S).topic_settings([topic], list(_DEFAULTS))).single()
    except ClientError:
        warning = _warning(topic, _DEFAULTS, age_ms, partition_bytes)
        return warning and f"the topic's settings cannot be read; with Kafka's defaults, {warning}"
    return _warning(topic, _DEFAULTS | {name: one.value for name, one in found.items() if one.value is not None}, age_ms, partition_bytes)


def _warning(topic: str, settings: Mapping[str, str], age_ms: int, partition_bytes: int) -> str | None:
    if "delete" not in settings["cleanup.policy"]:
        return None
    retention_ms = int(settings["retention.ms"])
    keeps_timestamps = settings["message.timestamp.type"] == "CreateTime"
    if keeps_timestamps and retention_ms >= 0 and retention_ms - age_ms < min(SOON_MS, retention_ms // 2):
        name, when = "retention.ms", "within minutes" if age_ms >= retention_ms else "within a day"
        cause = "their timestamps are too old for"
    elif 0 <= int(settings["retention.bytes"]) < partition_bytes:
        name, when, cause = "retention.bytes", "within minutes", "the load is larger than"
    else:
        return None
    return (
        f"retention can delete loaded records of {topic} {when}, because {cause} {name}={settings[name]}. "
        f"Run `odradek topic alter {topic} --set {name}=-1` now, and load them again if they are gone"
    )
