"""The routes for contexts, server metadata, and client capability checks."""

from __future__ import annotations

from typing import final

from starlette.requests import Request
from starlette.routing import Route

from odradek.client.connection.broker_connection import VERSION
from odradek.registry.core.deletion import decide_delete_context
from odradek.registry.core.subjects import DEFAULT_CONTEXT, context_of
from odradek.registry.registry import Registry
from odradek.registry.routes.rights import CONFIGURE, READ, may_read, permitted
from odradek.registry.routes.route import part, route
from odradek.web.application import Reply


@final
class ServerRoutes:
    def __init__(self, registry: Registry, cluster_id: str, group_id: str) -> None:
        self._registry = registry
        self._cluster_id = cluster_id
        self._group_id = group_id

    def routes(self) -> list[Route]:
        return [
            route("GET", "/", self.root, READ),
            route("GET", "/master_available", self.leader, READ),
            route("GET", "/contexts", self.contexts, READ),
            route("DELETE", "/contexts/{context:segment}", self.delete_context, CONFIGURE),
            route("GET", "/v1/metadata/id", self.id, READ),
            route("GET", "/v1/metadata/version", self.version, READ),
            route("GET", "/v1/metadata/deployment", self.deployment, READ),
        ]

    async def root(self, _: Request) -> object:
        return {}

    async def leader(self, _: Request) -> object:
        """Karapace's leader check, which its followers forward to the leader."""
        return {"master_available": self._registry.is_writable}

    async def contexts(self, request: Request) -> object:
        prefix = request.query_params.get("contextPrefix", "")
        state = self._registry.state
        readable = {DEFAULT_CONTEXT, *(context_of(one) for one in state.subjects() if may_read(request, one))}
        hidden = set(map(context_of, state.subjects())) - readable
        return part(request, [one for one in state.all_contexts() if one.startswith(prefix) and one not in hidden])

    async def delete_context(self, request: Request) -> object:
        permitted(request, None)
        context = request.path_params["context"].strip(":")
        await self._registry.change(lambda: (None, decide_delete_context(self._registry.state, context)))
        return Reply(status=204)

    async def id(self, _: Request) -> object:
        clusters = {"kafka-cluster": self._cluster_id, "schema-registry-cluster": self._group_id}
        return {"id": "", "scope": {"path": [], "clusters": clusters}}

    async def version(self, _: Request) -> object:
        return {"version": VERSION, "commitId": ""}

    async def deployment(self, _: Request) -> object:
        return {"attributes": []}
