"""IncrementalAlterConfigs (key 44): changes individual configs of resources.

This broker validates its own configs and handles log levels. The controller validates the rest and stores the configs.

Version 1: flexible (KIP-482).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, cast

from odradek.broker.handlers.altered_resources import preprocessing_of, results_of
from odradek.protocol.messages.incremental_alter_configs import (
    AlterConfigsResourceResponse,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
)
from odradek.protocol.tracing import is_standby_resource

if TYPE_CHECKING:
    from odradek.broker.node import Node
    from odradek.broker.requests.context import RequestContext


async def handle(node: Node, request: IncrementalAlterConfigsRequest, context: RequestContext) -> IncrementalAlterConfigsResponse:
    """Return a result for each resource. Only resources that this broker has not rejected or handled go to the controller."""
    if is_standby_resource(request.resources):
        from odradek.broker.handlers.standby import run_command

        return await run_command(node, request, context)
    outcomes = preprocessing_of(node, context).of_incremental(request)
    remaining = [resource for position, resource in enumerate(request.resources) if position not in outcomes]
    decided: list[AlterConfigsResourceResponse] = []
    if remaining:
        forwarded = IncrementalAlterConfigsRequest(resources=remaining, validate_only=request.validate_only)
        decided = cast(IncrementalAlterConfigsResponse, await node.controller.request(forwarded, context)).responses
    return IncrementalAlterConfigsResponse(responses=results_of(request.resources, outcomes, decided, AlterConfigsResourceResponse))
