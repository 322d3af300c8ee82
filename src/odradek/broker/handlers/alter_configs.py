"""AlterConfigs (key 33): replaces all settings of resources. The older form of IncrementalAlterConfigs, without log levels.

Version 2: flexible (KIP-482).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, cast

from odradek.broker.handlers.altered_resources import preprocessing_of, results_of
from odradek.protocol.messages.alter_configs import AlterConfigsRequest, AlterConfigsResourceResponse, AlterConfigsResponse

if TYPE_CHECKING:
    from odradek.broker.node import Node
    from odradek.broker.requests.context import RequestContext


async def handle(node: Node, request: AlterConfigsRequest, context: RequestContext) -> AlterConfigsResponse:
    """Return a result for each resource. Only resources that this broker has not rejected or handled go to the controller."""
    outcomes = preprocessing_of(node, context).of_legacy(request)
    remaining = [resource for position, resource in enumerate(request.resources) if position not in outcomes]
    decided: list[AlterConfigsResourceResponse] = []
    if remaining:
        forwarded = AlterConfigsRequest(resources=remaining, validate_only=request.validate_only)
        decided = cast(AlterConfigsResponse, await node.controller.request(forwarded, context)).responses
    return AlterConfigsResponse(responses=results_of(request.resources, outcomes, decided, AlterConfigsResourceResponse))
