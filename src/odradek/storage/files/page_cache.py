"""Loads a range of a file into the kernel's page cache. This waits for the disk, so it runs in a thread.

The event loop reads only what is already cached (`cached_reads`).
"""

from __future__ import annotations

import errno
import os
from typing import Final, final

from odradek.storage.files.filesystem import File

# What is copied at a time only to have it in the page cache, where the kernel cannot do without the copy.
COPIED_BYTES_MAX: Final = 256 << 10
HAS_SENDFILE: Final[bool] = hasattr(os, "sendfile")
# What `sendfile` says of a target that is no socket, or of a file system that cannot give pages away.
_REFUSALS: Final = frozenset({errno.EINVAL, errno.ENOSYS, errno.ENOTSOCK, errno.EOPNOTSUPP, errno.ENOTSUP})


@final
class ColdPages:
    """`size` bytes of `file` from `position` on, of which some are on the disk only."""

    __slots__ = ("file", "position", "size")

    def __init__(self, file: File, position: int, size: int) -> None:
        self.file = file
        self.position = position
        self.size = size

    def bring_in(self) -> None:
        """Wait until the disk has given them all.

        Nobody looks at the bytes. Sent to where nothing arrives, they are not even copied: that would take eight times the processor time
        from those who work meanwhile, and the interpreter is left alone until all are there.

        Raises:
            OSError: the disk failed.
        """
        position, end = self.position, self.position + self.size
        descriptor = self.file.fileno()
        if descriptor is not None and HAS_SENDFILE:
            position = _send_nowhere(descriptor, position, end)
        for start in range(position, end, COPIED_BYTES_MAX):
            self.file.pread(min(COPIED_BYTES_MAX, end - start), start)


def _send_nowhere(descriptor: int, position: int, end: int) -> int:
    """How far it came: to the `end`, or to that of the file, unless the system cannot do this."""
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
