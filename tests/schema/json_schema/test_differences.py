"""What the registry says about a new JSON Schema: the names and paths are an interface, because programs look for them."""

from __future__ import annotations

import json

import pytest

from odradek.schema.json_schema import parse

Schema = dict[str, object] | bool


def difference_names(old: Schema, new: Schema, *, is_lenient: bool = False) -> list[str]:
    """Why the new schema cannot read old data, as `KIND path`, in alphabetical order."""
    parsed_old, parsed_new = parse(json.dumps(old), {}), parse(json.dumps(new), {})
    differences = (parsed_new.lenient() if is_lenient else parsed_new).differences_from(parsed_old)
    return sorted(f"{difference.kind} {difference.path}" for difference in differences)


LOOSENED_KEYWORDS = [
    # Type, keyword, a stricter value and a looser one; what is said when it becomes stricter, and when it is new.
    ("string", "maxLength", 20, 30, "MAX_LENGTH_DECREASED", "MAX_LENGTH_ADDED"),
    ("string", "minLength", 3, 2, "MIN_LENGTH_INCREASED", "MIN_LENGTH_ADDED"),
    ("number", "maximum", 99.5, 100, "MAXIMUM_DECREASED", "MAXIMUM_ADDED"),
    ("number", "minimum", -1, -1.5, "MINIMUM_INCREASED", "MINIMUM_ADDED"),
    ("integer", "exclusiveMaximum", 7, 8, "EXCLUSIVE_MAXIMUM_DECREASED", "EXCLUSIVE_MAXIMUM_ADDED"),
    ("integer", "exclusiveMinimum", 1, 0, "EXCLUSIVE_MINIMUM_INCREASED", "EXCLUSIVE_MINIMUM_ADDED"),
    ("number", "multipleOf", 0.6, 0.2, "MULTIPLE_OF_EXPANDED", "MULTIPLE_OF_ADDED"),
    ("array", "maxItems", 4, 5, "MAX_ITEMS_DECREASED", "MAX_ITEMS_ADDED"),
    ("array", "minItems", 1, 0, "MIN_ITEMS_INCREASED", "MIN_ITEMS_ADDED"),
    ("object", "maxProperties", 4, 5, "MAX_PROPERTIES_DECREASED", "MAX_PROPERTIES_ADDED"),
    ("object", "minProperties", 2, 1, "MIN_PROPERTIES_INCREASED", "MIN_PROPERTIES_ADDED"),
]


@pytest.mark.parametrize(("type_name", "keyword", "strict", "loose", "tightened", "added"), LOOSENED_KEYWORDS, ids=lambda value: str(value))
def test_limit_may_become_looser_but_not_stricter(
    type_name: str, keyword: str, strict: float, loose: float, tightened: str, added: str
) -> None:
    unlimited: dict[str, object] = {"type": type_name}

    assert difference_names({**unlimited, keyword: strict}, {**unlimited, keyword: loose}) == []
    assert difference_names({**unlimited, keyword: strict}, unlimited) == []
    assert difference_names({**unlimited, keyword: loose}, {**unlimited, keyword: strict}) == [f"{tightened} #/{keyword}"]
    assert difference_names(unlimited, {**unlimited, keyword: strict}) == [f"{added} #/{keyword}"]


TEXT: Schema = {"type": "string"}
WHOLE: Schema = {"type": "integer"}


def record(*, required: tuple[str, ...] = (), further: Schema = True, **properties: Schema) -> dict[str, object]:
    """An object with these properties, open unless `further` says what else it may have."""
    return {"type": "object", "properties": properties, "required": list(required), "additionalProperties": further}


OPEN, CLOSED, PARTIALLY_OPEN = "OPEN_CONTENT_MODEL", "CLOSED_CONTENT_MODEL", "PARTIALLY_OPEN_CONTENT_MODEL"

# Old schema, new schema, what old data cannot be read for.
OF_OBJECTS: dict[str, tuple[Schema, Schema, list[str]]] = {
    "optional property, open": (record(), record(city=TEXT), [f"OPTIONAL_PROPERTY_ADDED_TO_{OPEN} #/properties/city"]),
    "property without conditions, open": (record(), record(city=True), []),
    "optional property, closed": (record(further=False), record(city=TEXT, further=False), []),
    "required property, open": (record(), record(city=TEXT, required=("city",)), [f"REQUIRED_PROPERTY_ADDED_TO_{OPEN} #/properties/city"]),
    "required property without conditions, open": (
        record(),
        record(city=True, required=("city",)),
        [f"REQUIRED_PROPERTY_ADDED_TO_{OPEN} #/properties/city"],
    ),
    "required property, closed": (
        record(further=False),
        record(city=TEXT, required=("city",), further=False),
        [f"REQUIRED_PROPERTY_ADDED_TO_UN{OPEN} #/properties/city"],
    ),
    "required property with a default, closed": (
        record(further=False),
        record(city={"type": "string", "default": "Linz"}, required=("city",), further=False),
        [],
    ),
    "property that fits what was allowed": (record(further=WHOLE), record(floor={"type": "number"}, further=WHOLE), []),
    "property that does not fit what was allowed": (
        record(further=WHOLE),
        record(floor=TEXT, further=WHOLE),
        [f"PROPERTY_ADDED_NOT_COVERED_BY_{PARTIALLY_OPEN} #/properties/floor", "TYPE_CHANGED #/properties/floor"],
    ),
    "property that fits a pattern": (
        {"type": "object", "patternProperties": {"^n_": WHOLE}, "additionalProperties": False},
        {"type": "object", "patternProperties": {"^n_": WHOLE}, "additionalProperties": False, "properties": {"n_rooms": WHOLE}},
        [],
    ),
    "removed, open": (record(city=TEXT), record(), []),
    "removed, closed": (record(city=TEXT, further=False), record(further=False), [f"PROPERTY_REMOVED_FROM_{CLOSED} #/properties/city"]),
    "removed, never allowed": (record(city=False, further=False), record(further=False), []),
    "removed, fits what is allowed": (record(city=TEXT, further=False), record(further=TEXT), []),
    "removed, does not fit what is allowed": (
        record(city=TEXT, further=False),
        record(further=WHOLE),
        [f"PROPERTY_REMOVED_NOT_COVERED_BY_{PARTIALLY_OPEN} #/properties/city", "TYPE_CHANGED #/properties/city"],
    ),
    "now required": (record(city=TEXT), record(city=TEXT, required=("city",)), ["REQUIRED_ATTRIBUTE_ADDED #/required/city"]),
    "now required, with a default": (record(city=TEXT), record(city={"type": "string", "default": ""}, required=("city",)), []),
    "no longer required": (record(city=TEXT, required=("city",)), record(city=TEXT), []),
    "closed": (record(), record(further=False), ["ADDITIONAL_PROPERTIES_REMOVED #/additionalProperties"]),
    "less open": (record(), record(further=TEXT), ["ADDITIONAL_PROPERTIES_NARROWED #/additionalProperties"]),
    "more open": (record(further=TEXT), record(), []),
    "new dependency": (
        {"type": "object"},
        {"type": "object", "dependencies": {"card": ["address"], "cash": WHOLE}},
        ["DEPENDENCY_ARRAY_ADDED #/dependencies/card", "DEPENDENCY_SCHEMA_ADDED #/dependencies/cash"],
    ),
    "longer dependency": (
        {"type": "object", "dependencies": {"card": ["address"]}},
        {"type": "object", "dependentRequired": {"card": ["name", "address"]}},
        ["DEPENDENCY_ARRAY_EXTENDED #/dependencies/card"],
    ),
}


def tuple_of(*items: Schema, further: Schema = True) -> Schema:
    return {"type": "array", "items": list(items), "additionalItems": further}


OF_ARRAYS: dict[str, tuple[Schema, Schema, list[str]]] = {
    "items": ({"type": "array"}, {"type": "array", "items": TEXT}, ["SCHEMA_ADDED #/items"]),
    "items without conditions": ({"type": "array"}, {"type": "array", "items": {}}, []),
    "other items": ({"type": "array", "items": TEXT}, {"type": "array", "items": WHOLE}, ["TYPE_CHANGED #/items"]),
    "unique": ({"type": "array"}, {"type": "array", "uniqueItems": True}, ["UNIQUE_ITEMS_ADDED #/uniqueItems"]),
    "position, open": (tuple_of(TEXT), tuple_of(TEXT, TEXT), [f"ITEM_ADDED_TO_{OPEN} #/items/1"]),
    "position, closed": (tuple_of(TEXT, further=False), tuple_of(TEXT, TEXT, further=False), []),
    "position removed, open": (tuple_of(TEXT, WHOLE), tuple_of(TEXT), []),
    "position removed, closed": (
        tuple_of(TEXT, WHOLE, further=False),
        tuple_of(TEXT, further=False),
        [f"ITEM_REMOVED_FROM_{CLOSED} #/items/1"],
    ),
    "position that does not fit what was allowed": (
        tuple_of(TEXT, further=WHOLE),
        tuple_of(TEXT, TEXT, further=WHOLE),
        [f"ITEM_ADDED_NOT_COVERED_BY_{PARTIALLY_OPEN} #/items/1", "TYPE_CHANGED #/items/1"],
    ),
    "positions instead of one schema": ({"type": "array", "items": TEXT}, tuple_of(TEXT, TEXT), []),
    "positions in the words of 2020-12": (
        tuple_of(TEXT, WHOLE),
        {"$schema": "https://json-schema.org/draft/2020-12/schema", "type": "array", "prefixItems": [TEXT, TEXT], "items": False},
        ["ADDITIONAL_ITEMS_REMOVED #/additionalItems", "TYPE_CHANGED #/items/1"],
    ),
}

OF_COMBINATIONS: dict[str, tuple[Schema, Schema, list[str]]] = {
    "may be null": (TEXT, {"type": ["null", "string"]}, []),
    "may no longer be null": ({"type": ["null", "string"]}, TEXT, ["TYPE_CHANGED #/"]),
    "integer to number": (WHOLE, {"type": "number"}, []),
    "number to integer": ({"type": "number"}, WHOLE, ["TYPE_NARROWED #/"]),
    "longer enum": ({"enum": ["a"]}, {"enum": ["b", "a"]}, []),
    "shorter enum": ({"enum": ["b", "a"]}, {"enum": ["a"]}, ["ENUM_ARRAY_NARROWED #/enum"]),
    "numbers that are spelled in another way": ({"enum": [1, 2.50]}, {"enum": [2.5, 1.0]}, []),
    "true is not 1": ({"const": 1}, {"const": True}, ["ENUM_ARRAY_CHANGED #/const"]),
    "other order of branches": ({"oneOf": [TEXT, WHOLE, {"type": "null"}]}, {"oneOf": [{"type": "null"}, TEXT, WHOLE]}, []),
    "branch that others have to give way to": (
        {"anyOf": [{"type": "string", "maxLength": 2}, {"type": "string", "maxLength": 4}]},
        {"anyOf": [{"type": "string", "maxLength": 5}, {"type": "string", "maxLength": 3}]},
        [],
    ),
    "fewer alternatives": ({"anyOf": [TEXT, WHOLE, {"type": "null"}]}, {"anyOf": [TEXT, WHOLE]}, ["SUM_TYPE_NARROWED #/"]),
    "more conditions": (
        {"allOf": [TEXT, {"minLength": 1}]},
        {"allOf": [TEXT, {"minLength": 1}, {"maxLength": 9}]},
        ["PRODUCT_TYPE_EXTENDED #/"],
    ),
    "alternatives to conditions": ({"anyOf": [TEXT, WHOLE]}, {"allOf": [TEXT, WHOLE]}, ["COMBINED_TYPE_CHANGED #/"]),
    "other branch": (
        {"oneOf": [TEXT, WHOLE]},
        {"oneOf": [TEXT, {"type": "null"}]},
        ["COMBINED_TYPE_SUBSCHEMAS_CHANGED #/"],
    ),
    "enum that may now be null": (
        {"type": "string", "enum": ["a", "b"]},
        {"oneOf": [{"type": "null"}, {"type": "string", "enum": ["a", "b"]}]},
        [],
    ),
    "less excluded": ({"not": {"type": "number"}}, {"not": WHOLE}, []),
    "more excluded": ({"not": WHOLE}, {"not": {"type": "number"}}, ["NOT_TYPE_EXTENDED #/not"]),
    "anything": (record(city=TEXT), {}, []),
    "nothing": (TEXT, False, ["TYPE_CHANGED #/"]),
    "bytes of Kafka Connect": ({"type": "string", "connect.type": "bytes"}, {"type": "number", "connect.type": "bytes"}, []),
    "texts about the schema": (
        {"$id": "a", "title": "a", "description": "a", "default": 1},
        {"$id": "b", "title": "b", "description": "b", "default": 2},
        [],
    ),
}

CASES = {**OF_OBJECTS, **OF_ARRAYS, **OF_COMBINATIONS}


@pytest.mark.parametrize("case", CASES)
def test_new_schema_is_refused_for_what_old_data_may_have(case: str) -> None:
    old, new, expected = CASES[case]

    assert difference_names(old, new) == expected
    assert difference_names(new, new) == []


LENIENT_VERDICTS = {
    "optional property, open": [],
    "required property, open": OF_OBJECTS["required property, open"][2],
    "property that does not fit what was allowed": ["TYPE_CHANGED #/properties/floor"],
    "removed, closed": [],
    "closed": [],
    "less open": [],
    "position, open": OF_ARRAYS["position, open"][2],
}


@pytest.mark.parametrize("case", LENIENT_VERDICTS)
def test_lenient_policy_trusts_that_data_has_described_properties_only(case: str) -> None:
    old, new, _ = CASES[case]

    assert difference_names(old, new, is_lenient=True) == LENIENT_VERDICTS[case]


def explanations(old: Schema, new: Schema) -> str:
    return "\n".join(difference.explanation for difference in parse(json.dumps(new), {}).differences_from(parse(json.dumps(old), {})))


def test_explanation_names_two_ways_out_when_a_property_is_added_to_an_open_schema() -> None:
    explanation = explanations(record(), record(city=TEXT))

    assert explanation == (
        """The reader's schema requires a string in the property "city". The writer's does not describe that property and allows"""
        """ additional ones, so data may have anything under this name. Either use the compatibility policy LENIENT for this subject,"""
        """ or set "additionalProperties": false from the first version on."""
    )


def test_explanation_leads_to_the_innermost_change_when_alternatives_do_not_fit() -> None:
    def payment(*currencies: str) -> Schema:
        return {"oneOf": [{"type": "null"}, record(currency={"type": "string", "enum": currencies})]}

    explanation = explanations(payment("EUR", "USD"), payment("EUR"))

    innermost = """The writer's schema allows enum ["EUR","USD"], the reader's allows less: enum ["EUR"]."""
    assert explanation.endswith(f"At #/oneOf/1/properties/currency/enum: {innermost}")


def test_every_difference_has_an_explanation_without_gaps() -> None:
    for old, new, expected in CASES.values():
        for explanation in explanations(old, new).splitlines() if expected else ():
            assert "{" not in explanation
            assert '""' not in explanation
            assert "  " not in explanation
