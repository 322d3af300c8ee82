"""The lock on a log directory's `.lock`. It excludes Apache Kafka and every other Odradek node, even one in this process.

Kafka takes a POSIX lock, and earlier Odradek releases take `flock` as well. Holding both is not portable: macOS, the BSDs and NFS keep them
in one table, where the second conflicts with the first.
"""

from __future__ import annotations

import errno
import fcntl
import os
import struct
import sys
from typing import Final

# At least the size of `struct flock`. On Linux the lock type comes first, and zeros in the other fields mean the whole file.
_FLOCK_BYTES: Final = 64


def lock_exclusively(descriptor: int) -> None:
    """Lock the file until `descriptor` is closed.

    Raises:
        OSError: EAGAIN or EACCES if the file is already locked.
    """
    fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    if sys.platform == "linux":
        # Here `flock` only detects an earlier release, and does not exclude Kafka. An open file description lock excludes both.
        fcntl.flock(descriptor, fcntl.LOCK_UN)
        try:
            fcntl.fcntl(descriptor, fcntl.F_OFD_SETLK, struct.pack("h", fcntl.F_WRLCK).ljust(_FLOCK_BYTES, b"\0"))
        except OSError as error:
            if error.errno != errno.EINVAL:
                raise
            # The kernel, or a sandbox that emulates it, has no such locks.
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            fcntl.lockf(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)


def is_locked(path: str) -> bool:
    """Whether a node holds the lock. False if the file is missing or unreadable.

    This takes no lock, so it cannot make a concurrent start fail. Do not call it in a node: closing a file releases a process's POSIX lock.
    """
    try:
        with open(path, "rb") as file:
            try:
                os.lockf(file.fileno(), os.F_TEST, 0)
            except OSError as error:
                return error.errno in (errno.EAGAIN, errno.EACCES)
    except OSError:
        return False
    return False
