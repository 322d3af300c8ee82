"""Authenticates the proxy's requests for the service host. Each then uses its user's Kafka clients, so the brokers authorize it."""

from __future__ import annotations

from typing import Final, final

from odradek.base.cache_eviction import make_room
from odradek.rest import callers
from odradek.web.access.access import Access
from odradek.web.access.audit import Audit
from odradek.web.access.caller import OWNER_HEADER, Caller
from odradek.web.refusal import HttpRefusal

# Produce requests and commits are too frequent for an entry each.
REPEATED_CHANGE_S: Final = 60
CHANGES_KEPT_MAX: Final = 1_000


@final
class ProxyUser(Caller):
    def __init__(self, clients: callers.Caller, audit: Audit) -> None:
        super().__init__(clients.principal, audit)
        self.clients = clients

    def audit_change(self, operation: str, resource: str, name: str) -> None:
        """Record a change, unless the same request from this address was recorded recently."""
        recorded, key, now_s = self.clients.audited_s, (self.address, self.request), self.clients.now_s()
        if key not in recorded or now_s - recorded[key] >= REPEATED_CHANGE_S:
            make_room(recorded, CHANGES_KEPT_MAX)
            recorded[key] = now_s
            self.audit(operation, resource, name)


@final
class ProxyAccess(Access):
    def __init__(self, known: callers.Callers, audit: Audit | None) -> None:
        super().__init__(audit)
        self.needs_login = known.settings.has_sasl
        self._callers = known

    async def authenticate(self, authorization: str, address: str, owner: str | None = None) -> ProxyUser:
        if owner is not None:
            raise HttpRefusal(400, f"the proxy does not support {OWNER_HEADER}; send that user's credentials")
        user = ProxyUser(await self._callers.authenticate(authorization, address), self.audit)
        if self.needs_login and user.clients.is_new:
            user.address, user.clients.is_new = address, False
            user.audit("AUTHENTICATE", "USER", user.principal.removeprefix("User:"))
        return user
