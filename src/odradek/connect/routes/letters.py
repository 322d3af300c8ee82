"""Routes for a connector's dead letter queue (DLQ). Apache Kafka has no such routes; its workers only write to the DLQ."""

from __future__ import annotations

from typing import final

from starlette.requests import Request

from odradek.connect.routes.route import Endpoint, body_of
from odradek.connect.worker.letters import LetterBox
from odradek.web.access.caller import Need
from odradek.web.host import caller_of
from odradek.web.refusal import HttpRefusal


@final
class LetterRoutes:
    """`{"ids": ["0:5"]}` selects records."""

    def __init__(self, letters: LetterBox) -> None:
        self._letters = letters

    def routes(self) -> list[Endpoint]:
        path = "/connectors/{connector:segment}/dlq"
        return [
            Endpoint("GET", f"{path}/state", self.state, Need.READ, is_costly=True),
            Endpoint("GET", path, self.waiting, Need.READ, is_costly=True),
            Endpoint("POST", f"{path}/retry", self.retry, Need.WRITE, is_costly=True),
            Endpoint("POST", f"{path}/discard", self.discard, Need.WRITE, is_costly=True),
        ]

    async def waiting(self, request: Request) -> object:
        return await self._letters.listed(request.path_params["connector"], caller_of(request))

    async def state(self, request: Request) -> object:
        return await self._letters.state(request.path_params["connector"], caller_of(request))

    async def retry(self, request: Request) -> object:
        return await self._letters.retry(request.path_params["connector"], _ids(request), caller_of(request))

    async def discard(self, request: Request) -> object:
        return {"discarded": await self._letters.discard(request.path_params["connector"], _ids(request), caller_of(request))}


def _ids(request: Request) -> list[str]:
    ids = body_of(request).get("ids")
    if not isinstance(ids, list) or not ids or not all(isinstance(one, str) for one in ids):
        raise HttpRefusal(400, 'the request must select DLQ records, as in {"ids": ["0:5"]}')
    return [str(one) for one in ids]
