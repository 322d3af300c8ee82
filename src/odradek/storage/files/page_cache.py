"""Loads a range of a file into the kernel's page cache. This waits for the disk, so it runs in a thread.

The event loop reads only what is already cached (`cached_reads`).
"""

from __future__ import annotations

import errno
import os
from collections.abc import Callable
from functools import partial
from typing import Final, Protocol, final, runtime_checkable

from odradek.storage.files.filesystem import File

# The read size for populating the page cache where `sendfile` cannot be used.
COPIED_BYTES_MAX: Final = 256 << 10
HAS_SENDFILE: Final[bool] = hasattr(os, "sendfile")
# The errors of `sendfile` for a target that is not a socket, or for a file system that does not support it.
_REFUSALS: Final = frozenset({errno.EINVAL, errno.ENOSYS, errno.ENOTSOCK, errno.EOPNOTSUPP, errno.ENOTSUP})


@runtime_checkable
class GuardsReads(Protocol):
    """A file that releases its readers when its disk is given up (`guarded_filesystem`)."""

    def guard_read(self, read: Callable[[], int]) -> int: ...


class PageCheck(Protocol):
    """A verification of pages, which also loads them."""

    def run(self, file: File, position: int, size: int) -> None:
        """Read the range in a thread. Raises OSError if the disk fails."""
        ...

    def finish(self) -> None:
        """Record the result on the event loop."""
        ...


@final
class ColdPages:
    """A byte range of `file` that is not entirely in the page cache, or that needs `check` before it is served."""

    __slots__ = ("check", "file", "position", "size")

    def __init__(self, file: File, position: int, size: int, check: PageCheck | None = None) -> None:
        self.check = check
        self.file = file
        self.position = position
        self.size = size

    def bring_in(self) -> None:
        """Block until the whole range is in the page cache.

        The bytes are sent to /dev/null, which avoids copying them. Copying would take eight times as much CPU time from other threads.
        `sendfile` also stays out of the interpreter until it is done.

        Raises:
            OSError: the disk failed.
        """
        if self.check is not None:
            self.check.run(self.file, self.position, self.size)
            return
        position, end = self.position, self.position + self.size
        descriptor = self.file.fileno()
        if descriptor is not None and HAS_SENDFILE:
            send = partial(_send_nowhere, descriptor, position, end)
            position = self.file.guard_read(send) if isinstance(self.file, GuardsReads) else send()
        for start in range(position, end, COPIED_BYTES_MAX):
            self.file.pread(min(COPIED_BYTES_MAX, end - start), start)


def _send_nowhere(descriptor: int, position: int, end: int) -> int:
    """Send the range to /dev/null and return the position reached, which is `end` unless `sendfile` is unsupported."""
    nowhere = os.open(os.devnull, os.O_WRONLY | os.O_CLOEXEC)
    try:
        while position < end:
            sent = os.sendfile(nowhere, descriptor, position, end - position)
            if sent == 0:
                return end
            position += sent
    except OSError as error:
        if error.errno not in _REFUSALS:
            raise
    finally:
        os.close(nowhere)
    return position
