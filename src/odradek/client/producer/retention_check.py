"""Detects a load that is larger than its topic's `retention.bytes`."""

from __future__ import annotations

from typing import Final

from odradek.client.connection.requester import Requester
from odradek.client.errors import ClientError

# Smaller loads cost no request. Retention deletes whole segments, which are at least this large.
SIZE_BYTES_MIN: Final = 1 << 20
_TIMEOUT_S: Final = 5.0
_DEFAULTS: Final = {"cleanup.policy": "delete", "retention.bytes": "-1"}


async def check_retention(requester: Requester, topic: str, partition_bytes: int) -> str | None:
    """A user who may not describe the topic gets no warning, because the default has no limit."""
    if partition_bytes < SIZE_BYTES_MIN:
        return None
    from odradek.client.admin.admin_client import AdminClient

    try:
        found = (await AdminClient(requester, _TIMEOUT_S).topic_settings([topic], list(_DEFAULTS))).single()
    except ClientError:
        return None
    settings = _DEFAULTS | {name: entry.value for name, entry in found.items() if entry.value is not None}
    retention_bytes = int(settings["retention.bytes"])
    if "delete" not in settings["cleanup.policy"] or not 0 <= retention_bytes < partition_bytes:
        return None
    return (
        f"retention can delete loaded records of {topic} within minutes, because the load is larger than retention.bytes="
        f"{retention_bytes}. Run `odradek topic alter {topic} --set retention.bytes=-1` now, and load them again if they are gone"
    )
