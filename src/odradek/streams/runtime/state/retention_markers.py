"""Keeps the changelog of open windows while a backlog is processed.

A broker deletes segments by record time, so it would delete the changes of an old backlog minutes after they were written, and a restored
task would lose its open windows. It deletes only from the start of a log, however. A tombstone with the current time therefore keeps all
later records for the retention period, or until compaction removes it after `delete.retention.ms`.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from operator import itemgetter
from typing import Final, final

from odradek.client import TopicPartition
from odradek.streams.records import OutputRecord

# Records may be this old without a marker, and one marker covers the writes of this long. The retention has a day to spare by default.
INTERVAL_MS: Final = 3_600_000
# Makes the key that of a window or session at time 0, which Java and earlier releases also restore as an expired deletion.
_KEY_SUFFIX: Final = bytes(16)
_TIMESTAMP: Final = itemgetter(4)


@final
class RetentionMarkers:
    def __init__(self, now_ms: Callable[[], int]) -> None:
        self._now_ms = now_ms
        self._covered_until_ms: dict[TopicPartition, int] = {}

    def before(self, changelog: TopicPartition, records: Sequence[OutputRecord]) -> list[OutputRecord]:
        """Return the marker to write before `records`, if they need one."""
        now_ms = self._now_ms()
        if now_ms < self._covered_until_ms.get(changelog, 0) or min(map(_TIMESTAMP, records)) > now_ms - INTERVAL_MS:
            return []
        self._covered_until_ms[changelog] = now_ms + INTERVAL_MS
        # Each marker has its own key, so that compaction does not replace it with the next one.
        return [(changelog.topic, changelog.partition, b"odradek-retention-%d%b" % (now_ms, _KEY_SUFFIX), None, now_ms, (), None)]

    def reset(self) -> None:
        """Forget the markers, because their writes may have failed or been aborted."""
        self._covered_until_ms.clear()
