"""Pushes a producer's or consumer's metrics to a broker that subscribes to them (KIP-714, `enable.metrics.push`).

It reuses the client's existing connections. `core.telemetry` decides the timing and the handling of errors.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.client.connection.broker_connection import Connection
from odradek.client.connection.node_pool import NodePool
from odradek.client.errors import ClientError
from odradek.client.metrics.core.client_metrics import ClientMetric, encoded, since
from odradek.client.metrics.core.telemetry import Subscription, TelemetrySchedule
from odradek.protocol.messages.get_telemetry_subscriptions import GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse
from odradek.protocol.messages.push_telemetry import PushTelemetryRequest, PushTelemetryResponse
from odradek.records.compression import compress

log = logging.getLogger("odradek.client")

# How long a closing client waits for its final push.
LAST_PUSH_TIMEOUT_S: Final = 1.0


@final
class Telemetry:
    """The client runs `run` as a task and calls `end` afterwards. `measure` returns the metrics, and `describe` the client's labels."""

    def __init__(
        self,
        pool: NodePool,
        measure: Callable[[], list[ClientMetric]],
        describe: Callable[[], Mapping[str, str | None]],
        *,
        request_timeout_s: float,
        now_ms: Callable[[], int],
        time_ns: Callable[[], int],
    ) -> None:
        self._pool = pool
        self._measure = measure
        self._describe = describe
        self._request_timeout_s = request_timeout_s
        self._now_ms = now_ms
        self._time_ns = time_ns
        self._schedule = TelemetrySchedule(pool.rng)
        self._has_connected = asyncio.Event()
        # Keep using one connection while it is open, because a broker identifies a client by its connection.
        self._connection: Connection | None = None
        self._pushed: list[ClientMetric] = []

    def on_connected(self) -> None:
        """Start telemetry, now that the client has reached its cluster."""
        self._has_connected.set()

    async def run(self) -> None:
        """Request subscriptions and push metrics until cancelled, or until a broker returns a fatal error."""
        await self._has_connected.wait()
        try:
            while (due_ms := self._schedule.due_ms) is not None:
                await asyncio.sleep(max(due_ms - self._now_ms(), 0) / 1_000)
                await self._step()
        except Exception:  # a telemetry failure must not affect records
            self._schedule.subscription = None
            log.exception("stopped pushing client metrics")

    async def _step(self) -> None:
        schedule = self._schedule
        try:
            if self._connection is None or not self._connection.is_usable:
                self._connection = await self._pool.to_any(self._request_timeout_s)
            if schedule.subscription is not None:
                code = await self._push(self._connection, schedule.subscription, self._request_timeout_s, is_last=False)
                schedule.on_push(code, self._now_ms())
                return
            question = GetTelemetrySubscriptionsRequest(schedule.client_instance_id)
            response = await self._connection.request(question, GetTelemetrySubscriptionsResponse, self._request_timeout_s)
            schedule.on_subscription(response, self._now_ms())
        except ClientError:
            schedule.on_failure(self._now_ms())

    async def end(self) -> None:
        """Send the final push, if there is a subscription."""
        subscription, connection = self._schedule.subscription, self._connection
        if subscription is not None and connection is not None and connection.is_usable:
            try:
                await self._push(connection, subscription, LAST_PUSH_TIMEOUT_S, is_last=True)
            except ClientError:
                # The client is closing, so there is no retry.
                return
            except Exception:  # as above
                log.exception("stopped pushing client metrics")

    async def _push(self, connection: Connection, subscription: Subscription, timeout_s: float, *, is_last: bool) -> int:
        now = self._measure()
        chosen = [one for one in (since(self._pushed, now) if subscription.is_delta else now) if subscription.wants(one.name)]
        data = self._written(chosen, subscription)
        if len(data) > subscription.size_max:
            # Drop the per-partition metrics, which make up most of the size.
            data = self._written([one for one in chosen if not one.labels], subscription)
        request = PushTelemetryRequest(self._schedule.client_instance_id, subscription.subscription_id, is_last, subscription.codec, data)
        # Without a response, assume that the broker received the push, because double counting is worse than a gap.
        before, self._pushed = self._pushed, now
        response = await connection.request(request, PushTelemetryResponse, timeout_s)
        if response.error_code != ErrorCode.NONE:
            self._pushed = before
        return response.error_code

    def _written(self, metrics: list[ClientMetric], subscription: Subscription) -> bytes:
        client = tuple((name, value) for name, value in self._describe().items() if value)
        return compress(subscription.codec, encoded(metrics, self._time_ns(), is_delta=subscription.is_delta, client=client))
