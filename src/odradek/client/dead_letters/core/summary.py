"""Counts dead letters, in total and by error, in bounded memory."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final, final

from odradek.client.dead_letters.core.letter import DeadLetter

KINDS_MAX: Final = 1_000
OTHER_KIND: Final = "other"


@final
@dataclass(slots=True)
class ErrorCount:
    """`error` is the reason of the first dead letter of this kind."""

    kind: str
    stage: str | None
    error: str
    oldest_ms: int
    newest_ms: int
    count: int = 0


@final
class Summary:
    """Dead letters of further kinds than `KINDS_MAX` are counted together, as `OTHER_KIND`."""

    def __init__(self) -> None:
        self.total = 0
        self._count_by_kind: dict[str, ErrorCount] = {}

    def add(self, letter: DeadLetter) -> None:
        timestamp_ms = letter.record.timestamp
        counted = self._count_by_kind.get(letter.kind) or self._new_count(letter)
        counted.count += 1
        counted.oldest_ms = min(counted.oldest_ms, timestamp_ms)
        counted.newest_ms = max(counted.newest_ms, timestamp_ms)
        self.total += 1

    def _new_count(self, letter: DeadLetter) -> ErrorCount:
        timestamp_ms = letter.record.timestamp
        if len(self._count_by_kind) < KINDS_MAX:
            stage = letter.stage and letter.stage[:100]
            counted = ErrorCount(letter.kind, stage, letter.error, timestamp_ms, timestamp_ms)
        else:
            counted = ErrorCount(OTHER_KIND, None, "further kinds of error", timestamp_ms, timestamp_ms)
        return self._count_by_kind.setdefault(counted.kind, counted)

    @property
    def errors(self) -> list[ErrorCount]:
        """The most frequent first."""
        return sorted(self._count_by_kind.values(), key=lambda counted: -counted.count)

    @property
    def oldest_ms(self) -> int | None:
        return min((counted.oldest_ms for counted in self.errors), default=None)
