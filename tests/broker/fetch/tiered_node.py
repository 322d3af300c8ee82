"""A small node whose topics have remote storage, over a store in memory and in virtual time."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from typing import TypeVar

from odradek.base.clock import ManualClock
from odradek.base.identifiers import Uuid
from odradek.broker.fetch.remote_fetch import RemoteFetches
from odradek.broker.fetch.remote_reads import RemoteReads
from odradek.broker.fetch.remote_threads import RemoteThreads
from odradek.broker.fetch.remote_times import RemoteTimes
from odradek.config.broker.remote_settings import REMOTE_FETCH_MAX_WAIT_MS
from odradek.config.topic.log_configuration import LogConfiguration
from odradek.replication.quota import RateLimit
from odradek.storage.files.memory_filesystem import MemoryFileSystem
from odradek.storage.tiered.reading.index_cache import RemoteIndexCache
from odradek.storage.tiered.reading.pieces import SegmentPieces
from odradek.storage.tiered.reading.reader import RemoteReader
from odradek.storage.tiered.remote_log import RemoteLog
from tests.broker.small_node import SmallNode
from tests.simulator.machine.virtual_loop import InlineExecutor, run_in_virtual_time
from tests.storage.tiered.memory_store import MemoryStore, copy_segments

T = TypeVar("T")
# Smaller than the segments of these tests, so that readers cross pieces as well.
PIECE_BYTES = 256


class TieredNode(SmallNode):
    """A `SmallNode` that reads from `store`; make it where a loop runs."""

    def __init__(
        self, log_configuration: LogConfiguration, *, threads: int = 2, waiting_max: int = 100, bytes_per_second_max: int = 1 << 60
    ) -> None:
        super().__init__(log_configuration=log_configuration)
        self.configuration = self.settings
        self.store = MemoryStore()
        self.remote_logs: dict[tuple[Uuid, int], RemoteLog] = {}
        remote_threads = RemoteThreads(asyncio.get_running_loop(), InlineExecutor(), lambda: threads, waiting_max)
        filesystem = MemoryFileSystem()
        indexes = RemoteIndexCache(self.store, filesystem, "/cache", self.clock, bytes_max=2_000)
        indexes.begin_empty()
        reader = RemoteReader(SegmentPieces(self.store, remote_threads.read_later, piece_bytes=PIECE_BYTES), indexes, filesystem)
        rate = RateLimit(bytes_per_second_max, windows_max=11, window_ms=1_000)
        self.remote_reads = reads = RemoteReads(self, reader, remote_threads, rate, self.clock)
        self.remote_fetches = RemoteFetches(reads, self.clock, lambda: self.settings[REMOTE_FETCH_MAX_WAIT_MS])
        self.remote_times = RemoteTimes(self, reader, remote_threads)

    def remote_log(self, topic_id: Uuid, index: int) -> RemoteLog | None:
        return self.remote_logs.get((topic_id, index))

    def tier(self, topic: str, copied_count: int, dropped_count: int, *, index: int = 0) -> None:
        """Copy the first segments of a partition, and let the first of these go from the disk."""
        partition = self.partition(topic, index)
        remote_log = self.remote_logs.setdefault((partition.topic_id, index), RemoteLog())
        copy_segments(partition.log, self.store, remote_log, copied_count, first_id=1_000 * index + 1)
        partition.log.remove_segments(list(partition.log.segments)[:dropped_count])


def with_loop(scenario: Callable[[], Coroutine[None, None, T]]) -> T:
    """The outcome of `scenario`, in virtual time."""
    return run_in_virtual_time(ManualClock(), scenario())


async def settle(is_over: Callable[[], bool] = lambda: False) -> None:
    """Let everything happen that needs no time, or all until `is_over`."""
    for _ in range(30):
        if is_over():
            return
        await asyncio.sleep(0)
