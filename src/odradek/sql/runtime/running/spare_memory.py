"""Returns memory to the operating system after a peak, so that a server does not stay at its largest size.

An update of a million rows needs a few hundred MiB for some seconds. Arrow and the C library keep what is freed afterwards, which is right
while the work lasts. The process's page faults show both the peak and its end, whichever part of the server has caused it.
"""

from __future__ import annotations

import asyncio
import resource
from collections.abc import Callable
from typing import Final, final

import pyarrow as pa

from odradek.broker.spare_memory import return_free_pages

CHECK_S: Final = 5.0
# A peak has touched at least this much new memory. It has ended when less than a quarter of that is touched between two checks.
PEAK_BYTES_MIN: Final = 32 << 20


def _touched_bytes() -> int:
    return resource.getrusage(resource.RUSAGE_SELF).ru_minflt * resource.getpagesize()


def _release() -> None:
    pa.default_memory_pool().release_unused()
    return_free_pages()


@final
class SpareMemory:
    def __init__(self, touched_bytes: Callable[[], int] = _touched_bytes) -> None:
        self._touched_bytes = touched_bytes
        self._checked_bytes = self._released_bytes = touched_bytes()

    async def run(self) -> None:
        """Check periodically until cancelled."""
        while True:
            await asyncio.sleep(CHECK_S)
            if self.has_peak_ended():
                await asyncio.to_thread(_release)

    def has_peak_ended(self) -> bool:
        """Return True once for each peak."""
        previous_bytes, self._checked_bytes = self._checked_bytes, self._touched_bytes()
        is_calm = self._checked_bytes - previous_bytes < PEAK_BYTES_MIN // 4
        if not is_calm or self._checked_bytes - self._released_bytes < PEAK_BYTES_MIN:
            return False
        self._released_bytes = self._checked_bytes
        return True
