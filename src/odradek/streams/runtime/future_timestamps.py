"""Keeps an application running after the wall clock was set back by more than an hour.

Suppose the clock goes from 12:00 to 09:00. The unread input and the stores have timestamps up to 12:00, and results inherit them. A broker
rejects every timestamp that is more than an hour ahead, so nothing could be written until 11:00.

Such input is not at fault, because a broker has checked its timestamps at the time. So after a rejection, the worker still processes it,
and writes the results that are too far ahead with the present time.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection
from typing import Final, final

from odradek.client import AdminClient
from odradek.streams.records import OutputRecord

log = logging.getLogger("odradek.streams")

# The default of the topic setting below.
BROKER_MAX_AHEAD_MS: Final = 3_600_000
_SETTING: Final = "message.timestamp.after.max.ms"


async def checked_topics(admin: AdminClient, topics: Collection[str]) -> frozenset[str]:
    """The topics that accept no timestamp far ahead of the clock. A topic whose settings cannot be read is taken to have the default."""
    settings = (await admin.topic_settings(sorted(topics), [_SETTING])).done
    limits_ms = {topic: found[_SETTING].value for topic, found in settings.items() if _SETTING in found}
    return frozenset(topic for topic in topics if int(limits_ms.get(topic) or 0) <= BROKER_MAX_AHEAD_MS)


@final
class TimestampLimit:
    """Replaces the timestamps that a broker would reject, and warns once for each topic."""

    def __init__(self, now_ms: Callable[[], int]) -> None:
        self._now_ms = now_ms
        self._reported_topics: set[str] = set()

    def apply(self, records: list[OutputRecord]) -> list[OutputRecord]:
        now_ms = self._now_ms()
        return [self._limited(record, now_ms) for record in records]

    def _limited(self, record: OutputRecord, now_ms: int) -> OutputRecord:
        topic, partition, key, value, timestamp_ms, headers, origin = record
        ahead_ms = timestamp_ms - now_ms
        if ahead_ms <= BROKER_MAX_AHEAD_MS:
            return record
        if topic not in self._reported_topics:
            self._reported_topics.add(topic)
            log.warning("results with future timestamps are written with the present time", extra={"topic": topic, "ahead_ms": ahead_ms})
        return topic, partition, key, value, now_ms, headers, origin
