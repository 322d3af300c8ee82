"""When a client asks which metrics it should push, and when it pushes them (KIP-714, `ClientTelemetryReporter.java`).

A broker without a subscription for this client is asked again after its interval, and gets nothing else. The first push comes after half to
one and a half intervals, so that clients that were started together do not push together. What a broker refuses decides what follows:
another question at once, after the interval, or never again.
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
    """What the broker wants; `metrics` are prefixes of names, and `size_max` is that of a push."""

    subscription_id: int
    metrics: tuple[str, ...]
    codec: Codec
    size_max: int
    is_delta: bool

    def wants(self, name: str) -> bool:
        """Whether a metric is one of those."""
        return self.metrics == ("*",) or name.startswith(self.metrics)


@final
class TelemetrySchedule:
    """At `due_ms` the client pushes for its `subscription`, or asks for one if it has none. Without `due_ms` it never does again."""

    def __init__(self, rng: random.Random) -> None:
        self._rng = rng
        self._interval_ms = INTERVAL_MS_DEFAULT
        self._refusals = 0
        # Given by the first broker that is asked.
        self.client_instance_id = ZERO_UUID
        self.subscription: Subscription | None = None
        self.due_ms: int | None = 0

    def on_subscription(self, response: GetTelemetrySubscriptionsResponse, now_ms: int) -> None:
        """The broker has said what it wants, or why it does not say it."""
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
            # In the order in which the broker prefers them.
            next((Codec(one) for one in response.accepted_compression_types if one in _CODECS), Codec.NONE),
            response.telemetry_max_bytes,
            response.delta_temporality,
        )
        self.due_ms = now_ms + round(self._interval_ms * self._rng.uniform(_FIRST_PUSH_MIN, _FIRST_PUSH_MAX))

    def on_push(self, error_code: int, now_ms: int) -> None:
        """The broker has taken metrics, or refused them."""
        if error_code != ErrorCode.NONE:
            self._on_refusal(error_code, now_ms)
            return
        self._refusals = 0
        self.due_ms = now_ms + self._interval_ms

    def on_failure(self, now_ms: int) -> None:
        """No broker was reached, or it knows nothing of metrics. Another may be there later."""
        self.subscription = None
        self.due_ms = now_ms + self._interval_ms

    def _on_refusal(self, code: int, now_ms: int) -> None:
        self.subscription = None
        if code in _ASK_AT_ONCE:
            self.due_ms = now_ms + retry_backoff_ms(self._refusals, self._rng)
            self._refusals += 1
        else:
            self.due_ms = now_ms + self._interval_ms if code in _ASK_LATER else None
