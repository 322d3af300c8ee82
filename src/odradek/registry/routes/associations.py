"""The `/associations` routes. Newer serializers look up a topic's subjects here, and fall back to the topic name strategy.

A request may include a subject's schema, which is registered first.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import Final, final
from uuid import uuid4

from starlette.requests import Request
from starlette.routing import Route

from odradek.base.json_value import JsonObject, compact_json
from odradek.registry.core.associations import (
    STRONG,
    TOPIC,
    Association,
    AssociationRequest,
    Resource,
    decide_associate,
    invalid,
)
from odradek.registry.core.deletion import decide_delete_subject
from odradek.registry.core.json_fields import inner, objects, text, texts, truth
from odradek.registry.core.refusal import Code, Refusal
from odradek.registry.core.registration import SchemaRequest
from odradek.registry.core.subjects import canonical, in_context
from odradek.registry.core.topic_records import TopicRecord, association_record
from odradek.registry.registry import Registry
from odradek.registry.routes.rights import (
    DELETE,
    READ,
    WRITE,
    may_read,
    permitted,
    with_permitted_references,
)
from odradek.registry.routes.route import body_of, part, route
from odradek.security.acl import AclOperation, ResourceKind
from odradek.web.application import Reply
from odradek.web.host import caller_of
from odradek.web.query import flag

REQUESTS_MAX: Final = 1_000
# Each item of a batch has a separate result.
MULTI_STATUS: Final = 207
ANY: Final = "-"


@final
class AssociationRoutes:
    """Tests replace `new_guid`."""

    def __init__(self, registry: Registry, new_guid: Callable[[], str] = lambda: str(uuid4())) -> None:
        self._registry = registry
        self._state = registry.state
        self._new_guid = new_guid

    def routes(self) -> list[Route]:
        by_id = "/associations/resources/{id:segment}"
        return [
            route("GET", "/associations/resources/{namespace:segment}/{name:segment}", self.of_name, READ),
            route("GET", "/associations/subjects/{subject:segment}", self.of_subject, READ),
            route("GET", by_id, self.of_id, READ),
            route("POST", "/associations", self.create, WRITE),
            route("PUT", by_id, self.create_or_change, WRITE),
            route("DELETE", by_id, self.delete, WRITE),
            route("POST", "/associations:batchGet", self.get_many, READ),
            route("POST", "/associations:batchMutate", self.change_many, WRITE),
        ]

    # Reading

    async def of_name(self, request: Request) -> object:
        namespace, name = request.path_params["namespace"], request.path_params["name"]
        return self._listed(request, lambda one: namespace in (ANY, one.resource.namespace) and name in (ANY, one.resource.name))

    async def of_subject(self, request: Request) -> object:
        subject = canonical(request.path_params["subject"])
        return self._listed(request, lambda one: one.subject == subject)

    async def of_id(self, request: Request) -> object:
        resource_id = request.path_params["id"]
        return self._listed(request, lambda one: one.resource.id == resource_id)

    def _listed(self, request: Request, is_meant: Callable[[Association], bool]) -> object:
        query = request.query_params
        types, lifecycle = query.getlist("associationType"), query.get("lifecycle")
        if (query.get("resourceType") or TOPIC) != TOPIC:
            return []
        found = [
            one.json()
            for one in self._state.associations.values()
            if is_meant(one) and one.type in (types or (one.type,)) and lifecycle in (None, one.lifecycle) and _is_visible(request, one)
        ]
        return part(request, found)

    async def get_many(self, request: Request) -> object:
        with_schemas = flag(request, "includeSchemas")

        async def get(one: JsonObject) -> object:
            resource, types = Resource.read(one), texts(one, "associationTypes")
            associations = [
                self._part(association, with_schema=with_schemas)
                for association in self._state.associations.values()
                if association.resource == resource and association.type in (types or (association.type,))
                if _is_visible(request, association)
            ]
            return {**resource.json(), "associations": associations}

        return await _each(request, get)

    def _part(self, association: Association, *, with_schema: bool) -> JsonObject:
        latest = self._state.latest(association.subject) if with_schema else None
        return association.part_json() | ({} if latest is None else {"schema": latest.json()})

    # Changing

    async def create(self, request: Request) -> object:
        return await self._associate(request, body_of(request), may_change=False)

    async def create_or_change(self, request: Request) -> object:
        return await self._associate(request, body_of(request), may_change=True, resource_id=request.path_params["id"])

    async def _associate(self, request: Request, body: JsonObject, *, may_change: bool, resource_id: str | None = None) -> object:
        resource, given = Resource.read(body, resource_id=resource_id), objects(body, "associations")
        if not given:
            raise invalid("associations", "cannot be null or empty")
        context = request.query_params.get("context", "").strip(":")
        if context:
            given = [{**one, "subject": in_context(context, subject)} if (subject := text(one, "subject")) else one for one in given]
        wanted = [AssociationRequest.read(resource, one) for one in given]
        # An association redirects the serializers of its topic.
        caller_of(request).require(WRITE, ResourceKind.TOPIC, resource.name)
        for association in wanted:
            permitted(request, association.subject)
        guids, is_tried = [self._new_guid() for _ in wanted], flag(request, "dryRun")

        def decide() -> tuple[list[Association], list[TopicRecord]]:
            known = self._state.associations.values()
            types, place = {one.type for one in wanted}, (resource.namespace, resource.name)
            for before in known:
                if before.type in types and (
                    before.resource.id == resource.id or (before.resource.namespace, before.resource.name) == place
                ):
                    _require_change(request, before)
            made, replaced = decide_associate(known, resource, wanted, guids=guids, may_change=may_change)
            for association, one in zip(made, given, strict=True):
                if not self._state.versions(association.subject) and not inner(one, "schema"):
                    raise Refusal(Code.NO_ACTIVE_VERSION, f"No active (non-deleted) version exists for subject '{association.subject}'.")
            gone = [TopicRecord(one.key, None) for one in replaced if one.key not in {association.key for association in made}]
            records = [association_record(one) for one in made if self._state.associations.get(one.key) != one]
            return made, [] if is_tried else [*gone, *records]

        # Validate first, so that a rejected request registers no schema.
        await self._registry.change(lambda: (decide()[0], ()))
        for one, association in zip(given, wanted, strict=True):
            if (schema := inner(one, "schema")) is not None and not is_tried:
                content = with_permitted_references(request, self._state, association.subject, SchemaRequest.read(schema))
                await self._registry.register(association.subject, content, normalize=truth(one, "normalize") or False)
        made = await self._registry.change(decide)
        return {**resource.json(), "associations": [self._part(one, with_schema=bool(inner(body, "schema"))) for one in made]}

    async def delete(self, request: Request) -> object:
        types = request.query_params.getlist("associationType")
        await self._delete(request, request.path_params["id"], types, cascades=flag(request, "cascadeLifecycle"))
        return Reply(status=204)

    async def _delete(self, request: Request, resource_id: str, types: Sequence[str], *, cascades: bool) -> None:
        is_tried = flag(request, "dryRun")

        def decide() -> tuple[None, list[TopicRecord]]:
            found = [
                one for one in self._state.associations.values() if one.resource.id == resource_id and one.type in (types or (one.type,))
            ]
            if not found:
                raise Refusal(Code.ASSOCIATION_NOT_FOUND, f"No association was found for resource '{resource_id}'.")
            records = []
            for one in found:
                _require_change(request, one)
                if one.lifecycle == STRONG:
                    if not cascades:
                        why = f"The association of type '{one.type}' with subject '{one.subject}' is frozen."
                        raise Refusal(Code.ASSOCIATION_FROZEN, f"{why} cascadeLifecycle=true deletes both.")
                    if self._state.versions(one.subject):
                        permitted(request, one.subject, DELETE)
                        records += decide_delete_subject(self._state, one.subject, is_permanent=False)[1]
                records.append(TopicRecord(one.key, None))
            return None, [] if is_tried else records

        await self._registry.change(decide)

    async def change_many(self, request: Request) -> object:
        async def change(one: JsonObject) -> object:
            result: object = None
            for operation in objects(one, "associations"):
                match text(operation, "opType"):
                    case "CREATE" | "UPSERT" as kind:
                        result = await self._associate(request, {**one, "associations": [operation]}, may_change=kind == "UPSERT")
                    case "DELETE":
                        resource, type_ = Resource.read(one), text(operation, "associationType")
                        cascades = truth(operation, "cascadeLifecycle") or False
                        await self._delete(request, resource.id, () if type_ is None else (type_,), cascades=cascades)
                    case kind:
                        raise invalid("opType", f"must be CREATE, UPSERT or DELETE, not {kind!r}")
            return result

        return await _each(request, change)


def _is_visible(request: Request, association: Association) -> bool:
    topic = association.resource.name
    return may_read(request, association.subject) and caller_of(request).allows(AclOperation.DESCRIBE, ResourceKind.TOPIC, topic)


def _require_change(request: Request, association: Association) -> None:
    caller = caller_of(request)
    if not _is_visible(request, association):
        raise caller.denial(WRITE.name, "SUBJECT", association.subject, "change the associations of this resource")
    caller.require(WRITE, ResourceKind.TOPIC, association.resource.name)
    permitted(request, association.subject)


async def _each(request: Request, work: Callable[[JsonObject], Awaitable[object]]) -> Reply:
    """Process each request in a batch, and collect its result or error."""
    requests = objects(body_of(request), "requests")
    if not requests:
        raise invalid("requests", "cannot be null or empty")
    if len(requests) > REQUESTS_MAX:
        raise invalid("requests", f"may be at most {REQUESTS_MAX} per request, but are {len(requests)}")
    results: list[dict[str, object]] = []
    for one in requests:
        try:
            result = await work(one)
            results.append({} if result is None else {"result": result})
        except Refusal as refusal:
            results.append({"error": {"error_code": int(refusal.code), "message": refusal.message}})
    return Reply(compact_json({"results": results}), MULTI_STATUS)
