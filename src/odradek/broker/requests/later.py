"""A lightweight future that resumes its coroutine synchronously, without a task.

A coordinator responds at the end of the turn in which the request arrived, once its records are written. A task would resume only in the
next turn. The handler's coroutine is therefore driven manually (`broker.requests.same_turn`): it runs until it awaits a `Later`, and
resumes as soon as the value is set. Inside a task, a `Later` is awaited like a future.

mypyc compiles this module.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Generator
from typing import Generic, TypeVar, final

Given = TypeVar("Given")


@final
class Later(Generic[Given]):
    """A value that is set once and awaited by one coroutine."""

    __slots__ = ("_given", "_go_on")

    def __init__(self) -> None:
        self._given: list[Given] = []
        self._go_on: Callable[[], object] | None = None

    @property
    def is_given(self) -> bool:
        return bool(self._given)

    def give(self, given: Given) -> None:
        """Set the value, and resume the waiting coroutine before returning."""
        assert not self._given, "a value is set only once"
        self._given.append(given)
        if self._go_on is not None:
            self._go_on()

    def then(self, go_on: Callable[[], object]) -> None:
        """Call `go_on` when the value is set. It must not be set yet."""
        assert self._go_on is None, "one waits"
        self._go_on = go_on

    def __await__(self) -> Generator[object, None, Given]:
        if not self._given:
            if asyncio.current_task() is None:
                yield self
            else:
                yield from self._future().__await__()
        return self._given[0]

    def _future(self) -> asyncio.Future[None]:
        """Return a future that completes when the value is set, unless its task was cancelled first."""
        future: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self.then(lambda: None if future.done() else future.set_result(None))
        return future
