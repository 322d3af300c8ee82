"""GetTelemetrySubscriptions (key 71): which metrics a client should push, and how often (KIP-714)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import ZERO_UUID, Uuid, random_uuid, uuid_to_text
from odradek.broker.requests.context import RequestContext
from odradek.config.broker.table import TELEMETRY_MAX_BYTES
from odradek.config.resource_type import ResourceType
from odradek.protocol.messages.get_telemetry_subscriptions import (
    GetTelemetrySubscriptionsRequest,
    GetTelemetrySubscriptionsResponse,
)

if TYPE_CHECKING:
    from odradek.broker.metrics.client_subscriptions import ClientSubscriptions
    from odradek.broker.node import Node

# zstd, lz4, gzip and snappy, in order of preference.
ACCEPTED_CODECS: Final = (4, 3, 1, 2)


def handle(node: Node, request: GetTelemetrySubscriptionsRequest, context: RequestContext) -> GetTelemetrySubscriptionsResponse:
    """A client without a client instance id is assigned one."""
    client = request.client_instance_id
    if client == ZERO_UUID:
        client = random_uuid(node.rng)
    found = current_subscriptions(node).ask(client, attributes_of(node, client, context), context.connection_id, node.clock.monotonic_ms())
    if isinstance(found, ErrorCode):
        return GetTelemetrySubscriptionsResponse(error_code=found)
    return GetTelemetrySubscriptionsResponse(
        client_instance_id=client,
        subscription_id=found.subscription_id,
        accepted_compression_types=list(ACCEPTED_CODECS),
        push_interval_ms=found.interval_ms,
        telemetry_max_bytes=node.settings[TELEMETRY_MAX_BYTES],
        delta_temporality=True,
        requested_metrics=list(found.metrics),
    )


def current_subscriptions(node: Node) -> ClientSubscriptions:
    """Refresh the subscriptions from the current metadata, and return them."""
    configs, kind = node.image.configs, ResourceType.CLIENT_METRICS
    node.telemetry.subscriptions.use({name: configs.of(kind, name) for name in configs.names(kind)})
    return node.telemetry.subscriptions


def attributes_of(node: Node, client: Uuid, context: RequestContext) -> dict[str, str]:
    """Return the client attributes that a subscription can match."""
    software, version = node.telemetry.software_of(context.connection_id)
    return {
        "client_instance_id": uuid_to_text(client),
        "client_id": context.client_id or "",
        "client_software_name": software,
        "client_software_version": version,
        "client_source_address": context.client_host,
        "client_source_port": str(context.client_port),
    }
