"""The `/schemas` routes: look up schemas by ID or GUID, and list them."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final, final
from uuid import UUID

from starlette.datastructures import QueryParams
from starlette.requests import Request
from starlette.routing import Route

from odradek.base.json_value import JsonObject, JsonValue
from odradek.registry.core.associations import TOPIC
from odradek.registry.core.refusal import schema_not_found
from odradek.registry.core.schema_version import SchemaVersion
from odradek.registry.core.scopes import aliases_with_prefix, behind_alias, carriers_of, of_subject
from odradek.registry.core.subjects import canonical, context_of, has_prefix
from odradek.registry.registry import Registry
from odradek.registry.routes.rights import READ, may_read, may_read_shared
from odradek.registry.routes.route import part, plain, route
from odradek.registry.routes.version_json import formatted, version_json
from odradek.schema.parsed_schema import SchemaType
from odradek.web.host import caller_of
from odradek.web.query import flag, whole_number

SCHEMAS_MAX: Final = 1_000


def json_of_id(version: SchemaVersion) -> JsonObject:
    """The response body for a lookup by ID."""
    data = version.json()
    del data["id"]
    return data


@final
class SchemaRoutes:
    """The routes that address schemas independently of their subjects."""

    def __init__(self, registry: Registry) -> None:
        self._registry = registry
        self._state = registry.state

    def routes(self) -> list[Route]:
        return [
            route("GET", "/schemas/ids/{id}", self.by_id, READ),
            route("GET", "/schemas/ids/{id}/schema", self.text_by_id, READ),
            route("GET", "/schemas/ids/{id}/subjects", self.subjects_of_id, READ),
            route("GET", "/schemas/ids/{id}/versions", self.versions_of_id, READ),
            route("GET", "/schemas/guids/{guid}", self.by_guid, READ),
            route("GET", "/schemas/guids/{guid}/ids", self.ids_of_guid, READ),
            route("GET", "/schemas/types", self.types, READ),
            route("GET", "/schemas", self.all, READ),
        ]

    async def by_id(self, request: Request) -> object:
        found = await self._with_id(request)
        data = await version_json(request, self._registry, found)
        del data["id"]
        if not may_read(request, found.subject):
            del data["subject"], data["version"]
        if flag(request, "fetchMaxId"):
            data["maxId"] = self._state.ids(context_of(found.subject)).highest
        if flag(request, "includeSubjects"):
            # Without this field, Karapace's REST proxy rejects records that specify a schema ID.
            data["subjects"] = await self._subjects(request)
        return data

    async def text_by_id(self, request: Request) -> object:
        return plain(await formatted(request, self._registry, await self._with_id(request), request.query_params.get("format", "")))

    async def subjects_of_id(self, request: Request) -> object:
        return part(request, await self._subjects(request))

    async def versions_of_id(self, request: Request) -> object:
        versions = sorted((one.subject, one.version) for one in await self._carriers(request))
        return [{"subject": subject, "version": version} for subject, version in part(request, versions)]

    async def by_guid(self, request: Request) -> object:
        found = (await self._with_guid(request))[0]
        data = await version_json(request, self._registry, found)
        return {name: value for name, value in data.items() if name not in ("subject", "version", "id")}

    async def ids_of_guid(self, request: Request) -> object:
        ids = dict.fromkeys((context_of(version.subject), version.id) for version in await self._with_guid(request))
        return [{"context": context, "id": schema_id} for context, schema_id in ids]

    async def types(self, _: Request) -> object:
        return [SchemaType.JSON, SchemaType.PROTOBUF, SchemaType.AVRO]

    async def all(self, request: Request) -> object:
        query = request.query_params
        prefix, deleted, rule_type = query.get("subjectPrefix", ""), flag(request, "deleted"), query.get("ruleType")
        aliases = aliases_with_prefix(self._state, prefix) if flag(request, "aliases") else {}
        subjects = {one for one in self._state.subjects() if has_prefix(one, prefix)}.union(aliases)
        if any(query.get(name) for name in ("resourceType", "associationType", "lifecycle")):
            subjects.intersection_update(self._associated(query))
        found: list[SchemaVersion] = []
        for subject in sorted(one for one in subjects if may_read(request, one)):
            versions = self._state.versions(subject, deleted=deleted)
            found += versions[-1:] if flag(request, "latestOnly") else versions
        if rule_type:
            found = [one for one in found if rule_type in {rule.type for rule in one.content.rules}]
        return [one.json() | self._aliases_json(request, aliases.get(one.subject, ())) for one in part(request, found, most=SCHEMAS_MAX)]

    def _associated(self, query: QueryParams) -> Iterator[str]:
        """The subjects whose topic associations match the query."""
        types, lifecycles = query.getlist("associationType"), query.getlist("lifecycle")
        if query.get("resourceType", TOPIC) == TOPIC:
            for one in self._state.associations.values():
                if one.type in (types or (one.type,)) and one.lifecycle in (lifecycles or (one.lifecycle,)):
                    yield one.subject

    @staticmethod
    def _aliases_json(request: Request, aliases: Sequence[str]) -> JsonObject:
        permitted = [one for one in aliases if may_read(request, one)]
        return {"aliases": list(permitted)} if permitted else {}

    async def _with_id(self, request: Request) -> SchemaVersion:
        """Return a version that uses the ID, preferably in the requested subject, and otherwise in its context."""
        schema_id = whole_number(request.path_params["id"])
        wanted = canonical(request.query_params.get("subject", ""))
        subject = behind_alias(self._state, wanted)
        permitted = await _readable(request, carriers_of(self._state, schema_id, subject))
        found = of_subject(permitted, subject)
        if found is None:
            raise schema_not_found(schema_id)
        return found

    async def _subjects(self, request: Request) -> list[JsonValue]:
        return [*sorted({one.subject for one in await self._carriers(request)})]

    async def _carriers(self, request: Request) -> list[SchemaVersion]:
        found = await self._with_id(request)
        # The subject in the query only selects the context.
        carriers = self._state.with_id(found.id, context_of(found.subject))
        return [one for one in carriers if may_read(request, one.subject) and (flag(request, "deleted") or not one.is_deleted)]

    async def _with_guid(self, request: Request) -> list[SchemaVersion]:
        """Return the readable versions with the GUID, in all contexts. There is at least one."""
        text = request.path_params["guid"]
        try:
            guid = UUID(text)
        except ValueError:
            raise schema_not_found(text) from None
        versions: list[SchemaVersion] = []
        for context in self._state.all_contexts():
            if (schema_id := self._state.ids(context).id_of(guid.bytes)) is not None:
                versions += self._state.with_id(schema_id, context)
        if not versions:
            raise schema_not_found(text)
        return await _readable(request, versions)


async def _readable(request: Request, versions: Sequence[SchemaVersion]) -> list[SchemaVersion]:
    """Select among versions with the same content.

    Raises:
        HttpRefusal: the caller may read none. Clients would take a 404 for a malformed record, and skip it.
    """
    readable = [version for version in versions if may_read(request, version.subject)]
    if readable or not versions:
        return readable
    if await may_read_shared(request, versions):
        return [versions[0]]
    caller = caller_of(request)
    what = "read this schema, which needs Read on its subject"
    if caller.has_acls:
        what = "read this schema, which needs Read on the topic of its subject; the audit log has the subject's name"
    raise caller.denial(READ.name, "SUBJECT", versions[0].subject, what)
