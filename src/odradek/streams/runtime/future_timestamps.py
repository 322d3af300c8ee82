"""Keeps an application running after the wall clock was set back by more than an hour.

Suppose the clock goes from 12:00 to 09:00. The unread input and the stores have timestamps up to 12:00, and results inherit them. A broker
rejects every timestamp that is more than an hour ahead, so nothing could be written until 11:00.

Such input is not at fault, because a broker has checked its timestamps at the time. So after a rejection, the worker still processes it,
and writes the results that are too far ahead with the present time.

With exactly-once, it first returns to its last commit. With at-least-once, that would count records twice, because the changelogs already
have their updates. There the producer sends the rejected batches again with corrected timestamps (`TimestampCorrection`).
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection
from functools import partial
from typing import Final, final

from odradek.base.clock_steps import CLOCK_DIFFERENCE_MS_MAX
from odradek.client import AdminClient
from odradek.streams.processors.timestamps import BROKER_MAX_AHEAD_MS
from odradek.streams.records import OutputRecord

log = logging.getLogger("odradek.streams")

# The broker's clock can be slightly behind.
_SAFE_AHEAD_MS: Final = BROKER_MAX_AHEAD_MS - CLOCK_DIFFERENCE_MS_MAX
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
        if timestamp_ms - now_ms <= _SAFE_AHEAD_MS:
            return record
        return topic, partition, key, value, self.limited_ms(topic, now_ms, timestamp_ms), headers, origin

    def limited_ms(self, topic: str, now_ms: int, timestamp_ms: int) -> int:
        ahead_ms = timestamp_ms - now_ms
        if ahead_ms <= _SAFE_AHEAD_MS:
            return timestamp_ms
        if topic not in self._reported_topics:
            self._reported_topics.add(topic)
            log.warning(
                "results with future timestamps are written with the present time",
                extra={
                    "topic": topic,
                    "ahead_ms": ahead_ms,
                    "help": "unless the clock was set back recently, correct the operator that sets the timestamp",
                },
            )
        return now_ms


@final
class TimestampCorrection:
    """Corrects the timestamps for the topics that have rejected one, as long as a step of the clock explains them.

    It stops at input that is in the future although no broker has checked it. The worker then returns to its last commit, and limits the
    timestamps of its input, so that the wrong record goes to a handler.
    """

    def __init__(self, now_ms: Callable[[], int]) -> None:
        self._now_ms = now_ms
        self._limit = TimestampLimit(now_ms)
        self._rejecting_topics: set[str] = set()
        # The topics of future input, and those of them that a broker checks. None stands for `timestamp=`.
        self._input_topics: set[str | None] = set()
        self._examined_topics: set[str | None] = {None}
        self._checked_topics: set[str] = set()
        # The worker sets this before it reads input.
        self.admin: AdminClient

    def on_future_input(self, topic: str | None) -> None:
        """May be called in the thread of the tasks."""
        self._input_topics.add(topic)

    async def apply(self, records: list[OutputRecord]) -> list[OutputRecord]:
        """Call this before sending. It avoids further rejections by the same topics."""
        if new_topics := [topic for topic in self._input_topics - self._examined_topics if topic is not None]:
            self._checked_topics |= await checked_topics(self.admin, new_topics)
            self._examined_topics.update(new_topics)
        if not self._rejecting_topics or self._has_wrong_input():
            return records
        limited = self._limit.apply(records)
        return [new if old[0] in self._rejecting_topics else old for old, new in zip(records, limited, strict=True)]

    def on_rejected(self, topic: str, max_timestamp_ms: int) -> Callable[[int], int] | None:
        """Return the function that corrects the timestamps of a rejected batch, or None if the batch must fail."""
        now_ms = self._now_ms()
        if max_timestamp_ms - now_ms <= _SAFE_AHEAD_MS or self._has_wrong_input():
            return None
        self._rejecting_topics.add(topic)
        return partial(self._limit.limited_ms, topic, now_ms)

    def _has_wrong_input(self) -> bool:
        return not (self._input_topics & self._examined_topics) <= self._checked_topics
