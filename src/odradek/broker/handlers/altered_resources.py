"""Code shared by AlterConfigs and IncrementalAlterConfigs: local preprocessing, and merging the results."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Protocol, TypeVar

from odradek.base.error_codes import ErrorCode
from odradek.broker.configs.preprocessing import Outcome, Preprocessing, Resource
from odradek.config.broker.node_settings import CONTROLLER_LISTENER_NAMES

if TYPE_CHECKING:
    from odradek.broker.node import Node
    from odradek.broker.requests.context import RequestContext


class ResourceResult(Protocol):
    """The result for one resource, in the response of either API."""

    error_code: int
    error_message: str | None
    resource_type: int
    resource_name: str


AnyResult = TypeVar("AnyResult", bound=ResourceResult)


def preprocessing_of(node: Node, context: RequestContext) -> Preprocessing:
    """Return the preprocessing for a request: the controller's on a controller listener, otherwise the broker's."""
    is_at_controller = context.listener_name in node.configuration.static[CONTROLLER_LISTENER_NAMES]
    return Preprocessing(node.node_id, node.configuration, node.image, is_at_controller=is_at_controller, is_forwarded=context.is_forwarded)


def results_of(
    resources: Sequence[Resource], outcomes: Mapping[int, Outcome], decided: Sequence[AnyResult], new_result: Callable[[], AnyResult]
) -> list[AnyResult]:
    """Merge this broker's `outcomes` (by position) with the controller's `decided` results, in the order of `resources`."""
    decided_by_resource = {(result.resource_type, result.resource_name): result for result in decided}
    results = []
    for position, resource in enumerate(resources):
        result = decided_by_resource.get((resource.resource_type, resource.resource_name))
        if position in outcomes or result is None:
            result = new_result()
            result.resource_type, result.resource_name = resource.resource_type, resource.resource_name
            result.error_message = None
            refused = outcomes.get(position)
            if refused is not None:
                result.error_code, result.error_message = refused.code, refused.message
            elif position not in outcomes:
                # The controller omitted a resource, which is a bug that must not look like success.
                result.error_code = ErrorCode.UNKNOWN_SERVER_ERROR
        results.append(result)
    return results
