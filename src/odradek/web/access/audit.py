"""A service's audit entries. They have the broker's format, and go to the process's log if there is no audit file or topic."""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import AsyncExitStack, asynccontextmanager
from typing import Final, final

from odradek.base.errors import OdradekError, StartRefused
from odradek.client import Producer
from odradek.client.producer.failures import log_failure
from odradek.config.client.security_settings import SECURITY_SETTINGS
from odradek.net.audit_log import PAUSE_S, AuditLog, append, shortened
from odradek.security.audit import NOTABLE_MAX
from odradek.web.limits import RequestRate
from odradek.web.periodic import repeating

log = logging.getLogger("odradek.audit")

_DELIVERY: Final = {"max.block.ms": "3000", "request.timeout.ms": "3000", "delivery.timeout.ms": "5000"}


@final
class Audit:
    """Only denials have a rate limit, so that a flood of them cannot hide a change."""

    def __init__(
        self, lines: AuditLog | None = None, *, topic: str = "", is_enabled: bool = True, now_s: Callable[[], float] = time.monotonic
    ) -> None:
        self.topic = topic
        self.is_enabled = is_enabled and (lines is not None or log.isEnabledFor(logging.INFO))
        self._lines = lines
        self._now_s = now_s
        self._denials = RequestRate(NOTABLE_MAX)

    def record(self, fields: Mapping[str, str | None], *, allowed: bool) -> None:
        entry: dict[str, str | int] = {name: shortened(text) for name, text in fields.items() if text is not None}
        entry["allowed"] = allowed
        if self._lines is None:
            # Python's log records reserve the key `name`.
            log.info("access decision", extra={"resource_name" if key == "name" else key: value for key, value in entry.items()})
        elif allowed or not self._denials.wait_s("", self._now_s()):
            self._lines.add(entry)
        else:
            self._lines.left_out += 1


def connection_settings(client: Mapping[str, str]) -> dict[str, str]:
    """Select the address, TLS and SASL settings, which every kind of client accepts."""
    return {name: client[name] for name in ("bootstrap.servers", *(one.name for one in SECURITY_SETTINGS)) if name in client}


@asynccontextmanager
async def writing_audit(service: str, file: str, topic: str, client: Mapping[str, str]) -> AsyncIterator[Audit]:
    """Raises StartRefused if the file cannot be written."""
    try:
        if file:
            append(file, b"")
    except OSError as error:
        raise StartRefused(f"the audit file {file} cannot be written: {error.strerror}") from error

    async def publish(topic: str, lines: list[bytes]) -> None:
        try:
            await asyncio.gather(*[producer.send(topic, line) for line in lines])
        except OdradekError as error:
            raise OSError(str(error)) from error

    async with AsyncExitStack() as stack:
        if topic:
            producer = await Producer(settings=connection_settings(client) | _DELIVERY, on_failure=log_failure).start()
            stack.push_async_callback(producer.close)
        lines = AuditLog({"service": service}, file, topic, publish, lambda: time.time_ns() // 1_000_000)
        stack.push_async_callback(lines.flush)
        await stack.enter_async_context(repeating(lines.flush, PAUSE_S, finishes_run=True))
        yield Audit(lines, topic=topic)
