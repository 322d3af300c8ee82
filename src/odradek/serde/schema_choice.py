"""Selects the schema to write with and where its id is stored. All three formats share this.

Depending on the settings, the serde's own schema is registered, looked up, or replaced by the subject's latest version, the latest with
given metadata, or a given id. The results are cached, so later writes need no registry request.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Final, NamedTuple, final
from uuid import UUID

from odradek.base.errors import Misuse
from odradek.config.client import serde_settings as setting
from odradek.config.client.load import Given, load_client_settings
from odradek.config.settings import Settings
from odradek.records.record import Header
from odradek.serde.errors import RegistryRefused, SerdeError
from odradek.serde.frame import Frame, header_of, prefix_of, read_frame, without_schema_header
from odradek.serde.migrations import Migration, Migrations
from odradek.serde.registered_schema import RegisteredSchema, Schema
from odradek.serde.registry_client import RegistryClient
from odradek.serde.rules import Phase, RuleExecutor, Rules
from odradek.serde.subject_names import NamedSubjects, NamelessSubject, SubjectNames

_VERSION_NOT_FOUND: Final = 40402


class Wanted(NamedTuple):
    """The reader's schema, and the migrations that lead to it."""

    schema: RegisteredSchema
    migrations: tuple[Migration, ...]


@final
class SchemaChoice:
    """Each serde has one instance."""

    def __init__(
        self, registry: RegistryClient, settings: Given | None, *, subject: SubjectNames | None, rules: Mapping[str, RuleExecutor] | None
    ) -> None:
        """Raises SettingError and Misuse when the settings are wrong or contradict each other."""
        self.settings = serde_settings_of(settings or {})
        self.registry = registry
        self.rules = Rules(rules or {})
        self._migrations = Migrations(registry)
        self.subject = subject or NamedSubjects(registry, self.settings)
        self._metadata = _pairs(self.settings[setting.USE_LATEST_WITH_METADATA])
        guid, number = self.settings[setting.USE_SCHEMA_GUID], self.settings[setting.USE_SCHEMA_ID]
        self._fixed_id: int | UUID | None = UUID(guid) if guid else number if number >= 0 else None
        self.is_given_by_registry = bool(self._metadata or self._fixed_id is not None or self.settings[setting.USE_LATEST_VERSION])
        self._is_registering = is_registering(self.settings, is_given_by_registry=self.is_given_by_registry)
        self._is_in_header = {
            True: _is_header(self.settings[setting.KEY_SCHEMA_ID_SERIALIZER], setting.KEY_SCHEMA_ID_SERIALIZER.name),
            False: _is_header(self.settings[setting.VALUE_SCHEMA_ID_SERIALIZER], setting.VALUE_SCHEMA_ID_SERIALIZER.name),
        }
        self._is_header_read = {
            True: not self.settings[setting.KEY_SCHEMA_ID_DESERIALIZER].rpartition(".")[2].startswith("Prefix"),
            False: not self.settings[setting.VALUE_SCHEMA_ID_DESERIALIZER].rpartition(".")[2].startswith("Prefix"),
        }

    def for_writing(self, subject: str, own: Schema | None) -> RegisteredSchema:
        """Returns the schema to write with.

        Raises:
            RegistryRefused: the registry does not have the schema, or rejects it.
            SerdeError: there is no schema, and no setting selects one.
        """
        if self._fixed_id is not None:
            return self.registry.schema(self._fixed_id, subject=subject)
        if self.is_given_by_registry:
            return self.registry.latest(subject, metadata=self._metadata)
        if own is None:
            raise SerdeError(f"no schema to write {subject} with: pass one, or set {setting.USE_LATEST_VERSION.name}=true")
        is_normalized = self.settings[setting.NORMALIZE_SCHEMAS]
        if self._is_registering:
            return self.registry.register(subject, own, is_normalized=is_normalized)
        return self.registry.lookup(subject, own, is_normalized=is_normalized)

    def reference(self, subject: str, schema: Schema) -> RegisteredSchema:
        """Registers or looks up a referenced schema, and returns it with its version."""
        is_normalized = self.settings[setting.NORMALIZE_SCHEMAS]
        if self._is_registering and not self.settings[setting.REFERENCE_LOOKUP_ONLY]:
            registered = self.registry.register(subject, schema, is_normalized=is_normalized)
            if registered.version is not None:  # before release 8, a registry returns only the id
                return registered
        return self.registry.lookup(subject, schema, is_normalized=is_normalized)

    def written_with(self, frame: Frame, topic: str, *, is_key: bool) -> RegisteredSchema:
        """Returns the writer's schema. Ids are unique only within a context, so the request includes the subject.

        Raises:
            RegistryError: the registry does not know the schema, or cannot be reached.
        """
        subject = None
        with suppress(NamelessSubject):
            subject = self.subject(topic, is_key, None)
        return self.registry.schema(frame.schema_id, subject=subject)

    def for_reading(self, topic: str, written: RegisteredSchema, name: str | None, *, is_key: bool) -> Wanted | None:
        """Returns the reader's schema if the settings select one from the registry. `name` is the writer's record name.

        Raises:
            SerdeError: there are migration rules, but the writer's version is unknown.
            RegistryError: the registry does not have such a version, or cannot be reached.
        """
        if not self._metadata and not self.settings[setting.USE_LATEST_VERSION]:
            return None
        subject = self.subject(topic, is_key, name)
        newest = self.registry.latest(subject, metadata=self._metadata)
        return Wanted(newest, self._migrations.between(subject, written, newest))

    def for_reading_class(self, topic: str, written: RegisteredSchema, name: str | None, *, is_key: bool) -> Wanted | None:
        """Like `for_reading`, but None unless migration rules apply. A class is otherwise read with its own schema."""
        try:
            wanted = self.for_reading(topic, written, name, is_key=is_key)
        except NamelessSubject:
            return None
        except RegistryRefused as error:
            if error.refusal.status != 404 or error.refusal.code == _VERSION_NOT_FOUND:
                raise
            return None
        return wanted if wanted is not None and wanted.migrations else None

    def framed(
        self,
        schema: RegisteredSchema,
        payload: bytes,
        headers: list[Header] | None,
        *,
        is_key: bool,
        indexes: tuple[int, ...] | None = None,
    ) -> bytes:
        """Applies the encoding rules and adds the schema id, as a prefix or to `headers`.

        Raises:
            SerdeError: the id belongs in a header, but `headers` is None.
        """
        content: bytes = self.rules.applied(schema, payload, Phase.BYTES, is_writing=True)
        if headers:
            headers[:] = without_schema_header(headers, is_key=is_key)
        if not self._is_in_header[is_key]:
            return prefix_of(schema, indexes) + content
        if headers is None:
            raise SerdeError(
                "the schema id must be written to a header: pass the serde itself to the producer, or `headers=[]` to serialize"
            )
        headers.append(header_of(schema, indexes, is_key=is_key))
        return content

    def frame(self, data: bytes, headers: Iterable[Header], *, is_key: bool, has_indexes: bool = False) -> Frame:
        """Splits the schema id from the payload. Raises SerdeError if there is no id."""
        return read_frame(data, headers if self._is_header_read[is_key] else (), is_key=is_key, has_indexes=has_indexes)


def serde_settings_of(given: Given) -> Settings:
    """Loads settings from strings or Python values. `use.latest.with.metadata` may be a mapping.

    Raises:
        SettingError: a setting is unknown or has an invalid value.
    """
    texts = {
        name: ",".join(f"{key}={content}" for key, content in value.items()) if isinstance(value, Mapping) else value
        for name, value in given.items()
    }
    return load_client_settings(setting.SERDE_SETTINGS, texts)


def is_registering(settings: Settings, *, is_given_by_registry: bool) -> bool:
    """Whether new schemas are registered.

    Raises:
        Misuse: `auto.register.schemas=true` is combined with a setting that selects a schema from the registry.
    """
    if not is_given_by_registry:
        return settings[setting.AUTO_REGISTER_SCHEMAS]
    if settings[setting.AUTO_REGISTER_SCHEMAS] and settings.is_given(setting.AUTO_REGISTER_SCHEMAS):
        raise Misuse(
            "auto.register.schemas=true cannot be combined with use.latest...: one registers your schema, the other writes with a "
            "different one"
        )
    return False


def _pairs(text: str | None) -> dict[str, str]:
    found = dict(pair.partition("=")[::2] for pair in (text or "").split(",") if pair.strip())
    if not all(found.values()):
        raise Misuse(f"{setting.USE_LATEST_WITH_METADATA.name}={text} must have the form name=value,name=value")
    return {name.strip(): value.strip() for name, value in found.items()}


def _is_header(name: str, of: str) -> bool:
    match name.rpartition(".")[2].lower().removesuffix("schemaidserializer"):
        case "prefix":
            return False
        case "header":
            return True
    raise Misuse(f"{of} must be PrefixSchemaIdSerializer or HeaderSchemaIdSerializer, not {name}")
