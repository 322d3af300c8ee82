"""A coordinator's responses and effects that wait, in log order, for their records to be committed.

A decision without records waits too, because it may depend on an earlier uncommitted one. A callback can do anything, including adding
decisions to the same coordinator or stopping it. Each entry is therefore removed from the queue before it is called, and decisions made
inside a callback wait for their turn.

mypyc compiles this module.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable, Sequence
from typing import final

from odradek.base.compiled_constants import NO_ERROR
from odradek.base.error_codes import ErrorCode

log = logging.getLogger(__name__)

Then = Callable[[ErrorCode], None]


@final
class Decided:
    """A response or effects to release once the log is committed up to `end_offset`.

    `then` sends the response when called with NONE, and an error otherwise. It is None if no request is waiting.
    """

    __slots__ = ("deadline_ms", "effects", "end_offset", "then")

    def __init__(self, end_offset: int, deadline_ms: int, then: Then | None, effects: Sequence[object]) -> None:
        self.end_offset = end_offset
        self.deadline_ms = deadline_ms
        self.then = then
        self.effects = effects


@final
class DecidedQueue:
    """The pending decisions of one coordinator. `perform(effect)` carries out an effect. Times are monotonic."""

    __slots__ = ("_entries", "_is_releasing", "_perform")

    def __init__(self, perform: Callable[[object], None]) -> None:
        self._perform = perform
        self._entries: deque[Decided] = deque()
        self._is_releasing = False

    def __bool__(self) -> bool:
        return bool(self._entries)

    @property
    def first_deadline_ms(self) -> int:
        """The commit deadline of the first entry."""
        return self._entries[0].deadline_ms

    def add(self, end_offset: int, deadline_ms: int, then: Then | None, effects: Sequence[object] = ()) -> None:
        """Queue `then` and `effects` until the log is committed up to `end_offset`, which must not decrease between calls."""
        self._entries.append(Decided(end_offset, deadline_ms, then, effects))

    def release(self, committed: int) -> None:
        """Release the entries whose end offset is at most `committed`."""
        if self._is_releasing:
            # A re-entrant call; the outer loop handles the entries.
            return
        entries = self._entries
        self._is_releasing = True
        try:
            while entries and entries[0].end_offset <= committed:
                decided = entries.popleft()
                if decided.then is not None:
                    tell(decided.then, NO_ERROR)
                for effect in decided.effects:
                    self._do(effect)
        finally:
            self._is_releasing = False

    def refuse_late(self, now_ms: int, next_deadline_ms: int) -> None:
        """Fail the requests that have timed out. Their decisions remain, and their effects still run once committed."""
        late: list[Then] = []
        for decided in self._entries:
            if decided.deadline_ms > now_ms:
                break
            if decided.then is not None:
                late.append(decided.then)
                decided.then = None
            decided.deadline_ms = next_deadline_ms
        for then in late:
            tell(then, ErrorCode.COORDINATOR_NOT_AVAILABLE)

    def refuse_all(self, code: ErrorCode) -> None:
        """Fail all waiting requests with `code`, and drop their effects."""
        refused = list(self._entries)
        self._entries.clear()
        for decided in refused:
            if decided.then is not None:
                tell(decided.then, code)

    def _do(self, effect: object) -> None:
        try:
            self._perform(effect)
        except Exception:
            log.exception("failed to apply a coordinator's result")


def tell(then: Then, code: ErrorCode) -> None:
    """Call `then` and log any exception, so that a bug in one response does not affect later ones."""
    try:
        then(code)
    except Exception:
        log.exception("failed to send a coordinator's response")
