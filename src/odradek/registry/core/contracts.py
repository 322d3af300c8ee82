"""Data contracts: the metadata and rules attached to a schema. The registry stores and merges rules, and clients execute them."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Final, final

from odradek.base.json_value import JsonObject
from odradek.registry.core.json_fields import objects, text, text_by_name, texts, truth, without_empty

# The metadata property that holds an explicitly requested version number.
VERSION_PROPERTY: Final = "confluent:version"


@final
@dataclass(frozen=True, slots=True)
class Metadata:
    """Tags by field path, free-form properties, and the names of the sensitive properties."""

    tags: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    properties: Mapping[str, str] = field(default_factory=dict)
    sensitive: tuple[str, ...] = ()

    @classmethod
    def read(cls, data: JsonObject | None) -> Metadata | None:
        if data is None:
            return None
        tags = data.get("tags")
        return cls(
            {path: texts(tags, path) for path in tags} if isinstance(tags, dict) else {},
            text_by_name(data, "properties"),
            texts(data, "sensitive"),
        )

    def json(self) -> JsonObject:
        tags = {path: list(names) for path, names in self.tags.items()}
        return without_empty([("tags", tags), ("properties", dict(self.properties)), ("sensitive", list(self.sensitive))])

    def with_property(self, name: str, value: str) -> Metadata:
        return replace(self, properties={**self.properties, name: value})

    def without_property(self, name: str) -> Metadata:
        return replace(self, properties={key: value for key, value in self.properties.items() if key != name})


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Rule:
    """A data contract rule. `type` names the client's rule executor."""

    name: str | None = None
    doc: str | None = None
    kind: str | None = None
    mode: str | None = None
    type: str | None = None
    tags: tuple[str, ...] = ()
    params: Mapping[str, str] = field(default_factory=dict)
    expr: str | None = None
    on_success: str | None = None
    on_failure: str | None = None
    disabled: bool = False

    @classmethod
    def read(cls, data: JsonObject) -> Rule:
        return cls(
            name=text(data, "name"),
            doc=text(data, "doc"),
            kind=text(data, "kind"),
            mode=text(data, "mode"),
            type=text(data, "type"),
            tags=texts(data, "tags"),
            params=text_by_name(data, "params"),
            expr=text(data, "expr"),
            on_success=text(data, "onSuccess"),
            on_failure=text(data, "onFailure"),
            disabled=truth(data, "disabled") or False,
        )

    def json(self) -> JsonObject:
        return without_empty(
            [
                ("name", self.name),
                ("doc", self.doc),
                ("kind", self.kind),
                ("mode", self.mode),
                ("type", self.type),
                ("tags", list(self.tags)),
                ("params", dict(self.params)),
                ("expr", self.expr),
                ("onSuccess", self.on_success),
                ("onFailure", self.on_failure),
                ("disabled", self.disabled),
            ]
        )


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class RuleSet:
    """Migration rules between versions, domain rules for values, and encoding rules for whole messages."""

    migration: tuple[Rule, ...] = ()
    domain: tuple[Rule, ...] = ()
    encoding: tuple[Rule, ...] = ()
    enable_at: str | None = None

    @classmethod
    def read(cls, data: JsonObject | None) -> RuleSet | None:
        if data is None:
            return None
        migration, domain, encoding = (
            tuple(map(Rule.read, objects(data, name))) for name in ("migrationRules", "domainRules", "encodingRules")
        )
        return cls(migration=migration, domain=domain, encoding=encoding, enable_at=text(data, "enableAt"))

    @property
    def rules(self) -> tuple[Rule, ...]:
        return (*self.migration, *self.domain, *self.encoding)

    def without(self, names: Collection[str]) -> RuleSet:
        """Return the rule set without the named rules."""
        migration, domain, encoding = (
            tuple(rule for rule in rules if rule.name not in names) for rules in (self.migration, self.domain, self.encoding)
        )
        return replace(self, migration=migration, domain=domain, encoding=encoding)

    def json(self) -> JsonObject:
        return without_empty(
            [
                ("migrationRules", [rule.json() for rule in self.migration]),
                ("domainRules", [rule.json() for rule in self.domain]),
                ("encodingRules", [rule.json() for rule in self.encoding]),
                ("enableAt", self.enable_at),
            ]
        )


def merged_metadata(*layers: Metadata | None) -> Metadata | None:
    """Merge metadata by name, with later layers taking precedence. Returns None if all layers are None."""
    given = [layer for layer in layers if layer is not None]
    if len(given) < 2:
        return given[0] if given else None
    tags: dict[str, tuple[str, ...]] = {}
    properties: dict[str, str] = {}
    for layer in given:
        for path, names in layer.tags.items():
            tags[path] = tuple(dict.fromkeys((*tags.get(path, ()), *names)))
        properties.update(layer.properties)
    return Metadata(tags, properties, tuple(dict.fromkeys(name for layer in given for name in layer.sensitive)))


def merged_rules(*layers: RuleSet | None) -> RuleSet | None:
    """Merge rules by name, with later layers taking precedence. Returns None if all layers are None."""
    given = [layer for layer in layers if layer is not None]
    if len(given) < 2:
        return given[0] if given else None
    return RuleSet(
        migration=_merged([layer.migration for layer in given]),
        domain=_merged([layer.domain for layer in given]),
        encoding=_merged([layer.encoding for layer in given]),
        enable_at=next((layer.enable_at for layer in reversed(given) if layer.enable_at is not None), None),
    )


def _merged(lists: Sequence[tuple[Rule, ...]]) -> tuple[Rule, ...]:
    by_name: dict[str | None, Rule] = {}
    for rules in lists:
        for rule in rules:
            # A redefined rule moves to the position of its last definition.
            by_name.pop(rule.name, None)
            by_name[rule.name] = rule
    return tuple(by_name.values())
