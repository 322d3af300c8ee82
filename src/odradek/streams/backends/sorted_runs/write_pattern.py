"""Decides from a sample of a store's writes whether sorted runs would cost less than writing in place."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, final

from odradek.streams.backends.external_sort import Write
from odradek.streams.backends.sqlite import SqliteBackend

# A decision covers this many writes, and uses one in `_STRIDE` of them.
WINDOW_WRITES: Final = 8_192
_STRIDE: Final = 16
_SAMPLED_KEY_BYTES: Final = 256
# Writes are scattered if the table has more than this many entries between two neighbours in the sample. That is true for half of the
# neighbours once random keys spread over 47,000 entries, which is about what the page cache holds.
GAP_ENTRIES: Final = 64
_PROBES: Final = 16
_SCATTERED_PROBES_MIN: Final = 6
# A page holds few larger entries, so runs would only write them more often.
_ENTRY_BYTES_MAX: Final = 512
# A smaller commit changes as many pages in a run as in the table.
_WRITES_PER_COMMIT_MIN: Final = 16
# A range is read from every run, which costs more than the runs save on a few writes.
_WRITES_PER_RANGE_MIN: Final = 8


@final
class WritePattern:
    """The caller counts its commits and the ranges that it reads."""

    def __init__(self, base: SqliteBackend) -> None:
        self.suits_runs = False
        self._base = base
        self._start_window()

    def _start_window(self) -> None:
        self.commit_count = self.range_count = 0
        self._write_count = self._sampled_bytes = 0
        self._sampled_keys: list[bytes] = []

    def add(self, entries: Sequence[Write]) -> None:
        for key, value in entries[-self._write_count % _STRIDE :: _STRIDE]:
            self._sampled_keys.append(key[:_SAMPLED_KEY_BYTES])
            self._sampled_bytes += len(key) + len(value or b"")
        self._write_count += len(entries)
        if self._write_count >= WINDOW_WRITES:
            self.suits_runs = self._has_small_batched_writes() and self._is_scattered()
            self._start_window()

    def _has_small_batched_writes(self) -> bool:
        return (
            self._sampled_bytes <= _ENTRY_BYTES_MAX * len(self._sampled_keys)
            and self._write_count >= _WRITES_PER_COMMIT_MIN * self.commit_count
            and self._write_count >= _WRITES_PER_RANGE_MIN * self.range_count
        )

    def _is_scattered(self) -> bool:
        keys = sorted(self._sampled_keys)
        scattered_count = 0
        for probe in range(_PROBES):
            index = probe * (len(keys) - 1) // _PROBES
            gap_end = self._base.key_after(keys[index], GAP_ENTRIES)
            scattered_count += gap_end is not None and gap_end < keys[index + 1]
        return scattered_count >= _SCATTERED_PROBES_MIN
