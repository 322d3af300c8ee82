"""Detects whether the kernel is writing dirty pages back to disk. The kernel blocks new writes only during writeback."""

from __future__ import annotations

import os
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Final, final

STATISTICS: Final = "/proc/vmstat"
_PAGES: Final = b"\nnr_writeback "
# `nr_writeback` is among the first counters.
_READ_BYTES: Final = 4096
# A file system journal always has a few pages under writeback.
FEW_PAGES: Final = 64
# Under a steady load, writeback pauses occasionally and can resume in the middle of a write.
PAUSE_S: Final = 1.0
# An idle reading is trusted for this long. The kernel takes longer than that to fall behind.
REST_S: Final = 0.02


@final
class WriteBack:
    """Reads Linux's VM statistics, which takes a tenth as long as writing a megabyte."""

    __slots__ = ("_descriptor", "_now_s", "_rested_s", "_seen_s")

    def __init__(self, path: str = STATISTICS, now_s: Callable[[], float] = time.monotonic) -> None:
        self._now_s = now_s
        self._seen_s = -PAUSE_S
        self._rested_s = -REST_S
        self._descriptor: int | None = None
        with suppress(OSError):
            self._descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)

    def __del__(self) -> None:
        if self._descriptor is not None:
            os.close(self._descriptor)

    def is_under_way(self) -> bool:
        """Whether writeback is in progress or was recently. Also True if that cannot be determined."""
        now_s = self._now_s()
        if self._descriptor is None or now_s < self._seen_s + PAUSE_S:
            return True
        if now_s < self._rested_s + REST_S:
            return False
        _, name, rest = os.pread(self._descriptor, _READ_BYTES, 0).partition(_PAGES)
        if name and int(rest.partition(b"\n")[0]) <= FEW_PAGES:
            self._rested_s = now_s
            return False
        self._seen_s = now_s
        return True
