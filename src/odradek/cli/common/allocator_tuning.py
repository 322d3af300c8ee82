"""Has a command that moves megabytes keep the memory that it frees, for the next megabytes."""

from __future__ import annotations

from typing import Final

# Just below the largest object that glibc learns from.
USUAL_BYTES: Final = (32 << 20) - (64 << 10)


def keep_freed_memory() -> None:
    """Let large objects be usual.

    glibc gives the memory of a large object back to the system, and the next one is made of new pages that are cleared first: a fifth of
    the time of `odradek consume`. Once one of this size was freed, it takes all smaller ones for usual (mallopt(3), M_MMAP_THRESHOLD).
    Nobody touches this one, so that it costs two system calls; with other C libraries it changes nothing.
    """
    bytes(USUAL_BYTES)
