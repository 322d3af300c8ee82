"""Reads from the page cache only, with preadv2(2) and `RWF_NOWAIT` on Linux.

A Python that was built against an old glibc, such as conda's, does not expose the flag. The C library that it runs on usually has the call.
"""

from __future__ import annotations

import errno
import os
from functools import cache
from typing import Any, Final

# From <linux/fs.h>. It is the same on every architecture.
RWF_NOWAIT: Final = 8


def read_without_waiting(descriptor: int, buffer: bytearray, position: int) -> int:
    """Read cached bytes into `buffer`, and return their count.

    Raises:
        BlockingIOError: the first page is not in the page cache.
        OSError: the read failed, or the system or the file system does not support the flag (EOPNOTSUPP or EINVAL).
    """
    if hasattr(os, "RWF_NOWAIT"):
        return os.preadv(descriptor, (buffer,), position, RWF_NOWAIT)
    if not buffer:
        return 0
    preadv2 = _preadv2()
    import ctypes

    vector = (ctypes.c_size_t * 2)(ctypes.addressof(ctypes.c_char.from_buffer(buffer)), len(buffer))
    count: int = preadv2(descriptor, vector, 1, position, RWF_NOWAIT)
    if count < 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))
    return count


@cache
def _preadv2() -> Any:
    try:
        import ctypes

        function = ctypes.CDLL(None, use_errno=True).preadv64v2
    except (ImportError, AttributeError) as error:
        raise OSError(errno.EOPNOTSUPP, "preadv2 is not available") from error
    function.argtypes = (ctypes.c_int, ctypes.c_void_p, ctypes.c_int, ctypes.c_int64, ctypes.c_int)
    function.restype = ctypes.c_ssize_t
    return function
