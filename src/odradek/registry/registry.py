"""The registry operations behind the routes. Changes are serialized, written to the topic, and acknowledged once replayed."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import Final, Protocol, TypeVar, final

from odradek.registry.core.compatibility_check import compared_with, level_of, messages_for, told, unchecked_paths
from odradek.registry.core.fingerprint import Fingerprint
from odradek.registry.core.refusal import Code, Refusal, incompatible, schema_not_found, subject_not_found
from odradek.registry.core.registration import (
    Candidates,
    SchemaRequest,
    check_mode,
    check_reference_types,
    check_references_apply,
    filled_in,
    is_same,
    new_version,
    records_of,
    reference_texts,
    with_versions,
)
from odradek.registry.core.reserved_fields import check_field_names, reserved_differences
from odradek.registry.core.rule_checks import check_rules
from odradek.registry.core.schema_version import LATEST, Content, SchemaVersion
from odradek.registry.core.scopes import config_in_force, mode_in_force
from odradek.registry.core.state import State
from odradek.registry.core.subject_config import Mode, SubjectConfig
from odradek.registry.core.subjects import context_of, is_valid
from odradek.registry.core.topic_records import TopicRecord, schema_record
from odradek.registry.leadership import Leadership
from odradek.registry.schema_reader import SchemaReader
from odradek.schema.compatibility import CompatibilityLevel
from odradek.schema.formats import former_normal_text, under_policy
from odradek.schema.parsed_schema import ParsedSchema, SchemaType

Response = TypeVar("Response")

# An attempt fails only if another registry wrote a conflicting record first.
_ATTEMPTS_MAX: Final = 10

log = logging.getLogger("odradek.registry")


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Rules:
    """The operator's settings for the registry's behavior."""

    level: CompatibilityLevel = CompatibilityLevel.BACKWARD
    incompatible_code: Code = Code.INCOMPATIBLE
    is_mode_mutable: bool = True


class Topic(Protocol):
    """The part of `SchemasTopic` that the registry uses."""

    async def write(self, records: Sequence[TopicRecord]) -> None: ...


@final
class Registry:
    """Any code may read `state`. It changes only by replaying the topic."""

    def __init__(self, state: State, topic: Topic, schemas: SchemaReader, rules: Rules, leadership: Leadership) -> None:
        self.state = state
        self.rules = rules
        self._topic = topic
        self._schemas = schemas
        self._leadership = leadership
        # A decision is valid only while no other change is made, and it may have to await a compatibility check.
        self._deciding = asyncio.Lock()

    @property
    def is_writable(self) -> bool:
        """Whether a leader is available for writes."""
        return self._leadership.is_leader_known

    def config_of(self, subject: str | None) -> SubjectConfig:
        return config_in_force(self.state, subject, self.rules.level)

    @asynccontextmanager
    async def _alone(self) -> AsyncIterator[None]:
        """Hold exclusive write access across all registries for the block. Raises LedElsewhere if another registry is the leader."""
        while True:
            await self._leadership.require()
            async with self._deciding:
                # An election may have happened while waiting for the lock.
                if self._leadership.is_leading and await self._written_back():
                    yield
                    return

    async def _written_back(self) -> bool:
        """Overwrite overruled records with the winning state. Returns False if another registry is now the leader.

        Two registries have written concurrently, so the coordinator must confirm which one is the leader.
        """
        if not self.state.overruled:
            return True
        if not await self._leadership.confirm():
            return False
        held = ((key, self.state.version(key.subject, key.version)) for key in self.state.overruled)
        await self._topic.write([TopicRecord(key, None) if version is None else schema_record(version) for key, version in held])
        return True

    async def settled(self) -> None:
        """Wait for the change in progress to finish."""
        async with self._deciding:
            pass

    async def register(self, subject: str, request: SchemaRequest, *, normalize: bool, is_forced: bool = False) -> SchemaVersion:
        """Return the schema's version in a subject, registering a new version if there is none.

        Raises:
            Refusal: the schema is invalid or incompatible, or the subject is read-only.
        """
        if not is_valid(subject):
            raise Refusal(Code.INVALID_SUBJECT, f"The specified subject '{subject}' is not a valid.")
        config = self.config_of(subject)
        if request.content.schema.strip() and not config.fills_in and request.tags is None:
            known = await self._find(subject, request, normalize=normalize, is_registration=True)
            if known is not None:
                return known
            await self._refuse_other_id(subject, request, normalize=normalize)
        for _ in range(_ATTEMPTS_MAX):
            async with self._alone():
                registered = await self._register(subject, request, normalize=normalize, is_forced=is_forced)
            if registered is not None:
                return registered
        raise Refusal(Code.STORE_FAILED, "writes repeatedly conflicted with those of other registries; retry the request")

    async def _refuse_other_id(self, subject: str, request: SchemaRequest, *, normalize: bool) -> None:
        """Raises Refusal if the requested ID differs from the schema's existing ID in the subject. Only imports may do that."""
        if request.id is None or mode_in_force(self.state, subject) in (Mode.IMPORT, Mode.FORWARD):
            return
        known = await self._find(subject, replace(request, id=None), normalize=normalize)
        if known is not None:
            raise Refusal(Code.ID_MISMATCH, f"The given id {request.id} does not match the schema's id {known.id}.")

    async def _register(self, subject: str, request: SchemaRequest, *, normalize: bool, is_forced: bool) -> SchemaVersion | None:
        """Returns None if another registry's record took the ID or the version number first."""
        mode = check_mode(self.state, subject, request)
        is_import = mode is Mode.IMPORT
        config = self.config_of(subject)
        content, parsed = await self._understood(subject, request, config, normalize=normalize, is_import=is_import)
        if not is_import:
            check_rules(content.rule_set)
        existing = Candidates(self.state, subject, request, is_registration=True)
        # An import keeps every version exactly as the other registry had it, so only an identical one counts.
        if is_import:
            known = await self._identical(existing, content)
        else:
            known = await self._same(existing, content, parsed, is_normalized=normalize or bool(config.normalize))
        if known is not None:
            return known
        if not is_import and not is_forced:
            earlier = self._earlier_versions(subject, config)
            messages = await self._incompatible(earlier, content, parsed, config)
            messages = messages or await self._reused_numbers(subject, earlier, content, parsed, config)
            if messages:
                raise incompatible(self.rules.incompatible_code, subject, messages)
            if paths := unchecked_paths(earlier, content, config):
                log.warning(
                    "a JSON Schema changes keywords whose compatibility is not checked",
                    extra={
                        "subject": subject,
                        "paths": paths,
                        "help": "the version is accepted; check that the keywords at these paths accept your existing records",
                    },
                )
        version = new_version(self.state, subject, content, request, is_import=is_import)
        await self._topic.write(list(records_of(self.state, version)))
        kept = self.state.version(subject, version.version)
        return None if kept is None or kept.digest != version.digest else kept

    def _earlier_versions(self, subject: str, config: SubjectConfig) -> list[SchemaVersion]:
        """The live versions in order, or only the latest if a compatibility check needs no other."""
        if config.compatibility_group or level_of(config).is_transitive:
            return self.state.versions(subject)
        latest = self.state.latest(subject)
        return [] if latest is None else [latest]

    async def _understood(
        self, subject: str, request: SchemaRequest, config: SubjectConfig, *, normalize: bool, is_import: bool = False
    ) -> tuple[Content, ParsedSchema]:
        """Complete, resolve and parse the schema of a registration request."""
        content = request.content if is_import else filled_in(self.state, subject, request, config)
        content = replace(content, references=with_versions(self.state, subject, content.references))
        texts = reference_texts(self.state, context_of(subject), content.references, deleted=is_import)
        is_new = not is_import and config.validate_new_schemas is not False
        if is_new:
            check_reference_types(self.state, subject, content)
        parsed = await self._schemas.read(content, texts, is_new=is_new)
        if request.tags is not None:
            latest = self.state.latest(subject)
            tagged = request.tags.applied_to(parsed.canonical_text, content.schema_type, None if latest is None else latest.content)
            parsed = await self._schemas.read(replace(content, schema=tagged), texts, is_new=is_new)
        if config.validate_fields and not is_import:
            check_field_names(parsed)
        kept = _as_kept(content, parsed, normalize=not is_import and (normalize or bool(config.normalize)))
        # A client must still be able to register a schema that its subject already has.
        if is_new and content.references:
            live = (old for old in self.state.with_text(subject, kept.schema) if not old.is_deleted)
            if not any(is_same(kept, old.content) for old in live):
                check_references_apply(self.state, context_of(subject), content.references, kept.references)
        return kept, parsed

    async def _incompatible(
        self, versions: Sequence[SchemaVersion], content: Content, parsed: ParsedSchema, config: SubjectConfig
    ) -> list[str]:
        """Return the reserved field violations, and the incompatibilities with the newest incompatible version."""
        reserved: list[str] = []
        if config.validate_fields:
            before = versions[-1].content.metadata if versions else None
            reserved = told(content.schema_type, reserved_differences(parsed, content.metadata, before))
        for old in compared_with(versions, content, config):
            new, earlier = (under_policy(schema, config.compatibility_policy) for schema in (parsed, await self.parsed(old)))
            differences = await self._schemas.differences(new, earlier, level_of(config))
            if differences:
                return [*reserved, *messages_for(old, differences, config)]
        return reserved

    async def _reused_numbers(
        self, subject: str, earlier: Sequence[SchemaVersion], content: Content, parsed: ParsedSchema, config: SubjectConfig
    ) -> list[str]:
        if parsed.schema_type is not SchemaType.PROTOBUF:
            return []
        compared = compared_with(earlier, content, config)
        if not compared:
            return []
        from odradek.registry.number_reuse import reused_number_messages

        list_versions = partial(self.state.versions, subject, deleted=True)
        return await reused_number_messages(compared[0], list_versions, content, parsed, config, self.parsed)

    async def incompatibilities(self, subject: str, request: SchemaRequest, version: int | None, *, normalize: bool) -> list[str]:
        """Check a schema against one version or the latest. With None, check it against all that the compatibility level covers.

        Raises:
            Refusal: the schema is invalid.
        """
        config = self.config_of(subject)
        content, parsed = await self._understood(subject, request, config, normalize=normalize)
        versions = self.state.versions(subject)
        if version is not None:
            versions = versions[-1:] if version == LATEST else [one for one in versions if one.version == version]
        messages = await self._incompatible(versions, content, parsed, config)
        if not messages and version in (None, LATEST):
            return await self._reused_numbers(subject, self._earlier_versions(subject, config), content, parsed, config)
        return messages

    async def change(self, decide: Callable[[], tuple[Response, Sequence[TopicRecord]]]) -> Response:
        """Run `decide` with exclusive write access, and write the records that it returns.

        Raises:
            Refusal: `decide` rejected the change, or the write failed.
        """
        async with self._alone():
            response, records = decide()
            if records:
                await self._topic.write(records)
            return response

    async def parsed(self, version: SchemaVersion) -> ParsedSchema:
        """Parse a stored version, whose references may be soft-deleted."""
        texts = reference_texts(self.state, context_of(version.subject), version.content.references, deleted=True)
        return await self._schemas.read(version.content, texts, is_new=False)

    async def formatted(self, version: SchemaVersion, form: str) -> str:
        """Return a version's text in the format that the `format` parameter requests."""
        return version.content.schema if not form else (await self.parsed(version)).formatted(form)

    async def look_up(self, subject: str, request: SchemaRequest, *, normalize: bool, deleted: bool) -> SchemaVersion:
        """Find the schema's version in a subject.

        Raises:
            Refusal: the subject does not exist or does not contain the schema.
        """
        if self.state.latest(subject, deleted=deleted) is None:
            raise subject_not_found(subject)
        found = await self._find(subject, request, normalize=normalize, deleted=deleted) if request.content.schema.strip() else None
        if found is None:
            raise schema_not_found()
        return found

    async def _find(
        self, subject: str, request: SchemaRequest, *, normalize: bool, deleted: bool = False, is_registration: bool = False
    ) -> SchemaVersion | None:
        candidates = Candidates(self.state, subject, request, is_registration, deleted)
        if candidates.is_empty:
            return None
        content = replace(request.content, references=with_versions(self.state, subject, request.content.references))
        texts = reference_texts(self.state, context_of(subject), content.references, deleted=True)
        parsed = await self._schemas.read(content, texts, is_new=False)
        normalize = normalize or bool(self.config_of(subject).normalize)
        content = _as_kept(content, parsed, normalize=normalize)
        return await self._same(candidates, content, parsed, is_normalized=normalize, ignores_unsaid=True)

    async def _same(
        self,
        candidates: Candidates,
        content: Content,
        parsed: ParsedSchema,
        *,
        is_normalized: bool,
        ignores_unsaid: bool = False,
    ) -> SchemaVersion | None:
        """The first identical version, or else the first that is equivalent by the rules of Confluent's registry."""
        found = await self._identical(candidates, content, ignores_unsaid=ignores_unsaid)
        if found is not None or candidates.is_empty:
            return found
        keys = {await self._schemas.lookup_key(parsed.normalized() if is_normalized else parsed)}
        if is_normalized and (former := former_normal_text(parsed)) is not None:
            keys.add(former)
        hashes = set(map(hash, keys))
        versions, known = candidates.matching(hashes), self.state.index(candidates.subject).fingerprints
        for one in [old for old in versions if old.version not in known or known[old.version].lookup_hash in hashes]:
            # A request without references can match a version that has some: generated classes carry their schema inlined.
            assumed = replace(content, schema=one.content.schema, references=content.references or one.content.references)
            if is_same(assumed, one.content, ignores_unsaid=ignores_unsaid):
                with suppress(Refusal):
                    if await self._schemas.lookup_key(await self.parsed(one)) in keys:
                        return one
        return None

    async def _identical(self, candidates: Candidates, content: Content, *, ignores_unsaid: bool = False) -> SchemaVersion | None:
        """The first version with this canonical text. The stored text may differ: Karapace sorts the keys of Avro and JSON Schema."""
        wanted_hash = hash(content.schema)
        versions = candidates.matching([wanted_hash])
        with_same_text = (old for old in versions if old.content.schema == content.schema)
        found = next((old for old in with_same_text if is_same(content, old.content, ignores_unsaid=ignores_unsaid)), None)
        if found is not None or not versions:
            return found
        known = self.state.index(candidates.subject).fingerprints
        for one in [old for old in versions if old.version not in known or known[old.version].canonical_hash == wanted_hash]:
            if one.content.schema_type == content.schema_type:
                with suppress(Refusal):
                    kept = replace(one.content, schema=(await self._parsed_with_fingerprint(one)).canonical_text)
                    if kept.schema != one.content.schema and is_same(content, kept, ignores_unsaid=ignores_unsaid):
                        return one
        return None

    async def _parsed_with_fingerprint(self, version: SchemaVersion) -> ParsedSchema:
        """Like `parsed`, and store the version's fingerprint unless the state has changed under it meanwhile."""
        index = self.state.index(version.subject)
        parsed = await self.parsed(version)
        with suppress(Refusal):
            fingerprint = Fingerprint(hash(parsed.canonical_text), hash(await self._schemas.lookup_key(parsed)))
            if self.state.version(version.subject, version.version) is version:
                index.add_fingerprint(version, fingerprint)
        return parsed


def _as_kept(content: Content, parsed: ParsedSchema, *, normalize: bool) -> Content:
    """Return the content with the canonical text by which schemas are compared."""
    if not normalize:
        return replace(content, schema=parsed.canonical_text)
    references = tuple(sorted(dict.fromkeys(content.references), key=lambda one: (one.name, one.subject, one.version)))
    return replace(content, schema=parsed.normalized().canonical_text, references=references)
