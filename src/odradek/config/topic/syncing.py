"""Which topics are synced although the brokers have `write.caching`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from odradek.config.topic.settings import FLUSH_MESSAGES, FLUSH_MS, WRITE_CACHING

# They are synced while any topic asks for syncs. A transaction that its coordinator has lost would block that topic's consumers.
COORDINATOR_TOPICS: Final = ("__consumer_offsets", "__share_group_state", "__transaction_state")


def asks_for_syncs(overrides: Mapping[str, str]) -> bool:
    """Whether a topic's own settings can turn the brokers' `write.caching` off."""
    is_caching_off = overrides.get(WRITE_CACHING.name, "").strip().lower() == "false"
    return is_caching_off or FLUSH_MESSAGES.name in overrides or FLUSH_MS.name in overrides
