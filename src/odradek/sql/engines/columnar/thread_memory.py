"""Returns the memory that Arrow's allocator keeps for a thread.

After a job that has handled a million rows, its thread keeps some freed pages of every size for its next job. Only that thread can give
them back, and a server has many such threads.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

import pyarrow as pa

# A shorter job has used little memory, and would spend too much of its time on getting it again.
_LONG_JOB_CPU_S: Final = 0.05


@contextmanager
def returning_memory() -> Iterator[None]:
    """Enter this around a job, in its thread."""
    started_s = time.thread_time()
    try:
        yield
    finally:
        if time.thread_time() - started_s >= _LONG_JOB_CPU_S:
            pa.default_memory_pool().release_unused()
