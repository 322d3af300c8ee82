"""Keeps what one connection's catalog queries derive from the whole schema.

A tool sends several queries for each table. If each of them described all tables again, the cost would grow with the square of the schema.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Hashable
from typing import Any, Final, TypeVar, final

T = TypeVar("T")

# An idle connection releases the memory after this time.
IDLE_S_MAX: Final = 30.0


@final
class CatalogCache:
    """Call the methods in the event loop."""

    def __init__(self) -> None:
        self._entries: dict[Hashable, tuple[object, Any]] = {}
        self._expiry: asyncio.TimerHandle | None = None

    def get(self, name: Hashable, inputs: object, make: Callable[[], T]) -> T:
        """Return the last value of this name if its `inputs` were equal. They must have everything that `make` depends on."""
        if self._expiry is not None:
            self._expiry.cancel()
        self._expiry = asyncio.get_running_loop().call_later(IDLE_S_MAX, self.clear)
        if name not in self._entries or self._entries[name][0] != inputs:
            self._entries[name] = inputs, make()
        value: T = self._entries[name][1]
        return value

    def clear(self) -> None:
        self._entries.clear()


@final
class Same:
    """An input that equals only the same object. Two states can be equal in Python, but differ in the spelling of a name."""

    def __init__(self, value: object) -> None:
        self._value = value

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Same) and other._value is self._value

    def __hash__(self) -> int:
        return id(self._value)
