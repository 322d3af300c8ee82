"""Decides whether a topic can give its reader a complete table. SQL, Streams and Iceberg share these decisions and their messages.

Retention removes rows. Compaction does not, but it removes a tombstone `delete.retention.ms` after it has removed the key's value. So a
reader can keep a deleted row only if it was behind for that long, and compaction has also removed records that it had yet to read.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum
from typing import Final, Self, final

SETTING_NAMES: Final = ("cleanup.policy", "retention.ms", "retention.bytes", "delete.retention.ms")
_DEFAULT_TOMBSTONE_MS: Final = 86_400_000
_SAVE_INTERVAL_MS_MIN: Final = 60_000
_SAVES_PER_RETENTION: Final = 24


class Cause(Enum):
    """Why a table may be incomplete. The values are stored."""

    EXPIRING = "retention"
    DELETED = "deleted"
    TOMBSTONES = "tombstones"

    def message(self, topic: str) -> str:
        return _MESSAGES[self].format(topic=topic)


_MESSAGES: Final = {
    Cause.EXPIRING: "The topic {topic} is read as a table, but its retention will delete rows that do not change, so later readers "
    "will miss them. Run `odradek topic alter {topic} --set cleanup.policy=compact`.",
    Cause.DELETED: "Rows may be missing or outdated, because records of the topic {topic} were deleted before they were read. "
    "A snapshot or a repair restores missing rows, but readers cannot verify that. To end this warning, write the whole table to a new "
    "topic with cleanup.policy=compact.",
    Cause.TOMBSTONES: "Deleted rows may remain, because the topic {topic} was compacted while its reader was behind for longer than "
    "delete.retention.ms. Raise that setting, and rebuild the table from the start of the topic.",
}


@final
@dataclass(frozen=True, slots=True)
class Retention:
    """What a topic's settings remove. The defaults stand for settings that the reader may not describe."""

    deletes_rows: bool = False
    tombstone_ms: int = _DEFAULT_TOMBSTONE_MS

    @classmethod
    def of(cls, settings: Mapping[str, str | None]) -> Self:
        policy, age_ms, size_bytes, tombstone_ms = map(settings.get, SETTING_NAMES)
        is_limited = int(age_ms or -1) >= 0 or int(size_bytes or -1) >= 0
        return cls("delete" in (policy or "") and is_limited, int(tombstone_ms or _DEFAULT_TOMBSTONE_MS))

    def causes(self, log_start: int = 0) -> set[Cause]:
        """What retention does to a reader that starts at `log_start`."""
        found = {Cause.EXPIRING: self.deletes_rows, Cause.DELETED: log_start > 0}
        return {cause for cause, applies in found.items() if applies}


@final
class ReadProgress:
    """One reader's progress in one partition. `caught_up_ms` is the last time whose records it has all applied, or when it was empty."""

    def __init__(self, position: int, caught_up_ms: int) -> None:
        self.caught_up_ms = self._saved_ms = caught_up_ms
        # The caller adds the records that it receives.
        self.record_count = 0
        self._position = position
        # An end offset and its time. The reader of a busy topic never reaches the current end, but it passes an earlier one.
        self._goal: tuple[int, int] | None = None

    def take_suspect_offsets(self, position: int, retention: Retention, now_ms: int) -> range:
        """Return the offsets that were read since the last call if a tombstone may have expired in them, and otherwise none.

        Transaction markers and aborted records also leave offsets without a record, so the caller has to check the log.
        """
        offsets, count = range(self._position, position), self.record_count
        self._position, self.record_count = position, 0
        return offsets if count < len(offsets) and now_ms - self.caught_up_ms > retention.tombstone_ms else range(0)

    def on_applied(self, position: int, end: int, end_ms: int) -> None:
        """The reader has applied everything below `position`. The partition ended at `end` at the time `end_ms`."""
        for goal in (self._goal or (end, end_ms), (end, end_ms)):
            self._goal = goal
            if position < goal[0]:
                return
            self.caught_up_ms = max(self.caught_up_ms, goal[1])

    def time_to_save(self, retention: Retention) -> int:
        """`caught_up_ms` in coarse steps, so that an idle reader rarely has to store it."""
        if self.caught_up_ms - self._saved_ms >= max(retention.tombstone_ms // _SAVES_PER_RETENTION, _SAVE_INTERVAL_MS_MIN):
            self._saved_ms = self.caught_up_ms
        return self._saved_ms
