"""JSON Schema's keyword `unevaluatedProperties`. The one of `jsonschema` matches `patternProperties` with `re`, which has no time limit."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from jsonschema.exceptions import ValidationError
from referencing.jsonschema import lookup_recursive_ref

from odradek.serde.json_patterns import matches


def unevaluated_properties(validator: Any, allowed: Any, instance: Any, schema: Mapping[str, Any]) -> Iterator[ValidationError]:
    """Apply `allowed` to the properties that no other keyword has evaluated."""
    if not validator.is_type(instance, "object"):
        return
    siblings = {keyword: value for keyword, value in schema.items() if keyword != "unevaluatedProperties"}
    evaluated = _evaluated_names(validator, siblings, instance)
    remaining = [name for name in instance if name not in evaluated]
    if allowed is False and remaining:
        yield ValidationError(f"Unevaluated properties are not allowed: {', '.join(map(repr, remaining))}")
        return
    for name in remaining:
        yield from validator.descend(instance[name], allowed, path=name)


def _evaluated_names(validator: Any, schema: Any, instance: Mapping[str, Any]) -> set[str]:
    """The result matters only if the instance is valid under `schema`."""
    if not isinstance(schema, dict):
        return set()
    if "additionalProperties" in schema or "unevaluatedProperties" in schema:
        return set(instance)
    named, patterns = schema.get("properties", ()), schema.get("patternProperties", ())
    names = {name for name in instance if name in named or any(matches(pattern, name) for pattern in patterns)}
    for subschema in _applied_subschemas(validator, schema, instance):
        names |= _evaluated_names(validator, subschema, instance)
    for resolved in _referenced(validator, schema):
        referenced_validator = validator.evolve(schema=resolved.contents, _resolver=resolved.resolver)
        names |= _evaluated_names(referenced_validator, resolved.contents, instance)
    return names


def _applied_subschemas(validator: Any, schema: Mapping[str, Any], instance: Mapping[str, Any]) -> Iterator[Any]:
    """The subschemas that apply to the instance itself. A failed alternative evaluates nothing."""

    def accepts(subschema: Any) -> bool:
        return next(validator.descend(instance, subschema), None) is None

    yield from schema.get("allOf", ())
    yield from filter(accepts, [*schema.get("anyOf", ()), *schema.get("oneOf", ())])
    yield from (subschema for name, subschema in schema.get("dependentSchemas", {}).items() if name in instance)
    if "if" in schema:
        yield from (schema["if"], schema.get("then")) if accepts(schema["if"]) else (schema.get("else"),)


def _referenced(validator: Any, schema: Mapping[str, Any]) -> Iterator[Any]:
    # jsonschema has no public access to the resolver of the current scope.
    resolver = validator._resolver
    for keyword in schema.keys() & validator.VALIDATORS.keys():
        if keyword in ("$ref", "$dynamicRef"):
            yield resolver.lookup(schema[keyword])
        elif keyword == "$recursiveRef":
            yield lookup_recursive_ref(resolver)
