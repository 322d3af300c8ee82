"""Gives memory back to the system when the load that needed it has gone: a node does not stay as large as its busiest hour.

Python and the C library keep what is freed for the next time. That is right while the load lasts, so nothing is done then. Two things
say that it is over: most of many connections have closed, or buffers for large requests have lain unused from one look to the next.
A start with many partitions is such a load, too.
"""

from __future__ import annotations

import asyncio
import gc
from collections.abc import Callable
from contextlib import suppress
from typing import Final, Protocol, final

from odradek.net.listener import forget_hosts

LOOK_INTERVAL_S: Final = 5.0
# A connection with a request in process takes some 4 KB: fewer than these are not worth a collection, for which everybody waits.
CONNECTIONS_GONE_MIN: Final = 250
BUFFER_BYTES_MIN: Final = 1 << 20
# What a start reads for so many leaves more than the mebibyte that it takes to be able to give it back (`ctypes`).
OPENED_PARTITIONS_MIN: Final = 4_000


class MemoryUser(Protocol):
    """What grows with the load: `broker.server.Server`."""

    @property
    def connections_count(self) -> int: ...

    def drop_unused_buffers(self) -> int: ...


def collect_leftovers() -> None:
    """Free what connections leave behind: their addresses, cycles, and Python's lists of free objects."""
    forget_hosts()
    gc.collect()


def return_free_pages() -> None:
    """Have glibc give back the free pages in the midst of its heap (malloc_trim(3)); other C libraries have no such call."""
    # Clients may hold every descriptor, and then no module can be loaded.
    with suppress(ImportError, OSError, AttributeError):
        import ctypes

        ctypes.CDLL(None).malloc_trim(0)


@final
class SpareMemory:
    """Watches one node. `collect` frees small things, each of which holds on to a mebibyte around it."""

    __slots__ = ("_collect", "_connections_max", "_is_start_left", "_return_pages", "_user")

    def __init__(
        self,
        user: MemoryUser,
        collect: Callable[[], object] = collect_leftovers,
        return_pages: Callable[[], None] = return_free_pages,
        *,
        opened_count: int = 0,
    ) -> None:
        """`opened_count` is how many partitions the start has opened."""
        self._is_start_left = opened_count >= OPENED_PARTITIONS_MIN
        self._user = user
        self._collect = collect
        self._return_pages = return_pages
        # The most that a look has seen since the last collection.
        self._connections_max = 0

    async def run(self) -> None:
        """Look until cancelled."""
        while True:
            await asyncio.sleep(LOOK_INTERVAL_S)
            self.look()

    def look(self) -> None:
        """Give back what the load has left since the last look."""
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
