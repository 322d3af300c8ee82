"""Associations link a topic to the subjects of its keys and values, as an alternative to naming subjects after the topic.

A WEAK association can be changed, and other topics may share its subject. A STRONG association is frozen: its subject belongs to one topic,
is named after it, and is deleted with it. All associations of a topic have the same lifecycle.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from typing import Final, final

from odradek.base.json_value import JsonObject, compact_json
from odradek.registry.core.json_fields import text, truth, without_empty
from odradek.registry.core.refusal import Code, Refusal
from odradek.registry.core.subjects import canonical

TOPIC: Final = "topic"
TYPES: Final = ("key", "value")
STRONG: Final = "STRONG"
WEAK: Final = "WEAK"


@final
@dataclass(frozen=True, slots=True)
class Resource:
    """A topic. Its ID changes when it is recreated, and its namespace is the cluster."""

    name: str
    namespace: str
    id: str

    @classmethod
    def read(cls, data: JsonObject, *, resource_id: str | None = None) -> Resource:
        """Raises Refusal if a field is missing or the ID differs from the one in the path."""
        name, namespace, own_id = (text(data, part) for part in ("resourceName", "resourceNamespace", "resourceId"))
        if resource_id is not None and own_id not in (None, resource_id):
            raise invalid("resourceId", "is not the one in the path")
        if (kind := text(data, "resourceType") or TOPIC) != TOPIC:
            raise invalid("resourceType", f"must be '{TOPIC}', not {kind!r}")
        resource_id = own_id or resource_id
        for part, given in (("resourceName", name), ("resourceNamespace", namespace), ("resourceId", resource_id)):
            if not given:
                raise invalid(part, "cannot be null or empty")
        return cls(name or "", namespace or "", resource_id or "")

    def json(self) -> JsonObject:
        return {"resourceName": self.name, "resourceNamespace": self.namespace, "resourceId": self.id, "resourceType": TOPIC}

    def subject(self, type_: str) -> str:
        """The topic's dedicated subject."""
        return f":.{self.namespace}:{self.name}-{type_}"


@final
@dataclass(frozen=True, slots=True)
class AssociationKey:
    """The record key of an association. A topic has one subject for its keys and one for its values."""

    namespace: str
    name: str
    type: str
    subject: str

    def encode(self) -> bytes:
        return compact_json(
            {
                "keytype": "ASSOC",
                "tenant": "default",
                "resourceName": self.name,
                "resourceNamespace": self.namespace,
                "resourceType": TOPIC,
                "associationType": self.type,
                "subject": self.subject,
                "magic": 0,
            }
        )


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Association:
    """Links a topic to a subject."""

    resource: Resource
    type: str
    subject: str
    lifecycle: str
    guid: str
    created_ms: int = 0
    updated_ms: int = 0

    @property
    def key(self) -> AssociationKey:
        return AssociationKey(self.resource.namespace, self.resource.name, self.type, self.subject)

    @property
    def is_frozen(self) -> bool:
        return self.lifecycle == STRONG

    @classmethod
    def read(cls, key: AssociationKey, data: JsonObject, timestamp_ms: int) -> Association:
        """Parse a stored association. Its timestamps default to the record's. Raises Refusal if a field has the wrong type."""
        return cls(
            resource=Resource(key.name, key.namespace, text(data, "resourceId") or ""),
            type=key.type,
            subject=key.subject,
            lifecycle=text(data, "lifecycle") or (STRONG if truth(data, "frozen") else WEAK),
            guid=text(data, "guid") or "",
            created_ms=_time(data, "createTs") or timestamp_ms,
            updated_ms=_time(data, "updateTs") or timestamp_ms,
        )

    def json(self) -> JsonObject:
        """The representation in listings and in the schemas topic."""
        times: JsonObject = without_empty([("createTs", self.created_ms or None), ("updateTs", self.updated_ms or None)])
        return {"subject": self.subject, "guid": self.guid, **self.resource.json(), **self.part_json(), **times}

    def part_json(self) -> JsonObject:
        """The representation in the response to a change, which names the topic only once."""
        return {"subject": self.subject, "associationType": self.type, "lifecycle": self.lifecycle, "frozen": self.is_frozen}


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class AssociationRequest:
    """A requested association. Without a lifecycle, it uses that of the topic's other associations, or WEAK."""

    type: str
    subject: str
    lifecycle: str | None

    @classmethod
    def read(cls, resource: Resource, data: JsonObject) -> AssociationRequest:
        """Raises Refusal if its fields contradict each other."""
        type_, lifecycle, frozen = text(data, "associationType") or "value", text(data, "lifecycle"), truth(data, "frozen")
        if type_ not in TYPES:
            raise invalid("associationType", "must be either 'key' or 'value'")
        if lifecycle not in (None, STRONG, WEAK):
            raise invalid("lifecycle", f"must be {STRONG} or {WEAK}, not {lifecycle!r}")
        if lifecycle == WEAK and frozen:
            raise invalid("frozen", f"association with lifecycle of {WEAK} cannot be frozen")
        if lifecycle is None and frozen is not None:
            lifecycle = STRONG if frozen else WEAK
        own = resource.subject(type_)
        subject = canonical(text(data, "subject") or own)
        if lifecycle == STRONG and subject != own:
            raise invalid("subject", f"frozen associations must use subject '{own}'")
        return cls(type=type_, subject=subject, lifecycle=lifecycle)


def decide_associate(
    known: Iterable[Association], resource: Resource, wanted: Sequence[AssociationRequest], *, guids: Sequence[str], may_change: bool
) -> tuple[list[Association], list[Association]]:
    """Return the requested associations and the ones that they replace. `guids` are used for new associations.

    Raises:
        Refusal: a different association exists and is frozen or `may_change` is not set, or the subject belongs to another topic.
    """
    everywhere = list(known)
    own = {one.type: one for one in everywhere if (one.resource.namespace, one.resource.name) == (resource.namespace, resource.name)}
    given = {one.lifecycle for one in wanted if one.lifecycle is not None}
    kept = {one.lifecycle for type_, one in own.items() if type_ not in {request.type for request in wanted}}
    if len(given | kept) > 1:
        raise invalid("lifecycle", "all associations for a resource must be consistently frozen or non-frozen")
    lifecycle = next(iter(given | kept), None)
    made, replaced = [], []
    for request, guid in zip(wanted, guids, strict=True):
        before = own.get(request.type)
        after = Association(
            resource=resource,
            type=request.type,
            subject=request.subject,
            lifecycle=lifecycle or (WEAK if before is None else before.lifecycle),
            guid=guid if before is None else before.guid,
            created_ms=0 if before is None else before.created_ms,
        )
        if before is not None and replace(before, updated_ms=0) != after:
            _check_change(before, after, may_change=may_change)
            replaced.append(before)
        _check_subject(everywhere, after)
        made.append(after if before is None or before in replaced else before)
    return made, replaced


def _check_change(before: Association, after: Association, *, may_change: bool) -> None:
    if before.is_frozen:
        raise Refusal(Code.ASSOCIATION_FROZEN, f"The association of type '{before.type}' with subject '{before.subject}' is frozen.")
    if not may_change:
        where = f"resource '{after.resource.id}'"
        raise Refusal(Code.ASSOCIATION_FOR_RESOURCE, f"An association of type '{before.type}' already exists for {where}.")


def _check_subject(everywhere: Iterable[Association], after: Association) -> None:
    for one in everywhere:
        if one.subject != after.subject or (one.resource.namespace, one.resource.name) == (after.resource.namespace, after.resource.name):
            continue
        if one.is_frozen:
            raise Refusal(Code.STRONG_ASSOCIATION, f"A strong association already exists for subject '{after.subject}'.")
        if after.is_frozen:
            raise Refusal(Code.ASSOCIATION_FOR_SUBJECT, f"An association already exists for subject '{after.subject}'.")


def invalid(name: str, why: str) -> Refusal:
    return Refusal(Code.INVALID_ASSOCIATION, f"Invalid association: property '{name}' {why}")


def _time(data: JsonObject, name: str) -> int:
    """Read a timestamp in milliseconds, which exceeds the 32 bits that `whole` accepts."""
    value = data.get(name)
    return value if type(value) is int else 0
