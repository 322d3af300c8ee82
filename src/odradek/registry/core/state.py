"""The registry's state, built by applying the records of its topic in order. Only `replay` modifies it.

The topic is authoritative: a stored schema stays valid even if today's rules would reject it. Unreadable records are skipped. So are
conflicting records from a deposed leader, which reuse an ID or a version number for a different schema. The first record wins, on every
registry alike. The later record's key stays in `overruled` until it is overwritten, because compaction could otherwise remove the first
record and keep the later one.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import final

from odradek.base.json_value import JsonObject
from odradek.registry.core.associations import Association, AssociationKey
from odradek.registry.core.context_ids import ContextIds
from odradek.registry.core.fingerprint import VersionIndex
from odradek.registry.core.json_fields import text, whole
from odradek.registry.core.plain_records import plain_key, plain_version
from odradek.registry.core.refusal import Refusal
from odradek.registry.core.schema_version import SchemaVersion
from odradek.registry.core.subject_config import Mode, SubjectConfig, mode_named
from odradek.registry.core.subjects import DEFAULT_CONTEXT, context_of, in_context, scopes_above
from odradek.registry.core.topic_records import (
    ClearSubjectKey,
    ConfigKey,
    ContextKey,
    DeleteSubjectKey,
    Key,
    ModeKey,
    NoopKey,
    SchemaKey,
    UnreadableRecord,
    decode_key,
    decode_value,
    version_in,
)


@final
class State:
    """Subjects are qualified with their context. In `configs` and `modes`, the key None is the global scope."""

    def __init__(self) -> None:
        self.configs: dict[str | None, SubjectConfig] = {}
        self.modes: dict[str | None, Mode] = {}
        self.contexts: set[str] = set()
        self.associations: dict[AssociationKey, Association] = {}
        self.overruled: set[SchemaKey] = set()
        self._subjects: dict[str, dict[int, SchemaVersion]] = {}
        # The subjects whose versions were not added in the order of their numbers.
        self._unordered: set[str] = set()
        # The versions of each subject that have references.
        self._referring: dict[str, set[int]] = {}
        self._ids: dict[str, ContextIds] = {}
        self._referrers: dict[SchemaKey, set[SchemaKey]] = {}
        self._spellings: dict[Key, list[bytes]] = {}
        # A subject gets one at its first search. The registry adds fingerprints, and `replay` removes those that become invalid.
        self._indexes: dict[str, VersionIndex] = {}
        # No new schema gets a lower id, because a history that was lost in a restore may have used it.
        self.first_new_id = 1

    def replace_with(self, other: State) -> None:
        """Take over the content of `other`, which must not be used afterwards."""
        other.first_new_id = max(self.first_new_id, other.first_new_id)
        vars(self).update(vars(other))

    # Queries

    def subjects(self) -> Iterable[str]:
        """All subjects that have a version, including soft-deleted ones."""
        return self._subjects

    def versions(self, subject: str, *, deleted: bool = False) -> list[SchemaVersion]:
        """A subject's versions in order. `deleted` includes soft-deleted versions."""
        return [version for version in self._ordered(subject).values() if deleted or not version.is_deleted]

    def _ordered(self, subject: str) -> dict[int, SchemaVersion]:
        if subject in self._unordered:
            self._unordered.remove(subject)
            self._subjects[subject] = dict(sorted(self._subjects[subject].items()))
        return self._subjects.get(subject, {})

    def index(self, subject: str) -> VersionIndex:
        """The index of a subject's versions, including soft-deleted ones."""
        if subject not in self._subjects:
            return VersionIndex(())
        if subject not in self._indexes:
            self._indexes[subject] = VersionIndex(self._subjects[subject].values())
        return self._indexes[subject]

    def with_text(self, subject: str, schema: str) -> list[SchemaVersion]:
        """A subject's versions with this stored text in order, including soft-deleted ones."""
        versions = (self._subjects[subject][number] for number in sorted(self.index(subject).with_hashes([hash(schema)])))
        return [version for version in versions if version.content.schema == schema]

    def with_references(self, subject: str) -> list[SchemaVersion]:
        """A subject's live versions that have references, in order."""
        versions = (self._subjects[subject][number] for number in sorted(self._referring.get(subject, ())))
        return [version for version in versions if not version.is_deleted]

    def version(self, subject: str, number: int) -> SchemaVersion | None:
        """One version, even if it is soft-deleted."""
        return self._subjects.get(subject, {}).get(number)

    def latest(self, subject: str, *, deleted: bool = False) -> SchemaVersion | None:
        """The newest version. `deleted` includes soft-deleted versions."""
        return next((version for version in reversed(self._ordered(subject).values()) if deleted or not version.is_deleted), None)

    def highest_version(self, subject: str) -> int:
        """The highest version number, including soft-deleted versions; 0 if there are none."""
        return next(reversed(self._ordered(subject)), 0)

    def ids(self, context: str) -> ContextIds:
        """The IDs of a context, which may be empty."""
        return self._ids.get(context) or ContextIds()

    def with_id(self, schema_id: int, context: str) -> list[SchemaVersion]:
        """The versions that use an ID, live ones first."""
        keys = self.ids(context).versions_of(schema_id)
        return sorted((self._subjects[key.subject][key.version] for key in keys), key=lambda one: one.is_deleted)

    def all_contexts(self) -> list[str]:
        """The contexts that have a record or schemas. Emptied contexts still remember their IDs, so that none is reused."""
        return sorted({DEFAULT_CONTEXT} | self.contexts | {context for context, ids in self._ids.items() if not ids.is_empty})

    def referrers(self, subject: str, number: int, *, deleted: bool) -> list[SchemaVersion]:
        """The versions that reference the given version."""
        found = (self._subjects[key.subject][key.version] for key in self._referrers.get(SchemaKey(subject, number), ()))
        return [one for one in found if deleted or not one.is_deleted]

    def keys_to_write(self, key: Key) -> list[bytes]:
        """All serializations of a key that the topic may contain. Missing one would resurrect its record at the next startup."""
        return self._spellings.get(key) or [key.encode()]

    # Replay

    def replay(self, key_data: bytes | None, value_data: bytes | None, timestamp_ms: int = 0) -> Key:
        """Apply one record and return its key.

        Raises:
            UnreadableRecord: the record was not applied.
        """
        plain = plain_key(key_data or b"")
        if plain is not None:
            return self._replay_plain(SchemaKey(*plain), key_data or b"", value_data, timestamp_ms)
        key = decode_key(key_data)
        value = decode_value(value_data)
        self._note_spelling(key, key_data or b"")
        match key:
            case SchemaKey():
                self._replay_schema(key, None if value is None else version_in(key, value, timestamp_ms))
            case ConfigKey():
                self._replay_config(key, value)
            case ModeKey():
                self._replay_mode(key, value)
            case DeleteSubjectKey() if value is not None:
                self._delete_up_to(key.subject, _number(value))
            case ClearSubjectKey() if value is not None:
                for version in self.versions(key.subject, deleted=True):
                    if version.is_deleted:
                        self._remove(version)
            case ContextKey():
                if value is None:
                    self.contexts.discard(key.context)
                else:
                    self.contexts.add(key.context)
            case AssociationKey():
                self._replay_association(key, value, timestamp_ms)
            case DeleteSubjectKey() | ClearSubjectKey() | NoopKey():
                pass
        return key

    def _replay_plain(self, key: SchemaKey, key_data: bytes, value_data: bytes | None, timestamp_ms: int) -> Key:
        """Apply a schema record whose key is serialized as this registry writes it."""
        version = plain_version(key.subject, key.version, value_data, timestamp_ms) if value_data else None
        if version is None:
            value = decode_value(value_data)
            version = None if value is None else version_in(key, value, timestamp_ms)
        if self._spellings and key in self._spellings:
            self._note_spelling(key, key_data)
        self._replay_schema(key, version)
        return key

    def _replay_schema(self, key: SchemaKey, version: SchemaVersion | None) -> None:
        if self.overruled:
            self.overruled.discard(key)
        before = self.version(key.subject, key.version)
        if version is None:
            if before is not None:
                self._remove(before)
            return
        if before is not None and (before.id, before.digest) == (version.id, version.digest):
            self._subjects[key.subject][key.version] = version
            return
        context = context_of(key.subject)
        ids = self._ids.get(context) or self._ids.setdefault(context, ContextIds())
        if before is not None and not self._may_replace(before, version):
            self.overruled.add(key)
            raise UnreadableRecord(f"version {key.version} of {key.subject} is already a different schema, with the id {before.id}")
        if ids.is_other(version.id, version.digest) and (before is None or before.id != version.id or len(ids.versions_of(version.id)) > 1):
            self.overruled.add(key)
            raise UnreadableRecord(f"version {key.version} of {key.subject} has the id {version.id}, which belongs to a different schema")
        if before is not None:
            self._remove(before)
        versions = self._subjects.setdefault(key.subject, {})
        if versions and key.version < next(reversed(versions)):
            self._unordered.add(key.subject)
        versions[key.version] = version
        if key.subject in self._indexes:
            self._indexes[key.subject].add(version)
        ids.add(version.id, version.digest, key)
        if version.content.references:
            self._referring.setdefault(key.subject, set()).add(key.version)
            for referred in self._referred(version):
                self._referrers.setdefault(referred, set()).add(key)

    def _may_replace(self, before: SchemaVersion, version: SchemaVersion) -> bool:
        """A version may be replaced during an import, or if its ID and schema text are unchanged."""
        if before.id == version.id and before.content.schema == version.content.schema:
            return True
        return any(self.modes.get(scope) in (Mode.IMPORT, Mode.FORWARD) for scope in (before.subject, *scopes_above(before.subject)))

    def _remove(self, version: SchemaVersion) -> None:
        key = SchemaKey(version.subject, version.version)
        versions = self._subjects[version.subject]
        del versions[version.version]
        if version.subject in self._indexes:
            self._indexes[version.subject].remove(version)
        self._referring.get(version.subject, set()).discard(version.version)
        if not versions:
            del self._subjects[version.subject]
            self._indexes.pop(version.subject, None)
            self._referring.pop(version.subject, None)
            self._unordered.discard(version.subject)
        if key in self._referrers:
            # An import can replace a referenced version, which changes the schemas that include it.
            self._indexes = {}
        self._ids[context_of(version.subject)].remove(version.id, key)
        for referred in self._referred(version):
            referrers = self._referrers[referred]
            referrers.discard(key)
            if not referrers:
                del self._referrers[referred]

    @staticmethod
    def _referred(version: SchemaVersion) -> Iterator[SchemaKey]:
        context = context_of(version.subject)
        return (SchemaKey(in_context(context, one.subject), one.version) for one in dict.fromkeys(version.content.references))

    def _delete_up_to(self, subject: str, number: int) -> None:
        for version in self.versions(subject):
            if version.version <= number:
                self._subjects[subject][version.version] = version.deleted()

    def _replay_config(self, key: ConfigKey, value: JsonObject | None) -> None:
        if value is None:
            self.configs.pop(key.subject, None)
            return
        try:
            self.configs[key.subject] = SubjectConfig.read(value)
        except Refusal as error:
            raise UnreadableRecord(error.message) from error

    def _replay_mode(self, key: ModeKey, value: JsonObject | None) -> None:
        if value is None:
            self.modes.pop(key.subject, None)
            return
        try:
            self.modes[key.subject] = mode_named(text(value, "mode") or "")
        except Refusal as error:
            raise UnreadableRecord(error.message) from error

    def _replay_association(self, key: AssociationKey, value: JsonObject | None, timestamp_ms: int) -> None:
        if value is None:
            self.associations.pop(key, None)
            return
        try:
            self.associations[key] = Association.read(key, value, timestamp_ms)
        except Refusal as error:
            raise UnreadableRecord(error.message) from error

    def _note_spelling(self, key: Key, data: bytes) -> None:
        """Remember keys that other registries serialized differently. Keys in this registry's format are not stored, to save memory."""
        known = self._spellings.get(key)
        if known is None:
            if data == key.encode():
                return
            known = self._spellings[key] = [key.encode()] if self._is_known(key) else []
        if data not in known:
            known.append(data)

    def _is_known(self, key: Key) -> bool:
        """Whether there was a record with this key before."""
        match key:
            case SchemaKey():
                return self.version(key.subject, key.version) is not None
            case ConfigKey():
                return key.subject in self.configs
            case ModeKey():
                return key.subject in self.modes
            case _:
                return True


def _number(value: JsonObject) -> int:
    try:
        if text(value, "subject") is not None and (number := whole(value, "version")) is not None:
            return number
    except Refusal as error:
        raise UnreadableRecord(error.message) from error
    raise UnreadableRecord("a deletion without a version")
