"""Converts a request context to the group coordinator's `Caller`."""

from __future__ import annotations

from typing import TYPE_CHECKING

from odradek.broker.requests.context import RequestContext
from odradek.coordinator.group.caller import Caller
from odradek.security.acl import AclOperation, ResourceKind

if TYPE_CHECKING:
    from odradek.broker.access.permissions import Access


def caller_of(context: RequestContext, access: Access | None = None) -> Caller:
    """Build the caller, with a topic filter from `access`. The host has a leading slash, as in Java's `InetAddress.toString`."""
    host = f"/{context.client_host}"
    if access is None:
        return Caller(context.api_version, context.client_id or "", host)
    return Caller(
        context.api_version,
        context.client_id or "",
        host,
        lambda topic: access.can(context, AclOperation.DESCRIBE, ResourceKind.TOPIC, topic),
    )
