"""A node's audit log: one line for each authorization decision that `security.audit` selects."""

from __future__ import annotations

import asyncio
import itertools
from concurrent.futures import Executor
from typing import TYPE_CHECKING, Final, final

from odradek.base.clock import Clock
from odradek.config.broker.node_settings import NODE_ID
from odradek.config.broker.own_settings import AUDIT_ALLOWED_PER_SECOND, AUDIT_FILE, AUDIT_TOPIC
from odradek.config.settings import Settings
from odradek.net.audit_log import PAUSE_S, AuditLog, Publish, shortened
from odradek.security.acl import CLUSTER_NAME, ResourceKind
from odradek.security.audit import AuditChoice
from odradek.security.sentences import sentence

if TYPE_CHECKING:
    from odradek.broker.access.permissions import Access, AccessEvent

ROUNDS_PER_CACHE_CLEAR: Final = 5


@final
class AuditTrail:
    """Writes the authorization decisions of `Access` to the audit log."""

    __slots__ = ("_access", "_choice", "_clock", "_log")

    def __init__(self, settings: Settings, clock: Clock, pool: Executor, publish: Publish) -> None:
        """`publish` writes values to a topic, and raises OSError unless they were acknowledged."""
        self._log = AuditLog({"node": settings[NODE_ID]}, settings[AUDIT_FILE], settings[AUDIT_TOPIC], publish, clock.now_ms, pool)
        self._choice = AuditChoice(settings[AUDIT_ALLOWED_PER_SECOND])
        self._clock = clock
        self._access: Access | None = None

    def watch(self, access: Access) -> None:
        """Record the decisions of `access`."""
        self._access = access
        access.on_event = self.note

    def note(self, event: AccessEvent) -> None:
        """Buffer a decision if the audit log selects it."""
        identity = event.identity
        name = shortened(event.name)
        action = (identity.principal, identity.host, event.operation, event.resource, name)
        is_own = event.resource is ResourceKind.TOPIC and event.name == self._log.topic and event.verdict.is_allowed
        # A broker is a super user, so its markers are allowed by the ALTER permission that an operator uses to abort a transaction.
        is_routine = event.api == "WriteTxnMarkers"
        now_ms = self._clock.monotonic_ms()
        if is_own or not self._choice.takes(action, is_allowed=event.verdict.is_allowed, now_ms=now_ms, is_routine=is_routine):
            return
        entry = event.verdict.entry
        self._add(
            principal=identity.principal,
            host=identity.host,
            listener=identity.listener_name,
            client_id=event.client_id and shortened(event.client_id),
            request=event.api,
            operation=event.operation.name,
            resource=event.resource.name,
            name=None if event.resource is ResourceKind.CLUSTER and event.name == CLUSTER_NAME else name,
            allowed=event.verdict.is_allowed,
            reason=event.verdict.reason.value,
            entry=None if entry is None else sentence(entry),
        )

    async def run(self) -> None:
        """Flush the buffered lines periodically."""
        for round_number in itertools.count(1):
            await asyncio.sleep(PAUSE_S)
            if self._access is not None and round_number % ROUNDS_PER_CACHE_CLEAR == 0:
                # Cached decisions do not reach the audit log, so a steady producer or consumer would appear only once.
                self._access.clear_cache()
            await self._write()

    async def close(self) -> None:
        """Flush the remaining lines to the file only, because the topic may no longer have a leader."""
        self._log.topic = ""
        await self._write()

    async def _write(self) -> None:
        self._log.left_out += self._choice.left_out
        self._choice.left_out = 0
        await self._log.flush()

    def _add(self, **fields: str | int | None) -> None:
        self._log.add(fields)
