"""`/subjects`: register, look up, read and delete."""

from __future__ import annotations

import re
from typing import Final, final

from starlette.requests import Request
from starlette.routing import Route

from odradek.registry.core.deletion import decide_delete_subject, decide_delete_version
from odradek.registry.core.json_fields import whole
from odradek.registry.core.refusal import schema_not_found, subject_not_found
from odradek.registry.core.registration import SchemaRequest
from odradek.registry.core.schema_tags import tagged_content
from odradek.registry.core.schema_version import Content, SchemaVersion
from odradek.registry.core.subjects import ALL_CONTEXTS_PREFIX, canonical, has_prefix
from odradek.registry.registry import Registry
from odradek.registry.routes.rights import (
    DELETE,
    READ,
    WRITE,
    may_read,
    may_read_shared,
    sharing_of,
    with_permitted_references,
)
from odradek.registry.routes.route import body_of, existing_version, part, plain, read_subject_in, route, subject_in, version_number
from odradek.registry.routes.version_json import formatted, version_json
from odradek.schema.parsed_schema import SchemaType
from odradek.web.host import caller_of
from odradek.web.query import flag

# The text of a .proto file always has a semicolon or a brace, so it never matches.
_BASE64: Final = re.compile(r"[A-Za-z0-9+/=\s]+", re.ASCII)


@final
class SubjectRoutes:
    """Subjects and their versions."""

    def __init__(self, registry: Registry) -> None:
        self._registry = registry
        self._state = registry.state

    def routes(self) -> list[Route]:
        return [
            route("POST", "/subjects/{subject:segment}/versions", self.register, WRITE),
            route("POST", "/subjects/{subject:segment}", self.look_up, READ),
            route("GET", "/subjects/{subject:segment}/versions/{version}", self.version, READ),
            route("GET", "/subjects/{subject:segment}/versions/{version}/schema", self.text, READ),
            route("POST", "/subjects/{subject:segment}/versions/{version}/tags", self.change_tags, WRITE),
            route("GET", "/subjects/{subject:segment}/versions/{version}/referencedby", self.referrers, READ),
            route("GET", "/subjects/{subject:segment}/versions", self.versions, READ),
            route("DELETE", "/subjects/{subject:segment}/versions/{version}", self.delete_version, DELETE),
            route("DELETE", "/subjects/{subject:segment}", self.delete, DELETE),
            route("GET", "/subjects/{subject:segment}/metadata", self.with_metadata, READ),
            route("GET", "/subjects", self.all, READ),
        ]

    async def register(self, request: Request) -> object:
        subject = subject_in(request, self._state)
        wanted = with_permitted_references(request, self._state, subject, SchemaRequest.read(body_of(request)))
        version = await self._registry.register(subject, wanted, normalize=flag(request, "normalize"), is_forced=flag(request, "force"))
        return await self._registered(request, wanted, version)

    async def change_tags(self, request: Request) -> object:
        """Register a copy of an existing version with different tags, metadata or rules."""
        subject = subject_in(request, self._state)
        found = existing_version(self._state, subject, version_number(request), deleted=False)
        body = body_of(request)
        wanted = SchemaRequest(content=tagged_content(found.content, body), version=whole(body, "newVersion") or None)
        wanted = with_permitted_references(request, self._state, subject, wanted)
        return await self._registered(request, wanted, await self._registry.register(subject, wanted, normalize=False))

    async def _registered(self, request: Request, wanted: SchemaRequest, version: SchemaVersion) -> object:
        # The Python and .NET clients send Protobuf as a serialized descriptor, and cache the response as the schema that they sent.
        form = request.query_params.get("format") or ("serialized" if _is_serialized(wanted.content) else "")
        data = version.json() | {"schema": await formatted(request, self._registry, version, form)}
        data.pop("subject")
        return data

    async def look_up(self, request: Request) -> object:
        subject = read_subject_in(request, self._state)
        found = await self._registry.look_up(
            subject,
            with_permitted_references(request, self._state, subject, SchemaRequest.read(body_of(request))),
            normalize=flag(request, "normalize"),
            deleted=flag(request, "deleted"),
        )
        return await version_json(request, self._registry, found)

    async def version(self, request: Request) -> object:
        return await version_json(request, self._registry, await self._shared_or_wanted(request))

    async def text(self, request: Request) -> object:
        found = await self._shared_or_wanted(request)
        return plain(await formatted(request, self._registry, found, request.query_params.get("format", "")))

    async def referrers(self, request: Request) -> object:
        found = self._wanted(request)
        referrers = self._state.referrers(found.subject, found.version, deleted=flag(request, "deleted"))
        return part(request, sorted({one.id for one in referrers if may_read(request, one.subject)}))

    async def versions(self, request: Request) -> object:
        subject = await self._shared_subject(request) or subject_in(request, self._state)
        only_deleted = flag(request, "deletedOnly")
        is_negative = flag(request, "deletedAsNegative")
        versions = self._state.versions(subject, deleted=flag(request, "deleted") or only_deleted or is_negative)
        found = [-one.version if is_negative and one.is_deleted else one.version for one in versions if one.is_deleted or not only_deleted]
        if not found:
            raise subject_not_found(subject)
        return part(request, found)

    async def all(self, request: Request) -> object:
        prefix = request.query_params.get("subjectPrefix", ALL_CONTEXTS_PREFIX)
        deleted, only_deleted = flag(request, "deleted"), flag(request, "deletedOnly")
        found = []
        for subject in self._state.subjects():
            if has_prefix(subject, prefix) and may_read(request, subject):
                has_live = bool(self._state.versions(subject))
                if (not has_live) if only_deleted else (has_live or deleted):
                    found.append(subject)
        return part(request, sorted(found))

    async def delete(self, request: Request) -> object:
        subject, is_permanent = subject_in(request, self._state), flag(request, "permanent")
        return await self._registry.change(lambda: decide_delete_subject(self._state, subject, is_permanent=is_permanent))

    async def delete_version(self, request: Request) -> object:
        subject, is_permanent, version = subject_in(request, self._state), flag(request, "permanent"), version_number(request)
        return await self._registry.change(lambda: decide_delete_version(self._state, subject, version, is_permanent=is_permanent))

    async def with_metadata(self, request: Request) -> object:
        """Return the newest version whose metadata properties contain all `key` and `value` pairs."""
        subject = subject_in(request, self._state)
        wanted = dict(zip(request.query_params.getlist("key"), request.query_params.getlist("value"), strict=False))
        versions = self._state.versions(subject, deleted=flag(request, "deleted"))
        if not versions:
            raise subject_not_found(subject)
        for version in reversed(versions):
            if version.content.metadata is not None and wanted.items() <= dict(version.content.metadata.properties).items():
                return await version_json(request, self._registry, version)
        raise schema_not_found()

    async def _shared_subject(self, request: Request) -> str | None:
        """The subject in the path, if the caller may read it only because a topic's records use it."""
        subject = canonical(request.path_params["subject"])
        if may_read(request, subject) or not await sharing_of(request).is_subject_needed(caller_of(request), subject):
            return None
        return subject

    async def _shared_or_wanted(self, request: Request) -> SchemaVersion:
        """Like `_wanted`, but also returns a version that a readable schema or topic needs."""
        subject = canonical(request.path_params["subject"])
        if not caller_of(request).has_acls or may_read(request, subject):
            return self._wanted(request)
        number = version_number(request)
        version = self._state.version(subject, number)
        if (version is not None and await may_read_shared(request, [version])) or await self._shared_subject(request):
            return existing_version(self._state, subject, number, deleted=flag(request, "deleted"))
        return self._wanted(request)

    def _wanted(self, request: Request) -> SchemaVersion:
        subject = read_subject_in(request, self._state)
        return existing_version(self._state, subject, version_number(request), deleted=flag(request, "deleted"))


def _is_serialized(content: Content) -> bool:
    return content.schema_type == SchemaType.PROTOBUF and _BASE64.fullmatch(content.schema) is not None
