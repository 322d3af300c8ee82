"""The thread pools for blocking disk I/O. All their threads start with the node.

An executor normally starts a thread when a task finds none idle. If the system could not start one at that point, as in a container with a
process limit, a write to the metadata log would fail and the node would have to exit.

The metadata log has a dedicated thread. A controller fetches only after flushing its log, and a leader resigns after three seconds without
fetches. Queuing after the flushes, cold reads and coordinator loads of a colocated broker could take longer than that.
"""

from __future__ import annotations

import asyncio
import threading
from concurrent.futures import Executor, ThreadPoolExecutor
from typing import Final

from odradek.base.errors import StartRefused
from odradek.storage.files.disk_steps import DiskSteps, error_of, next_call

# More would only queue at the same disk.
POOL_THREADS: Final = 4
# The metadata log has one flush in progress at a time.
METADATA_THREADS: Final = 1


def disk_pool(threads: int = POOL_THREADS) -> ThreadPoolExecutor:
    """Create a pool and start all of its threads.

    Raises:
        StartRefused: the system cannot start the threads.
    """
    pool = ThreadPoolExecutor(threads, thread_name_prefix="odradek-disk")
    # Each thread blocks on the barrier, so that none is idle before the last one has started.
    together = threading.Barrier(threads)
    try:
        for _ in range(threads):
            pool.submit(together.wait)
    except RuntimeError as error:
        together.abort()
        pool.shutdown(wait=True, cancel_futures=True)
        raise StartRefused(
            f"cannot start {threads} disk threads: {error}; raise the user's process limit (ulimit -u, TasksMax=)"
        ) from error
    return pool


async def run_in_pool(steps: DiskSteps, pool: Executor) -> None:
    """Run all steps, whose calls wait for the disk in `pool`."""
    loop = asyncio.get_running_loop()
    call = next_call(steps)
    while call is not None:
        call = next_call(steps, await loop.run_in_executor(pool, error_of, call))
