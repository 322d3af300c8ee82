"""A service can take minutes to load its state, and an orchestrator restarts one whose `/livez` does not respond.

gate = StartGate(host)
async with serving_http2(gate, ...):
    await load_state()  # /livez returns 200, /readyz returns 503, and other requests wait
    gate.open()
"""

from __future__ import annotations

import asyncio
from typing import final

from starlette.responses import Response
from starlette.types import ASGIApp, Receive, Scope, Send

from odradek.web.probes import LIVE_PATH, PROBE_PATHS, liveness_response, readiness_response


@final
class StartGate:
    def __init__(self, application: ASGIApp) -> None:
        self._application = application
        self._is_open = False
        self._start_ended = asyncio.Event()

    def open(self) -> None:
        self._is_open = True
        self._start_ended.set()

    def close(self) -> None:
        """Reject the waiting requests if the start has failed."""
        self._start_ended.set()

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if not self._is_open and scope["path"] in PROBE_PATHS and scope.get("method") in ("GET", "HEAD"):
            is_liveness = scope["path"] == LIVE_PATH
            response = liveness_response(is_live=True) if is_liveness else readiness_response(["the service is starting"], may_read=False)
            await response(scope, receive, send)
            return
        await self._start_ended.wait()
        if self._is_open:
            await self._application(scope, receive, send)
        elif scope["type"] == "http":
            await Response(status_code=503)(scope, receive, send)
        else:
            await send({"type": "websocket.close"})
