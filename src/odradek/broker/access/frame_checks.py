"""Authorizes a request inside a fast path.

A fast path serves only requests that are allowed as a whole. It may still decline a request after some checks, and the handler then
repeats them, so the decisions reach the audit log only when the path calls `audit`.

mypyc compiles this module.
"""

from __future__ import annotations

from typing import final

from mypy_extensions import i64

from odradek.broker.access.permissions import CLUSTER, CLUSTER_ACTION, Access, AccessEvent
from odradek.net.frame_connection import FrameConnection
from odradek.protocol.apis import API_BY_KEY
from odradek.security.acl import CLUSTER_NAME, AclOperation, ResourceKind
from odradek.security.authorizer import Verdict
from odradek.wire.frame_cursor import FrameCursor


@final
class FrameChecks:
    """The authorization decisions of one request. Without an authorizer, `access` is None and everything is allowed."""

    __slots__ = ("_access", "_decisions", "_identity")

    def __init__(self, access: Access | None, connection: FrameConnection) -> None:
        self._access = access
        self._identity = connection.identity
        self._decisions: list[tuple[AclOperation, ResourceKind, str, Verdict]] = []

    def allows(self, operation: AclOperation, resource: ResourceKind, name: str) -> bool:
        """Whether the client has a permission. If not, the path must decline the request."""
        access = self._access
        if access is None:
            return True
        verdict = access.verdict(self._identity, operation, resource, name)
        if access.on_event is not None:
            self._decisions.append((operation, resource, name, verdict))
        return verdict.is_allowed

    def can(self, operation: AclOperation, resource: ResourceKind, name: str) -> bool:
        """Like `allows`, but never audited. Used to filter responses."""
        return self._access is None or self._access.verdict(self._identity, operation, resource, name).is_allowed

    def suffices(self, operation: AclOperation, resource: ResourceKind, name: str) -> bool:
        """Like `allows`, but a denial is not audited, because another permission can still allow the request."""
        return self.can(operation, resource, name) and self.allows(operation, resource, name)

    def is_from_broker(self) -> bool:
        """Whether the client may send inter-broker requests."""
        return self.allows(CLUSTER_ACTION, CLUSTER, CLUSTER_NAME)

    def audit(self, data: bytes, start: i64, end: i64) -> None:
        """Record the decisions, because the path has served the frame `data[start:end]`."""
        on_event = None if self._access is None else self._access.on_event
        if on_event is None:
            return
        cursor = FrameCursor(data, start, end)
        api = API_BY_KEY[cursor.i16()].name
        # The version and the correlation id.
        cursor.take(6)
        client_id = cursor.client_id()
        for operation, resource, name, verdict in self._decisions:
            on_event(AccessEvent(self._identity, client_id, api, operation, resource, name, verdict))
