"""Deduplicates log lines about topics that cannot be auto-created: each is logged once, and again if the reason changes.

While `__consumer_offsets` cannot be created, a consumer looks up its coordinator several times per second and receives no reason.
"""

from __future__ import annotations

from typing import Final, final

# About 200 bytes each. Evicted names are logged again.
NAMES_MAX: Final = 1_000


@final
class RefusedTopics:
    """The last reason for each name."""

    __slots__ = ("_reasons",)

    def __init__(self) -> None:
        self._reasons: dict[str, str] = {}

    def is_news(self, name: str, reason: str) -> bool:
        """Record that `name` could not be created, and return whether this reason has yet to be logged."""
        if self._reasons.get(name) == reason:
            return False
        self._reasons[name] = reason
        if len(self._reasons) > NAMES_MAX:
            del self._reasons[next(iter(self._reasons))]
        return True

    def forget(self, name: str) -> None:
        """Forget a topic that has been created."""
        self._reasons.pop(name, None)
