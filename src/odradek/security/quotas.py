"""How fast clients may be, and how long one that was faster has to wait (KIP-13, KIP-124, KIP-599, KIP-612).

`ClientRate` counts what went by in windows, as Kafka's `Rate` does: a client that was quiet may send ten seconds' worth at once, and is
silent afterwards until its average is what it may be. `MutationBucket` holds permits for changes of metadata, which can be refused instead.
Who has which limit, and with whom he shares it, is in `LimitTable`. Time is an argument everywhere.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Mapping
from typing import Final, final

from odradek.base.quick_tuple import NamedTuple
from odradek.security.quota_keys import CLIENT_ID, CONNECTION_CREATION_RATE, IP, USER

# Parts of an entity by type: a name, or None for everybody who has no limit of his own.
Entity = frozenset[tuple[str, str | None]]
MS_PER_S: Final = 1_000
# As many windows as Kafka's `quota.window.num` has by default, and as many addresses as can matter at a time.
CONNECTION_WINDOWS: Final = 11
ADDRESSES_MAX: Final = 10_000


class Limit(NamedTuple):
    """So much a second. All who share it have the same `user` and `client_id` here; an empty one is of no account."""

    value: float
    user: str
    client_id: str


@final
class ClientRate:
    """What a client did lately. `windows_max` windows of `window_ms` are remembered."""

    __slots__ = ("_window_ms", "_windows", "_windows_max")

    def __init__(self, *, windows_max: int, window_ms: int) -> None:
        self._windows_max = windows_max
        self._window_ms = window_ms
        # Beginning and sum of each window, the oldest first.
        self._windows: deque[tuple[int, float]] = deque()

    def record(self, amount: float, now_ms: int) -> None:
        """The client has done so much."""
        self._forget(now_ms)
        if self._windows and now_ms - self._windows[-1][0] < self._window_ms:
            began_ms, before = self._windows.pop()
            self._windows.append((began_ms, before + amount))
        else:
            self._windows.append((now_ms, amount))

    def take_back(self, amount: float) -> bool:
        """Forget the last amount, unless there is nothing else: then it is kept, and the outcome is False."""
        if sum(one for _, one in self._windows) <= amount:
            return False
        began_ms, before = self._windows.pop()
        if before > amount:
            self._windows.append((began_ms, before - amount))
        return True

    def wait_ms(self, limit: float, now_ms: int) -> int:
        """How long the client has to be silent until it has done no more than `limit` a second on the average."""
        self._forget(now_ms)
        if not self._windows:
            return 0
        elapsed_ms = now_ms - self._windows[0][0]
        # A client that has just come is measured as if it had been there all the time, or its first request would be a hurry.
        missing = max(self._windows_max - 1 - elapsed_ms // self._window_ms, 0)
        elapsed_ms = max(elapsed_ms + missing * self._window_ms, 1)
        rate = sum(amount for _, amount in self._windows) * MS_PER_S / elapsed_ms
        return round((rate - limit) / limit * elapsed_ms) if rate > limit else 0

    def most_at_once(self, limit: float) -> float:
        """What a client that was silent may do without having to wait afterwards."""
        return limit * max(self._windows_max - 1, 1) * self._window_ms / MS_PER_S

    def _forget(self, now_ms: int) -> None:
        while self._windows and now_ms - self._windows[0][0] >= self._windows_max * self._window_ms:
            self._windows.popleft()


@final
class MutationBucket:
    """Permits for changes of metadata. It may go below nothing once, and then has to fill up again."""

    __slots__ = ("_burst_s", "_filled_ms", "_permits")

    def __init__(self, *, windows_max: int, window_ms: int) -> None:
        self._burst_s = windows_max * window_ms / MS_PER_S
        self._permits: float | None = None
        self._filled_ms = 0

    def take(self, count: float, rate: float, now_ms: int) -> None:
        """Use up `count` permits, of which `rate` a second come."""
        self._fill(rate, now_ms)
        assert self._permits is not None, "it was filled"
        self._permits -= count

    def wait_ms(self, rate: float, now_ms: int) -> int:
        """How long it takes until there are permits again; 0 if there are."""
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
    """The limits of one kind, such as `producer_byte_rate`, of all users and client ids."""

    __slots__ = ("_limits",)

    def __init__(self, quotas: Iterable[tuple[Entity, Mapping[str, float]]], key: str) -> None:
        self._limits: dict[Entity, float] = {entity: values[key] for entity, values in quotas if key in values}

    def __bool__(self) -> bool:
        return bool(self._limits)

    def of(self, user: str, client_id: str) -> Limit | None:
        """The limit of a client: the first that there is, of those that name it the most exactly. None where it has none."""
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
    """How many connections a second addresses may open (KIP-612). Without a limit nothing is counted."""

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
        """Another connection has come from `address`; how long it is too early, 0 if it is not. One that is too early does not count."""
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


# Stands for a part that an entity does not have. No record names it: empty names are refused.
_NOBODY: Final = ""
