"""Decides which of a share consumer's sessions may fetch, so that the consumer does not acquire more records than it needs.

If a poll for ten records fetched from three brokers concurrently, it could lock thirty. Apache Kafka counts a delivery for the other twenty
when the consumer closes, and every broker does when it crashes. The sessions therefore take turns, each with the whole demand and a short
wait. A broker without records is polled with a backoff.

An idle Odradek broker gets a long poll outside the turns instead, because a surplus is then rare and can be released without counting.
Times are monotonic seconds.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final, final

from odradek.base.backoff import Backoff

# The `max_wait_ms` of a fetch that has the turn.
TURN_WAIT_MS: Final = 5
# After this time a slow or unreachable broker no longer holds up the others.
TURN_S_MAX: Final = 1.0
IDLE_BACKOFF_S: Final = Backoff(0.01, 0.2)
# An empty response does not show that a broker is idle before this time has passed, because it may still be loading the group's state.
LOADING_S: Final = 1.0


@final
@dataclass(slots=True, eq=False)
class FetchTurn:
    """The recent fetches of one session. `ends_s` is in the future while the session has the turn."""

    opened_s: float
    started_s: float = float("-inf")
    ends_s: float = 0.0
    next_s: float = 0.0
    empty_count: int = 0
    is_long_polling: bool = False

    def start(self, now_s: float) -> None:
        self.started_s = now_s
        self.ends_s = now_s + TURN_S_MAX

    def on_response(self, now_s: float, *, has_records: bool, has_extensions: bool) -> None:
        self.is_long_polling = not has_records and has_extensions and now_s >= self.opened_s + LOADING_S
        if has_records or self.is_long_polling:
            self.empty_count, self.next_s = 0, 0.0
        else:
            self.next_s = now_s + IDLE_BACKOFF_S.delay(self.empty_count)
            self.empty_count += 1


def next_turn(ready: Iterable[FetchTurn], now_s: float) -> FetchTurn | None:
    """Return the session that has waited longest for a turn, among those that could send a request now."""
    waiting = [turn for turn in ready if not turn.is_long_polling and now_s >= turn.next_s]
    return min(waiting, key=lambda turn: turn.started_s, default=None)
