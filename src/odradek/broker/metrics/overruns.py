"""Logs and counts the turns that kept all other clients waiting for longer than `net.scheduler.OVERRUN_S`."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final, final

from odradek.base.clock import Clock
from odradek.net.scheduler import RequestOrigin
from odradek.protocol.apis import API_BY_KEY

if TYPE_CHECKING:
    from odradek.base.prometheus import Family

log = logging.getLogger(__name__)

# Within this time after a line, only a turn that is twice as long is logged.
LOG_INTERVAL_MS: Final = 10_000
CLIENT_ID_LENGTH_MAX: Final = 200
# A request is the cause of an overrun if it took at least this share of the turn.
CAUSE_SHARE_MIN: Final = 0.1
NO_REQUEST: Final = "none"


@final
class Overruns:
    """The overruns of one node."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._totals: dict[str, tuple[int, float]] = {NO_REQUEST: (0, 0.0)}
        self._logged_at_ms = 0
        self._logged_s = 0.0
        self._suppressed_count = 0

    def record(self, duration_s: float, longest: RequestOrigin | None, longest_s: float) -> None:
        """Record a turn. `longest` is the request that took the most time in it."""
        api = NO_REQUEST
        details: dict[str, object] = {}
        if longest is not None and longest_s >= duration_s * CAUSE_SHARE_MIN:
            api = API_BY_KEY[longest.api_key].name if longest.api_key in API_BY_KEY else NO_REQUEST
            details = {
                "request_ms": round(longest_s * 1000),
                "client": longest.address,
                "client_id": (longest.client_id or "")[:CLIENT_ID_LENGTH_MAX],
                "principal": longest.principal,
            }
        count, total_s = self._totals.get(api, (0, 0.0))
        self._totals[api] = (count + 1, total_s + duration_s)
        now_ms = self._clock.monotonic_ms()
        if now_ms - self._logged_at_ms < LOG_INTERVAL_MS and duration_s < 2 * self._logged_s:
            self._suppressed_count += 1
            return
        extra = {"duration_ms": round(duration_s * 1000), "api": api, **details, "suppressed": self._suppressed_count}
        log.info("event loop turn overran its time budget", extra=extra)
        self._logged_at_ms, self._logged_s, self._suppressed_count = now_ms, duration_s, 0

    def families(self) -> list[Family]:
        # A node without a metrics endpoint never imports this module.
        from odradek.base.prometheus import COUNTER, Metric

        turns = Metric("odradek_turn_overruns_total", ("request",), "Event loop turns of at least 50 ms, by the causing API.", COUNTER)
        seconds = Metric("odradek_turn_overrun_seconds_total", ("request",), "The total duration of those turns.", COUNTER)
        return [
            (turns, [((api,), count) for api, (count, _) in self._totals.items()]),
            (seconds, [((api,), total_s) for api, (_, total_s) in self._totals.items()]),
        ]
