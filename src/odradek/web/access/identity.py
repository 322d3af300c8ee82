"""Requests a Kafka user's identity from a broker."""

from __future__ import annotations

import secrets
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from typing import Final

from odradek.client import ClientError, UnsupportedByBroker
from odradek.client.admin.core.acl_calls import operations_in, read_topic_operations, topic_operations_request
from odradek.client.connection.broker_connection import VERSION, ClientIdentity, Connection
from odradek.client.connection.core.address import Address
from odradek.client.connection.node_pool import NodePool
from odradek.protocol.messages.create_delegation_token import CreatableRenewers, CreateDelegationTokenRequest, CreateDelegationTokenResponse
from odradek.protocol.messages.describe_cluster import DescribeClusterRequest, DescribeClusterResponse
from odradek.protocol.messages.metadata import MetadataResponse
from odradek.security.acl import OPERATIONS, WILDCARD, AclOperation, Permission, ResourceKind
from odradek.security.authorizer import EVERYBODY
from odradek.security.service_authorizer import ServiceAuthorizer
from odradek.web.kafka_credentials import Credentials, connector_as
from odradek.web.refusal import HttpRefusal

TIMEOUT_S: Final = 10.0
PROBED_TOPICS_MAX: Final = 100


@asynccontextmanager
async def connected_as(credentials: Credentials, client: Mapping[str, str], addresses: Sequence[Address]) -> AsyncIterator[Connection]:
    """A connection to any broker. A client error, also in the block, becomes an HttpRefusal with status 503."""
    try:
        async with NodePool(addresses, ClientIdentity("odradek-login", VERSION), connector=connector_as(credentials, client)) as pool:
            yield await pool.to_any(TIMEOUT_S)
    except ClientError as error:
        raise HttpRefusal(503, f"no broker is available to check the credentials: {error}") from error


async def principal_of(connection: Connection) -> str | None:
    """Kafka has no request for this, but names the requester when it rejects a token's renewer. Odradek does so since 0.3.0."""
    renewers = [CreatableRenewers("Invalid", "renewer")]
    request = CreateDelegationTokenRequest(owner_principal_type="", owner_principal_name="", renewers=renewers, max_lifetime_ms=1)
    try:
        response = await connection.request(request, CreateDelegationTokenResponse, TIMEOUT_S)
    except UnsupportedByBroker:
        return None
    return f"{response.principal_type}:{response.principal_name}" if response.principal_name not in ("", "ANONYMOUS") else None


async def is_super_user(connection: Connection, principal: str, authorizer: ServiceAuthorizer) -> bool:
    """Whether the broker allows everything on the cluster and on a sample of topics, and the ACLs do not explain that.

    If an outdated copy of the ACLs misleads this, the user is still an administrator, who can create any ACL.
    """
    request = DescribeClusterRequest(include_cluster_authorized_operations=True)
    cluster = await connection.request(request, DescribeClusterResponse, TIMEOUT_S)
    if not _has_all(operations_in(cluster.cluster_authorized_operations), ResourceKind.CLUSTER):
        return False
    acls = [one for one in authorizer.acls if one.resource is ResourceKind.TOPIC and one.name != WILDCARD]
    acls.sort(key=lambda one: (one.permission is Permission.ALLOW, one.principal not in (principal, EVERYBODY), one.name))
    names = dict.fromkeys([secrets.token_hex(16), *(one.name for one in acls)])
    operations = OPERATIONS[ResourceKind.TOPIC] - {AclOperation.ALL}
    denied = [name for name in names if not all(authorizer.allows(principal, one, ResourceKind.TOPIC, name) for one in operations)]
    if not denied:
        return False
    probed = denied[:PROBED_TOPICS_MAX]
    response = await connection.request(topic_operations_request(probed), MetadataResponse, TIMEOUT_S)
    return all(_has_all(allowed, ResourceKind.TOPIC) for allowed in read_topic_operations(probed, response).values())


def _has_all(allowed: frozenset[AclOperation], kind: ResourceKind) -> bool:
    return allowed.issuperset(OPERATIONS[kind] - {AclOperation.ALL})
