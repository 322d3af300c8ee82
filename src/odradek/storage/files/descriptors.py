"""File descriptors of this process: how many it may have, how many go to files of logs, and some in reserve.

Files and sockets draw on one number, so clients can take all there are. A shell gives 1,024 (macOS 256) and lets every process have more
when it asks, as Java does at its start. What a node cannot put off, such as an fsync by name, is done with descriptors that are kept open
for nothing else.
"""

from __future__ import annotations

import errno
import logging
import os
import resource
import sys
from collections.abc import Callable
from typing import TypeVar

Outcome = TypeVar("Outcome")

# macOS names no limit as the hard one and refuses to set it so; this is what it means (OPEN_MAX).
DARWIN_DESCRIPTORS_MAX = 10_240
# Files beyond this number are opened again when they are touched, which costs microseconds; descriptors cost memory of the kernel.
KEPT_OPEN_MAX = 16_384
KEPT_OPEN_MIN = 64
# The limit where nobody has asked the system for it.
DESCRIPTORS_MAX_DEFAULT = 2_048
# A shortage is over when nobody has met it for so long.
OVER_AFTER_MS = 5_000
# As many threads as wait for disks at the same time, and as many again, since a client may take what was just let go.
RESERVE_SIZE = 8
# The process, or the machine, has as many files and sockets open as it may. Only opening fails so, never reading, writing or an fsync.
DESCRIPTOR_ERRNOS = frozenset({errno.EMFILE, errno.ENFILE})

log = logging.getLogger("odradek.storage.descriptors")


def is_descriptor_shortage(error: OSError) -> bool:
    """Whether a file could not be opened because too many are open. Nothing was asked of the disk."""
    return error.errno in DESCRIPTOR_ERRNOS


def raise_descriptor_limit() -> int:
    """Let this process have as many descriptors as it may; how many that are."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = wanted_limit(soft, hard, sys.platform)
    if wanted == soft:
        return soft
    try:
        resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
    except (OSError, ValueError) as error:
        log.warning("limit of open files could not be raised", extra={"limit": soft, "wanted": wanted, "reason": str(error)})
        return soft
    return wanted


def wanted_limit(soft: int, hard: int, platform: str) -> int:
    """To what the limit in force, `soft`, should be changed where it may be raised to `hard`."""
    if platform == "darwin":
        hard = DARWIN_DESCRIPTORS_MAX if hard == resource.RLIM_INFINITY else min(hard, DARWIN_DESCRIPTORS_MAX)
    is_enough = soft == resource.RLIM_INFINITY or (hard != resource.RLIM_INFINITY and soft >= hard)
    return soft if is_enough else hard


def open_files_for(limit: int) -> int:
    """How many files of logs to keep open where the process may have `limit` descriptors: half of them, for clients need the others."""
    if limit == resource.RLIM_INFINITY:
        return KEPT_OPEN_MAX
    return max(KEPT_OPEN_MIN, min(limit // 2, KEPT_OPEN_MAX))


class DescriptorShortage:
    """Says once that there are no descriptors left, and once that there are again. `limit` is how many the process may have."""

    __slots__ = ("_noted_ms", "limit")

    def __init__(self, limit: int) -> None:
        self.limit = limit
        self._noted_ms: int | None = None

    def note(self, error: OSError, now_ms: int) -> None:
        """A file could not be opened."""
        if self._noted_ms is None:
            log.error(
                "too many files and connections are open: what needs another one is refused until some are closed. "
                "Raise the limit (ulimit -n, LimitNOFILE=), or lower max.connections",
                extra={"limit": self.limit, "reason": str(error)},
            )
        self._noted_ms = now_ms

    def look(self, now_ms: int) -> None:
        """Some time has passed."""
        if self._noted_ms is not None and now_ms - self._noted_ms >= OVER_AFTER_MS:
            self._noted_ms = None
            log.info("files can be opened again")


class DescriptorReserve:
    """Descriptors that are let go when a file has to be opened for a moment and there is no other. May be used in any thread."""

    __slots__ = ("_size", "_spare")

    def __init__(self, size: int = RESERVE_SIZE) -> None:
        self._size = size
        self._spare: list[int] = []
        self._fill()

    def lend(self, work: Callable[[], Outcome]) -> Outcome:
        """The outcome of `work`, which opens something, closes it, and can be done again where nothing could be opened."""
        if len(self._spare) < self._size:
            self._fill()
        while True:
            try:
                return work()
            except OSError as error:
                if not is_descriptor_shortage(error) or not self._spare:
                    raise
                os.close(self._spare.pop())

    def _fill(self) -> None:
        while len(self._spare) < self._size:
            try:
                self._spare.append(os.open(os.devnull, os.O_RDONLY | os.O_CLOEXEC))
            except OSError:
                return
