"""The records of the `_schemas` topic, byte for byte as Confluent's registry writes them.

Compaction compares key bytes, so the field order is part of the format. Other registries use other orders: `Key` is the parsed meaning, and
the state remembers the original bytes.
"""

from __future__ import annotations

import json
from dataclasses import dataclass
from typing import Final, TypeAlias, final

from odradek.base.json_value import JsonObject, compact_json
from odradek.registry.core.associations import Association, AssociationKey
from odradek.registry.core.contracts import Metadata, RuleSet
from odradek.registry.core.json_fields import inner, text, truth, whole
from odradek.registry.core.refusal import Refusal
from odradek.registry.core.schema_version import AVRO, Content, SchemaVersion, references_in
from odradek.registry.core.subject_config import LEVEL_IS_INHERITED, SubjectConfig
from odradek.registry.core.subjects import canonical

TENANT: Final = "default"


@final
@dataclass(frozen=True, slots=True)
class SchemaKey:
    """A version of a subject."""

    subject: str
    version: int

    def encode(self) -> bytes:
        return compact_json({"keytype": "SCHEMA", "subject": self.subject, "version": self.version, "magic": 1})


@final
@dataclass(frozen=True, slots=True)
class ConfigKey:
    """The configuration of a subject, or the global configuration if `subject` is None."""

    subject: str | None

    def encode(self) -> bytes:
        return _scoped("CONFIG", self.subject)


@final
@dataclass(frozen=True, slots=True)
class ModeKey:
    """The mode of a subject, or the global mode if `subject` is None."""

    subject: str | None

    def encode(self) -> bytes:
        return _scoped("MODE", self.subject)


@final
@dataclass(frozen=True, slots=True)
class DeleteSubjectKey:
    """Soft-deletes all versions of a subject up to a given one."""

    subject: str

    def encode(self) -> bytes:
        return _scoped("DELETE_SUBJECT", self.subject)


@final
@dataclass(frozen=True, slots=True)
class ClearSubjectKey:
    """Removes the soft-deleted versions of a subject."""

    subject: str

    def encode(self) -> bytes:
        return _scoped("CLEAR_SUBJECT", self.subject)


@final
@dataclass(frozen=True, slots=True)
class ContextKey:
    """A context that has schemas."""

    context: str

    def encode(self) -> bytes:
        return compact_json({"keytype": "CONTEXT", "tenant": TENANT, "context": self.context, "magic": 0})


@final
@dataclass(frozen=True, slots=True)
class NoopKey:
    """Written only to find the end of the topic."""

    def encode(self) -> bytes:
        return compact_json({"keytype": "NOOP", "magic": 0})


Key: TypeAlias = SchemaKey | ConfigKey | ModeKey | DeleteSubjectKey | ClearSubjectKey | ContextKey | AssociationKey | NoopKey


@final
@dataclass(frozen=True, slots=True)
class TopicRecord:
    """A key and the fields of its value. A value of None is a tombstone."""

    key: Key
    value: JsonObject | None

    def encode_value(self) -> bytes | None:
        return None if self.value is None else compact_json(self.value)


class UnreadableRecord(Exception):
    """A record that is invalid, or was written by a newer registry."""


def decode_key(data: bytes | None) -> Key:
    """Parse a key, regardless of its field order.

    Raises:
        UnreadableRecord: the key is invalid or has an unknown type.
    """
    fields = _object(data)
    try:
        subject = text(fields, "subject")
        subject = None if subject is None else canonical(subject)
        match fields.get("keytype"), subject:
            case "SCHEMA", str() if (version := whole(fields, "version")) is not None:
                return SchemaKey(subject, version)
            case "CONFIG", _:
                return ConfigKey(subject)
            case "MODE", _:
                return ModeKey(subject)
            case "DELETE_SUBJECT", str():
                return DeleteSubjectKey(subject)
            case "CLEAR_SUBJECT", str():
                return ClearSubjectKey(subject)
            case "CONTEXT", _ if (context := text(fields, "context")) is not None:
                return ContextKey(context)
            case "ASSOC", str() if (name := text(fields, "resourceName")) is not None:
                return AssociationKey(text(fields, "resourceNamespace") or "", name, text(fields, "associationType") or "value", subject)
            case "NOOP", _:
                return NoopKey()
    except Refusal as error:
        raise UnreadableRecord(error.message) from error
    raise UnreadableRecord(f"the keytype {fields.get('keytype')!r} is unknown")


def decode_value(data: bytes | None) -> JsonObject | None:
    """Parse a value. Returns None for a tombstone, which Karapace writes as an empty value.

    Raises:
        UnreadableRecord: the value is not a JSON object.
    """
    return None if data in (None, b"", b"null") else _object(data)


def schema_record(version: SchemaVersion) -> TopicRecord:
    content = version.content
    value: JsonObject = {"subject": version.subject, "version": version.version, "id": version.id}
    if content.schema_type != AVRO:
        value["schemaType"] = content.schema_type
    value |= {**content.json(), "schema": content.schema, "deleted": version.is_deleted}
    return TopicRecord(SchemaKey(version.subject, version.version), value)


def version_in(key: SchemaKey, value: JsonObject, timestamp_ms: int) -> SchemaVersion:
    """Parse the version in a record.

    Raises:
        UnreadableRecord: the ID or the schema text is missing.
    """
    try:
        schema, schema_id = text(value, "schema"), whole(value, "id")
        if schema is None or schema_id is None:
            raise UnreadableRecord("a schema without id or text")
        content = Content(
            schema,
            text(value, "schemaType") or AVRO,
            references_in(value),
            Metadata.read(inner(value, "metadata")),
            RuleSet.read(inner(value, "ruleSet")),
        )
        is_deleted = truth(value, "deleted") or False
    except Refusal as error:
        raise UnreadableRecord(error.message) from error
    return SchemaVersion(key.subject, key.version, schema_id, content, content.digest(), is_deleted, timestamp_ms)


def config_record(subject: str | None, config: SubjectConfig | None) -> TopicRecord:
    """Karapace treats a configuration record without `compatibilityLevel` as invalid."""
    return TopicRecord(ConfigKey(subject), None if config is None else {**_subject(subject), **config.json()})


def inheriting_config_record(subject: str | None, config: SubjectConfig, inherited_level: str) -> TopicRecord:
    """The record of a configuration without a level. Other registries use the one that it inherits now."""
    value = {**_subject(subject), **config.json(), "compatibilityLevel": inherited_level, LEVEL_IS_INHERITED: True}
    return TopicRecord(ConfigKey(subject), value)


def mode_record(subject: str | None, mode: str | None) -> TopicRecord:
    return TopicRecord(ModeKey(subject), None if mode is None else {**_subject(subject), "mode": mode})


def delete_subject_record(subject: str, version: int) -> TopicRecord:
    return TopicRecord(DeleteSubjectKey(subject), {"subject": subject, "version": version})


def association_record(association: Association) -> TopicRecord:
    return TopicRecord(association.key, association.json())


def _subject(subject: str | None) -> JsonObject:
    return {} if subject is None else {"subject": subject}


def _scoped(keytype: str, subject: str | None) -> bytes:
    return compact_json({"keytype": keytype, **_subject(subject), "magic": 0})


def _object(data: bytes | None) -> JsonObject:
    try:
        value = json.loads(data or b"")
    except (ValueError, RecursionError) as error:
        raise UnreadableRecord(f"invalid JSON: {error}") from None
    if not isinstance(value, dict):
        raise UnreadableRecord("not a JSON object")
    return value
