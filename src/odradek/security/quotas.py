"""Quota arithmetic: rates, throttle times and quota lookup (KIP-13, KIP-124, KIP-599, KIP-612).

`ClientRate` measures usage in windows, as Kafka's `Rate` does. An idle client may send a burst of ten seconds' quota, and is then throttled
until its average is within the quota. `MutationBucket` is a token bucket for metadata changes, which can be rejected instead. `LimitTable`
finds a client's quota and the clients that share it. The caller always passes the time.

mypyc compiles this module.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple, final

from odradek.base.cache_eviction import make_room
from odradek.security.quota_keys import CLIENT_ID, CONNECTION_CREATION_RATE, IP, USER

# A quota entity as pairs of type and name. None is the default entity.
Entity = frozenset[tuple[str, str | None]]
MS_PER_S: Final = 1_000
# The default of Kafka's `quota.window.num`, and the most addresses that are tracked.
CONNECTION_WINDOWS: Final = 11
ADDRESSES_MAX: Final = 10_000
# The most clients whose quota a table remembers, and the longest user and client id among them together.
RESOLVED_MAX: Final = 10_000
RESOLVED_LENGTH_MAX: Final = 500


class Limit(NamedTuple):
    """A quota per second. Clients with the same `user` and `client_id` share it; an empty field matches any value."""

    value: float
    user: str
    client_id: str


@final
class ClientRate:
    """A client's recent usage, in up to `windows_max` windows of `window_ms`."""

    __slots__ = ("_window_ms", "_windows", "_windows_max")

    def __init__(self, *, windows_max: int, window_ms: int) -> None:
        self._windows_max = windows_max
        self._window_ms = window_ms
        # The start time and total of each window, oldest first.
        self._windows: deque[tuple[int, float]] = deque()

    def record(self, amount: float, now_ms: int) -> None:
        self._forget(now_ms)
        if self._windows and now_ms - self._windows[-1][0] < self._window_ms:
            began_ms, before = self._windows.pop()
            self._windows.append((began_ms, before + amount))
        else:
            self._windows.append((now_ms, amount))

    def take_back(self, amount: float) -> bool:
        """Undo the last recorded amount. If it is the only usage, keep it and return False."""
        if sum(one for _, one in self._windows) <= amount:
            return False
        began_ms, before = self._windows.pop()
        if before > amount:
            self._windows.append((began_ms, before - amount))
        return True

    def wait_ms(self, limit: float, now_ms: int) -> int:
        """Return the throttle time that brings the average rate down to `limit` per second."""
        self._forget(now_ms)
        if not self._windows:
            return 0
        elapsed_ms = now_ms - self._windows[0][0]
        # Measure a new client over the full period. Otherwise its first request would exceed the quota.
        missing = max(self._windows_max - 1 - elapsed_ms // self._window_ms, 0)
        elapsed_ms = max(elapsed_ms + missing * self._window_ms, 1)
        rate = sum(amount for _, amount in self._windows) * MS_PER_S / elapsed_ms
        return round((rate - limit) / limit * elapsed_ms) if rate > limit else 0

    def most_at_once(self, limit: float) -> float:
        """Return the largest burst that an idle client can send without being throttled."""
        return limit * max(self._windows_max - 1, 1) * self._window_ms / MS_PER_S

    def _forget(self, now_ms: int) -> None:
        while self._windows and now_ms - self._windows[0][0] >= self._windows_max * self._window_ms:
            self._windows.popleft()


@final
class MutationBucket:
    """A token bucket for metadata changes. It can be overdrawn once, and must then refill."""

    __slots__ = ("_burst_s", "_filled_ms", "_permits")

    def __init__(self, *, windows_max: int, window_ms: int) -> None:
        self._burst_s = windows_max * window_ms / MS_PER_S
        self._permits: float | None = None
        self._filled_ms = 0

    def take(self, count: float, rate: float, now_ms: int) -> None:
        """Consume `count` permits. The bucket refills at `rate` permits per second."""
        self._fill(rate, now_ms)
        assert self._permits is not None, "it was filled"
        self._permits -= count

    def wait_ms(self, rate: float, now_ms: int) -> int:
        """Return the time until permits are available, or 0 if they are available now."""
        self._fill(rate, now_ms)
        assert self._permits is not None, "it was filled"
        return round(-self._permits / rate * MS_PER_S) if self._permits < 0 else 0

    def _fill(self, rate: float, now_ms: int) -> None:
        full = self._burst_s * rate
        came = full if self._permits is None else self._permits + rate * (now_ms - self._filled_ms) / MS_PER_S
        self._permits = min(full, came)
        self._filled_ms = now_ms


@final
class LimitTable:
    """The quotas of one type, such as `producer_byte_rate`, for all users and client ids."""

    __slots__ = ("_limits", "_resolved")

    def __init__(self, quotas: Iterable[tuple[Entity, Mapping[str, float]]], key: str) -> None:
        self._limits: dict[Entity, float] = {entity: values[key] for entity, values in quotas if key in values}
        self._resolved: dict[tuple[str, str], Limit | None] = {}

    def __bool__(self) -> bool:
        return bool(self._limits)

    def of(self, user: str, client_id: str) -> Limit | None:
        """Return the most specific quota that applies to a client, or None."""
        if not self._limits:
            return None
        client = (user, client_id)
        if client in self._resolved:
            return self._resolved[client]
        limit = self._resolve(user, client_id)
        make_room(self._resolved, RESOLVED_MAX)
        if len(user) + len(client_id) <= RESOLVED_LENGTH_MAX:
            self._resolved[client] = limit
        return limit

    def _resolve(self, user: str, client_id: str) -> Limit | None:
        for named_user, named_client, shared_by in (
            (user, client_id, (user, client_id)),
            (user, None, (user, client_id)),
            (user, _NOBODY, (user, "")),
            (None, client_id, (user, client_id)),
            (None, None, (user, client_id)),
            (None, _NOBODY, (user, "")),
            (_NOBODY, client_id, ("", client_id)),
            (_NOBODY, None, ("", client_id)),
        ):
            parts = [(kind, name) for kind, name in ((USER, named_user), (CLIENT_ID, named_client)) if name != _NOBODY]
            value = self._limits.get(frozenset(parts))
            if value is not None:
                return Limit(value, *shared_by)
        return None


@final
class AddressRates:
    """Connection rate quotas per IP address (KIP-612). Addresses without a quota are not tracked."""

    __slots__ = ("_limits", "_rates")

    def __init__(self, quotas: Iterable[tuple[Entity, Mapping[str, float]]] = ()) -> None:
        self._limits = {
            name: values[CONNECTION_CREATION_RATE]
            for entity, values in quotas
            for kind, name in entity
            if kind == IP and CONNECTION_CREATION_RATE in values
        }
        self._rates: dict[str, ClientRate] = {}

    def wait_ms(self, address: str, now_ms: int) -> int:
        """Record a connection from `address`, and return its throttle time. A throttled connection is not counted."""
        limit = self._limits.get(address, self._limits.get(None))
        if limit is None:
            return 0
        rate = self._rates.pop(address, None) or ClientRate(windows_max=CONNECTION_WINDOWS, window_ms=MS_PER_S)
        if len(self._rates) >= ADDRESSES_MAX:
            del self._rates[next(iter(self._rates))]
        self._rates[address] = rate
        rate.record(1, now_ms)
        wait_ms = rate.wait_ms(limit, now_ms)
        if wait_ms > 0:
            rate.record(-1, now_ms)
        return wait_ms


# Marks a part that an entity does not have. Empty names are rejected, so no record uses this value.
_NOBODY: Final = ""
