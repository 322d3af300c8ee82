"""Asks the broker what a user may do with the cluster. Sending a request that it denies would add an entry to the audit log."""

from __future__ import annotations

from typing import Final

from odradek.client import AclOperation, AdminClient, ClientError
from odradek.protocol.messages.describe_cluster import DescribeClusterRequest, DescribeClusterResponse

TIMEOUT_S: Final = 4.0


async def allows_on_cluster(admin: AdminClient, operation: AclOperation) -> bool | None:
    """None means unknown: the broker is unreachable, or older than Kafka 2.8. Without Describe, it reports no operation."""
    request = DescribeClusterRequest(include_cluster_authorized_operations=True)
    try:
        connection = await admin.requester.pool.to_any(TIMEOUT_S)
        response = await connection.request(request, DescribeClusterResponse, TIMEOUT_S)
    except ClientError:
        return None
    return None if response.error_code else bool(response.cluster_authorized_operations >> operation & 1)
