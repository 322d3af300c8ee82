"""The audit log: one JSON object per line for each authorization decision that `security.audit` selects.

Lines are batched and written to a file, which is reopened each time so that it can be rotated, and to a topic. No request waits for
either. Lines that could not be written are counted, and the next batch reports their number.
"""

from __future__ import annotations

import asyncio
import itertools
import json
import logging
import os
from collections.abc import Awaitable, Callable
from concurrent.futures import Executor
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Final, final

from odradek.base.clock import Clock
from odradek.config.broker.node_settings import NODE_ID
from odradek.config.broker.own_settings import AUDIT_ALLOWED_PER_SECOND, AUDIT_FILE, AUDIT_TOPIC
from odradek.config.settings import Settings
from odradek.security.acl import CLUSTER_NAME, ResourceKind
from odradek.security.audit import AuditChoice
from odradek.security.sentences import sentence

if TYPE_CHECKING:
    from odradek.broker.access.permissions import Access, AccessEvent

log = logging.getLogger("odradek.audit")

# The most lines that are buffered while a write to the file or the topic is in progress.
LINES_MAX: Final = 10_000
PAUSE_S: Final = 0.2
ROUNDS_PER_CACHE_CLEAR: Final = 5
# Clients choose names and client ids of up to 32 kB. A valid topic name is never truncated.
NAME_LENGTH_MAX: Final = 512
# Only the node's user may read the file, because it lists principals and resources.
FILE_MODE: Final = 0o600

Publish = Callable[[str, list[bytes]], Awaitable[None]]


@final
class AuditTrail:
    """Writes the authorization decisions of `Access` to the audit log."""

    __slots__ = ("_access", "_choice", "_clock", "_file", "_has_failed", "_lines", "_node_id", "_pool", "_publish", "_topic")

    def __init__(self, settings: Settings, clock: Clock, pool: Executor, publish: Publish) -> None:
        """`publish` writes values to a topic, and raises OSError unless they were acknowledged."""
        self._node_id = settings[NODE_ID]
        self._file = settings[AUDIT_FILE]
        self._topic = settings[AUDIT_TOPIC]
        self._choice = AuditChoice(settings[AUDIT_ALLOWED_PER_SECOND])
        self._clock = clock
        self._pool = pool
        self._publish = publish
        self._lines: list[bytes] = []
        self._has_failed = False
        self._access: Access | None = None

    def watch(self, access: Access) -> None:
        """Record the decisions of `access`."""
        self._access = access
        access.on_event = self.note

    def note(self, event: AccessEvent) -> None:
        """Buffer a decision if the audit log selects it."""
        identity = event.identity
        name = _shortened(event.name)
        action = (identity.principal, identity.host, event.operation, event.resource, name)
        is_own = event.resource is ResourceKind.TOPIC and event.name == self._topic and event.verdict.is_allowed
        if is_own or not self._choice.takes(action, is_allowed=event.verdict.is_allowed, now_ms=self._clock.monotonic_ms()):
            return
        if len(self._lines) >= LINES_MAX:
            self._choice.left_out += 1
            return
        entry = event.verdict.entry
        self._add(
            principal=identity.principal,
            host=identity.host,
            listener=identity.listener_name,
            client_id=event.client_id and _shortened(event.client_id),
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
            if self._lines:
                await self._write()

    async def close(self) -> None:
        """Flush the remaining lines to the file only, because the topic may no longer have a leader."""
        self._topic = ""
        if self._lines:
            await self._write()

    async def _write(self) -> None:
        if self._choice.left_out:
            left_out, self._choice.left_out = self._choice.left_out, 0
            self._add(left_out=left_out)
        lines, self._lines = self._lines, []
        try:
            try:
                if self._file:
                    await asyncio.get_running_loop().run_in_executor(self._pool, _append, self._file, b"".join(lines))
            except OSError:
                # A full disk must not silence the topic too.
                await self._write_topic(lines)
                raise
            await self._write_topic(lines)
        except OSError as error:
            self._choice.left_out += len(lines)
            if not self._has_failed:
                log.error("cannot write the audit log", extra={"reason": str(error), "file": self._file, "topic": self._topic})
            self._has_failed = True
        else:
            if self._has_failed:
                log.info("audit log writes have resumed")
            self._has_failed = False

    async def _write_topic(self, lines: list[bytes]) -> None:
        if self._topic:
            await self._publish(self._topic, [line.rstrip(b"\n") for line in lines])

    def _add(self, **fields: str | int | bool | None) -> None:
        moment = datetime.fromtimestamp(self._clock.now_ms() / 1000, UTC).isoformat(timespec="milliseconds")
        told = {name: value for name, value in fields.items() if value is not None}
        line = json.dumps({"time": moment.replace("+00:00", "Z"), "node": self._node_id, **told}, ensure_ascii=False)
        self._lines.append(line.encode("utf-8", "backslashreplace") + b"\n")


def _shortened(text: str) -> str:
    return text if len(text) <= NAME_LENGTH_MAX else f"{text[:NAME_LENGTH_MAX]}..."


def _append(path: str, data: bytes) -> None:
    descriptor = os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT, FILE_MODE)
    with open(descriptor, "ab") as file:
        file.write(data)
