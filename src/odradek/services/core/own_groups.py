"""The groups that the platform uses only to store offsets. They consume nothing, and no service reports them."""

from __future__ import annotations

from odradek.base.share_dlq_names import GROUP_SUFFIX
from odradek.client.admin.core.group_lag import is_heartbeat_group


def bookkeeper_of(group_id: str) -> str | None:
    """What keeps its state in this group, or None for any other group."""
    if group_id.endswith(GROUP_SUFFIX):
        return f"the retried and discarded dead letters of {group_id.removesuffix(GROUP_SUFFIX)}"
    if is_heartbeat_group(group_id):
        return f"the heartbeats of {group_id.rpartition('.')[0]}"
    return None
