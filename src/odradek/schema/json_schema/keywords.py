"""The JSON Schema drafts, their keywords and the valid values of each.

Unknown keywords and keywords of other drafts may have any value. Metaschema constraints beyond the value's type (a non-empty `required`, no
duplicates in `enum`) are not enforced, because registries have always accepted such schemas.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from enum import Enum, IntEnum, auto

from odradek.schema.json_schema.json_text import JsonValue, Number


class Draft(IntEnum):
    DRAFT_4 = 4
    DRAFT_6 = 6
    DRAFT_7 = 7
    DRAFT_2019_09 = 2019
    DRAFT_2020_12 = 2020


_METASCHEMA = re.compile(r"https?://json-schema\.org/(?:draft-0(?P<number>[467])|draft/(?P<year>2019|2020)-\d\d)/schema#?")


def draft_of_metaschema(uri: JsonValue) -> Draft | None:
    """The draft that a metaschema URI identifies."""
    match = _METASCHEMA.fullmatch(uri) if isinstance(uri, str) else None
    return Draft(int(match["number"] or match["year"])) if match else None


class Form(Enum):
    """The shape of a keyword's value."""

    SCHEMA = auto()
    SCHEMAS = auto()
    SCHEMA_OR_SCHEMAS = auto()
    SCHEMAS_BY_NAME = auto()
    DEFINITIONS = auto()
    DEPENDENCIES = auto()
    NAMES_BY_NAME = auto()
    NAMES = auto()
    TYPES = auto()
    REFERENCE = auto()
    TEXT = auto()
    TRUTH = auto()
    NUMBER = auto()
    NUMBER_ABOVE_ZERO = auto()
    COUNT = auto()
    VALUES = auto()


@dataclass(frozen=True, slots=True)
class _Keywords:
    """Keywords of one form, and the drafts that define them."""

    form: Form
    names: str
    first: Draft = Draft.DRAFT_4
    last: Draft = Draft.DRAFT_2020_12


_TABLE = (
    _Keywords(Form.SCHEMA, "not additionalProperties"),
    _Keywords(Form.SCHEMA, "additionalItems", last=Draft.DRAFT_2019_09),
    _Keywords(Form.SCHEMA, "contains propertyNames", first=Draft.DRAFT_6),
    _Keywords(Form.SCHEMA, "if then else", first=Draft.DRAFT_7),
    # A schema without `$schema` counts as draft 7, but generators may use later keywords, such as pydantic's `prefixItems`.
    _Keywords(Form.SCHEMA, "unevaluatedItems unevaluatedProperties contentSchema", first=Draft.DRAFT_7),
    _Keywords(Form.SCHEMA, "items", first=Draft.DRAFT_2020_12),
    _Keywords(Form.SCHEMA_OR_SCHEMAS, "items", last=Draft.DRAFT_2019_09),
    _Keywords(Form.SCHEMAS, "allOf anyOf oneOf"),
    _Keywords(Form.SCHEMAS, "prefixItems", first=Draft.DRAFT_7),
    _Keywords(Form.SCHEMAS_BY_NAME, "properties patternProperties"),
    _Keywords(Form.DEFINITIONS, "definitions $defs"),
    _Keywords(Form.SCHEMAS_BY_NAME, "dependentSchemas", first=Draft.DRAFT_7),
    # Later drafts split this keyword in two, but still support it.
    _Keywords(Form.DEPENDENCIES, "dependencies"),
    _Keywords(Form.NAMES_BY_NAME, "dependentRequired", first=Draft.DRAFT_7),
    _Keywords(Form.NAMES, "required"),
    _Keywords(Form.TYPES, "type"),
    _Keywords(Form.REFERENCE, "$ref"),
    _Keywords(Form.REFERENCE, "$recursiveRef", first=Draft.DRAFT_2019_09, last=Draft.DRAFT_2019_09),
    _Keywords(Form.REFERENCE, "$dynamicRef", first=Draft.DRAFT_2020_12),
    _Keywords(Form.TEXT, "title description pattern format $schema"),
    _Keywords(Form.TEXT, "id", last=Draft.DRAFT_4),
    _Keywords(Form.TEXT, "$id", first=Draft.DRAFT_6),
    _Keywords(Form.TEXT, "$comment contentEncoding contentMediaType", first=Draft.DRAFT_7),
    _Keywords(Form.TEXT, "$anchor", first=Draft.DRAFT_7),
    _Keywords(Form.TEXT, "$dynamicAnchor", first=Draft.DRAFT_2020_12),
    _Keywords(Form.TRUTH, "uniqueItems"),
    _Keywords(Form.TRUTH, "exclusiveMinimum exclusiveMaximum", last=Draft.DRAFT_4),
    _Keywords(Form.NUMBER, "exclusiveMinimum exclusiveMaximum", first=Draft.DRAFT_6),
    _Keywords(Form.NUMBER, "minimum maximum"),
    _Keywords(Form.NUMBER_ABOVE_ZERO, "multipleOf"),
    _Keywords(Form.COUNT, "minLength maxLength minItems maxItems minProperties maxProperties"),
    _Keywords(Form.COUNT, "minContains maxContains", first=Draft.DRAFT_7),
    _Keywords(Form.VALUES, "enum"),
)

FORMS: Mapping[Draft, Mapping[str, Form]] = {
    draft: {name: row.form for row in _TABLE if row.first <= draft <= row.last for name in row.names.split()} for draft in Draft
}

TYPES = ("string", "number", "integer", "boolean", "null", "object", "array")


def is_schema(value: JsonValue) -> bool:
    """Whether the value can be a schema. Draft 4 allows `true` and `false` only for some keywords, but they are accepted anywhere here."""
    return isinstance(value, (dict, bool))


def is_names(value: JsonValue) -> bool:
    return isinstance(value, list) and all(isinstance(name, str) for name in value)


def complaint(form: Form, value: JsonValue) -> str | None:
    """Describes the expected value, or returns None if the value is valid. Subschemas are checked separately."""
    match form:
        case Form.SCHEMA:
            return None if is_schema(value) else "a schema (an object, true or false)"
        case Form.SCHEMAS:
            return None if _are_schemas(value) else "a list of at least one schema"
        case Form.SCHEMA_OR_SCHEMAS:
            is_right = is_schema(value) or (isinstance(value, list) and all(is_schema(inner) for inner in value))
            return None if is_right else "a schema or a list of schemas"
        case Form.SCHEMAS_BY_NAME:
            return None if _is_object_of(value, is_schema) else "an object whose values are schemas"
        case Form.DEFINITIONS:
            return None if isinstance(value, dict) else "an object whose values are schemas"
        case Form.DEPENDENCIES:
            is_right = _is_object_of(value, lambda inner: is_schema(inner) or is_names(inner))
            return None if is_right else "an object whose values are schemas or lists of names"
        case Form.NAMES_BY_NAME:
            return None if _is_object_of(value, is_names) else "an object whose values are lists of names"
        case Form.NAMES:
            return None if is_names(value) else "a list of names, next to `properties`"
        case Form.TYPES:
            types = value if isinstance(value, list) else [value]
            return None if types and all(name in TYPES for name in types) else f"one or several of {', '.join(TYPES)}"
        case Form.VALUES:
            return None if isinstance(value, list) else "a list of values"
        case _:
            return _scalar_complaint(form, value)


def _scalar_complaint(form: Form, value: JsonValue) -> str | None:
    match form:
        case Form.TRUTH:
            return None if isinstance(value, bool) else "true or false"
        case Form.NUMBER:
            return None if isinstance(value, Number) else "a number"
        case Form.NUMBER_ABOVE_ZERO:
            return None if isinstance(value, Number) and value.value > 0 else "a number above 0"
        case Form.COUNT:
            is_right = isinstance(value, Number) and value.value >= 0 and value.value.to_integral_value() == value.value
            return None if is_right else "a non-negative integer"
        case _:
            return None if isinstance(value, str) else "a text"


def _are_schemas(value: JsonValue) -> bool:
    return isinstance(value, list) and len(value) > 0 and all(is_schema(inner) for inner in value)


def _is_object_of(value: JsonValue, is_right: Callable[[JsonValue], bool]) -> bool:
    return isinstance(value, dict) and all(is_right(inner) for inner in value.values())
