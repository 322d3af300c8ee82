"""What is wrong with a schema is said in words that help, and what was taken in once stays readable."""

from __future__ import annotations

import pytest

from odradek.schema.avro import parse
from odradek.schema.avro.json_text import NESTING_LEVELS_MAX, TEXT_CHARACTERS_MAX
from odradek.schema.avro.parsing import DEFAULT_LEVELS_MAX, REFERENCES_MAX
from odradek.schema.parsed_schema import InvalidSchema


def record(*fields: str) -> str:
    return f'{{"type":"record","name":"shop.Order","fields":[{",".join(fields)}]}}'


# What no parser could make a schema of: text, and the part of the message that says why.
UNREADABLE = {
    "nothing": (" \n", "The schema is empty."),
    "no JSON": ('{"type": "record",\n "name" "Order"}', "not JSON: Expecting ':' delimiter at line 2, column 9"),
    "a name without quotes": ("string", 'must be quoted: "string"'),
    "Protobuf": ('syntax = "proto3";', "schemaType is PROTOBUF"),
    "JSON Schema": ('{"type":"object","properties":{}}', "sent with the schemaType JSON"),
    "an open comment": ('"string" /* the end', "not JSON: Extra data"),
    "two schemas": ('"string" "int"', "not JSON: Extra data"),
    "NaN without quotes": ('{"type":"string","x":NaN}', 'Write "NaN"'),
    "a number that is too long": ('{"type":"string","x":' + "9" * 5_000 + "}", "a number of more than 4,300 digits"),
    "half a character": ('{"type":"string","x":"\\ud83d"}', "an unpaired surrogate"),
    "a number": ("5", "A type is a name, an object or a list of types, not 5 (at /)."),
    "no type": ('{"name":"x"}', 'The type at / has no "type".'),
    "a type in a type": ('{"type":{"type":"string"}}', 'If the type is {"type":"string"}, write that alone.'),
    "an unknown type": (record('{"name":"a","type":"Money"}'), 'The type "shop.Money" is not defined (at /fields/0/type).'),
    "a name from another namespace": (
        f'[{{"type":"fixed","name":"base.Money","size":8}},{record("""{"name":"a","type":"Money"}""")}]',
        "Did you mean base.Money? Use the full name",
    ),
    "a complex type without its object": (record('{"name":"a","type":"array","items":"int"}'), 'write "type": {"type": "array", ...}'),
    "a record without name": ('{"type":"record","fields":[]}', 'The record at / has no "name".'),
    "a record without fields": ('{"type":"record","name":"a.R"}', 'The record "a.R" has no list of "fields"'),
    "a field that is a text": (record('"a"'), 'not "a"'),
    "a field without name": (record('{"type":"int"}'), 'Field 1 of the record "shop.Order" has no "name".'),
    "a field without type": (record('{"name":"a"}'), 'The field "a" of the record "shop.Order" has no "type".'),
    "a field twice": (
        record('{"name":"a","type":"int"}', '{"name":"a","type":"long"}'),
        'The record "shop.Order" has the field "a" twice.',
    ),
    "an unknown order": (record('{"name":"a","type":"int","order":"up"}'), 'the order "up"; use ascending, descending or ignore'),
    "an enum without symbols": ('{"type":"enum","name":"E"}', 'The enum "E" has no "symbols".'),
    "a symbol twice": ('{"type":"enum","name":"E","symbols":["A","A"]}', 'The enum "E" has the symbol "A" twice.'),
    "symbols that are numbers": (
        '{"type":"enum","name":"E","symbols":[1]}',
        '"symbols" of the enum "E" must be a list of names, not [1].',
    ),
    "a fixed without size": ('{"type":"fixed","name":"F"}', 'The fixed "F" needs a "size" in bytes'),
    "a fixed of size true": ('{"type":"fixed","name":"F","size":true}', "not true"),
    "an array of nothing": ('{"type":"array"}', 'The array at / has no "items"'),
    "a union in a union": ('["null",["int"]]', "A union cannot contain another union (at /1)."),
    "a type twice in a union": ('["int",{"type":"int","logicalType":"date"}]', 'The union at / contains "int" twice'),
    "a name of Avro's": ('{"type":"fixed","name":"string","size":1}', 'A fixed cannot be named "string"'),
    "an alias that is a text": ('{"type":"fixed","name":"F","size":1,"aliases":"G"}', "must be a list of names"),
}


@pytest.mark.parametrize(("text", "reason"), UNREADABLE.values(), ids=UNREADABLE)
def test_text_is_refused_with_its_reason_when_it_is_no_schema(text: str, reason: str) -> None:
    for is_new in (True, False):
        with pytest.raises(InvalidSchema) as refused:
            parse(text, {}, is_new=is_new)

        assert reason in str(refused.value)


def field(type_: str, default: str) -> str:
    return record(f'{{"name":"a","type":{type_},"default":{default}}}')


# What is refused only as a new schema.
STRICT = {
    "a name with a hyphen": (record('{"name":"a-b","type":"int"}'), 'The field "a-b" of the record "shop.Order" is not allowed'),
    "a name with a digit first": ('{"type":"fixed","name":"a.1F","size":1}', '"1F" may have only letters'),
    "a namespace with a hyphen": ('{"type":"fixed","name":"my-shop.F","size":1}', '"my-shop" may have only letters'),
    "a symbol with a space": ('{"type":"enum","name":"E","symbols":["A B"]}', 'The symbol "A B" of the enum "E" is not allowed'),
    "a default that is no symbol": (
        '{"type":"enum","name":"E","symbols":["A"],"default":"B"}',
        'the default "B", which is not one of its symbols: A',
    ),
    "two types of one name": (
        '[{"type":"array","items":{"type":"fixed","name":"F","size":1}},{"type":"map","values":{"type":"fixed","name":"F","size":2}}]',
        '"F" has two different definitions',
    ),
    "null for a text": (
        field('"string"', "null"),
        'The field "a" of the record "shop.Order" has the default null, which is not a value of its type, string.',
    ),
    "a text for null or a number": (field('["null","int"]', '"x"'), "a union of null, int"),
    "too much for an int": (field('"int"', "2147483648"), "not a value of its type, int"),
    "a fraction for a long": (field('"long"', "1.0"), "not a value of its type, long"),
    "true for a number": (field('"double"', "true"), "not a value of its type, double"),
    "a number for bytes": (field('"bytes"', "1"), "not a value of its type, bytes"),
    "a number for an enum": (field('{"type":"enum","name":"E","symbols":["A"]}', "0"), "not a value of its type, the enum shop.E"),
    "null for a fixed": (field('{"type":"fixed","name":"F","size":2}', "null"), "not a value of its type, the fixed shop.F"),
    "an item that does not fit": (field('{"type":"array","items":"int"}', '[1,"2"]'), "not a value of its type, an array"),
    "a value that does not fit": (field('{"type":"map","values":"int"}', '{"a":null}'), "not a value of its type, a map"),
    "a record that lacks a field": (
        field('{"type":"record","name":"R","fields":[{"name":"x","type":"int"}]}', "{}"),
        "not a value of its type, the record shop.R",
    ),
}


@pytest.mark.parametrize(("text", "reason"), STRICT.values(), ids=STRICT)
def test_schema_is_refused_only_when_it_is_new(text: str, reason: str) -> None:
    with pytest.raises(InvalidSchema) as refused:
        parse(text, {})

    assert reason in str(refused.value)
    stored = parse(text, {}, is_new=False)
    assert parse(stored.canonical_text, {}, is_new=False).canonical_text == stored.canonical_text


@pytest.mark.parametrize(
    ("type_", "default"),
    [
        ('["null","string"]', '"a"'),
        ('"bytes"', '"\\u00ff"'),
        ('"float"', "1"),
        ('"long"', "-9223372036854775808"),
        ('{"type":"enum","name":"E","symbols":["A"]}', '"A"'),
        (
            '{"type":"record","name":"R","fields":[{"name":"x","type":"int","default":1},{"name":"r","type":["null","R"],"default":null}]}',
            '{"r":{"r":null}}',
        ),
    ],
)
def test_default_is_kept_when_it_fits(type_: str, default: str) -> None:
    assert parse(field(type_, default), {}).canonical_text == parse(field(type_, default), {}, is_new=False).canonical_text


def test_fault_names_the_reference_when_it_is_in_one() -> None:
    with pytest.raises(InvalidSchema, match=r'^In the reference "shop\.Address": The schema is empty\.$'):
        parse('"shop.Address"', {"shop.Address": ""})


def test_missing_type_is_told_with_the_references_when_there_are_some() -> None:
    with pytest.raises(InvalidSchema, match=r"The references define shop\.Adress, b\.$"):
        parse('"shop.Address"', {"shop.Adress": '{"type":"fixed","name":"F","size":1}', "b": '"string"'})


def nested(levels: int) -> str:
    return '{"type":"array","items":' * (levels - 1) + '["string"]' + "}" * (levels - 1)


def test_nesting_is_refused_beyond_its_limit() -> None:
    assert parse(nested(NESTING_LEVELS_MAX), {}).normalized().canonical_text == nested(NESTING_LEVELS_MAX)
    for levels in (NESTING_LEVELS_MAX + 1, 100_000):
        with pytest.raises(InvalidSchema, match="levels deep"):
            parse(nested(levels), {})


def nested_default(levels: int) -> str:
    default = '{"r":' * levels + "null" + "}" * levels
    return f'{{"type":"record","name":"R","fields":[{{"name":"r","type":["null","R"],"default":{default}}}]}}'


def test_default_is_refused_when_it_is_nested_too_deep() -> None:
    assert parse(nested_default(DEFAULT_LEVELS_MAX), {}).normalized().canonical_text == nested_default(DEFAULT_LEVELS_MAX)
    with pytest.raises(InvalidSchema, match='The default of the field "r" of the record "R" is nested more than'):
        parse(nested_default(DEFAULT_LEVELS_MAX + 1), {})


def test_types_are_refused_when_they_would_be_nested_too_deep_in_one_text() -> None:
    chain = [f'{{"type":"record","name":"R{index}","fields":[{{"name":"next","type":"R{index + 1}"}}]}}' for index in range(1_000)]
    last = '{"type":"record","name":"R1000","fields":[]}'
    from_the_end = f"[{','.join([last, *reversed(chain)])}]"

    assert parse(from_the_end, {}).canonical_text == from_the_end
    with pytest.raises(InvalidSchema, match="Define widely used types first"):
        parse(f"[{','.join([*chain, last])}]", {})


def test_sizes_are_refused_beyond_their_limits() -> None:
    with pytest.raises(InvalidSchema, match="characters"):
        parse(" " * TEXT_CHARACTERS_MAX + '"int"', {})
    with pytest.raises(InvalidSchema, match="refers to 1,001 others"):
        parse('"int"', {str(number): '"int"' for number in range(REFERENCES_MAX + 1)})


@pytest.mark.parametrize("unit", ['\\"', "/*", "//*", '"', "[", "/"])
def test_text_is_refused_quickly_when_something_never_ends(unit: str) -> None:
    """A minute and more if every place in the text is tried as the beginning anew; the suite's time limit would end that."""
    with pytest.raises(InvalidSchema):
        parse('"' + unit * 300_000, {})
