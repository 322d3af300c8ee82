"""The authorized operations in responses, as a bit set of Kafka's operation codes (KIP-430)."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Final

from odradek.broker.requests.authorized_operations import CLUSTER_OPERATIONS, GROUP_OPERATIONS, TOPIC_OPERATIONS
from odradek.security.acl import CLUSTER_NAME, AclOperation, ResourceKind

if TYPE_CHECKING:
    from odradek.broker.access.permissions import Access
    from odradek.broker.requests.context import RequestContext

_ALL: Final[Mapping[ResourceKind, int]] = {
    ResourceKind.TOPIC: TOPIC_OPERATIONS,
    ResourceKind.GROUP: GROUP_OPERATIONS,
    ResourceKind.CLUSTER: CLUSTER_OPERATIONS,
}


def operations_on(access: Access | None, context: RequestContext, resource: ResourceKind, name: str = CLUSTER_NAME) -> int:
    """Return the client's authorized operations on a resource. Without an authorizer, all operations are authorized."""
    possible = _ALL[resource]
    if access is None:
        return possible
    return sum(1 << operation for operation in AclOperation if possible >> operation & 1 and access.can(context, operation, resource, name))


def cluster_operations(access: Access | None, context: RequestContext) -> int:
    """Return the authorized operations on the cluster, or none if the client lacks Describe on it."""
    if access is not None and not access.can(context, AclOperation.DESCRIBE, ResourceKind.CLUSTER):
        return 0
    return operations_on(access, context, ResourceKind.CLUSTER)
