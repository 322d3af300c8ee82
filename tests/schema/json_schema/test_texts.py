"""What counts as a JSON Schema, and which texts count as the same one."""

from __future__ import annotations

import json
import re

import pytest

from odradek.schema.json_schema import parse
from odradek.schema.json_schema.json_text import NESTING_MAX
from odradek.schema.json_schema.schema import REFERENCES_MAX, TEXT_CHARACTERS_MAX
from odradek.schema.parsed_schema import InvalidSchema, SchemaType


def test_canonical_text_is_compact_and_keeps_keys_and_numbers_as_they_were_written() -> None:
    text = """{ "type" : "number",\r\n\t"maximum": 1.50, "minimum" : -1E+2,
        "title": "\\u00e4 \\/ \\u001F \\ud83d\\ude00 \\"\\n", "examples": [ ], "default": { } }"""

    schema = parse(text, {})

    assert schema.schema_type is SchemaType.JSON
    assert schema.name == 'ä / \x1f 😀 "\n'
    assert schema.canonical_text == (
        '{"type":"number","maximum":1.50,"minimum":-1E+2,"title":"ä / \\u001F 😀 \\"\\n","examples":[],"default":{}}'
    )
    assert parse(schema.canonical_text, {}).canonical_text == schema.canonical_text


def test_half_of_a_surrogate_pair_stays_an_escape() -> None:
    schema = parse('{"pattern": "\\ud800"}', {})

    assert schema.canonical_text == '{"pattern":"\\uD800"}'


def test_normalized_text_has_sorted_keys_at_every_level() -> None:
    schema = parse('{"type": "object", "properties": {"b": {"type": "string", "maxLength": 3}, "a": true}, "$id": "x"}', {})

    normalized = schema.normalized()

    assert normalized.canonical_text == '{"$id":"x","properties":{"a":true,"b":{"maxLength":3,"type":"string"}},"type":"object"}'
    assert normalized.normalized().canonical_text == normalized.canonical_text
    assert normalized.differences_from(schema) == []


@pytest.mark.parametrize("text", ["\ufeff{}", "\r\n{ }\r\n\r\n", " {\n} "])
def test_text_is_read_like_a_clean_one_when_an_editor_left_traces(text: str) -> None:
    assert parse(text, {}).canonical_text == "{}"


REFUSED = {
    "": "the schema is empty",
    " \n": "the schema is empty",
    "{": "the schema is not valid JSON: .* line 1 column 2",
    '{"maximum": NaN}': "NaN is not a JSON number",
    '{"maximum": 1e9999999999999999999999}': "the number 1e9999999999999999999999 is too large",
    "[]": "a JSON Schema must be an object, true or false",
    '{"type": "int"}': "'type' at #/ must be one or several of string, number, integer, ",
    '{"properties": {"id": {"required": true}}}': "'required' at #/properties/id must be a list of names, next to `properties`",
    '{"anyOf": []}': "'anyOf' at #/ must be a list of at least one schema",
    '{"items": {"minLength": -1}}': "'minLength' at #/items must be a non-negative integer",
    '{"multipleOf": 0}': "'multipleOf' at #/ must be a number above 0",
    '{"$schema": "http://json-schema.org/draft-04/schema#", "exclusiveMinimum": 1}': "'exclusiveMinimum' at #/ must be true or false",
    '{"$schema": "http://json-schema.org/draft-06/schema#", "exclusiveMinimum": true}': "'exclusiveMinimum' at #/ must be a number",
    '{"$schema": "https://json-schema.org/draft/2020-12/schema", "items": [{}]}': "'items' at #/ must be a schema",
    '{"default":' * (NESTING_MAX + 1) + "1" + "}" * (NESTING_MAX + 1): f"more than {NESTING_MAX} levels",
    "[" * 100_000: f"more than {NESTING_MAX} levels",
    f'{{"title": "{"x" * TEXT_CHARACTERS_MAX}"}}': f"at most {TEXT_CHARACTERS_MAX} are allowed",
}


@pytest.mark.parametrize("text", REFUSED, ids=lambda text: text[:40])
def test_text_is_refused_with_the_place_and_what_belongs_there(text: str) -> None:
    with pytest.raises(InvalidSchema, match=REFUSED[text].replace("(", re.escape("("))):
        parse(text, {})


def test_schema_is_refused_when_it_needs_too_many_others() -> None:
    with pytest.raises(InvalidSchema, match=f"at most {REFERENCES_MAX} are allowed"):
        parse("{}", {f"{index}.json": "{}" for index in range(REFERENCES_MAX + 1)})


def test_schema_with_wrong_keywords_is_read_when_it_was_taken_in_long_ago() -> None:
    """Stored schemas have to load, whatever is checked today."""
    old = parse('{"type": "string", "maxLength": "5", "$ref": "http://example.com/gone.json"}', {}, is_new=False)

    assert old.canonical_text == '{"type":"string","maxLength":"5","$ref":"http://example.com/gone.json"}'
    assert old.differences_from(old) == []


def test_unknown_keywords_are_free() -> None:
    text = json.dumps({"type": "object", "x-owner": ["type", 1], "javaType": {"type": "int"}, "format": "anything"})

    assert json.loads(parse(text, {}).canonical_text) == json.loads(text)
