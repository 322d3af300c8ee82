"""Reads the file ranges of a response into one buffer. The C version releases the GIL once for all of them."""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import Final

from odradek.base.source_finder import c_module

# A descriptor, the position in its file, the size, and the position in the buffer.
Read = tuple[int, int, int, int]


def read_into_in_python(buffer: memoryview, reads: list[Read]) -> bool:
    """Returns False if a file ends early.

    Raises:
        ValueError: a range is negative or outside the buffer.
        OSError: a file could not be read.
    """
    if any(min(position, size, start) < 0 or start + size > len(buffer) for _, position, size, start in reads):
        raise ValueError("a range is outside the buffer")
    for descriptor, position, size, start in reads:
        done = 0
        while done < size:
            data = os.pread(descriptor, size - done, position + done)
            if not data:
                return False
            buffer[start + done : start + done + len(data)] = data
            done += len(data)
    return True


_C: Final = c_module("odradek.net._file_reads")
read_into: Final[Callable[[memoryview, list[Read]], bool]] = read_into_in_python if _C is None else _C.read_into
