"""The memory that a measurement fills, made the machine's own beforehand.

A virtual machine gives free memory back to its host within seconds, and the first write to each such page waits until the host has found
another one. That can cost more than all that a broker does with the page, and it hits whoever happens to write there first.
"""

from __future__ import annotations

import mmap
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Final

from benchmarks.brokers.processes import free_bytes

# Of what is free, so that nothing else has to go.
_FREE_SHARE_MAX: Final = 0.5
# A huge page, and the least that Linux gives to its host (free page reporting).
BLOCK_BYTES: Final = 2 << 20
# Of madvise(2); Python has no name for it. Said of a part of a huge page, it has that taken apart at once.
_COLD: Final = 20


@contextmanager
def memory_at_hand(size: int) -> Iterator[None]:
    """Write to so much free memory, and free it but for one page of each huge one, which is kept while the block runs.

    The host gets only blocks that are free as a whole, and who takes pages gets those of broken blocks first.
    """
    size = min(size, int(free_bytes() * _FREE_SHARE_MAX)) // BLOCK_BYTES * BLOCK_BYTES
    if size == 0:
        yield
        return
    # Shared memory, which is the default, has no huge pages.
    with mmap.mmap(-1, size, mmap.MAP_PRIVATE) as memory:
        with suppress(AttributeError, OSError):  # a system without huge pages: the measurement takes the memory as it comes
            _break_blocks(memory)
        yield


def _break_blocks(memory: mmap.mmap) -> None:
    starts = range(0, len(memory), BLOCK_BYTES)
    memory.madvise(mmap.MADV_HUGEPAGE)
    for start in starts:
        memory[start] = 1
    # Or the system would fill them up again.
    memory.madvise(mmap.MADV_NOHUGEPAGE)
    for start in starts:
        memory.madvise(_COLD, start, mmap.PAGESIZE)
        memory.madvise(mmap.MADV_DONTNEED, start + mmap.PAGESIZE, BLOCK_BYTES - mmap.PAGESIZE)
