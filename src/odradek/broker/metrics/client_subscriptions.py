"""Client metrics subscriptions: which metrics each client pushes, and how often (KIP-714).

A subscription is a config resource with metric name prefixes, an interval, and patterns that match clients. A client requests its effective
subscription and pushes with its id. That id is a checksum of the names and the interval, mixed with the client instance id, so that a
changed subscription is detected at the next push. A request before the interval has elapsed is rejected (`ClientMetricsManager`).
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Mapping
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import ZERO_UUID, Uuid
from odradek.base.java.regex import compile_pattern
from odradek.base.quick_dataclass import dataclass
from odradek.config.client_metrics.table import CLIENT_METRICS_SETTINGS, INTERVAL_MS, MATCH, METRICS
from odradek.config.settings import Settings
from odradek.wire.checksum import crc32c

# The most clients tracked. The least recently active one is evicted and must request its subscription again.
CLIENTS_MAX: Final = 16_384
EVERYTHING: Final = "*"
_RESERVED_IDS: Final = (ZERO_UUID, Uuid(bytes(15) + b"\x01"))
# After these errors, a client may request its subscription again immediately.
_TO_BE_MENDED: Final = (ErrorCode.UNKNOWN_SUBSCRIPTION_ID, ErrorCode.UNSUPPORTED_COMPRESSION_TYPE)
_CODEC_MAX: Final = 4


@dataclass(frozen=True, slots=True)
class Subscription:
    """One client's effective subscription. `metrics` are name prefixes."""

    subscription_id: int
    metrics: tuple[str, ...]
    interval_ms: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Push:
    """The metadata of a push. `size` is the size of the payload as received."""

    subscription_id: int
    codec: int
    size: int
    is_last: bool


@final
@dataclass(slots=True)
class _Client:
    subscription: Subscription
    connection_id: int
    version: int
    asked_at_ms: int | None = None
    pushed_at_ms: int | None = None
    # Whether the client has requested its subscription since its last push.
    has_asked: bool = False
    has_ended: bool = False
    last_error: ErrorCode = ErrorCode.NONE

    def is_early(self, now_ms: int) -> bool:
        times = [moment for moment in (self.asked_at_ms, self.pushed_at_ms) if moment is not None]
        return bool(times) and now_ms - max(times) < self.subscription.interval_ms

    def may_push(self, now_ms: int) -> bool:
        # Clients add jitter, so the first push after a subscription request may come at any time within the interval.
        return self.has_asked or not self.is_early(now_ms)


@final
class ClientSubscriptions:
    """The subscription state of all clients. Times are monotonic."""

    def __init__(self) -> None:
        self._settings: Mapping[str, Mapping[str, str]] = {}
        self._subscriptions: list[Settings] = []
        self._version = 0
        self._clients: OrderedDict[Uuid, _Client] = OrderedDict()

    def use(self, settings_by_name: Mapping[str, Mapping[str, str]]) -> None:
        """Set the cluster's subscriptions, by name."""
        if settings_by_name != self._settings:
            self._settings = settings_by_name
            self._subscriptions = [Settings.of(CLIENT_METRICS_SETTINGS, given) for given in settings_by_name.values()]
            self._version += 1

    def ask(self, client_id: Uuid, attributes: Mapping[str, str], connection_id: int, now_ms: int) -> Subscription | ErrorCode:
        """Return the client's subscription, or an error. `attributes` are the values that `match` patterns test."""
        client = self._known(client_id, attributes, connection_id)
        if client.is_early(now_ms) and client.last_error not in _TO_BE_MENDED:
            return ErrorCode.THROTTLING_QUOTA_EXCEEDED
        client.asked_at_ms, client.has_asked = now_ms, True
        client.last_error = ErrorCode.NONE
        return client.subscription

    def push(
        self, client_id: Uuid, push: Push, attributes: Mapping[str, str], connection_id: int, now_ms: int, *, size_max: int
    ) -> Subscription | ErrorCode:
        """Validate a push, and return the client's subscription or an error."""
        if client_id in _RESERVED_IDS:
            return ErrorCode.INVALID_REQUEST
        client = self._known(client_id, attributes, connection_id)
        client.last_error = _refusal(client, push, now_ms, size_max)
        client.has_ended = push.is_last
        return client.subscription if client.last_error is ErrorCode.NONE else client.last_error

    def failed(self, client_id: Uuid, error: ErrorCode) -> None:
        """Record that an accepted push could not be decoded."""
        if client_id in self._clients:
            self._clients[client_id].last_error = error

    def _known(self, client_id: Uuid, attributes: Mapping[str, str], connection_id: int) -> _Client:
        client = self._clients.get(client_id)
        # Kafka forgets a client with its connection.
        if client is None or client.version != self._version or client.connection_id != connection_id:
            client = self._clients[client_id] = _Client(self._subscription_of(client_id, attributes), connection_id, self._version)
            if len(self._clients) > CLIENTS_MAX:
                self._clients.popitem(last=False)
        self._clients.move_to_end(client_id)
        return client

    def _subscription_of(self, client_id: Uuid, attributes: Mapping[str, str]) -> Subscription:
        fitting = [one for one in self._subscriptions if _is_about(one[MATCH], attributes)]
        names = sorted({name for one in fitting for name in one[METRICS]})
        if EVERYTHING in names:
            names = [EVERYTHING]
        interval_ms = min([INTERVAL_MS.default, *(one[INTERVAL_MS] for one in fitting)])
        return Subscription(_subscription_id(client_id, names, interval_ms), tuple(names), interval_ms)


def _refusal(client: _Client, push: Push, now_ms: int, size_max: int) -> ErrorCode:
    if client.has_ended:
        return ErrorCode.INVALID_REQUEST
    may_push = client.may_push(now_ms)
    if may_push:
        client.pushed_at_ms, client.has_asked = now_ms, False
    elif not push.is_last:
        return ErrorCode.THROTTLING_QUOTA_EXCEEDED
    if push.subscription_id != client.subscription.subscription_id:
        return ErrorCode.UNKNOWN_SUBSCRIPTION_ID
    if not 0 <= push.codec <= _CODEC_MAX:
        return ErrorCode.UNSUPPORTED_COMPRESSION_TYPE
    return ErrorCode.TELEMETRY_TOO_LARGE if push.size > size_max else ErrorCode.NONE


def _is_about(patterns: tuple[str, ...], attributes: Mapping[str, str]) -> bool:
    parts = (pattern.partition("=") for pattern in patterns)
    return all(compile_pattern(expression.strip()).fullmatch(attributes.get(name.strip(), "")) for name, _, expression in parts)


def _subscription_id(client_id: Uuid, names: list[str], interval_ms: int) -> int:
    """Return the signed 32-bit id. It equals Kafka's only for up to one name, because Kafka uses Java's set order."""
    checksum = crc32c(f"[{', '.join(names)}]{interval_ms}".encode())
    mixed = int.from_bytes(client_id[:8], "big") ^ int.from_bytes(client_id[8:], "big")
    unsigned = (checksum ^ (mixed >> 32) ^ mixed) & 0xFFFF_FFFF
    return unsigned - (1 << 32) if unsigned >= 1 << 31 else unsigned
