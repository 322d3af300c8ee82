"""Builds a `jsonschema` validator for any JSON Schema that a registry accepts.

Registries are more tolerant than the metaschemas, and their schemas are written for Java. So keywords with invalid values are ignored,
patterns are translated, and `multipleOf` uses decimal arithmetic.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from fractions import Fraction
from functools import cache
from typing import Any, Final
from urllib.parse import urljoin

from jsonschema import Draft4Validator, Draft6Validator, Draft7Validator, Draft201909Validator, Draft202012Validator
from jsonschema.exceptions import ValidationError
from jsonschema.validators import extend
from referencing import Registry
from referencing.jsonschema import DRAFT4, DRAFT6, DRAFT7, DRAFT201909, DRAFT202012

from odradek.schema.json_schema.json_text import JsonValue, read_json, write_json
from odradek.schema.json_schema.keywords import FORMS, Draft, Form, complaint, draft_of_metaschema, is_schema
from odradek.schema.json_schema.library import all_documents, check_keywords, used_schemas
from odradek.schema.parsed_schema import InvalidSchema
from odradek.serde.errors import SerdeError
from odradek.serde.json_patterns import Pattern, matches
from odradek.serde.json_unevaluated import unevaluated_properties

_DIALECTS: Final[Mapping[Draft, tuple[Any, Any]]] = {
    Draft.DRAFT_4: (Draft4Validator, DRAFT4),
    Draft.DRAFT_6: (Draft6Validator, DRAFT6),
    Draft.DRAFT_7: (Draft7Validator, DRAFT7),
    Draft.DRAFT_2019_09: (Draft201909Validator, DRAFT201909),
    Draft.DRAFT_2020_12: (Draft202012Validator, DRAFT202012),
}
_DRAFT_BY_CLASS: Final = {validator_class: draft for draft, (validator_class, _) in _DIALECTS.items()}
_DATA_KEYWORDS: Final = frozenset({"const", "default", "enum", "examples"})
_BY_NAME: Final = (Form.SCHEMAS_BY_NAME, Form.DEFINITIONS, Form.DEPENDENCIES, Form.NAMES_BY_NAME)


def check_schema(text: str) -> None:
    """Raises SerdeError if a registry would reject the schema because of a keyword's value."""
    try:
        for schema in used_schemas(all_documents(_document(text), {}, is_checked=False)):
            check_keywords(schema)
    except InvalidSchema as error:
        raise SerdeError(f"invalid JSON Schema: {error}") from error


def validator_of(text: str, referenced: Mapping[str, str]) -> Any:
    """`referenced` has the texts of the schema's references by name. Raises SerdeError if a text is not a JSON Schema."""
    root = _document(text)
    draft = _draft_of(root, Draft.DRAFT_7)
    content = _adapted(root, draft, draft)
    base = content.get("$id") or content.get("id") or "" if isinstance(content, dict) else ""
    resources = []
    for name, other_text in referenced.items():
        other = _document(other_text)
        other_draft = _draft_of(other, draft)
        resource = _DIALECTS[other_draft][1].create_resource(_adapted(other, other_draft, draft))
        # A relative `$ref` is resolved against the base URI before the lookup.
        resources += [(address, resource) for address in {name, urljoin(str(base), name)}]
    return _validator_class(draft)(content, registry=Registry().with_resources(resources))


def _document(text: str) -> JsonValue:
    try:
        value = read_json(text)
    except InvalidSchema as error:
        raise SerdeError(f"invalid JSON Schema: {error}") from error
    if not is_schema(value):
        raise SerdeError(f"invalid JSON Schema: expected an object, true or false, not {text[:80]!r}")
    return value


def _draft_of(schema: JsonValue, default: Draft) -> Draft:
    return (draft_of_metaschema(schema.get("$schema")) if isinstance(schema, dict) else None) or default


def _adapted(schema: JsonValue, draft: Draft, root_draft: Draft) -> Any:
    """The schema as plain Python values. Unknown keywords are searched too, because a `$ref` can point into them."""
    if isinstance(schema, list):
        return [_adapted(one, draft, root_draft) for one in schema]
    if not isinstance(schema, dict):
        return _plain(schema)
    draft = _draft_of(schema, draft)
    adapted: dict[str, Any] = {}
    for keyword, value in schema.items():
        form = FORMS[draft].get(keyword)
        # Each `$schema` costs a change of the validator class.
        is_redundant = keyword == "$schema" and draft == root_draft
        is_invalid = form is not None and complaint(form, value) is not None
        if is_redundant or is_invalid:
            continue
        if keyword in _DATA_KEYWORDS:
            adapted[keyword] = _plain(value)
        elif keyword == "pattern" and isinstance(value, str):
            adapted[keyword] = Pattern(value)
        elif form in _BY_NAME and isinstance(value, dict):
            key = Pattern if keyword == "patternProperties" else str
            kept = {name: one for name, one in value.items() if form is not Form.DEFINITIONS or is_schema(one)}
            adapted[keyword] = {key(name): _adapted(one, draft, root_draft) for name, one in kept.items()}
        else:
            adapted[keyword] = _adapted(value, draft, root_draft)
    return adapted


def _plain(value: JsonValue) -> Any:
    return value if isinstance(value, str) else json.loads(write_json(value))


@cache
def _validator_class(draft: Draft) -> Any:
    library_class = _DIALECTS[draft][0]
    keywords: dict[str, Any] = {
        "multipleOf": _multiple_of,
        "pattern": _pattern,
        "patternProperties": _pattern_properties,
        "additionalProperties": _additional_properties,
    }
    if "unevaluatedProperties" in library_class.VALIDATORS:
        keywords["unevaluatedProperties"] = unevaluated_properties
    own_class: Any = extend(library_class, keywords)
    library_evolve = own_class.evolve

    def evolve(validator: Any, **changes: Any) -> Any:
        """At a `$schema`, jsonschema switches to its own class for that draft, which lacks our keywords."""
        evolved = library_evolve(validator, **changes)
        other_draft = _DRAFT_BY_CLASS.get(type(evolved))
        return evolved if other_draft is None else _validator_class(other_draft)(evolved.schema, _resolver=evolved._resolver)

    own_class.evolve = evolve
    return own_class


def _pattern(validator: Any, pattern: str, instance: Any, _: Any) -> Iterator[Any]:
    if validator.is_type(instance, "string") and not matches(pattern, instance):
        yield ValidationError(f"{instance!r} does not match {pattern!r}")


def _pattern_properties(validator: Any, patterns: Any, instance: Any, _: Any) -> Iterator[Any]:
    if not validator.is_type(instance, "object"):
        return
    for pattern, subschema in patterns.items():
        for name, value in instance.items():
            if matches(pattern, name):
                yield from validator.descend(value, subschema, path=name, schema_path=pattern)


def _additional_properties(validator: Any, allowed: Any, instance: Any, schema: Any) -> Iterator[Any]:
    if (patterns := schema.get("patternProperties")) and validator.is_type(instance, "object"):
        named, schema = schema.get("properties", {}), {}
        instance = {name: one for name, one in instance.items() if name not in named and not any(matches(each, name) for each in patterns)}
        if instance and allowed is False:
            names, regexes = (", ".join(map(repr, sorted(one))) for one in (instance, patterns))
            yield ValidationError(f"{names} {'does' if len(instance) == 1 else 'do'} not match any of the regexes: {regexes}")
            return
    yield from Draft7Validator.VALIDATORS["additionalProperties"](validator, allowed, instance, schema)


def _multiple_of(validator: Any, divisor: Any, instance: Any, _: Any) -> Iterator[Any]:
    """Compares the numbers as JSON writes them: in binary floating point, 19.99 is not a multiple of 0.01."""
    if not validator.is_type(instance, "number"):
        return
    try:
        is_multiple = Fraction(str(instance)) % Fraction(str(divisor)) == 0
    except ValueError, ZeroDivisionError:  # NaN, an infinity, or a divisor too small for a float
        is_multiple = False
    if not is_multiple:
        yield ValidationError(f"{instance!r} is not a multiple of {divisor}")
