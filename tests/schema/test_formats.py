"""The way from a `schemaType` to the module that understands it."""

from __future__ import annotations

import subprocess
import sys

import pytest

from odradek.schema.formats import parse, under_policy
from odradek.schema.parsed_schema import InvalidSchema, SchemaType


def test_schema_is_parsed_by_its_format() -> None:
    schema = parse("AVRO", '"F"', {"F": '{"type":"fixed","name":"F","size":1}'})

    assert (schema.schema_type, schema.canonical_text) == (SchemaType.AVRO, '"F"')


def test_format_is_asked_leniently_when_the_schema_is_not_new() -> None:
    text = '{"type":"fixed","name":"a-b","size":1}'

    with pytest.raises(InvalidSchema, match="a-b"):
        parse("AVRO", text, {})
    assert parse("AVRO", text, {}, is_new=False).canonical_text == text


def test_unknown_format_is_refused_with_those_there_are() -> None:
    with pytest.raises(InvalidSchema, match=r'^Unknown schemaType "XML"; choose from AVRO, JSON, PROTOBUF\.$'):
        parse("XML", "<a/>", {})


def test_format_is_imported_only_when_a_schema_needs_it() -> None:
    code = (
        "import sys, odradek.schema.formats as formats\n"
        "def loaded(): return sorted(name for name in sys.modules if name.startswith('odradek.schema.') and name.count('.') == 2)\n"
        "print(loaded())\nformats.parse('AVRO', '\"int\"', {})\nprint(loaded())"
    )

    printed = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True).stdout.splitlines()

    common = ["odradek.schema.formats", "odradek.schema.parsed_schema"]
    assert printed == [str(common), str(["odradek.schema.avro", *common])]


@pytest.mark.parametrize(("policy", "kinds"), [(None, ["OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL"]), ("LENIENT", [])])
def test_optional_property_may_be_added_to_an_open_schema_when_the_policy_is_lenient(policy: str | None, kinds: list[str]) -> None:
    old = parse("JSON", '{"type": "object", "properties": {}}', {})
    new = parse("JSON", '{"type": "object", "properties": {"city": {"type": "string"}}}', {})

    assert [difference.kind for difference in under_policy(new, policy).differences_from(old)] == kinds


def test_policy_changes_nothing_in_formats_that_have_only_one() -> None:
    schema = parse("AVRO", '"string"', {})

    assert under_policy(schema, "LENIENT") is schema
