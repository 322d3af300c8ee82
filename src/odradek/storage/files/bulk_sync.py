"""Flushes a whole file system with one call (syncfs(2)), which replaces up to eight fsyncs for each of thousands of logs.

The call is trusted only on ext4 and XFS under Linux 5.8 or later. Earlier kernels do not report write errors through it, and on FUSE and
network file systems it may not reach the storage. It reports every write error on the file system since its descriptor was opened.

Before Linux 5.17, syncfs does not report a failed journal commit. Both file systems reject all writes after one, so whatever relies on the
sync, such as a checkpoint or the clean shutdown marker, must be written afterwards and to the same file system.
"""

from __future__ import annotations

import os
import re
import sys
from typing import Final

KERNEL_MIN: Final = (5, 8)
TRUSTED_TYPES: Final = ("ext4", "xfs")


def is_trusted(kernel_release: str, mount_table: str, device: int) -> bool:
    """Whether syncfs is reliable for `device`. `mount_table` has the format of proc_pid_mountinfo(5)."""
    version = re.match(r"(\d+)\.(\d+)", kernel_release)
    if version is None or (int(version[1]), int(version[2])) < KERNEL_MIN:
        return False
    return file_system_type(mount_table, device) in TRUSTED_TYPES


def file_system_type(mount_table: str, device: int) -> str | None:
    """The type of the file system on `device`, such as ext4. `mount_table` has the format of proc_pid_mountinfo(5)."""
    number = f"{os.major(device)}:{os.minor(device)}"
    for line in mount_table.splitlines():
        mount, _, source = line.partition(" - ")
        if mount.split(" ")[2:3] == [number]:
            return source.partition(" ")[0]
    return None


def can_sync(descriptor: int) -> bool:
    """Whether `sync_file_system` is available and reliable for the file system of this descriptor."""
    if sys.platform != "linux":
        return False
    try:
        import ctypes

        with open("/proc/self/mountinfo", encoding="utf-8", errors="replace") as table:
            return hasattr(ctypes.CDLL(None), "syncfs") and is_trusted(os.uname().release, table.read(), os.fstat(descriptor).st_dev)
    except ImportError, OSError:
        return False


def sync_file_system(descriptor: int) -> None:
    """Make all data and names on the file system of this descriptor durable.

    Raises:
        OSError: a write to any file on it has failed since the descriptor was opened.
    """
    import ctypes

    if ctypes.CDLL(None, use_errno=True).syncfs(descriptor) != 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))
    # On ext4 without a journal, syncfs writes the last metadata blocks after it has flushed the drive's cache.
    os.fsync(descriptor)
