"""PushTelemetry (key 72): receives client metrics (KIP-714), which `--metrics-port` exposes alongside the node's own."""

from __future__ import annotations

from typing import TYPE_CHECKING

from odradek.broker.handlers.get_telemetry_subscriptions import attributes_of, current_subscriptions
from odradek.broker.metrics.client_subscriptions import Push
from odradek.broker.requests.context import RequestContext
from odradek.config.broker.table import TELEMETRY_MAX_BYTES
from odradek.protocol.messages.push_telemetry import PushTelemetryRequest, PushTelemetryResponse

if TYPE_CHECKING:
    from odradek.broker.node import Node


def handle(node: Node, request: PushTelemetryRequest, context: RequestContext) -> PushTelemetryResponse:
    """Accept the metrics if they match the client's subscription."""
    current_subscriptions(node)
    client, metrics = request.client_instance_id, bytes(request.metrics)
    push = Push(subscription_id=request.subscription_id, codec=request.compression_type, size=len(metrics), is_last=request.terminating)
    error = node.telemetry.push(
        client,
        push,
        attributes_of(node, client, context),
        context.connection_id,
        metrics,
        node.clock.monotonic_ms(),
        size_max=node.settings[TELEMETRY_MAX_BYTES],
    )
    return PushTelemetryResponse(error_code=error)
