"""Lets a converter continue with the field types that its subject has, if the registry rejects new ones or dictates the schema.

Earlier releases registered other types for the same data: bytes and integers for Protobuf's decimals, dates and times, doubles for some
decimals, and 64 bits for every integer of a query. A value is converted only if that does not change it.

A source with a catalog publishes each table's schemas, and its readers rely on them. After a key goes from `bigint` to `int`, a sink takes
a key with the registered `long` for a former key. So such a source registers the table's own types instead.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from decimal import Decimal
from typing import Any, Final, NamedTuple, final

from odradek.base.long_numbers import is_rounded_by_double
from odradek.connect.converters.compatibility_waiver import AbandonedWaivers, waived_compatibility
from odradek.connect.converters.json_text import reject_long_decimals
from odradek.connect.data.errors import DataError
from odradek.connect.data.logical_types import DATE_NAME, DECIMAL_NAME, TIME_NAME, as_base, as_logical, scale_of
from odradek.connect.data.schema import Field, Schema, replace_schema
from odradek.serde import registered_schema
from odradek.serde.bounded_cache import BoundedCache
from odradek.serde.errors import RegistryRefused, RegistryUnavailable, refusal_error
from odradek.serde.registry_client import registry_path
from odradek.serde.schema_choice import SchemaChoice
from odradek.serde.subject_names import NamelessSubject

log = logging.getLogger("odradek.connect")

SCHEMAS_MAX: Final = 1_000
_NOT_FOUND: Final = 404
_INCOMPATIBLE: Final = 409
# The error code of a lookup, with auto.register.schemas=false.
_SCHEMA_NOT_FOUND: Final = 40403


class Retyped(NamedTuple):
    """A schema with the registered types, and the function that converts a value to it."""

    schema: Schema
    change: Callable[[Any], Any]


@final
class RegisteredTypes:
    """Remembers which schemas of which topics need the registered types."""

    def __init__(
        self, choice: SchemaChoice, translate: Callable[[registered_schema.Schema, Schema], Schema | None], *, is_key: bool
    ) -> None:
        """`translate` returns the part of a registry schema that corresponds to a Connect schema."""
        self._choice = choice
        self._translate = translate
        self._is_key = is_key
        # Whether a new schema is registered even if the registry's default compatibility level rejects it.
        self.follows_migrations = False
        # Whether a catalog tells the readers which types to expect.
        self.has_catalog = False
        self._waivers = AbandonedWaivers(choice.registry)
        self._checked_topics: set[str] = set()
        # An entry is an empty list until the registry rejects the schema.
        self._rejected: BoundedCache[tuple[str, Schema], list[Retyped]] = BoundedCache(SCHEMAS_MAX)
        self._last: tuple[str, Schema, list[Retyped]] | None = None
        self._retyped: BoundedCache[tuple[registered_schema.Schema, Schema], Retyped | None] = BoundedCache(SCHEMAS_MAX)

    def write(self, topic: str, value: Any, schema: Schema, serialize: Callable[[Any, Schema], bytes | None]) -> bytes | None:
        """Raises SerdeError and DataError."""
        if self._choice.is_given_by_registry:
            found = self._from_subject(topic, schema)
            if found is not None and not self._may_keep(schema, found.schema):
                raise DataError(
                    "the schema that the converter's settings select has other types than the table: "
                    "register a schema with the table's types, or remove the use.latest and use.schema settings"
                )
            return serialize(value, schema) if found is None else serialize(found.change(value), found.schema)
        reject_long_decimals(value)
        if self.follows_migrations and topic not in self._checked_topics:
            self._waivers.end(self._choice.subject(topic, self._is_key, schema.name))
            self._checked_topics.add(topic)
        if self.has_catalog:
            return self._write_catalog_types(topic, value, schema, serialize)
        try:
            return self._write_compatibly(topic, value, schema, serialize)
        except RegistryRefused:
            if not self.follows_migrations:
                raise
        except DataError:
            # The value may not fit the registered types. A key keeps them, because equal keys must have equal bytes.
            if not self.follows_migrations or self._is_key:
                raise
        return self._write_own_types(topic, value, schema, serialize)

    def may_have_kept_types(self, topic: str, schema: Schema) -> bool:
        """Whether a version of the subject has types that a converter would have kept for this schema. Raises SerdeError."""
        registry = self._choice.registry
        subject = self._choice.subject(topic, self._is_key, schema.name)
        versions = registry.ask("GET", registry_path("subjects", subject, "versions"))
        if isinstance(versions, registered_schema.Refusal):
            if versions.status == _NOT_FOUND:
                return False
            raise refusal_error(f"the versions of {subject} cannot be listed", versions)
        registered = (registry.version(subject, version).schema for version in reversed(versions))
        return any(_retyped(schema, self._translate(earlier, schema)) is not None for earlier in registered)

    def _may_keep(self, schema: Schema, kept: Schema) -> bool:
        """The readers of a catalog convert a value's 64-bit integers exactly. They need the table's types for anything else."""
        return not self.has_catalog or (not self._is_key and _only_widens_integers(schema, kept))

    def _write_catalog_types(
        self, topic: str, value: Any, schema: Schema, serialize: Callable[[Any, Schema], bytes | None]
    ) -> bytes | None:
        """The registered types are the last resort, for a subject whose compatibility level cannot be waived."""
        if known := self._rejection(topic, schema):
            return serialize(known[0].change(value), known[0].schema)
        try:
            return self._write_own_types(topic, value, schema, serialize)
        except (RegistryRefused, DataError) as error:
            found = self._from_subject(topic, schema) if _is_rejection(error) or _is_rejection(error.__cause__) else None
            if found is None or not self._may_keep(schema, found.schema):
                raise
        data = serialize(found.change(value), found.schema)
        known.append(found)
        return data

    def _write_own_types(self, topic: str, value: Any, schema: Schema, serialize: Callable[[Any, Schema], bytes | None]) -> bytes | None:
        try:
            data = serialize(value, schema)
        except RegistryRefused as error:
            if error.refusal.status != _INCOMPATIBLE:
                raise
            with waived_compatibility(self._choice.registry, self._choice.subject(topic, self._is_key, schema.name), error):
                data = serialize(value, schema)
        self._rejection(topic, schema).clear()
        return data

    def _rejection(self, topic: str, schema: Schema) -> list[Retyped]:
        """The last entry is found by identity, because the cache would compare an equal schema field by field for each record."""
        last = self._last
        if last is None or last[1] is not schema or last[0] != topic:
            last = self._last = topic, schema, self._rejected.get((topic, schema), list)
        return last[2]

    def _write_compatibly(self, topic: str, value: Any, schema: Schema, serialize: Callable[[Any, Schema], bytes | None]) -> bytes | None:
        if known := self._rejection(topic, schema):
            return serialize(known[0].change(value), known[0].schema)
        try:
            return serialize(value, schema)
        except RegistryRefused as error:
            if not _is_rejection(error) or (found := self._from_subject(topic, schema)) is None:
                raise
        data = serialize(found.change(value), found.schema)
        known.append(found)
        log.info("the registry rejects the new field types of %s, so the types of its latest schema are kept", topic)
        return data

    def _from_subject(self, topic: str, schema: Schema) -> Retyped | None:
        choice = self._choice
        try:
            subject = choice.subject(topic, self._is_key, schema.name)
            registered = (choice.for_writing(subject, None) if choice.is_given_by_registry else choice.registry.latest(subject)).schema
            return self._retyped.get((registered, schema), lambda: _retyped(schema, self._translate(registered, schema)))
        except RegistryUnavailable:
            raise
        except NamelessSubject, RegistryRefused, DataError:
            return None  # the serializer reports what matters


def _is_rejection(error: BaseException | None) -> bool:
    return isinstance(error, RegistryRefused) and (error.refusal.status == _INCOMPATIBLE or error.refusal.code == _SCHEMA_NOT_FOUND)


def _only_widens_integers(schema: Schema, kept: Schema) -> bool:
    if schema.type == "struct":
        return all(_only_widens_integers(field.schema, kept.by_name[field.name]) for field in schema.fields)
    if schema.items is not None and kept.items is not None:
        return _only_widens_integers(schema.items, kept.items)
    return schema == kept or (schema.name is None and schema.type in ("int16", "int32"))


def _retyped(schema: Schema, registered: Schema | None) -> Retyped | None:
    """Give each field the type of the registered field with its name, where a conversion exists. Returns None if nothing changes."""
    found = None if registered is None else _present(schema, registered)
    if found is None:
        return None

    def change(value: Any) -> Any:
        return None if value is None else found.change(value)

    return Retyped(replace_schema(found.schema, default=change(schema.default)), change)


def _present(schema: Schema, registered: Schema) -> Retyped | None:
    if schema.type == registered.type == "struct":
        parts = {one.name: part for one in schema.fields if (part := _retyped(one.schema, registered.by_name.get(one.name)))}
        if not parts:
            return None
        fields = tuple(Field(one.name, parts[one.name].schema) if one.name in parts else one for one in schema.fields)
        return Retyped(
            replace_schema(schema, fields=fields),
            lambda value: {name: parts[name].change(one) if name in parts else one for name, one in value.items()},
        )
    if schema.items is not None:
        item = _retyped(schema.items, registered.items) if schema.type == registered.type else None
        if item is None:
            return None
        container = replace_schema(schema, items=item.schema)
        if schema.type == "array":
            return Retyped(container, lambda value: [item.change(one) for one in value])
        return Retyped(container, lambda value: {key: item.change(one) for key, one in value.items()})
    if schema.name == registered.name == DECIMAL_NAME and scale_of(schema) != scale_of(registered):
        # The bytes of a decimal omit its scale, so a reader applies the registered one.
        rescaled = replace_schema(schema, parameters=registered.parameters, default=None)
        return Retyped(rescaled, lambda value: as_logical(rescaled, as_base(rescaled, value)))
    change = None if registered.name is not None else _conversion(schema, registered.type)
    return None if change is None else Retyped(Schema(type=registered.type, is_optional=schema.is_optional), change)


def _conversion(schema: Schema, registered_type: str) -> Callable[[Any], Any] | None:
    if schema.name in (DECIMAL_NAME, DATE_NAME, TIME_NAME) and schema.type == registered_type:
        return lambda value: as_base(schema, value)
    if schema.name == DECIMAL_NAME and registered_type == "float64":
        return _exact_double
    is_integer = scale_of(schema) == 0 if schema.name == DECIMAL_NAME else schema.name is None and schema.type in ("int16", "int32")
    return int if is_integer and registered_type == "int64" else None


def _exact_double(number: Decimal) -> float:
    if is_rounded_by_double(number):
        raise DataError(
            "the subject has a double for a decimal that a double would round: change the subject's compatibility level, "
            "or allow rounding with a Cast to float64, or in jdbc-source with numeric.mapping=best_fit_eager_double"
        )
    return float(number)
