"""Makes glibc reuse freed memory in commands that move many megabytes."""

from __future__ import annotations

from functools import cache
from typing import Final

# Just below the maximum of glibc's dynamic mmap threshold.
USUAL_BYTES: Final = (32 << 20) - (64 << 10)


@cache
def keep_freed_memory() -> None:
    """Raise glibc's mmap threshold by allocating and freeing one large object.

    glibc returns the memory of a large object to the kernel, so the next one needs freshly zeroed pages. That took a fifth of the run time
    of `odradek consume`. After an object of this size is freed, glibc serves all smaller ones from the heap (mallopt(3), M_MMAP_THRESHOLD).
    The object is never touched, so it costs two system calls. Other C libraries are unaffected.
    """
    bytes(USUAL_BYTES)
