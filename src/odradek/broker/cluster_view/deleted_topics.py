"""Remembers recently deleted topics, so that a running client does not recreate one with other settings, or unnoticed."""

from __future__ import annotations

from typing import Final, final

# About 100 bytes each. A client that used a topic requests it again within minutes.
NAMES_MAX: Final = 1_000
# Longer than a producer retries a record, so that its program gets an error.
HELD_MS: Final = 5 * 60_000


@final
class DeletedTopics:
    """A bounded set of recently deleted topic names."""

    __slots__ = ("_names",)

    def __init__(self) -> None:
        # Until when each topic is not created automatically, on the monotonic clock.
        self._names: dict[str, int | None] = {}

    def note(self, name: str, now_ms: int, *, had_settings: bool) -> None:
        """Record that this topic was deleted."""
        self._names.pop(name, None)
        self._names[name] = now_ms + HELD_MS if had_settings else None
        while len(self._names) > NAMES_MAX:
            del self._names[next(iter(self._names))]

    def is_held(self, name: str, now_ms: int) -> bool:
        """Whether the topic was just deleted with its own settings, such as compaction, which an automatic topic would lack."""
        until_ms = self._names.get(name)
        return until_ms is not None and now_ms < until_ms

    def take_out(self, name: str) -> bool:
        """Remove `name`, and return whether it was in the set."""
        if name not in self._names:
            return False
        del self._names[name]
        return True
