"""A service's copy of the cluster's ACLs and SCRAM user names."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.client import Admin, BrokerError, ClientError
from odradek.client.errors import AuthenticationFailed
from odradek.security.service_authorizer import ServiceAuthorizer

log = logging.getLogger("odradek.web")

POLL_S: Final = 2.0
# A younger copy is used without a request. Longer lists count as fresh for longer, which bounds the CPU time for reading them.
FRESH_S_MIN: Final = 0.25
FRESH_S_PER_ENTRY: Final = 0.001
FRESH_S_MAX: Final = 8.0
# A request waits this long for a refresh, and then uses the older copy.
WAIT_S: Final = 2.0
_NEVER_S: Final = float("-inf")
_REMEDIES: Final[dict[int, str]] = {
    ErrorCode.SECURITY_DISABLED: "the cluster has no authorizer; set authorizer.class.name on its nodes",
    ErrorCode.CLUSTER_AUTHORIZATION_FAILED: "the service's Kafka user needs Describe on the cluster to read the ACLs",
}


@final
class AclCopy:
    """`read_s` is when the last successful read started. `failure` is the reason why a later one failed."""

    def __init__(self, admin: Admin, now_s: Callable[[], float]) -> None:
        self.authorizer = ServiceAuthorizer()
        self.scram_users: frozenset[str] = frozenset()
        self.read_s = _NEVER_S
        self.failure: str | None = None
        self._admin = admin
        self._now_s = now_s
        self._reading: asyncio.Task[None] | None = None

    async def read(self) -> None:
        """Return after a read that starts after this call. Concurrent calls share it, because a long list is costly for the broker."""
        if self._reading is not None and not self._reading.done():
            await asyncio.wait([self._reading])
        await asyncio.shield(self._shared_read())

    def _shared_read(self) -> asyncio.Task[None]:
        if self._reading is None or self._reading.done():
            self._reading = asyncio.create_task(self._read(), name="read ACLs")
        return self._reading

    async def _read(self) -> None:
        started_s = self._now_s()
        try:
            acls = frozenset(await self._admin.acls.list())
            users = await self._admin.users.list()
        except ClientError as error:
            self._note_failure(error)
            return
        if acls != self.authorizer.acls:
            self.authorizer = ServiceAuthorizer(acls)
        self.scram_users = frozenset(f"User:{name}" for name in users)
        self.read_s, self.failure = started_s, None

    def _note_failure(self, error: ClientError) -> None:
        remedy = _REMEDIES.get(error.code) if isinstance(error, BrokerError) else None
        if remedy is not None or isinstance(error, AuthenticationFailed):
            # Connectors and queries may still reach the cluster, and would never notice a revocation.
            self.authorizer = ServiceAuthorizer()
        if self.failure is None and self.read_s != _NEVER_S:
            log.warning("cannot read the cluster's ACLs", extra={"reason": remedy or str(error)})
        self.failure = remedy or str(error)

    async def refresh(self) -> None:
        """Read the lists unless they are fresh. Concurrent calls share one read, and none waits during an outage."""
        age_s = self._now_s() - self.read_s
        if age_s < FRESH_S_MIN or age_s < min(FRESH_S_PER_ENTRY * (len(self.authorizer.acls) + len(self.scram_users)), FRESH_S_MAX):
            return
        reading = self._shared_read()
        if self.failure is None:
            await asyncio.wait([reading], timeout=WAIT_S)

    async def aclose(self) -> None:
        if self._reading is not None:
            self._reading.cancel()
            await asyncio.wait([self._reading])
