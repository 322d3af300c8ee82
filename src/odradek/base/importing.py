"""Speeds up the import of a program's modules."""

from __future__ import annotations

import gc
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def without_collector(*, is_for_good: bool) -> Iterator[None]:
    """Disable the garbage collector during imports, where it frees nothing and takes a sixth of the time.

    With `is_for_good`, all existing objects are then frozen, so that they are never scanned. Use it if the process runs only this program.
    """
    was_enabled = gc.isenabled()
    gc.disable()
    try:
        yield
        if is_for_good:
            gc.freeze()
    finally:
        if was_enabled:
            gc.enable()
