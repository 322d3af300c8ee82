"""Where references lead. jsonschema, the reference, follows them in the original texts; ours lead into one text that is complete."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping

import pytest
from jsonschema import Draft7Validator
from jsonschema.validators import validator_for
from referencing import Registry
from referencing.jsonschema import DRAFT7

from odradek.schema.json_schema import JsonSchema, parse
from odradek.schema.parsed_schema import InvalidSchema

DRAFT_4 = "http://json-schema.org/draft-04/schema#"
DRAFT_2019 = "https://json-schema.org/draft/2019-09/schema"
DRAFT_2020 = "https://json-schema.org/draft/2020-12/schema"

ADDRESS = {
    "type": "object",
    "properties": {"city": {"$ref": "#/definitions/city"}},
    "definitions": {"city": {"type": "string", "minLength": 2}},
}

Schema = Mapping[str, object]

# The schema, and those it refers to. All ask for an object whose property `x` is a text of at least two characters.
REFERRING: dict[str, tuple[Schema, Mapping[str, Schema]]] = {
    "definition": ({"properties": {"x": {"$ref": "#/definitions/t"}}, "definitions": {"t": {"type": "string", "minLength": 2}}}, {}),
    "escaped and encoded pointer": (
        {"properties": {"x": {"$ref": "#/definitions/a~1b%20c~0%25"}}, "definitions": {"a/b c~%": {"type": "string", "minLength": 2}}},
        {},
    ),
    "place that no keyword expects": (
        {"properties": {"x": {"$ref": "#/components/schemas/0"}}, "components": {"schemas": [{"type": "string", "minLength": 2}]}},
        {},
    ),
    "other text by name": ({"properties": {"x": {"$ref": "text.json"}}}, {"text.json": {"type": "string", "minLength": 2}}),
    "place in another text": ({"properties": {"x": {"$ref": "address.json#/definitions/city"}}}, {"address.json": ADDRESS}),
    "other text beside the own URI": (
        {"$id": "https://example.com/a/order.json", "properties": {"x": {"$ref": "../b/text.json"}}},
        {"https://example.com/b/text.json": {"type": "string", "minLength": 2}},
    ),
    "text that refers to a third one": (
        {"properties": {"x": {"$ref": "first.json"}}},
        {"second.json": {"type": "string", "minLength": 2}, "first.json": {"$ref": "second.json"}},
    ),
    "texts that refer to each other": (
        {"$id": "root.json", "properties": {"x": {"$ref": "second.json#/definitions/t"}, "next": {"$ref": "second.json"}}},
        {"second.json": {"$ref": "root.json", "definitions": {"t": {"type": "string", "minLength": 2}}}},
    ),
    "anchor of draft 7": (
        {"properties": {"x": {"$ref": "#t"}}, "definitions": {"any": {"$id": "#t", "type": "string", "minLength": 2}}},
        {},
    ),
    "anchor in another text": (
        {"$schema": DRAFT_2020, "properties": {"x": {"$ref": "types.json#t"}}},
        {"types.json": {"$schema": DRAFT_2020, "$defs": {"any": {"$anchor": "t", "type": "string", "minLength": 2}}}},
    ),
    "schema with a URI inside": (
        {
            "$schema": DRAFT_2019,
            "$id": "https://example.com/order.json",
            "properties": {"x": {"$ref": "text.json"}},
            "$defs": {"text": {"$id": "text.json", "$ref": "#/$defs/long", "$defs": {"long": {"type": "string", "minLength": 2}}}},
        },
        {},
    ),
    "keywords beside a reference": (
        {"$schema": DRAFT_2020, "properties": {"x": {"$ref": "text.json", "minLength": 2}}},
        {"text.json": {"$schema": DRAFT_2020, "type": "string"}},
    ),
    "id of draft 4": (
        {
            "$schema": DRAFT_4,
            "id": "http://example.com/order.json",
            "properties": {"x": {"$ref": "text.json"}, "id": {"type": "string"}},
            "definitions": {"text": {"id": "text.json", "type": "string", "minLength": 2}},
        },
        {},
    ),
}

DOCUMENTS = [{"x": "ab"}, {"x": "a"}, {"x": 5}, {}]


@pytest.mark.parametrize("case", REFERRING)
def test_resolved_text_allows_what_the_schema_with_its_references_does(case: str) -> None:
    schema, references = REFERRING[case]
    registry = Registry().with_contents(references.items(), default_specification=DRAFT7)

    resolved = json.loads(parse(json.dumps(schema), {name: json.dumps(text) for name, text in references.items()}).formatted("resolved"))

    validator = validator_for(schema, default=Draft7Validator)
    expected = [validator(schema, registry=registry).is_valid(document) for document in DOCUMENTS]
    assert expected == [True, False, False, True]
    assert [validator(resolved, registry=Registry()).is_valid(document) for document in DOCUMENTS] == expected


@pytest.mark.parametrize("case", REFERRING)
def test_change_behind_a_reference_is_a_difference_where_it_is_used(case: str) -> None:
    schema, references = REFERRING[case]
    old_text, old_references = json.dumps(schema), {name: json.dumps(text) for name, text in references.items()}
    old = parse(old_text, old_references)
    new = parse(
        old_text.replace('"minLength": 2', '"minLength": 3'),
        {n: t.replace('"minLength": 2', '"minLength": 3') for n, t in old_references.items()},
    )

    assert old.differences_from(new) == []
    assert {"/".join(difference.path.split("/")[:3]) for difference in new.differences_from(old)} == {"#/properties/x"}


UNRESOLVED = (
    "https://example.com/never-fetched.json",
    "missing.json",
    "#/definitions/missing",
    "#missing",
    "text.json#/definitions/missing",
    "http://[broken/x.json",
)


@pytest.mark.parametrize("reference", UNRESOLVED)
def test_schema_is_refused_when_a_reference_leads_nowhere(reference: str) -> None:
    with pytest.raises(InvalidSchema, match=re.escape(f"$ref {reference!r} at #/items cannot be resolved")):
        parse(json.dumps({"items": {"$ref": reference}}), {"text.json": "{}"})


def test_reference_to_a_metaschema_needs_no_text_of_it() -> None:
    """A property that holds a schema itself; nothing is fetched, so two such references are only known to be the same or not."""

    def with_schema_in_x(draft: str) -> JsonSchema:
        return parse(json.dumps({"properties": {"x": {"$ref": f"http://json-schema.org/draft-0{draft}/schema#"}}}), {})

    assert with_schema_in_x("7").differences_from(with_schema_in_x("7")) == []
    assert [difference.path for difference in with_schema_in_x("7").differences_from(with_schema_in_x("4"))] == ["#/properties/x"]


def test_references_in_a_circle_say_nothing() -> None:
    circle = parse('{"$ref": "#/definitions/a", "definitions": {"a": {"$ref": "#/definitions/b"}, "b": {"$ref": "#/definitions/a"}}}', {})

    assert circle.differences_from(parse("{}", {})) == []
