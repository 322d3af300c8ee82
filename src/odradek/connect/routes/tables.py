"""Routes that compare a CDC connector's tables with their topics, and repair the topics. Apache Kafka has no such routes.

The task can run on any worker, so requests and results pass through the offset topic.
"""

from __future__ import annotations

import asyncio
import json
from functools import partial
from typing import Any, Final, final
from uuid import uuid4

from starlette.requests import Request

from odradek.base.json_value import compact_json
from odradek.connect.cdc.repair import state
from odradek.connect.core.configs import TargetState
from odradek.connect.core.offset_entries import TableRequest, entries, requests_of
from odradek.connect.core.source_offsets import Fields
from odradek.connect.routes.route import Endpoint, body_of
from odradek.connect.store.errors import StoreFailed
from odradek.connect.store.own_offsets import OWN_TOPIC
from odradek.connect.store.state import Kind
from odradek.connect.worker.connectors import Connectors
from odradek.connect.worker.offsets import ConnectorOffsets
from odradek.security.acl import AclOperation, ResourceKind
from odradek.web.access.caller import Caller, Need
from odradek.web.application import Reply
from odradek.web.host import caller_of
from odradek.web.refusal import HttpRefusal

REQUEST_BYTES_MAX: Final = 100_000
_ACTIONS: Final = (state.COMPARE, state.REPAIR)


@final
class TableRoutes:
    """`{"tables": ["public.orders"]}` selects tables, and an empty list all of them."""

    def __init__(self, connectors: Connectors, offsets: ConnectorOffsets) -> None:
        self._connectors, self._offsets = connectors, offsets
        self._requesting = asyncio.Lock()

    def routes(self) -> list[Endpoint]:
        path = "/connectors/{connector:segment}/tables"
        starts = (Endpoint("POST", f"{path}/{one}", partial(self.start, one), Need.WRITE, is_costly=True) for one in _ACTIONS)
        return [Endpoint("GET", path, self.read, Need.READ), *starts]

    async def _stored(self, request: Request) -> list[tuple[Fields, Fields]]:
        config = self._connectors.config(name := request.path_params["connector"])
        if not getattr(self._connectors.catalog.of(config), "captures_tables", False):
            raise HttpRefusal(400, f"The connector {name} is not a PostgreSQL or MySQL CDC source, so it has no captured tables")
        if config.get(OWN_TOPIC) or request.method != "GET":
            await self._connectors.admission.require_rights(caller_of(request), config)
        return (await self._offsets.of_source(name)).of(name)

    async def read(self, request: Request) -> object:
        stored, caller = await self._stored(request), caller_of(request)
        requests = requests_of(self._connectors.store.state.offsets, request.path_params["connector"])
        answers, shown = entries(stored, state.ANSWER), dict[str, Any].fromkeys(_ACTIONS)
        for action, one in requests.items():
            shown[action] = dict(answers[action]) if answers.get(action, {}).get("id") == one.id else {"id": one.id, "state": "waiting"}
        tables = {name: state.TableState.of(one).shown() for name, one in entries(stored, state.TABLE).items()}
        for name, found in entries(stored, state.COMPARISON).items():
            if found["id"] == (shown[state.COMPARE] or {}).get("id"):
                tables.setdefault(name, state.TableState(found["topic"]).shown())["comparison"] = _comparison(found, caller)
        visible = [name for name in sorted(tables) if caller.allows(AclOperation.DESCRIBE, ResourceKind.TOPIC, tables[name]["topic"])]
        return {"tables": [{"table": name, "comparison": None, **tables[name]} for name in visible], **shown}

    async def start(self, action: str, request: Request) -> object:
        """A comparison replaces the previous one."""
        name, tables, store = request.path_params["connector"], requested_tables(request), self._connectors.store
        await self._connectors.lead()
        async with self._requesting:
            answered = entries(await self._stored(request), state.ANSWER).get(action, {}).get("id")
            if store.state.configs.target(name) is not TargetState.STARTED:
                raise HttpRefusal(400, f"The connector {name} is paused or stopped, but its task does the work: resume it")
            previous = requests_of(store.state.offsets, name).get(action)
            if action == state.REPAIR and previous is not None and previous.id != answered:
                raise HttpRefusal(409, f"The task of {name} has not accepted the previous repair yet; retry when it has")
            new = TableRequest(uuid4().hex, tables)
            try:
                await store.write(Kind.OFFSET, [new.record(store.state.offsets, name, action)])
            except StoreFailed as error:
                raise HttpRefusal(500, f"Cannot store the request: {error}") from error
        return Reply(compact_json({"id": new.id}), 202)


def _comparison(stored: Fields, caller: Caller) -> dict[str, Any]:
    if not caller.allows(AclOperation.READ, ResourceKind.TOPIC, stored["topic"]):
        stored = state.Comparison(problem=f"a comparison needs Read on the topic {stored['topic']}")._asdict()
    return {name: stored[name] for name in state.Comparison._fields} | {"keys": json.loads(stored["keys"])}


def requested_tables(request: Request) -> list[str]:
    tables = body_of(request).get("tables")
    if not isinstance(tables, list) or not all(isinstance(one, str) for one in tables) or len(json.dumps(tables)) > REQUEST_BYTES_MAX:
        raise HttpRefusal(400, f'the request must be {{"tables": ["public.orders"]}}, or [] for all, in up to {REQUEST_BYTES_MAX} bytes')
    return list(dict.fromkeys(map(str, tables)))
