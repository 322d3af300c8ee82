"""ApiVersions (key 18): the APIs that this node serves, and the cluster's supported and finalized features (KIP-511, KIP-584).

The version ranges are exactly Apache Kafka's, because clients infer capabilities from them (librdkafka disables features). The
telemetry APIs are advertised only while client metrics are being collected, as in Kafka with a telemetry receiver.

Version 1: the response has a throttle time.
Version 3: the request has the client's software name, which must be valid; the response has features; flexible (KIP-482).
Version 4: the response includes features whose minimum level is 0, which older clients treat as an error (KIP-1022).
Version 5: the request can name the cluster and the broker that the client expects, to detect a misrouted connection (KIP-1242).
Any other version: a version 0 response with UNSUPPORTED_VERSION and the supported range.
"""

from __future__ import annotations

import re
from functools import cache
from typing import TYPE_CHECKING

from odradek.base.error_codes import ErrorCode
from odradek.broker.quorum.controller_listeners import is_for_controller
from odradek.metadata.feature_levels import SUPPORTED_FEATURES
from odradek.protocol.api_keys import API_VERSIONS
from odradek.protocol.apis import API_BY_KEY, TELEMETRY_KEYS, ApiEntry
from odradek.protocol.field_versions import API_VERSIONS_CLIENT_SOFTWARE_NAME_SINCE
from odradek.protocol.messages.api_versions import (
    ApiVersion,
    ApiVersionsRequest,
    ApiVersionsResponse,
    FinalizedFeatureKey,
    SupportedFeatureKey,
)

if TYPE_CHECKING:
    from odradek.broker.node import Node
    from odradek.broker.requests.context import RequestContext

# Older clients treat a feature with minimum level 0 as an error (KIP-1022).
KNOWS_LEVEL_ZERO_SINCE = 4
NO_NODE = -1
_SOFTWARE = re.compile(r"[a-zA-Z0-9](?:[a-zA-Z0-9\-.]*[a-zA-Z0-9])?", re.ASCII)


def handle(node: Node, request: ApiVersionsRequest, context: RequestContext) -> ApiVersionsResponse:
    """Return the APIs served on the client's listener."""
    if context.api_version >= API_VERSIONS_CLIENT_SOFTWARE_NAME_SINCE and not _names_software(request):
        return ApiVersionsResponse(error_code=ErrorCode.INVALID_REQUEST)
    if (request.cluster_id is None) != (request.node_id == NO_NODE):
        return ApiVersionsResponse(error_code=ErrorCode.INVALID_REQUEST)
    for_controller = is_for_controller(node.settings, context)
    is_misrouted = request.cluster_id is not None and (request.cluster_id, request.node_id) != (node.cluster_id, node.node_id)
    if is_misrouted and not for_controller:
        return ApiVersionsResponse(error_code=ErrorCode.REBOOTSTRAP_REQUIRED)
    node.cluster_connections.note(context.connection_id, context.identity, request.client_software_name)
    node.telemetry.remember_software(context.connection_id, request.client_software_name, request.client_software_version)
    return ApiVersionsResponse(
        api_keys=announced_versions(for_controller=for_controller, has_telemetry=node.telemetry.is_receiving),
        supported_features=[
            SupportedFeatureKey(name=name, min_version=levels.minimum, max_version=levels.maximum)
            for name, levels in SUPPORTED_FEATURES.items()
            if levels.minimum > 0 or context.api_version >= KNOWS_LEVEL_ZERO_SINCE
        ],
        finalized_features_epoch=node.image.offset,
        finalized_features=[
            FinalizedFeatureKey(name=name, max_version_level=level, min_version_level=level)
            for name, level in node.image.finalized_levels().items()
        ],
    )


def unsupported_version_response() -> ApiVersionsResponse:
    """Return the version 0 response to an unsupported version, which lists the supported ApiVersions range."""
    return ApiVersionsResponse(error_code=ErrorCode.UNSUPPORTED_VERSION, api_keys=[_announced(API_BY_KEY[API_VERSIONS])])


@cache
def announced_versions(*, for_controller: bool, has_telemetry: bool = False) -> list[ApiVersion]:
    """Return the version ranges for a broker or controller listener, ordered by API key. All responses share the list."""
    return [
        _announced(entry)
        for entry in API_BY_KEY.values()
        if (entry.is_on_controller if for_controller else entry.is_on_broker) and (has_telemetry or entry.key not in TELEMETRY_KEYS)
    ]


def _announced(entry: ApiEntry) -> ApiVersion:
    return ApiVersion(api_key=entry.key, min_version=entry.advertised_min, max_version=entry.version_max)


def _names_software(request: ApiVersionsRequest) -> bool:
    return bool(_SOFTWARE.fullmatch(request.client_software_name) and _SOFTWARE.fullmatch(request.client_software_version))
