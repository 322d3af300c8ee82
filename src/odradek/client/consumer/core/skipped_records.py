"""The note in a commit's metadata that records were deleted before the group read them.

Once the group has committed an offset beyond the gap, only this note lets `odradek status` report it. Each commit repeats the note until it
expires, and the next owner of the partition takes it over. The application's own metadata never gets a note.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Final, final

from odradek.client.consumer.core.offsets import FINISHED_OFFSETS_PREFIX

# Long enough to be seen after a weekend.
REPORTED_MS: Final = 3 * 24 * 3_600_000
# A longer list of finished records needs the space itself. A later commit has the note again.
_OTHER_CHARACTERS_MAX: Final = 1_000
# The first number is the version.
_NOTE: Final = re.compile(r"(?:^| )odradek-skipped:1:(\d{1,19}):(\d{1,19})$")


@final
@dataclass(frozen=True, slots=True)
class SkippedRecords:
    """`count` is a number of offsets, so it includes transaction markers. `time_ms` is when the latest of them were skipped."""

    count: int
    time_ms: int

    def is_recent(self, now_ms: int) -> bool:
        return now_ms - self.time_ms < REPORTED_MS


def add_skipped(earlier: SkippedRecords | None, count: int, now_ms: int) -> SkippedRecords:
    if earlier is not None and earlier.is_recent(now_ms):
        count += earlier.count
    return SkippedRecords(count, now_ms)


def split_note(metadata: str) -> tuple[str, SkippedRecords | None]:
    """Return the metadata without its note, and the note."""
    note = _NOTE.search(metadata)
    if note is None:
        return metadata, None
    return metadata[: note.start()], SkippedRecords(int(note[1]), int(note[2]))


def with_note(metadata: str, skipped: SkippedRecords) -> str:
    metadata, _ = split_note(metadata)
    note = f"odradek-skipped:1:{skipped.count}:{skipped.time_ms}"
    if not metadata:
        return note
    if metadata.startswith(FINISHED_OFFSETS_PREFIX) and len(metadata) <= _OTHER_CHARACTERS_MAX:
        return f"{metadata} {note}"
    return metadata
