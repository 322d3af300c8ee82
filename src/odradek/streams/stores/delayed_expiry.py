"""Keeps each window for the retention period after its last write, by the wall clock, as a topic keeps its records.

A backfill advances the stream time by weeks within seconds, so that time alone would expire windows that were just written.
A window that was closed at a *checkpoint* has had its last write, and may expire one retention period later. That starts the next
checkpoint, so a window stays for at most two periods after it has closed. A store that is restored starts a new checkpoint.
"""

from __future__ import annotations

import struct
from typing import Final, final

from odradek.streams.stores.backend import Backend

# The window and session stores use the higher one-byte keys.
_KEY: Final = b"\xfa"
_SAVED: Final = struct.Struct(">qqq")


@final
class DelayedExpiry:
    """`kept_from` is the time of the oldest window that has to stay."""

    def __init__(self, backend: Backend, retention_ms: int) -> None:
        self._backend, self._retention_ms = backend, retention_ms
        self.kept_from: int
        self.load()

    def load(self) -> None:
        saved = self._backend.get(_KEY)
        self.kept_from, self._checkpoint_ms, self._open_from = (0, -1, 0) if saved is None else _SAVED.unpack(saved)

    def advance(self, now_ms: int, open_from: int) -> None:
        """`open_from` is the time of the oldest window that still accepts records."""
        if self._checkpoint_ms >= 0 and now_ms < self._checkpoint_ms + self._retention_ms:
            return
        self.kept_from = max(self.kept_from, self._open_from)
        self._checkpoint_ms, self._open_from = now_ms, open_from
        self._backend.put(_KEY, _SAVED.pack(self.kept_from, now_ms, open_from))
