"""A section whose entries are sorted by a time, and are removed from its start."""

from __future__ import annotations

from typing import Final, final

from odradek.sql.engines.views.state import Section

_TIME_BYTES: Final = 8
_ZERO: Final = 1 << 63
EARLIEST: Final = -_ZERO


def encoded_time(time: int) -> bytes:
    return (max(EARLIEST, min(time, _ZERO - 1)) + _ZERO).to_bytes(_TIME_BYTES)


@final
class TimeIndex:
    def __init__(self, section: Section) -> None:
        self.section = section
        # No entry precedes this key. A scan that starts here need not pass the deleted ones.
        self._start = section.prefix

    def key(self, time: int, suffix: bytes) -> bytes:
        """Return the key of an entry that the caller is about to write."""
        key = self.section.prefix + encoded_time(time) + suffix
        if key < self._start:
            self._start = key
        return key

    def take(self, bound: int, limit: int) -> list[tuple[int, bytes, bytes]]:
        """Remove the first entries before a time. Return the time, the suffix and the value of each."""
        section, end = self.section, self.section.prefix + encoded_time(bound)
        if end <= self._start:
            return []
        page = section.synced().scan(self._start, end, limit)
        section.writes.update({key: None for key, _ in page})
        self._start = page[-1][0] if len(page) == limit else end
        first, last = len(section.prefix), len(section.prefix) + _TIME_BYTES
        return [(int.from_bytes(key[first:last]) - _ZERO, key[last:], value) for key, value in page]
