"""Opens and closes all logs of a node, each time in a temporary thread pool."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from concurrent.futures import Executor, ThreadPoolExecutor
from contextlib import contextmanager
from typing import final

from odradek.base.clock import Clock
from odradek.broker.configs.dynamic import DynamicConfiguration
from odradek.broker.logs.closer import close_logs, threads_for
from odradek.broker.logs.opener import LogOpener, ProgressListener
from odradek.config.broker.log_settings import NUM_RECOVERY_THREADS_PER_DATA_DIR
from odradek.metadata.image import MetadataImage
from odradek.storage.directories.log_directories import LogDirectories


@final
class LogThreads:
    """If `given` is set, all work runs in that pool instead."""

    __slots__ = ("_clock", "_configuration", "_given")

    def __init__(self, configuration: DynamicConfiguration, clock: Clock, given: Executor | None) -> None:
        self._configuration = configuration
        self._clock = clock
        self._given = given

    async def open_all(self, logs: LogDirectories, image: MetadataImage, stop: asyncio.Event, on_recovery: ProgressListener | None) -> bool:
        """Open every log with its topic's configuration in `image`. Return False if `stop` was set first."""
        threads = self._configuration[NUM_RECOVERY_THREADS_PER_DATA_DIR]
        with self._pool("odradek-recovery", threads * len(logs.directories)) as pool:
            opener = LogOpener(logs, self._clock, pool, threads_per_directory=threads, on_progress=on_recovery)
            return await opener.open_all(lambda topic: self._configuration.log_configuration(topic, image), stop)

    async def close_all(self, logs: LogDirectories, *, broker_epoch: int) -> None:
        """Close every log, and mark the directories that closed without errors as clean."""
        threads = threads_for(self._configuration[NUM_RECOVERY_THREADS_PER_DATA_DIR])
        with self._pool("odradek-closing", threads * len(logs.directories)) as pool:
            await close_logs(logs, pool, threads_per_directory=threads, broker_epoch=broker_epoch)

    @contextmanager
    def _pool(self, name: str, count: int) -> Iterator[Executor]:
        if self._given is not None:
            yield self._given
            return
        own = ThreadPoolExecutor(count, thread_name_prefix=name)
        try:
            yield own
        finally:
            own.shutdown(wait=True, cancel_futures=True)
