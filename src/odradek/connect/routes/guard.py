"""The steps that all routes share: authorizing the connector in the path, forwarding to the leader, redaction and the audit entry."""

from __future__ import annotations

from contextlib import nullcontext, suppress
from typing import final

from starlette.requests import Request
from starlette.routing import Route

from odradek.base.errors import SettingError
from odradek.connect.access.request_slots import RequestSlots
from odradek.connect.routes.route import Endpoint, forwarded
from odradek.connect.store.errors import StoreFailed
from odradek.connect.worker.connectors import Connectors
from odradek.connect.worker.refusals import LedElsewhere, not_found
from odradek.web.access.caller import Caller, Need
from odradek.web.application import json_route
from odradek.web.host import caller_of
from odradek.web.refusal import HttpRefusal


@final
class Guard:
    def __init__(self, connectors: Connectors) -> None:
        self._connectors = connectors
        self._rights = connectors.admission.rights
        self._slots = RequestSlots(self._rights.settings.user_requests_max)

    def route(self, endpoint: Endpoint) -> Route:
        async def handle(request: Request) -> object:
            try:
                if endpoint.need is Need.OWN_CHECK:
                    return await endpoint.handler(request)
                is_limited = endpoint.is_costly and self._rights.access.needs_login
                async with self._slots.held(caller_of(request).principal) if is_limited else nullcontext():
                    return await self._for_user(endpoint, request)
            except LedElsewhere as elsewhere:
                reply = await forwarded(request, elsewhere.url, self._connectors.peer_tls)
                # Catch up, so that the client's next request to this worker sees the change.
                with suppress(StoreFailed):
                    await elsewhere.catch_up()
                return reply

        return json_route(endpoint.method, endpoint.path, handle, endpoint.need)

    async def _for_user(self, endpoint: Endpoint, request: Request) -> object:
        caller, name = caller_of(request), request.path_params.get("connector")
        if name is None:
            return await endpoint.handler(request)
        if not endpoint.creates:
            await self._require_visible(caller, name, _operation(endpoint))
        view = self._connectors.view(name, caller)
        try:
            result = await endpoint.handler(request)
        except (HttpRefusal, SettingError) as error:
            refusal = error if isinstance(error, HttpRefusal) else HttpRefusal(400, str(error))
            refusal.message = refusal.message if view is None else view.text(refusal.message)
            raise refusal from None
        if endpoint.need is Need.WRITE and caller.audited is None:
            caller.audit(_operation(endpoint), "CONNECTOR", name)
        return result if view is None else view.response(result, endpoint.path.rpartition("/")[2])

    async def _require_visible(self, caller: Caller, name: str, operation: str) -> None:
        """Another user's connector looks like a missing one."""
        admission, store = self._connectors.admission, self._connectors.store
        if not admission.may_see(caller, name) and not self._connectors.membership.place.is_leading:
            # The leader may just have created it.
            with suppress(StoreFailed):
                await store.catch_up()
        if not admission.may_see(caller, name):
            caller.audit(operation, "CONNECTOR", name, allowed=False)
            raise not_found(name)


def _operation(endpoint: Endpoint) -> str:
    if endpoint.need is Need.READ:
        return "DESCRIBE"
    return "DELETE" if endpoint.method == "DELETE" and endpoint.path.endswith("}") else "ALTER"
