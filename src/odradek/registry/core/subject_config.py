"""The configuration of a subject, a context or the whole registry, and how these are combined.

A subject without a configuration inherits from its context, then from the global context, then from the server. As in Confluent's registry,
a subject that has a configuration without a level gets the server's level, not its context's.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Final, final

from odradek.base.json_value import JsonObject
from odradek.registry.core.contracts import Metadata, RuleSet
from odradek.registry.core.json_fields import inner, text, truth, without_empty
from odradek.registry.core.refusal import Code, Refusal
from odradek.schema.compatibility import CompatibilityLevel


class Mode(StrEnum):
    """The operations that a subject allows."""

    READWRITE = "READWRITE"
    READONLY = "READONLY"
    READONLY_OVERRIDE = "READONLY_OVERRIDE"
    IMPORT = "IMPORT"
    FORWARD = "FORWARD"

    @property
    def is_read_only(self) -> bool:
        return self in (Mode.READONLY, Mode.READONLY_OVERRIDE)


# Marks a stored level that is only there for the registries that need one.
LEVEL_IS_INHERITED: Final = "compatibilityLevelIsInherited"


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class SubjectConfig:
    """None means that a setting is unset."""

    alias: str | None = None
    alias_for_deks: str | None = None
    normalize: bool | None = None
    validate_fields: bool | None = None
    validate_new_schemas: bool | None = None
    validate_rules: bool | None = None
    compatibility_level: str | None = None
    compatibility_policy: str | None = None
    compatibility_group: str | None = None
    default_metadata: Metadata | None = None
    override_metadata: Metadata | None = None
    default_rule_set: RuleSet | None = None
    override_rule_set: RuleSet | None = None

    @classmethod
    def read(cls, data: JsonObject) -> SubjectConfig:
        """Parse a stored configuration, without applying defaults."""
        config = cls().updated(data)
        return replace(config, compatibility_level=None) if data.get(LEVEL_IS_INHERITED) is True else config

    def updated(self, data: JsonObject) -> SubjectConfig:
        """Apply a request's settings. Null removes a setting, and absent settings are unchanged."""
        changes = {attribute: read(data, name) for name, (attribute, read) in _FIELDS.items() if name in data}
        return replace(self, **changes)  # type: ignore[arg-type]

    def over(self, below: SubjectConfig) -> SubjectConfig:
        """Return this configuration, with unset settings taken from `below`."""
        missing = {attribute: getattr(below, attribute) for attribute, _ in _FIELDS.values() if getattr(self, attribute) is None}
        return replace(self, **missing)

    def json(self) -> JsonObject:
        values = {name: getattr(self, attribute) for name, (attribute, _) in _FIELDS.items()}
        return without_empty([(name, value.json() if isinstance(value, Metadata | RuleSet) else value) for name, value in values.items()])

    @property
    def fills_in(self) -> bool:
        """Whether registration adds default or override metadata or rules."""
        return any((self.default_metadata, self.override_metadata, self.default_rule_set, self.override_rule_set))


_FIELDS: Final[Mapping[str, tuple[str, Callable[[JsonObject, str], object]]]] = {
    "alias": ("alias", text),
    "aliasForDeks": ("alias_for_deks", text),
    "normalize": ("normalize", truth),
    "validateFields": ("validate_fields", truth),
    "validateNewSchemas": ("validate_new_schemas", truth),
    "validateRules": ("validate_rules", truth),
    "compatibilityLevel": ("compatibility_level", text),
    "compatibilityPolicy": ("compatibility_policy", text),
    "compatibilityGroup": ("compatibility_group", text),
    "defaultMetadata": ("default_metadata", lambda data, name: Metadata.read(inner(data, name))),
    "overrideMetadata": ("override_metadata", lambda data, name: Metadata.read(inner(data, name))),
    "defaultRuleSet": ("default_rule_set", lambda data, name: RuleSet.read(inner(data, name))),
    "overrideRuleSet": ("override_rule_set", lambda data, name: RuleSet.read(inner(data, name))),
}


def level_named(name: str) -> CompatibilityLevel:
    """Raises Refusal if the level is unknown."""
    try:
        return CompatibilityLevel(name.upper())
    except ValueError:
        raise Refusal(
            Code.INVALID_LEVEL, f"Invalid compatibility level. Valid values are {', '.join(level.lower() for level in CompatibilityLevel)}"
        ) from None


def mode_named(name: str) -> Mode:
    """Raises Refusal if the mode is unknown."""
    try:
        return Mode(name.upper())
    except ValueError:
        raise Refusal(Code.INVALID_MODE, f"Invalid mode. Valid values are {', '.join(mode.lower() for mode in Mode)}") from None
