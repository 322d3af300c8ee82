"""Writes bytes to standard output without dropping any."""

from __future__ import annotations

import errno
import os
import sys


def write_stdout(data: bytes) -> None:
    """Write all of `data`, or raise OSError.

    With PYTHONUNBUFFERED, `sys.stdout.buffer` is a raw file, which writes only a part if a signal arrives or the disk fills up.
    """
    while True:
        count: int | None = sys.stdout.buffer.write(data)
        if count is None:
            raise BlockingIOError(errno.EAGAIN, os.strerror(errno.EAGAIN))
        if count >= len(data):
            return
        data = data[count:]
