"""Remembers recently deleted topics, so that the broker can warn when a client unintentionally recreates one."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, final

# About 100 bytes each. A client that used a topic requests it again within minutes.
NAMES_MAX: Final = 1_000


@final
class DeletedTopics:
    """A bounded set of recently deleted topic names."""

    __slots__ = ("_names",)

    def __init__(self) -> None:
        self._names: dict[str, None] = {}

    def note(self, names: Iterable[str]) -> None:
        """Record that these topics were deleted."""
        for name in names:
            self._names.pop(name, None)
            self._names[name] = None
        while len(self._names) > NAMES_MAX:
            del self._names[next(iter(self._names))]

    def take_out(self, name: str) -> bool:
        """Remove `name`, and return whether it was in the set."""
        if name not in self._names:
            return False
        del self._names[name]
        return True
