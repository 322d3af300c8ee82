"""Returns memory to the operating system after a load peak, so that a node does not stay at its peak size.

Python and the C library keep freed memory for reuse, which is right while the load lasts. Two signs show that it has ended: most of a large
number of connections have closed, or the buffers for large requests stayed unused between two checks. A startup with many partitions counts
as a peak too.
"""

from __future__ import annotations

import asyncio
import gc
import sys
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Final, Protocol, final

from odradek.net.listener import forget_hosts

LOOK_INTERVAL_S: Final = 5.0
# A connection with a request in progress takes about 4 KB. Fewer than this do not justify a collection, which blocks the node.
CONNECTIONS_GONE_MIN: Final = 250
BUFFER_BYTES_MIN: Final = 1 << 20
# Opening this many partitions leaves more free memory than the 1 MiB that importing `ctypes` costs.
OPENED_PARTITIONS_MIN: Final = 4_000
# A full collection takes this much CPU time for about 100,000 partitions.
LONG_COLLECTION_S: Final = 0.1
# A broker's clients wait for every collection. These thresholds start a full one after about 10,000 new objects, instead of 90,000.
BROKER_LONG_COLLECTION_S: Final = 0.004
BROKER_GC_THRESHOLDS: Final = (700, 5, 1)
OLDEST_GENERATION: Final = 2
THAW_INTERVAL_S: Final = 3600.0
THAW_GROWTH: Final = 2


class MemoryUser(Protocol):
    """The component whose memory grows with the load: `broker.server.Server`."""

    @property
    def connections_count(self) -> int: ...

    def drop_unused_buffers(self) -> int: ...


def collect_leftovers() -> None:
    """Free what closed connections leave: cached addresses, reference cycles, and Python's free lists."""
    forget_hosts()
    gc.collect()


def return_free_pages() -> None:
    """Release the free pages inside glibc's heap (malloc_trim(3)). Other C libraries have no such call."""
    # The import fails if clients hold all file descriptors.
    with suppress(ImportError, OSError, AttributeError):
        import ctypes

        ctypes.CDLL(None).malloc_trim(0)


@final
class SurvivorFreezer:
    """An entry of `gc.callbacks` that excludes the survivors of a long full collection from later collections.

    Collecting the metadata of a million partitions would block a controller for half of the quorum's fetch timeout. Metadata has no
    reference cycles, so it is still freed. A broker also freezes cycles, which only `FrozenGarbage` frees.
    """

    __slots__ = ("_cpu_s", "_freeze", "_long_s", "_started_s")

    def __init__(
        self, cpu_s: Callable[[], float] = time.thread_time, freeze: Callable[[], None] = gc.freeze, long_s: float = LONG_COLLECTION_S
    ) -> None:
        self._long_s = long_s
        self._cpu_s = cpu_s
        self._freeze = freeze
        self._started_s = 0.0

    def __call__(self, phase: str, details: Mapping[str, int]) -> None:
        if details["generation"] != OLDEST_GENERATION:
            return
        if phase == "start":
            self._started_s = self._cpu_s()
        elif self._cpu_s() - self._started_s >= self._long_s:
            self._freeze()


def _collect_everything() -> None:
    gc.unfreeze()
    gc.collect()
    gc.freeze()


@final
class FrozenGarbage:
    """Bounds the memory of frozen cycles that have become garbage, such as the state of a coordinator that has moved.

    Finding them pauses the node for a scan of all objects, so it happens only when the heap has doubled since the last scan.
    """

    __slots__ = ("_blocks", "_collect", "_live_blocks")

    def __init__(self, blocks: Callable[[], int] = sys.getallocatedblocks, collect: Callable[[], None] = _collect_everything) -> None:
        self._blocks = blocks
        self._collect = collect
        self._live_blocks = blocks()

    async def run(self) -> None:
        """Check periodically until cancelled."""
        while True:
            await asyncio.sleep(THAW_INTERVAL_S)
            self.check()

    def check(self) -> None:
        if self._blocks() > THAW_GROWTH * self._live_blocks:
            self._collect()
            self._live_blocks = self._blocks()


@final
class SpareMemory:
    """Monitors one node. `collect` frees small objects, each of which can pin 1 MiB around it."""

    __slots__ = ("_collect", "_connections_max", "_is_start_left", "_return_pages", "_user")

    def __init__(
        self,
        user: MemoryUser,
        collect: Callable[[], object] = collect_leftovers,
        return_pages: Callable[[], None] = return_free_pages,
        *,
        opened_count: int = 0,
    ) -> None:
        """`opened_count` is the number of partitions opened at startup."""
        self._is_start_left = opened_count >= OPENED_PARTITIONS_MIN
        self._user = user
        self._collect = collect
        self._return_pages = return_pages
        # The highest connection count seen since the last collection.
        self._connections_max = 0

    async def run(self) -> None:
        """Check periodically until cancelled."""
        while True:
            await asyncio.sleep(LOOK_INTERVAL_S)
            self.look()

    def look(self) -> None:
        """Release memory if the load has dropped since the last check."""
        count = self._user.connections_count
        self._connections_max = max(self._connections_max, count)
        have_most_gone = self._connections_max - count >= max(CONNECTIONS_GONE_MIN, count)
        dropped_bytes = self._user.drop_unused_buffers()
        if have_most_gone:
            self._connections_max = count
            self._collect()
        if have_most_gone or dropped_bytes >= BUFFER_BYTES_MIN or self._is_start_left:
            self._is_start_left = False
            self._return_pages()
