"""Reports in a sink task's status that a configured topic does not exist. A sink never creates its input."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final, final

# A sink is often created just before its source.
GRACE_S: Final = 5.0
_NAMES_MAX: Final = 20


@final
class MissingTopics:
    def __init__(self) -> None:
        self._missing_since_s: dict[str, float] = {}

    def notice(self, topics: Sequence[str], is_missing: Callable[[str], bool], now_s: float) -> str:
        self._missing_since_s = {topic: self._missing_since_s.get(topic, now_s) for topic in topics if is_missing(topic)}
        overdue = [topic for topic, since_s in self._missing_since_s.items() if now_s - since_s >= GRACE_S]
        return "\n".join(
            f"The topic {topic} does not exist, so the sink is waiting for it. Check its name, which is case-sensitive, or create it."
            for topic in overdue[:_NAMES_MAX]
        )
