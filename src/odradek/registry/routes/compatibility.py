"""The `/compatibility` routes, which test a schema without registering it."""

from __future__ import annotations

from typing import final

from starlette.requests import Request
from starlette.routing import Route

from odradek.registry.core.refusal import Code, Refusal
from odradek.registry.core.registration import SchemaRequest
from odradek.registry.core.schema_version import LATEST
from odradek.registry.registry import Registry
from odradek.registry.routes.rights import (
    READ,
    with_permitted_references,
)
from odradek.registry.routes.route import body_of, existing_version, route, subject_in, version_number
from odradek.web.query import flag


@final
class CompatibilityRoutes:
    """With `verbose`, an invalid schema is reported as incompatible instead of causing an error."""

    def __init__(self, registry: Registry) -> None:
        self._registry = registry
        self._state = registry.state

    def routes(self) -> list[Route]:
        path = "/compatibility/subjects/{subject:segment}/versions"
        return [route("POST", f"{path}/{{version}}", self.with_one, READ), route("POST", path, self.with_all, READ)]

    async def with_one(self, request: Request) -> object:
        subject, wanted = subject_in(request, self._state), version_number(request)
        if wanted == LATEST:
            return await self._compare(request, subject, LATEST)
        if not self._state.versions(subject):
            raise Refusal(Code.VERSION_NOT_FOUND, f"Version {wanted} not found.")
        return await self._compare(request, subject, existing_version(self._state, subject, wanted, deleted=False).version)

    async def with_all(self, request: Request) -> object:
        return await self._compare(request, subject_in(request, self._state), None)

    async def _compare(self, request: Request, subject: str, version: int | None) -> object:
        wanted = with_permitted_references(request, self._state, subject, SchemaRequest.read(body_of(request)))
        is_verbose = flag(request, "verbose")
        try:
            messages = await self._registry.incompatibilities(subject, wanted, version, normalize=flag(request, "normalize"))
        except Refusal as refusal:
            if not is_verbose or refusal.code != Code.INVALID_SCHEMA:
                raise
            messages = [refusal.message]
        return {"is_compatible": not messages, **({"messages": messages} if is_verbose else {})}
