"""The routes for a connector's offsets and active topics."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, final

from starlette.requests import Request

from odradek.base.json_value import JsonObject
from odradek.connect.access.rights import enforce, first_denial, use_of_group
from odradek.connect.core.worker_settings import WorkerSettings
from odradek.connect.routes.route import Endpoint, body_of
from odradek.connect.store.own_offsets import OWN_TOPIC
from odradek.connect.worker.connectors import Connectors
from odradek.connect.worker.offsets import TOPIC, ConnectorOffsets
from odradek.connect.worker.status_writer import StatusWriter
from odradek.security.acl import AclOperation, ResourceKind
from odradek.web.access.caller import Need
from odradek.web.application import Reply
from odradek.web.host import caller_of
from odradek.web.refusal import HttpRefusal


@final
class OffsetRoutes:
    """Reads, alters and resets offsets, and reads and resets the tracked topics."""

    def __init__(self, connectors: Connectors, offsets: ConnectorOffsets, statuses: StatusWriter, settings: WorkerSettings) -> None:
        self._connectors = connectors
        self._offsets = offsets
        self._statuses = statuses
        self._settings = settings

    def routes(self) -> list[Endpoint]:
        one = "/connectors/{connector:segment}"
        return [
            Endpoint("GET", f"{one}/offsets", self.read, Need.READ),
            Endpoint("PATCH", f"{one}/offsets", self.alter, Need.WRITE),
            Endpoint("DELETE", f"{one}/offsets", self.reset, Need.WRITE),
            Endpoint("GET", f"{one}/topics", self.topics, Need.READ),
            Endpoint("PUT", f"{one}/topics/reset", self.reset_topics, Need.WRITE),
        ]

    async def read(self, request: Request) -> object:
        is_sink = await self._authorize(request, AclOperation.DESCRIBE)
        found: Any = await self._offsets.read(request.path_params["connector"])
        return {"offsets": [one for one in found["offsets"] if not is_sink or _may_describe(request, one["partition"][TOPIC])]}

    async def _authorize(self, request: Request, operation: AclOperation) -> bool:
        """Require `operation` on a sink's group, or the rights of a source with its own offset topic. Return whether it is a sink."""
        caller, name = caller_of(request), request.path_params["connector"]
        if not caller.has_acls:
            return False
        config = self._connectors.config(name)
        if is_sink := self._connectors.kind(config) == "sink":
            enforce(caller, first_denial(caller, [use_of_group(config, operation)]))
        elif config.get(OWN_TOPIC):
            await self._connectors.admission.require_rights(caller, config)
        return is_sink

    async def alter(self, request: Request) -> object:
        given = body_of(request).get("offsets")
        if not isinstance(given, list) or not given:
            raise HttpRefusal(400, "Partitions / offsets need to be provided for an alter offsets request")
        offsets = []
        for one in given:
            if not isinstance(one, dict) or not isinstance(one.get("partition"), dict) or not isinstance(one.get("offset"), dict | None):
                raise HttpRefusal(400, 'each of the offsets must be {"partition": {...}, "offset": {...}}, with null for no offset')
            offsets.append((_object(one, "partition") or {}, _object(one, "offset")))
        if await self._authorize(request, AclOperation.READ):
            for partition, _ in offsets:
                caller_of(request).require(AclOperation.READ, ResourceKind.TOPIC, str(partition.get(TOPIC)))
            if any(offset is None for _, offset in offsets):
                await self._authorize(request, AclOperation.DELETE)
        return {"message": await self._offsets.alter(request.path_params["connector"], offsets)}

    async def reset(self, request: Request) -> object:
        await self._authorize(request, AclOperation.DELETE)
        return {"message": await self._offsets.reset(request.path_params["connector"])}

    async def topics(self, request: Request) -> object:
        if not self._settings.topic_tracking_enable:
            raise HttpRefusal(403, "Topic tracking is disabled.")
        name = request.path_params["connector"]
        used = self._connectors.store.state.statuses.topics.get(name, ())
        return {name: {"topics": sorted(topic for topic in used if _may_describe(request, topic))}}

    async def reset_topics(self, request: Request) -> object:
        if not self._settings.topic_tracking_enable:
            raise HttpRefusal(403, "Topic tracking is disabled.")
        if not self._settings.topic_tracking_allow_reset:
            raise HttpRefusal(403, "Topic tracking reset is disabled.")
        self._statuses.forget_topics(request.path_params["connector"])
        return Reply(status=202)


def _may_describe(request: Request, topic: str) -> bool:
    return caller_of(request).allows(AclOperation.DESCRIBE, ResourceKind.TOPIC, topic)


def _object(fields: JsonObject, name: str) -> Mapping[str, Any] | None:
    found = fields.get(name)
    return found if isinstance(found, dict) else None
