"""Schema registration: applies defaults, finds a matching existing version, and builds the records of a new one.

The steps are separate functions because parsing and compatibility checks can be slow and run elsewhere.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator
from dataclasses import dataclass, replace
from typing import final

from odradek.base.json_value import JsonObject
from odradek.registry.core.contracts import VERSION_PROPERTY, Metadata, RuleSet, merged_metadata, merged_rules
from odradek.registry.core.json_fields import inner, text, whole
from odradek.registry.core.refusal import Code, Refusal, invalid_schema
from odradek.registry.core.schema_tags import TagChanges
from odradek.registry.core.schema_version import AVRO, LATEST, Content, Reference, SchemaVersion, references_in
from odradek.registry.core.scopes import mode_in_force
from odradek.registry.core.state import State
from odradek.registry.core.subject_config import Mode, SubjectConfig
from odradek.registry.core.subjects import DEFAULT_CONTEXT, context_of, in_context
from odradek.registry.core.topic_records import TENANT, ContextKey, SchemaKey, TopicRecord, schema_record

# More references than this indicate a faulty client.
REFERENCES_MAX = 1_000
# The wire format has four bytes for the ID.
ID_MAX = 2**31 - 1


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class SchemaRequest:
    """A request body with a schema. The registry assigns `version` and `id` if they are absent."""

    content: Content
    version: int | None = None
    id: int | None = None
    tags: TagChanges | None = None

    @classmethod
    def read(cls, data: JsonObject) -> SchemaRequest:
        content = Content(
            text(data, "schema") or "",
            (text(data, "schemaType") or AVRO).upper(),
            references_in(data),
            Metadata.read(inner(data, "metadata")),
            RuleSet.read(inner(data, "ruleSet")),
        )
        version, schema_id = whole(data, "version"), whole(data, "id")
        own_id = None if schema_id is None or schema_id < 0 else schema_id
        return cls(content=content, version=version or None, id=own_id, tags=TagChanges.read(data))


def filled_in(state: State, subject: str, request: SchemaRequest, config: SubjectConfig) -> Content:
    """Complete a request's content with the values inherited from the latest version and from the configuration.

    Raises:
        Refusal: the schema text is empty, and there is no version to inherit it from.
    """
    latest = state.latest(subject)
    content = request.content
    if not content.schema.strip():
        if latest is None:
            raise invalid_schema("the schema is empty, and the subject has no earlier version to reuse")
        content = replace(
            content, schema=latest.content.schema, schema_type=latest.content.schema_type, references=latest.content.references
        )
    inherited = Content("") if latest is None else latest.content
    own_metadata = content.metadata
    if own_metadata is None and inherited.metadata is not None:
        own_metadata = inherited.metadata.without_property(VERSION_PROPERTY)
    metadata = merged_metadata(config.default_metadata, own_metadata, config.override_metadata)
    if request.version is not None and (request.version > 0 or request.version == LATEST):
        # The property also gives an earlier schema a new id when it is registered again as the latest version.
        number = state.highest_version(subject) + 1 if request.version == LATEST else request.version
        metadata = (metadata or Metadata()).with_property(VERSION_PROPERTY, str(number))
    rules = merged_rules(config.default_rule_set, content.rule_set or inherited.rule_set, config.override_rule_set)
    # Empty metadata and rule sets only suppress inheritance. They are not stored, so they must not affect the digest.
    return replace(content, metadata=None if metadata == Metadata() else metadata, rule_set=None if rules == RuleSet() else rules)


def with_versions(state: State, subject: str, references: tuple[Reference, ...]) -> tuple[Reference, ...]:
    """Resolve references to the latest version to its number."""
    found = []
    for reference in references:
        latest = state.latest(in_context(context_of(subject), reference.subject)) if reference.version == LATEST else None
        found.append(reference if latest is None else replace(reference, version=latest.version))
    return tuple(found)


def check_reference_types(state: State, subject: str, content: Content) -> None:
    """Raises Refusal if the content refers to a schema of another format."""
    for reference in content.references:
        found = state.version(in_context(context_of(subject), reference.subject), reference.version)
        if found is not None and found.content.schema_type != content.schema_type:
            raise invalid_schema(f"the reference {reference.name} has type {found.content.schema_type}, not {content.schema_type}")


def check_references_apply(state: State, context: str, given: tuple[Reference, ...], stored: tuple[Reference, ...]) -> None:
    """Reject a new schema if a direct or indirect reference would be ignored. `stored` is `given`, sorted if it was normalized.

    A name resolves to the first version that is found. Stored schemas rely on that, so a later reference cannot take precedence.
    """
    resolved = _referenced_versions(state, context, given, deleted=False)
    for reference in given:
        wanted = _version_of(state, context, reference, deleted=False)
        used = resolved[reference.name]
        if not _is_interchangeable(state, wanted, used):
            raise invalid_schema(
                f"its reference to version {wanted.version} of {wanted.subject} as {reference.name} would be ignored, because an earlier "
                f"reference uses version {used.version} of {used.subject} under that name; "
                "use one version in both, or list this reference first"
            )
    _check_indirect_references(state, context, given)
    if stored == given:
        return
    for name, used in _referenced_versions(state, context, stored, deleted=False).items():
        wanted = resolved.get(name, used)
        if not _is_interchangeable(state, wanted, used):
            raise invalid_schema(
                f"normalization sorts its references, so {name} would be version {used.version} of {used.subject} instead of version "
                f"{wanted.version} of {wanted.subject}; use one version in all references, or register it without normalization"
            )


def _check_indirect_references(state: State, context: str, references: tuple[Reference, ...]) -> None:
    """Two references must agree on each name that both lead to, unless the schema chooses its version with a reference of its own."""
    own_names = {reference.name for reference in references}
    first_uses: dict[str, tuple[Reference, SchemaVersion]] = {}
    for reference in references:
        reached = _referenced_versions(state, context, (reference,), deleted=False, skipped=own_names - {reference.name})
        for name, wanted in reached.items():
            earlier, used = first_uses.setdefault(name, (reference, wanted))
            if not _is_interchangeable(state, wanted, used):
                raise invalid_schema(
                    f"its references disagree about {name}: {earlier.name} uses version {used.version} of {used.subject}, and "
                    f"{reference.name} uses version {wanted.version} of {wanted.subject}; use one version in both, "
                    f"or choose the version with a reference to {name}, listed first"
                )


def _is_interchangeable(state: State, first: SchemaVersion, second: SchemaVersion) -> bool:
    def texts_of(version: SchemaVersion) -> tuple[str, dict[str, str]]:
        return version.content.schema, reference_texts(state, context_of(version.subject), version.content.references, deleted=True)

    return (first.subject, first.version) == (second.subject, second.version) or texts_of(first) == texts_of(second)


def reference_texts(state: State, context: str, references: tuple[Reference, ...], *, deleted: bool) -> dict[str, str]:
    """Return the texts of all transitively referenced schemas by name, with dependencies first.

    Raises:
        Refusal: a referenced version does not exist, or is soft-deleted and `deleted` is not set.
    """
    return {name: version.content.schema for name, version in _referenced_versions(state, context, references, deleted=deleted).items()}


def _referenced_versions(
    state: State, context: str, references: tuple[Reference, ...], *, deleted: bool, skipped: Container[str] = ()
) -> dict[str, SchemaVersion]:
    versions: dict[str, SchemaVersion] = {}
    opened: set[str] = set()
    # Iterate, because a long chain of references must not cause a RecursionError.
    waiting: list[tuple[str, Reference, SchemaVersion | None]] = [(context, one, None) for one in reversed(references)]
    while waiting:
        where, reference, done = waiting.pop()
        if done is not None:
            versions.setdefault(reference.name, done)
            continue
        if reference.name in opened or reference.name in skipped:
            continue
        opened.add(reference.name)
        if len(opened) > REFERENCES_MAX:
            raise invalid_schema(f"it refers to more than {REFERENCES_MAX} schemas")
        version = _version_of(state, where, reference, deleted=deleted)
        waiting.append((where, reference, version))
        waiting += [(context_of(in_context(where, reference.subject)), one, None) for one in reversed(version.content.references)]
    return versions


def _version_of(state: State, context: str, reference: Reference, *, deleted: bool) -> SchemaVersion:
    subject = in_context(context, reference.subject)
    version = state.latest(subject) if reference.version == LATEST else state.version(subject, reference.version)
    if version is None or (version.is_deleted and not deleted):
        raise invalid_schema(f"it refers to version {reference.version} of {subject} as {reference.name}, which does not exist")
    return version


def is_same(one: Content, other: Content, *, ignores_unsaid: bool = False) -> bool:
    """Whether two contents are the same schema, ignoring the version property in their metadata.

    With `ignores_unsaid`, metadata and rules are compared only if `one` has them, because clients look up a schema by its text.
    """
    if (one.schema_type, one.schema, one.references) != (other.schema_type, other.schema, other.references):
        return False
    if (one.metadata is not None or not ignores_unsaid) and _unnumbered(one.metadata) != _unnumbered(other.metadata):
        return False
    return (one.rule_set is None and ignores_unsaid) or one.rule_set == other.rule_set


def _unnumbered(metadata: Metadata | None) -> Metadata | None:
    if metadata is None:
        return None
    without = metadata.without_property(VERSION_PROPERTY)
    return None if without == Metadata() else without


def check_mode(state: State, subject: str, request: SchemaRequest) -> Mode:
    """Return the mode in which a new version is registered.

    Raises:
        Refusal: the subject is read-only, or its mode forbids or requires an explicit ID.
    """
    mode = mode_in_force(state, subject)
    if mode.is_read_only:
        raise Refusal(Code.NOT_PERMITTED, f"Subject {subject} is in read-only mode")
    if request.id is not None and mode not in (Mode.IMPORT, Mode.FORWARD):
        raise Refusal(Code.NOT_PERMITTED, f"Subject {subject} is not in import mode")
    if request.id is None and mode is Mode.IMPORT:
        raise Refusal(Code.NOT_PERMITTED, f"Subject {subject} is in import mode, where every new schema needs an id")
    return mode


def new_version(state: State, subject: str, content: Content, request: SchemaRequest, *, is_import: bool) -> SchemaVersion:
    """Build the new version for a content.

    Raises:
        Refusal: the requested number is not the next one, or the ID identifies a different schema.
    """
    following = state.highest_version(subject) + 1
    number = request.version if request.version is not None and request.version > 0 else following
    if number != following and not is_import:
        raise invalid_schema(f"version {number} of {subject} is not one more than the previous one, {following - 1}")
    digest = content.digest()
    ids = state.ids(context_of(subject))
    schema_id = request.id or ids.id_of(digest) or max(ids.highest + 1, state.first_new_id)
    if schema_id > ID_MAX:
        raise Refusal(Code.NOT_PERMITTED, f"An import has used the highest schema id, {ID_MAX}; register new schemas in another context")
    if ids.is_other(schema_id, digest) and not _is_replaced(state, subject, number, schema_id):
        raise Refusal(Code.NOT_PERMITTED, f"Overwrite new schema with id {schema_id} is not permitted.")
    return SchemaVersion(subject, number, schema_id, content, digest)


def _is_replaced(state: State, subject: str, number: int, schema_id: int) -> bool:
    """Whether the version being overwritten is the only one that uses the ID."""
    return [SchemaKey(subject, number)] == state.ids(context_of(subject)).versions_of(schema_id)


def lost_versions(before: State, restored: State) -> Iterator[SchemaVersion]:
    """Yield a soft-deleted version for each schema id that a restore has lost. Running producers still write such ids from their caches."""
    for subject in before.subjects():
        ids, number = restored.ids(context_of(subject)), restored.highest_version(subject)
        for version in before.versions(subject, deleted=True):
            if not ids.versions_of(version.id):
                number = max(number + 1, version.version)
                yield replace(version, version=number, is_deleted=True)


def records_of(state: State, version: SchemaVersion) -> Iterator[TopicRecord]:
    """Yield the records for a new version: its context if new, the version, and tombstones for soft-deleted duplicates."""
    context = context_of(version.subject)
    if context != DEFAULT_CONTEXT and context not in state.contexts:
        yield TopicRecord(ContextKey(context), {"tenant": TENANT, "context": context})
    yield schema_record(version)
    for old in state.with_text(version.subject, version.content.schema):
        if not old.is_deleted or old.version == version.version or old.digest != version.digest:
            continue
        # Keep a referenced version, or the schemas that refer to it would become unreadable.
        if not state.referrers(old.subject, old.version, deleted=True):
            yield TopicRecord(SchemaKey(old.subject, old.version), None)


@final
@dataclass(frozen=True, slots=True)
class Candidates:
    """The existing versions that can answer a request. A registration with version -1 accepts only the latest one."""

    state: State
    subject: str
    request: SchemaRequest
    is_registration: bool
    deleted: bool = False

    @property
    def is_empty(self) -> bool:
        latest = self.state.latest(self.subject, deleted=self.deleted)
        if latest is None:
            return True
        return not (self._accepts(latest) or any(map(self._accepts, self.state.versions(self.subject, deleted=self.deleted))))

    def matching(self, hashes: Iterable[int]) -> list[SchemaVersion]:
        """Those that have a text with one of these hashes or are not parsed yet, newest first."""
        index = self.state.index(self.subject)
        versions = (self.state.version(self.subject, number) for number in sorted(index.with_hashes(hashes) | index.unparsed, reverse=True))
        return [version for version in versions if version is not None and self._accepts(version)]

    def _accepts(self, version: SchemaVersion) -> bool:
        request = self.request
        if (version.is_deleted and not self.deleted) or request.id not in (None, version.id):
            return False
        if self.is_registration and request.version == LATEST:
            return version is self.state.latest(self.subject, deleted=self.deleted)
        return request.version in (None, LATEST, version.version)
