"""Manages the process's file descriptors: the limit, the share for log files, and a reserve.

Files and sockets share one limit, so clients can exhaust it. A shell's soft limit is 1,024 (256 on macOS), which a process may raise, as
Java does at startup. Operations that cannot be deferred, such as an fsync by path, fall back on reserved descriptors.
"""

from __future__ import annotations

import errno
import logging
import os
import resource
import sys
from collections.abc import Callable
from typing import TypeVar

from odradek.storage.files.failure_streak import FailureStreak

Outcome = TypeVar("Outcome")

# macOS reports an unlimited hard limit but rejects it as a soft limit. This is the effective maximum (OPEN_MAX).
DARWIN_DESCRIPTORS_MAX = 10_240
# Files beyond this number are reopened on access, which takes microseconds. Open descriptors cost kernel memory.
KEPT_OPEN_MAX = 16_384
KEPT_OPEN_MIN = 64
# The assumed limit if the system has not been queried.
DESCRIPTORS_MAX_DEFAULT = 2_048
# A shortage ends when it has not recurred for this long.
OVER_AFTER_MS = 5_000
# Twice the number of concurrent disk threads, because a new connection may take a descriptor that was just released.
RESERVE_SIZE = 8
# The process or the system has reached its limit of open files. Only opening fails this way, never a read, write or fsync.
DESCRIPTOR_ERRNOS = frozenset({errno.EMFILE, errno.ENFILE})

log = logging.getLogger(__name__)


def is_descriptor_shortage(error: OSError) -> bool:
    """Whether an open failed because too many files are open. This is not a disk error."""
    return error.errno in DESCRIPTOR_ERRNOS


def raise_descriptor_limit() -> int:
    """Raise the soft descriptor limit as far as allowed, and return the resulting limit."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = wanted_limit(soft, hard, sys.platform)
    if wanted == soft:
        return soft
    try:
        resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
    except (OSError, ValueError) as error:
        log.warning(
            "limit of open files could not be raised",
            extra={
                "limit": soft,
                "wanted": wanted,
                "reason": str(error),
                "help": "raise the limit (ulimit -n, LimitNOFILE=), or lower max.connections",
            },
        )
        return soft
    return wanted


def wanted_limit(soft: int, hard: int, platform: str) -> int:
    """The soft limit to set, given the current `soft` and `hard` limits."""
    if platform == "darwin":
        hard = DARWIN_DESCRIPTORS_MAX if hard == resource.RLIM_INFINITY else min(hard, DARWIN_DESCRIPTORS_MAX)
    is_enough = soft == resource.RLIM_INFINITY or (hard != resource.RLIM_INFINITY and soft >= hard)
    return soft if is_enough else hard


def open_files_for(limit: int) -> int:
    """The number of log files to keep open: half of the descriptor limit, because client connections need the rest."""
    if limit == resource.RLIM_INFINITY:
        return KEPT_OPEN_MAX
    return max(KEPT_OPEN_MIN, min(limit // 2, KEPT_OPEN_MAX))


class DescriptorShortage:
    """Logs the start and the end of a descriptor shortage once each. `limit` is the process's descriptor limit."""

    __slots__ = ("_noted_ms", "failures", "limit")

    def __init__(self, limit: int) -> None:
        self.limit = limit
        self.failures = FailureStreak()
        self._noted_ms: int | None = None

    def note(self, error: OSError, now_ms: int) -> None:
        """Record a failed open."""
        if self._noted_ms is None:
            log.error(
                "too many files and connections are open: operations that need another fail until some are closed. Raise the limit "
                "(ulimit -n, LimitNOFILE=), or lower max.connections",
                extra={"limit": self.limit, "reason": str(error)},
            )
        self._noted_ms = now_ms
        self.failures.note(now_ms)

    def look(self, now_ms: int) -> None:
        """End the shortage if it has not recurred recently. Called periodically."""
        if self._noted_ms is not None and now_ms - self._noted_ms >= OVER_AFTER_MS and not self.failures.is_lasting(now_ms):
            self._noted_ms = None
            log.info("files can be opened again")


class DescriptorReserve:
    """Spare descriptors that are released when a short-lived open would otherwise fail. May be used in any thread."""

    __slots__ = ("_size", "_spare")

    def __init__(self, size: int = RESERVE_SIZE) -> None:
        self._size = size
        self._spare: list[int] = []
        self._fill()

    def lend(self, work: Callable[[], Outcome]) -> Outcome:
        """Return the result of `work`, which must close what it opens and be safe to retry after a failed open."""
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
