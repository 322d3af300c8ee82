"""Builds the transformation chain of a connector configuration.

    transforms=mask
    transforms.mask.type=org.apache.kafka.connect.transforms.MaskField$Value
    transforms.mask.fields=iban

An installed package registers a transformation with an entry point in the group `odradek.connect.transforms`. It names a class with
`settings_class` and `apply`.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from difflib import get_close_matches
from importlib.metadata import entry_points
from typing import Any, Final, Protocol, final

from odradek.base.errors import SettingError
from odradek.connect.data.record import ConnectRecord
from odradek.connect.plugin.settings import NoSettings, definitions_of, settings_from
from odradek.connect.transforms.casting import Cast
from odradek.connect.transforms.debezium import ByLogicalTableRouter, ExtractNewRecordState
from odradek.connect.transforms.field_changes import ExtractField, HoistField, InsertField, MaskField, ReplaceField, SetSchemaMetadata
from odradek.connect.transforms.outbox import EventRouter
from odradek.connect.transforms.part import Part, PartChange, with_defaults
from odradek.connect.transforms.predicates import HasHeaderKey, Predicate, RecordIsTombstone, TopicNameMatches
from odradek.connect.transforms.restructuring import Flatten, ValueToKey
from odradek.connect.transforms.routing import DropHeaders, Filter, HeaderFrom, InsertHeader, RegexRouter, TimestampRouter
from odradek.connect.transforms.third_party import THIRD_PARTY
from odradek.connect.transforms.timestamps import TimestampConverter
from odradek.connect.transforms.timezones import TimezoneConverter

ENTRY_POINTS: Final = "odradek.connect.transforms"
PACKAGE: Final = "org.apache.kafka.connect.transforms."
# Transformations of a key or a value. Their type names end with `$Key` or `$Value`.
OF_PARTS: Final[Mapping[str, type[PartChange]]] = {
    one.__name__: one
    for one in (
        Cast, ExtractField, Flatten, HeaderFrom, HoistField, InsertField, MaskField, ReplaceField, SetSchemaMetadata, TimestampConverter,
    )
}  # fmt: skip
OF_RECORDS: Final[Mapping[str, Callable[[Any], Transformation]]] = {
    "ByLogicalTableRouter": ByLogicalTableRouter,
    "DropHeaders": DropHeaders,
    "EventRouter": EventRouter,
    "ExtractNewRecordState": ExtractNewRecordState,
    "Filter": Filter,
    "InsertHeader": InsertHeader,
    "RegexRouter": RegexRouter,
    "TimestampRouter": TimestampRouter,
    "TimezoneConverter": TimezoneConverter,
    "UnwrapFromEnvelope": ExtractNewRecordState,  # its name before Debezium 0.10
    "ValueToKey": ValueToKey,
}
_DEBEZIUM_PACKAGES: Final = {
    "ByLogicalTableRouter": "io.debezium.transforms.",
    "EventRouter": "io.debezium.transforms.outbox.",
    "ExtractNewRecordState": "io.debezium.transforms.",
    "TimezoneConverter": "io.debezium.transforms.",
    "UnwrapFromEnvelope": "io.debezium.transforms.",
}
# Other packages have classes with these names that select what to drop or hide differently. Kafka's Filter, for example, would drop every
# record in place of Confluent's or Debezium's. Any other name resolves regardless of its package.
_NEED_KAFKA_PACKAGE: Final = frozenset({"Filter", "MaskField", "ReplaceField"})
PREDICATES: Final[Mapping[str, Callable[[Any], Predicate]]] = {
    "HasHeaderKey": HasHeaderKey,
    "RecordIsTombstone": RecordIsTombstone,
    "TopicNameMatches": TopicNameMatches,
}


class Transformation(Protocol):
    """Changes a record, or drops it."""

    def apply(self, record: ConnectRecord) -> ConnectRecord | None: ...


@final
class OfKey:
    """Applies a `PartChange` to record keys."""

    def __init__(self, change: PartChange) -> None:
        self._change = change

    def apply(self, record: ConnectRecord) -> ConnectRecord | None:
        part = Part(record.key, record.key_schema)
        if isinstance(self._change, HeaderFrom):
            record = record.with_headers([*record.headers, *self._change.headers_from(part)])
        return record.with_key(*self._change.change(with_defaults(part, self._change.needs_defaults), record))


@final
class OfValue:
    """Applies a `PartChange` to record values."""

    def __init__(self, change: PartChange) -> None:
        self._change = change

    def apply(self, record: ConnectRecord) -> ConnectRecord | None:
        part = Part(record.value, record.value_schema)
        if isinstance(self._change, HeaderFrom):
            record = record.with_headers([*record.headers, *self._change.headers_from(part)])
        return record.with_value(*self._change.change(with_defaults(part, self._change.needs_defaults), record))


@final
class Step:
    """One transformation of a chain, with its optional predicate. `class_name` is the configured type, for error messages."""

    def __init__(self, transformation: Transformation, class_name: str, predicate: Predicate | None, *, is_negated: bool) -> None:
        self.class_name = class_name
        self.needs_lookups: bool = getattr(transformation, "needs_lookups", False)
        self.renames_topics = isinstance(transformation, RegexRouter)
        self._apply = transformation.apply
        self._predicate = predicate
        self._is_negated = is_negated

    def apply(self, record: ConnectRecord) -> ConnectRecord | None:
        """Transform the record, or return it unchanged if the predicate excludes it."""
        if self._predicate is not None and self._predicate.test(record) is self._is_negated:
            return record
        return self._apply(record)


def class_name_of(name: str) -> str:
    """The Java class of a transformation in OF_RECORDS."""
    return f"{_DEBEZIUM_PACKAGES.get(name, PACKAGE)}{name}"


def chain_of(config: Mapping[str, str], *, is_sink: bool = False) -> list[Step]:
    """Build the chain from the `transforms` and `predicates` settings.

    Raises:
        SettingError: a setting is invalid. The message names it.
    """
    predicates = {name: _predicate(name, config) for name in _names(config, "predicates")}
    steps = [_step(name, config, predicates) for name in _names(config, "transforms")]
    if is_sink and (querying := [step.class_name for step in steps if step.needs_lookups]):
        raise SettingError(f"{querying[0]} queries a database, which only the transformations of a source connector can do")
    return steps


def chain_settings(config: Mapping[str, str]) -> tuple[str, ...]:
    """The full names of the settings that the configured transformations and predicates have; a pattern for a plugin's."""
    names: list[str] = []
    for setting, common in (("transforms", ("type", "predicate", "negate")), ("predicates", ("type",))):
        classes: Mapping[str, object] = PREDICATES if setting == "predicates" else {**OF_PARTS, **OF_RECORDS}
        for alias in filter(None, map(str.strip, config.get(setting, "").split(","))):
            class_name = config.get(f"{setting}.{alias}.type", "").strip()
            kind = THIRD_PARTY.get(class_name) or classes.get(_built_in_name(class_name))
            own = ["*"] if kind is None else [one.name for one in definitions_of(getattr(kind, "settings_class", NoSettings))]
            names += [f"{setting}.{alias}.{name}" for name in (*common, *own)]
    return tuple(names)


def _built_in_name(kind: str) -> str:
    """The name under which to look up a type among the built-in classes; empty if it only shares its name with one of them."""
    package, dot, rest = kind.rpartition(".")
    name = rest.partition("$")[0]
    return "" if name in _NEED_KAFKA_PACKAGE and package + dot not in ("", PACKAGE) else name


def _names(config: Mapping[str, str], setting: str) -> list[str]:
    names = [one.strip() for one in config.get(setting, "").split(",") if one.strip()]
    if len(set(names)) < len(names):
        raise SettingError(f"{setting}={config[setting]} contains a duplicate name")
    return names


def _step(name: str, config: Mapping[str, str], predicates: Mapping[str, Predicate]) -> Step:
    prefix = f"transforms.{name}."
    own = {key.removeprefix(prefix): text for key, text in config.items() if key.startswith(prefix)}
    kind = own.pop("type", "").strip()
    predicate = own.pop("predicate", "").strip()
    negated = own.pop("negate", "false").strip().lower()
    if predicate and predicate not in predicates:
        raise SettingError(f"{prefix}predicate={predicate} is not one of predicates={config.get('predicates', '')}")
    if negated not in ("true", "false"):
        raise SettingError(f"{prefix}negate={negated} must be true or false")
    return Step(transformation_of(kind, own, prefix), kind, predicates.get(predicate), is_negated=negated == "true")


def transformation_class(kind: str) -> Callable[[Any], Any] | None:
    name = _built_in_name(kind)
    found = (
        OF_PARTS.get(name)
        or OF_RECORDS.get(name)
        or next((one.load() for one in entry_points(group=ENTRY_POINTS) if one.name == kind), None)
    )
    # An installed package that provides one of these classes takes precedence.
    return found or THIRD_PARTY.get(kind)


def transformation_of(kind: str, own: Mapping[str, str], prefix: str) -> Transformation:
    """Create a transformation from its type and its settings. `prefix` is used in error messages."""
    name, part = _built_in_name(kind), kind.partition("$")[2]
    if change := OF_PARTS.get(name):
        if part.lower() not in ("key", "value"):
            raise SettingError(f"{prefix}type={kind} must select keys or values: use {kind}$Key or {kind}$Value")
        made = _made(change, own, prefix)
        return OfKey(made) if part.lower() == "key" else OfValue(made)
    found = transformation_class(kind)
    if found is None and kind and not name:
        raise SettingError(f"{prefix}type={kind} is not supported. The class of that name in {PACKAGE[:-1]} behaves differently.")
    if found is None:
        raise SettingError(_unknown(f"{prefix}type", kind, [*OF_PARTS, *OF_RECORDS]))
    transformation: Transformation = _made(found, own, prefix)
    return transformation


def _predicate(name: str, config: Mapping[str, str]) -> Predicate:
    prefix = f"predicates.{name}."
    own = {key.removeprefix(prefix): text for key, text in config.items() if key.startswith(prefix)}
    kind = own.pop("type", "").strip()
    found = PREDICATES.get(kind.rpartition(".")[2])
    if found is None:
        raise SettingError(_unknown(f"{prefix}type", kind, PREDICATES))
    predicate: Predicate = _made(found, own, prefix)
    return predicate


def _made(kind: Callable[[Any], Any], own: Mapping[str, str], prefix: str) -> Any:
    try:
        return kind(settings_from(getattr(kind, "settings_class", NoSettings), own))
    except SettingError as error:
        raise SettingError(f"{prefix.removesuffix('.')}: {error}") from error


def _unknown(setting: str, kind: str, known: Any) -> str:
    if not kind:
        return f'Missing required configuration "{setting}" which has no default value.'
    near = get_close_matches(kind.rpartition(".")[2].partition("$")[0], known, n=1)
    meant = f"did you mean {near[0]}?" if near else f"choose from {', '.join(known)}"
    return f"Invalid value {kind} for configuration {setting}: Class {kind} could not be found; {meant}"
