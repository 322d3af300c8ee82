"""A stored version of a subject, and its GUID, which is the same for the same content in every registry."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from hashlib import md5
from typing import Final, final

from odradek.base.json_value import JsonObject
from odradek.registry.core.contracts import Metadata, Rule, RuleSet
from odradek.registry.core.json_fields import objects, text, whole, without_empty
from odradek.registry.core.refusal import Code, Refusal

LATEST: Final = -1
AVRO: Final = "AVRO"
_GIVEN: Final = b"\x01"


@final
@dataclass(frozen=True, slots=True)
class Reference:
    """A reference to a version of a subject. `name` is how the schema text refers to it."""

    name: str
    subject: str
    version: int

    @classmethod
    def read(cls, data: JsonObject) -> Reference:
        name, subject, version = text(data, "name"), text(data, "subject"), whole(data, "version")
        if name is None or subject is None or version is None:
            raise Refusal(Code.INVALID_SCHEMA, "Invalid schema: a reference needs name, subject and version")
        return cls(name, subject, version)

    def json(self) -> JsonObject:
        return {"name": self.name, "subject": self.subject, "version": self.version}


@final
@dataclass(frozen=True, slots=True)
class Content:
    """Everything that determines a schema's identity."""

    schema: str
    schema_type: str = AVRO
    references: tuple[Reference, ...] = ()
    metadata: Metadata | None = None
    rule_set: RuleSet | None = None

    @property
    def rules(self) -> tuple[Rule, ...]:
        return () if self.rule_set is None else self.rule_set.rules

    def digest(self) -> bytes:
        """The 16 bytes of the GUID."""
        if not self.references and self.metadata is None and self.rule_set is None:
            return digest_of_text(self.schema.encode())
        digest = md5(self.schema.encode(), usedforsecurity=False)
        for reference in self.references:
            digest.update(reference.name.encode() + reference.subject.encode() + reference.version.to_bytes(4, "big", signed=True))
        if self.metadata is not None:
            digest.update(b"".join(_metadata_parts(self.metadata)))
        if self.rule_set is not None:
            digest.update(b"".join(_rule_set_parts(self.rule_set)))
        return digest.digest()

    def json(self) -> JsonObject:
        """The fields for responses and records, except `schema`, which some of them put last."""
        return without_empty(
            [
                ("references", [reference.json() for reference in self.references]),
                ("metadata", None if self.metadata is None else self.metadata.json()),
                ("ruleSet", None if self.rule_set is None else self.rule_set.json()),
            ]
        )


def digest_of_text(text: bytes) -> bytes:
    """The digest of a content without references, metadata or rules."""
    return md5(text, usedforsecurity=False).digest()


@final
@dataclass(frozen=True, slots=True)
class SchemaVersion:
    """`subject` is qualified with its context. The ID of a soft-deleted version still resolves."""

    subject: str
    version: int
    id: int
    content: Content
    # The digest of the content.
    digest: bytes
    is_deleted: bool = False
    timestamp_ms: int = 0

    @property
    def guid(self) -> str:
        """The digest in UUID notation."""
        digits = self.digest.hex()
        return f"{digits[:8]}-{digits[8:12]}-{digits[12:16]}-{digits[16:20]}-{digits[20:]}"

    def deleted(self) -> SchemaVersion:
        """Return a soft-deleted copy."""
        return replace(self, is_deleted=True)

    def json(self) -> JsonObject:
        """The REST API's `Schema` entity."""
        found: JsonObject = {"subject": self.subject, "version": self.version, "id": self.id, "guid": self.guid}
        found |= {"schemaType": self.content.schema_type, **self.content.json(), "schema": self.content.schema}
        if self.timestamp_ms:
            found["ts"] = self.timestamp_ms
        if self.is_deleted:
            found["deleted"] = True
        return found


def references_in(data: JsonObject) -> tuple[Reference, ...]:
    return tuple(map(Reference.read, objects(data, "references"))) if "references" in data else ()


def _metadata_parts(metadata: Metadata) -> Iterator[bytes]:
    yield _GIVEN
    for path in sorted(metadata.tags):
        yield path.encode()
        yield from (tag.encode() for tag in sorted(metadata.tags[path]))
    for name in sorted(metadata.properties):
        yield name.encode()
        yield metadata.properties[name].encode()
    yield from (name.encode() for name in sorted(metadata.sensitive))


def _rule_set_parts(rule_set: RuleSet) -> Iterator[bytes]:
    yield _GIVEN
    yield from _rules_parts(rule_set.rules)
    yield (rule_set.enable_at or "").encode()


def _rules_parts(rules: Sequence[Rule]) -> Iterator[bytes]:
    for rule in rules:
        params = [part for name in sorted(rule.params) for part in (name, rule.params[name])]
        parts = [rule.name, rule.doc, rule.kind, rule.mode, rule.type, *sorted(rule.tags), *params]
        yield "".join(part for part in (*parts, rule.expr, rule.on_success, rule.on_failure) if part).encode()
        if rule.disabled:
            yield _GIVEN
