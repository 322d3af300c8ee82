"""The event loop of a dedicated node process: asyncio's loop, which serves the node's sockets whenever it would otherwise wait.

asyncio's path from a ready descriptor to its callback and back costs as much as a small request, and a nested epoll is polled twice. A lone
request pays all of that. The loop's `select` is therefore delegated to a `Waiter`, which waits for both the node's sockets and asyncio's
selector. It runs turn after turn until asyncio has work: a ready descriptor, a newly scheduled callback or a due timer.

A node embedded in another loop nests its epoll in that loop instead (`readiness`). Nodes use this loop only on Linux.
"""

from __future__ import annotations

import asyncio
import selectors
from collections.abc import Callable
from contextvars import Context
from typing import Final, Protocol, TypeVarTuple, Unpack

Arguments = TypeVarTuple("Arguments")

# Called for every step of every task, without the cost of `super`.
_call_soon: Final = asyncio.SelectorEventLoop.call_soon
_call_at: Final = asyncio.SelectorEventLoop.call_at


class Waiter(Protocol):
    """Waits in place of asyncio's selector."""

    # Set when asyncio has work that no descriptor signals.
    is_wanted: bool
    # When the current `serve` returns at the latest, on the loop's clock.
    deadline_s: float

    def serve(self, timeout_s: float) -> bool:
        """Serve until `is_wanted` or `timeout_s` (negative: no limit). Return whether an asyncio descriptor is ready."""
        ...


class TurnSelector(selectors.DefaultSelector):
    """asyncio's selector, which delegates waiting to a waiter that watches its epoll descriptor."""

    def __init__(self) -> None:
        super().__init__()
        self.waiter: Waiter | None = None

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        if self.waiter is None:
            return super().select(timeout)
        return super().select(0) if self.waiter.serve(-1.0 if timeout is None else max(timeout, 0.0)) else []


class TurnLoop(asyncio.SelectorEventLoop):
    """An event loop that accepts one waiter."""

    def __init__(self) -> None:
        self._turn_selector = TurnSelector()
        super().__init__(self._turn_selector)

    @property
    def waiter(self) -> Waiter | None:
        return self._turn_selector.waiter

    @waiter.setter
    def waiter(self, waiter: Waiter | None) -> None:
        self._turn_selector.waiter = waiter

    def selector_descriptor(self) -> int:
        """Return the descriptor that is readable when any of asyncio's descriptors is ready."""
        return self._turn_selector.fileno()

    def call_soon(
        self, callback: Callable[[Unpack[Arguments]], object], *args: *Arguments, context: Context | None = None
    ) -> asyncio.Handle:
        if (waiter := self._turn_selector.waiter) is not None:
            waiter.is_wanted = True
        return _call_soon(self, callback, *args, context=context)

    def call_at(
        self, when: float, callback: Callable[[Unpack[Arguments]], object], *args: *Arguments, context: Context | None = None
    ) -> asyncio.TimerHandle:
        if (waiter := self._turn_selector.waiter) is not None and when < waiter.deadline_s:
            waiter.is_wanted = True
        return _call_at(self, when, callback, *args, context=context)
