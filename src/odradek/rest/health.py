"""The proxy's readiness and metrics. It has no Kafka credentials, so it checks the brokers with ApiVersions, which needs none."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterator
from contextlib import closing
from typing import Final, final

from odradek.base.errors import OdradekError
from odradek.net.renewing_tls import process_expiries, warn_of_expiries
from odradek.protocol.headers import RequestHeader, encode_request_header
from odradek.protocol.messages.api_versions import ApiVersionsRequest
from odradek.rest.callers import Callers
from odradek.security.certificate_expiry import expiry_families
from odradek.services.core.progress import STALL_S
from odradek.services.health import BROKERS, READY, REQUEST_S_MAX
from odradek.web.metrics import COUNTER, Family, Metric

log = logging.getLogger("odradek.health")

RECORDS: Final = Metric("odradek_rest_records_total", ("result",), "Records sent to Kafka by result, and delivered to callers.", COUNTER)
CONSUMERS: Final = Metric("odradek_rest_consumers", ("kind",), "Open consumer instances and event streams.")
USERS: Final = Metric("odradek_rest_users", (), "Credentials with open Kafka clients.")


@final
class Health:
    def __init__(self, callers: Callers) -> None:
        self._callers = callers
        self._reached_s = float("-inf")
        self._problem: str | None = None

    def problems(self) -> list[str]:
        return [] if self._problem is None else [self._problem]

    async def check(self) -> None:
        warn_of_expiries()
        request, reasons = bytearray(), []
        encode_request_header(request, RequestHeader(ApiVersionsRequest.API_KEY, 0, 0, "odradek-rest"))
        for address in self._callers.settings.addresses:
            try:
                async with asyncio.timeout(REQUEST_S_MAX):
                    reader, writer = await self._callers.settings.anonymous_connector(address)
                    with closing(writer):
                        writer.write(len(request).to_bytes(4) + request)
                        await reader.readexactly(int.from_bytes(await reader.readexactly(4)))
            except (OSError, EOFError, OdradekError) as error:
                reasons.append(f"{address} ({str(error) or 'timed out'})")
            else:
                self._reached_s, self._problem = self._callers.now_s(), None
                return
        if self._problem is None and self._callers.now_s() - self._reached_s >= STALL_S:
            self._problem = f"no broker has responded: {', '.join(reasons)}"
            log.warning("the service is not ready", extra={"service": "rest", "reason": self._problem})

    def families(self) -> Iterator[Family]:
        callers = self._callers.open.values()
        for metric in (READY, BROKERS):
            yield metric, [(("rest",), int(self._problem is None))]
        yield RECORDS, [((result,), count) for result, count in self._callers.records.items()]
        yield CONSUMERS, [(("instance",), sum(len(one.instances) for one in callers)), (("stream",), sum(one.streams for one in callers))]
        yield USERS, [((), len(callers))]
        yield from expiry_families(process_expiries())
