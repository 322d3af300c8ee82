"""The memory that a measurement fills, made the machine's own beforehand.

A virtual machine gives free memory back to its host within seconds, and the first write to each such page waits until the host has found
another one. That can cost more than all that a broker does with the page, and it hits whoever happens to write there first.
"""

from __future__ import annotations

import mmap
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Final

from benchmarks.brokers.processes import free_bytes

# Of what is free, so that nothing else has to go.
_FREE_SHARE_MAX: Final = 0.5
_PART_BYTES: Final = 64 << 20
# What is free at any time: more than a broker takes between two looks, less than the machine gives away within a second.
_AHEAD_BYTES: Final = 4 * _PART_BYTES
_LOOK_S: Final = 0.005
# Linux gives free memory away two seconds after some became free, and then all there is. What was freed earlier must have had its turn.
_SETTLING_S: Final = 2.5


@contextmanager
def memory_at_hand(size: int) -> Iterator[None]:
    """Write to so much free memory, and free it again as fast as others take it while the block runs.

    Who takes pages gets those that were free last. At a pace of its own, whatever is faster than that would meet pages that are gone.
    """
    count = min(size, int(free_bytes() * _FREE_SHARE_MAX)) // _PART_BYTES
    parts = [_written_part() for _ in range(count)]
    if parts:
        time.sleep(_SETTLING_S)
    free_bytes_min = free_bytes() + _AHEAD_BYTES
    is_over = threading.Event()

    def free_each() -> None:
        while parts and not is_over.wait(_LOOK_S):
            while parts and free_bytes() < free_bytes_min:
                parts.pop().close()
        for part in parts:
            part.close()

    thread = threading.Thread(target=free_each, name="memory at hand")
    thread.start()
    try:
        yield
    finally:
        is_over.set()
        thread.join()


def _written_part() -> mmap.mmap:
    part = mmap.mmap(-1, _PART_BYTES)
    with suppress(AttributeError, OSError):  # not every system has huge pages; it takes longer then
        part.madvise(mmap.MADV_HUGEPAGE)
    for position in range(0, _PART_BYTES, mmap.PAGESIZE):
        part[position] = 1
    return part
