"""Which topics are synced although the brokers have `write.caching`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from odradek.base.errors import SettingError
from odradek.base.identifiers import REMOTE_LOG_METADATA_TOPIC
from odradek.config.broker.automatic_replication import INTERNAL_TOPIC_SETTINGS
from odradek.config.topic.settings import FLUSH_MESSAGES, FLUSH_MS, WRITE_CACHING

# They are synced while any topic asks for syncs. A transaction that its coordinator has lost would block that topic's consumers.
COORDINATOR_TOPICS: Final = tuple(sorted(INTERNAL_TOPIC_SETTINGS.keys() - {REMOTE_LOG_METADATA_TOPIC}))


def asks_for_syncs(overrides: Mapping[str, str]) -> bool:
    """Whether a topic's own settings can turn the brokers' `write.caching` off."""
    if FLUSH_MESSAGES.name in overrides or FLUSH_MS.name in overrides:
        return True
    try:
        return WRITE_CACHING.name in overrides and not WRITE_CACHING.parse(overrides[WRITE_CACHING.name])
    except SettingError:
        # The log ignores an invalid value too.
        return False
