"""Decides when a node logs that it is waiting for another one.

Retry loops report each failed attempt, so this needs no timer. Elections and restarts end within `QUIET_S`, and are not logged.
"""

from __future__ import annotations

from collections.abc import Hashable
from typing import Final, final

from odradek.base.quick_dataclass import dataclass
from odradek.config.broker.quorum_addresses import HostAndPort
from odradek.net.peer_client import Address

QUIET_S: Final = 10.0
REPEAT_S: Final = 30.0
# Longer than any attempt. A failure after such a gap starts a new wait.
GAP_S_MAX: Final = 90.0


@dataclass(slots=True)
class _Wait:
    started_s: float
    last_failure_s: float
    next_line_s: float


@final
class Waits:
    """The current waits, by subject. Each gets its first log line after `quiet_s`, and then one per `REPEAT_S`."""

    __slots__ = ("_quiet_s", "_waits")

    def __init__(self, quiet_s: float = QUIET_S) -> None:
        self._quiet_s = quiet_s
        self._waits: dict[Hashable, _Wait] = {}

    def due(self, subject: Hashable, now_s: float) -> int | None:
        """Record a failed attempt. Return the seconds since the first one if a log line is due, and otherwise None."""
        wait = self._waits.get(subject)
        if wait is None or now_s - wait.last_failure_s > GAP_S_MAX:
            wait = self._waits[subject] = _Wait(now_s, now_s, now_s + self._quiet_s)
        wait.last_failure_s = now_s
        if now_s < wait.next_line_s:
            return None
        wait.next_line_s = now_s + REPEAT_S
        return round(now_s - wait.started_s)

    def end(self, subject: Hashable) -> None:
        self._waits.pop(subject, None)


def address_text(address: Address) -> str:
    return str(HostAndPort(address.host, address.port))


def failure_reason(error: Exception) -> str:
    """Return a text for `error`, even if it has no message, like the one of `asyncio.timeout`."""
    if isinstance(error, ConnectionRefusedError) and error.errno is not None:
        return "connection refused"
    if isinstance(error, TimeoutError):
        return str(error) or "timed out"
    return str(error) or type(error).__name__
