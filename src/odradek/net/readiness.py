"""Socket readiness: one epoll call per turn for all sockets, instead of asyncio's dispatch for each socket.

asyncio creates a selector key, a handle and a context for every ready socket, which costs as much as the rest of a small request. A node's
sockets therefore use a dedicated epoll. All ready callbacks run together, and the turn ends right after the last one. In a dedicated node
process the event loop waits on this epoll (`turn_loop`); otherwise the loop watches its descriptor like any other.

`Readiness` is the subset of an event loop that sockets need, so a plain loop can be used where there is no epoll or no real socket.

Compiled by mypyc; the module also runs interpreted.
"""

from __future__ import annotations

import asyncio
import select
import sys
import time
from collections.abc import Callable
from math import inf
from typing import Final, Protocol, final

from odradek.net.busy_poll import AWAKE_S_MAX, StayingAwake
from odradek.net.turn import Turn
from odradek.net.turn_loop import TurnLoop

HAS_EPOLL: bool = hasattr(select, "epoll")
# Linux's values. The `select` constants do not exist on systems without epoll.
READABLE: Final = 0x001
WRITABLE: Final = 0x004
# Maximum sockets read before any gets a response. With more, a request would wait longer for others than for its own work.
READY_MAX: Final = 256
# The number of callbacks after which the event loop gets control, to run work that does not come from a socket.
CALLS_MAX: Final = 32

# Read twice per turn, without looking it up in its module.
_monotonic: Final = time.monotonic

Callback = Callable[[], None]


class Epoll(Protocol):
    """The subset of `select.epoll` in use. `poll` returns (descriptor, events) pairs."""

    @property
    def closed(self) -> bool: ...

    def fileno(self) -> int: ...

    def register(self, descriptor: int, mask: int, /) -> None: ...

    def modify(self, descriptor: int, mask: int, /) -> None: ...

    def unregister(self, descriptor: int, /) -> None: ...

    def poll(self, timeout_s: float, count_max: int, /) -> list[tuple[int, int]]: ...

    def close(self) -> None: ...


class Readiness(Protocol):
    """Runs callbacks for ready descriptors (level-triggered)."""

    def add_reader(self, descriptor: int, callback: Callback, /) -> object: ...

    def remove_reader(self, descriptor: int, /) -> object: ...

    def add_writer(self, descriptor: int, callback: Callback, /) -> object: ...

    def remove_writer(self, descriptor: int, /) -> object: ...


def readiness_of(loop: asyncio.AbstractEventLoop, turn: Turn) -> Readiness:
    """Return the fastest available implementation for real sockets."""
    return EpollReadiness(loop, turn) if HAS_EPOLL else loop


def _system_epoll() -> Epoll:
    if sys.platform == "linux":
        return select.epoll()
    raise NotImplementedError("only Linux has epoll")


@final
class EpollReadiness:
    """A node's epoll. Callers must remove a descriptor before closing it."""

    __slots__ = (
        "_awake",
        "_epoll",
        "_host",
        "_idle_s",
        "_loop",
        "_loop_descriptor",
        "_readers",
        "_turn",
        "_woke_s",
        "_writers",
        "deadline_s",
        "is_wanted",
    )

    def __init__(self, loop: asyncio.AbstractEventLoop, turn: Turn, epoll: Epoll | None = None) -> None:
        """`epoll` defaults to a new system epoll. One that is passed in is nested in the loop, which watches its descriptor."""
        self._loop = loop
        self._turn = turn
        self._awake = StayingAwake()
        self._epoll: Epoll = _system_epoll() if epoll is None else epoll
        self._readers: dict[int, Callback] = {}
        self._writers: dict[int, Callback] = {}
        # Whether the event loop has work other than its descriptors.
        self.is_wanted = False
        self.deadline_s = inf
        # The loop that waits on this epoll, and its selector's descriptor. A second node in the same loop is nested instead.
        self._host: TurnLoop | None = None
        self._loop_descriptor = -1
        self._idle_s = 0.0
        self._woke_s = time.monotonic()
        if epoll is None and isinstance(loop, TurnLoop) and loop.waiter is None:
            self._host = loop
            self._loop_descriptor = loop.selector_descriptor()
            self._epoll.register(self._loop_descriptor, READABLE)
            loop.waiter = self
            turn.scheduler.is_timed_by_poller = True
        else:
            loop.add_reader(self._epoll.fileno(), self.call_ready)

    def add_reader(self, descriptor: int, callback: Callback, /) -> None:
        mask_before = self._mask_of(descriptor)
        self._readers[descriptor] = callback
        self._apply(descriptor, mask_before)

    def remove_reader(self, descriptor: int, /) -> None:
        mask_before = self._mask_of(descriptor)
        self._readers.pop(descriptor, None)
        self._apply(descriptor, mask_before)

    def add_writer(self, descriptor: int, callback: Callback, /) -> None:
        mask_before = self._mask_of(descriptor)
        self._writers[descriptor] = callback
        self._apply(descriptor, mask_before)

    def remove_writer(self, descriptor: int, /) -> None:
        mask_before = self._mask_of(descriptor)
        self._writers.pop(descriptor, None)
        self._apply(descriptor, mask_before)

    def _mask_of(self, descriptor: int) -> int:
        return (READABLE if descriptor in self._readers else 0) | (WRITABLE if descriptor in self._writers else 0)

    def _apply(self, descriptor: int, mask_before: int) -> None:
        mask = self._mask_of(descriptor)
        if mask == mask_before:
            return
        if mask_before == 0:
            self._epoll.register(descriptor, mask)
        elif mask == 0:
            self._epoll.unregister(descriptor)
        else:
            self._epoll.modify(descriptor, mask)

    def serve(self, timeout_s: float) -> bool:
        """Run turns until the event loop has work, or for at most `timeout_s` (negative: no limit).

        Return whether one of the loop's own descriptors is ready.
        """
        self.is_wanted = False
        # The same clock as `loop.time`, without the cost of a Python call after every turn.
        now_s = _monotonic()
        self.deadline_s = inf if timeout_s < 0 else now_s + timeout_s
        while True:
            self._turn.scheduler.review(now_s - self._woke_s)
            ready = self._wait(timeout_s)
            self._woke_s = _monotonic()
            self._idle_s += self._woke_s - now_s
            if not ready:
                return False
            if self._call_each(ready):
                return True
            if self.is_wanted:
                return False
            now_s = _monotonic()
            if timeout_s >= 0:
                timeout_s = self.deadline_s - now_s
                if timeout_s <= 0:
                    return False

    def busy_s(self) -> float:
        """A clock that stops while the loop waits for work. A nested epoll does not see those waits, and uses the thread's CPU time."""
        return time.thread_time() if self._host is None else time.monotonic() - self._idle_s

    def _wait(self, timeout_s: float) -> list[tuple[int, int]]:
        """Return the descriptors that become ready within `timeout_s`, which starts after any busy-polling (`busy_poll`)."""
        if self._turn.is_request_expected and timeout_s != 0:
            self._turn.is_request_expected = False
            if self._awake.decide():
                until_s = time.monotonic() + AWAKE_S_MAX
                ready = self._epoll.poll(0, READY_MAX)
                while not ready and time.monotonic() < until_s:
                    ready = self._epoll.poll(0, READY_MAX)
                self._awake.note(has_come=bool(ready))
                if ready:
                    return ready
        return self._epoll.poll(timeout_s, READY_MAX)

    def call_ready(self) -> None:
        """Run the ready callbacks, end the turn, and poll again.

        Polling again wastes a system call if nothing has arrived, but otherwise saves a trip through the event loop.
        """
        calls_count = 0
        while calls_count < CALLS_MAX and not self._epoll.closed:
            ready = self._epoll.poll(0, READY_MAX)
            if not ready:
                return
            calls_count += len(ready)
            self._call_each(ready)

    def _call_each(self, ready: list[tuple[int, int]]) -> bool:
        """Run one turn. Return whether the loop's own descriptor is ready."""
        is_loop_ready = False
        self._turn.gather()
        for descriptor, events in ready:
            if descriptor == self._loop_descriptor:
                is_loop_ready = True
                continue
            # The next read or write detects an error or hang-up. An earlier callback may have closed this socket.
            if events != WRITABLE:
                reader = self._readers.get(descriptor)
                if reader is not None:
                    self._call(reader)
            if events != READABLE:
                writer = self._writers.get(descriptor)
                if writer is not None:
                    self._call(writer)
        self._turn.end()
        return is_loop_ready

    def _call(self, callback: Callback) -> None:
        try:
            callback()
        except Exception as error:  # one socket's failure must not stall the others
            self._loop.call_exception_handler({"message": "a socket's callback failed", "exception": error})

    def close(self) -> None:
        """Stop watching all descriptors. This does not close the sockets."""
        if self._host is not None:
            self._host.waiter = None
        else:
            self._loop.remove_reader(self._epoll.fileno())
        self._epoll.close()
