"""Closes an asyncio client that the program has started and then dropped.

The event loop refers to a client's tasks, so a client whose tasks referred back to it would never be collected. Callbacks and tasks that
outlive a call are therefore bound to `_background`, a second object with the same attributes.
"""

from __future__ import annotations

import asyncio
import os
import warnings
from abc import ABC, abstractmethod
from contextlib import suppress
from typing import Final, Self

# The event loop has only weak references to tasks.
_closing: Final[set[asyncio.Task[None]]] = set()


def warn_unclosed(client_type: type) -> None:
    warnings.warn(f"unclosed {client_type.__name__}: call `close`, or use it as a context manager", ResourceWarning, stacklevel=3)


class ClosedWhenAbandoned(ABC):
    """A base class of the asyncio clients. Their `start` calls `_expect_close`, and their `close` calls `_note_close`."""

    # The event loop and the process in which the client is waiting to be closed.
    _open_in: tuple[asyncio.AbstractEventLoop, int] | None = None
    _twin: Self | None = None

    @abstractmethod
    async def start(self) -> Self: ...

    @abstractmethod
    async def close(self) -> None: ...

    async def __aenter__(self) -> Self:
        await self.start()
        # The block closes the client.
        self._note_close()
        return self

    @property
    def _background(self) -> Self:
        if self._twin is None:
            self._twin = object.__new__(type(self))
            # A copy, because Python stores the values of the original dictionary inside the object that is to be collected.
            self._twin.__dict__ = self.__dict__ = dict(self.__dict__.items())
        return self._twin

    def _expect_close(self) -> None:
        self._background._open_in = asyncio.get_running_loop(), os.getpid()

    def _note_close(self) -> None:
        self._open_in = None

    async def _close_abandoned(self) -> None:
        await self.close()

    def _start_closing(self) -> None:
        task = asyncio.create_task(self._close_abandoned(), name="close abandoned client")
        _closing.add(task)
        task.add_done_callback(_closing.discard)

    def __del__(self) -> None:
        if self._open_in is None:
            return
        (loop, pid), self._open_in = self._open_in, None
        if pid == os.getpid():
            # The garbage collector can run in any thread, and the loop may be closed.
            with suppress(RuntimeError):
                loop.call_soon_threadsafe(self._background._start_closing)
            warn_unclosed(type(self))
