"""Closes the node's logs in threads at shutdown. Each log needs several fsyncs, and a disk can serve many of them concurrently.

If a directory has many changed logs, one sync of its file system replaces all their fsyncs where the system supports that. Synced and
unchanged logs barely wait for the disk, so they are closed first, in one thread, where more would only contend. The others use
`num.recovery.threads.per.data.dir` threads per directory, as in Kafka, but at least enough to keep the disk busy. Nothing else uses the
logs at this point, and no log touches another log's state.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Sequence
from concurrent.futures import Executor

from odradek.storage.directories.log_directories import LogDirectories
from odradek.storage.directories.log_directory import LogDirectory
from odradek.storage.journal.log_flushes import SYNCED_TOGETHER_MIN
from odradek.storage.log.log import Log

# The journal commits concurrent flushes together, so eight take little longer than the 1 to 10 ms of one.
THREADS_PER_DIRECTORY_MIN = 8
# The number of logs that a thread closes per task.
LOGS_PER_PORTION = 16

Portion = tuple[LogDirectory, Sequence[Log]]


async def close_logs(logs: LogDirectories, pool: Executor, *, threads_per_directory: int, broker_epoch: int) -> None:
    """Close every log, write the checkpoints, and mark the directories that closed without errors as clean (`LogDirectories.close`)."""
    loop = asyncio.get_running_loop()
    closing = logs.begin_closing()

    async def work(portions: deque[Portion]) -> None:
        while portions:
            await loop.run_in_executor(pool, closing.close_some, *portions.popleft())

    resting: deque[Portion] = deque()

    async def portions_of(directory: LogDirectory, held: Sequence[Log]) -> deque[Portion]:
        changed: list[Log] = []
        unchanged: list[Log] = []
        for log in held:
            (unchanged if log.is_at_rest else changed).append(log)
        resting.append((directory, unchanged))
        if len(changed) >= SYNCED_TOGETHER_MIN and await loop.run_in_executor(pool, closing.sync_together, directory, changed):
            resting.append((directory, changed))
            return deque()
        return deque((directory, changed[first : first + LOGS_PER_PORTION]) for first in range(0, len(changed), LOGS_PER_PORTION))

    by_directory = await asyncio.gather(*(portions_of(directory, held) for directory, held in closing.logs.items()))
    await work(resting)
    await asyncio.gather(*(work(portions) for portions in by_directory for _ in range(min(threads_per_directory, len(portions)))))
    await loop.run_in_executor(pool, closing.finish, broker_epoch)


def threads_for(setting: int) -> int:
    """How many threads close the logs of one directory."""
    return max(setting, THREADS_PER_DIRECTORY_MIN)
