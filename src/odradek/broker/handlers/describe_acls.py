"""DescribeAcls (key 29): the ACLs that match a filter, grouped by resource."""

from __future__ import annotations

from collections.abc import Awaitable
from typing import TYPE_CHECKING

from odradek.base.error_codes import ErrorCode
from odradek.base.steps import Steps
from odradek.broker.handlers import unsupported as refusals
from odradek.controller.acl_changes import filter_of
from odradek.protocol.messages.describe_acls import AclDescription, DescribeAclsRequest, DescribeAclsResource, DescribeAclsResponse

if TYPE_CHECKING:
    from odradek.broker.node import Node
    from odradek.broker.requests.context import RequestContext
    from odradek.protocol.message import Message


def handle(node: Node, request: DescribeAclsRequest, context: RequestContext) -> Message | Awaitable[Message]:
    return node.slices.run(_describe(node, request, context))


def _describe(node: Node, request: DescribeAclsRequest, context: RequestContext) -> Steps[Message]:
    if node.access is None:
        return refusals.refusal(request, context, ErrorCode.SECURITY_DISABLED, refusals.NO_AUTHORIZER)
    wanted = filter_of(request)
    if wanted is None:
        return refusals.refusal(
            request, context, ErrorCode.INVALID_REQUEST, "The filter contains a value that this release does not recognize."
        )
    resources: dict[tuple[int, str, int], DescribeAclsResource] = {}
    for entry in node.image.acls.entries.values():
        yield
        acl = entry.as_acl()
        if acl is None or not wanted.matches(acl):
            continue
        key = (entry.resource_type, entry.resource_name, entry.pattern_type)
        resource = resources.get(key)
        if resource is None:
            resource = resources[key] = DescribeAclsResource(*key, [])
        resource.acls.append(AclDescription(entry.principal, entry.host, entry.operation, entry.permission_type))
    return DescribeAclsResponse(error_message=None, resources=list(resources.values()))
