"""Schedules a client's telemetry subscription requests and pushes (KIP-714, `ClientTelemetryReporter.java`).

If the broker has no subscription for this client, the client pushes nothing and asks again after the interval. The first push comes after
0.5 to 1.5 intervals, so that clients that start together do not push together. After an error, the error code determines when the client
requests its subscription again: after a short backoff, after the interval, or never.
"""

from __future__ import annotations

import random
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import ZERO_UUID
from odradek.base.quick_dataclass import dataclass
from odradek.client.connection.core.backoff import retry_backoff_ms
from odradek.protocol.messages.get_telemetry_subscriptions import GetTelemetrySubscriptionsResponse
from odradek.records.compression import Codec

INTERVAL_MS_DEFAULT: Final = 300_000
_FIRST_PUSH_MIN: Final = 0.5
_FIRST_PUSH_MAX: Final = 1.5
_ASK_AT_ONCE: Final = (ErrorCode.UNKNOWN_SUBSCRIPTION_ID, ErrorCode.UNSUPPORTED_COMPRESSION_TYPE)
_ASK_LATER: Final = (ErrorCode.TELEMETRY_TOO_LARGE, ErrorCode.THROTTLING_QUOTA_EXCEEDED)
_CODECS: Final = frozenset(Codec)


@final
@dataclass(frozen=True, slots=True)
class Subscription:
    """The metrics that the broker requests. `metrics` are name prefixes, and `size_max` limits the size of a push."""

    subscription_id: int
    metrics: tuple[str, ...]
    codec: Codec
    size_max: int
    is_delta: bool

    def wants(self, name: str) -> bool:
        """Return whether the subscription includes a metric."""
        return self.metrics == ("*",) or name.startswith(self.metrics)


@final
class TelemetrySchedule:
    """At `due_ms` the client pushes for its `subscription`, or requests one if it has none. A `due_ms` of None stops telemetry."""

    def __init__(self, rng: random.Random) -> None:
        self._rng = rng
        self._interval_ms = INTERVAL_MS_DEFAULT
        self._refusals = 0
        # Assigned by the first broker that responds.
        self.client_instance_id = ZERO_UUID
        self.subscription: Subscription | None = None
        self.due_ms: int | None = 0

    def on_subscription(self, response: GetTelemetrySubscriptionsResponse, now_ms: int) -> None:
        """Handle a GetTelemetrySubscriptions response."""
        if response.error_code != ErrorCode.NONE:
            self._on_refusal(response.error_code, now_ms)
            return
        self.client_instance_id = response.client_instance_id
        self._interval_ms = response.push_interval_ms if response.push_interval_ms > 0 else INTERVAL_MS_DEFAULT
        if not response.requested_metrics:
            self.due_ms = now_ms + self._interval_ms
            return
        self.subscription = Subscription(
            response.subscription_id,
            tuple(response.requested_metrics),
            # The broker lists the codecs in order of preference.
            next((Codec(one) for one in response.accepted_compression_types if one in _CODECS), Codec.NONE),
            response.telemetry_max_bytes,
            response.delta_temporality,
        )
        self.due_ms = now_ms + round(self._interval_ms * self._rng.uniform(_FIRST_PUSH_MIN, _FIRST_PUSH_MAX))

    def on_push(self, error_code: int, now_ms: int) -> None:
        """Handle the error code of a PushTelemetry response."""
        if error_code != ErrorCode.NONE:
            self._on_refusal(error_code, now_ms)
            return
        self._refusals = 0
        self.due_ms = now_ms + self._interval_ms

    def on_failure(self, now_ms: int) -> None:
        """Retry after the interval if no broker was reachable or it does not support telemetry, since another broker may later."""
        self.subscription = None
        self.due_ms = now_ms + self._interval_ms

    def _on_refusal(self, code: int, now_ms: int) -> None:
        self.subscription = None
        if code in _ASK_AT_ONCE:
            self.due_ms = now_ms + retry_backoff_ms(self._refusals, self._rng)
            self._refusals += 1
        else:
            self.due_ms = now_ms + self._interval_ms if code in _ASK_LATER else None
