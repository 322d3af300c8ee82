"""Warns at a worker's start of output topics that do not exist."""

from __future__ import annotations

import logging

from odradek.client import AdminClient
from odradek.streams.runtime.error_handling import ensure_dead_letter_topic
from odradek.streams.settings import DEAD_LETTER_TOPIC, LATE_TOPIC, StreamsSettings

log = logging.getLogger("odradek.streams")


async def check_sinks(admin: AdminClient, settings: StreamsSettings, sinks: set[str]) -> None:
    """A missing topic is not an error, because the broker may create it on the first write."""
    await ensure_dead_letter_topic(admin, settings)
    if names := sorted(sinks | set(filter(None, [settings[DEAD_LETTER_TOPIC], settings[LATE_TOPIC]]))):
        for name, topic in (await admin.describe_topics(names)).topics.items():
            if not topic.partitions:
                log.warning("an output topic does not exist; create it unless the broker does so automatically", extra={"topic": name})
