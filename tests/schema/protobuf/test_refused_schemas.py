"""What is no Protobuf schema: each is refused with its place, and protoc refuses it too. What protoc alone refuses is taken."""

from __future__ import annotations

from pathlib import Path

import pytest
from grpc_tools import protoc

from odradek.schema.parsed_schema import InvalidSchema
from odradek.schema.protobuf import parse
from odradek.schema.protobuf.parsing import MESSAGE_NESTING_MAX
from odradek.schema.protobuf.protobuf_schema import REFERENCES_MAX, SCHEMA_CHARACTERS_MAX

REFUSED = {
    'syntax = "proto4";': 'line 1, column 10: syntax "proto4" is not supported, only proto2 and proto3',
    "message M {": "line 1, column 12: expected a field, found the end of the schema",
    "message M {\n  int32 a 1;\n}": "line 2, column 11: expected '=', found 1",
    "message M { optional int32 a = x; }": "line 1, column 32: expected the number of the field, found x",
    "message M { optional int32 a = 1 }": "line 1, column 34: expected ';', found }",
    "/* no end": "line 1, column 1: unterminated comment",
    'import "a\n";': "line 1, column 8: unterminated string",
    "message M {} %": "line 1, column 14: unexpected character '%'",
    'import "gone.proto"; message M { optional Gone a = 1; }': "line 1, column 34: a has the type Gone, which is neither in this schema "
    'nor in what it imports; "gone.proto" is imported, but no reference has this name',
    "message M { optional Gone a = 1; }": "line 1, column 13: a has the type Gone, which is neither in this schema nor in what it imports",
    "message M { optional int32 a = 1; optional int32 b = 1; }": "line 1, column 35: b and a of M both have the number 1",
    "message M { optional int32 a = 1; optional int32 a = 2; }": "line 1, column 35: M.a is already defined, at line 1, column 13",
    "message M {} enum M { A = 0; }": "line 1, column 19: M is already defined, at line 1, column 9",
    "message M { optional int32 a = 0; }": "line 1, column 13: a has the number 0; the range is 1 to 536870911",
    "message M { optional int32 a = 19000; }": "line 1, column 13: a has the number 19000, but 19000 to 19999 are reserved by Protobuf",
    "message M { reserved 5 to 9, 1; optional int32 a = 7; }": "line 1, column 33: a = 7 is reserved in M",
    'message M { reserved "a"; optional int32 a = 7; }': "line 1, column 27: a = 7 is reserved in M",
    "message M { map<float, int32> a = 1; }": "line 1, column 13: a is invalid: float cannot be the key of a map",
    "message M { oneof a {} }": "line 1, column 19: the oneof a of M has no fields",
    'syntax = "proto3"; message M { required int32 a = 1; }': "line 1, column 32: a is required, which proto3 does not support",
    'syntax = "proto3"; enum E { A = 1; }': "line 1, column 29: the first constant of the enum E must be 0 in proto3",
    "enum E { A = 1; B = 1; }": "line 1, column 10: several constants of E are 1, which requires allow_alias",
    "enum E { A = 2147483648; }": "line 1, column 10: A = 2147483648 does not fit 32 bits",
    "enum E {}": "line 1, column 6: the enum E has no constants",
    "enum E { A = 0; } service S { rpc R (E) returns (E); }": "line 1, column 35: rpc R needs a message, and E is an enum",
    "message M { optional int32 a = 1 [default = 1.5]; }": "line 1, column 13: the default 1.5 is not a valid int32",
}


@pytest.mark.parametrize(("text", "message"), REFUSED.items())
def test_schema_is_refused_with_its_place_when_protoc_refuses_it(text: str, message: str, tmp_path: Path) -> None:
    (tmp_path / "schema.proto").write_text(text)

    with pytest.raises(InvalidSchema) as refusal:
        parse(text, {})

    assert str(refusal.value) == message
    assert protoc.main(["protoc", f"-I{tmp_path}", f"--descriptor_set_out={tmp_path / 'outcome'}", "schema.proto"]) != 0


@pytest.mark.parametrize(
    "text", [text for text, message in REFUSED.items() if "expected" not in message and "unterminated" not in message][1:]
)
def test_schema_is_read_when_it_was_taken_in_long_ago(text: str) -> None:
    schema = parse(text, {}, is_new=False)

    assert schema.canonical_text
    assert schema.differences_from(schema) == []
    assert parse(schema.normalized().canonical_text, {}, is_new=False).canonical_text == schema.normalized().canonical_text


@pytest.mark.parametrize(
    "text",
    [
        "message M { int32 a = 1; }",
        "message M { optional int32 a = 1 [unknown = 5]; }",
        "message M { optional int32 a = 1 [(shop.unknown) = { a: 5 }]; }",
    ],
    ids=["label left out", "unknown option", "unknown extension"],
)
def test_schema_is_taken_when_readers_of_data_do_not_mind(text: str) -> None:
    """Confluent's registry has schemas like these."""
    assert parse(parse(text, {}).formatted("serialized"), {}).name == "M"


def test_fault_in_an_import_names_its_file() -> None:
    with pytest.raises(InvalidSchema, match=r"^broken\.proto: line 2, column 1: expected"):
        parse('import "broken.proto";', {"broken.proto": "\nmesage M {}"})


def test_schema_is_refused_when_a_limit_is_passed() -> None:
    def nested(depth: int) -> str:
        return "".join(f"message M{level} {{" for level in range(depth)) + "}" * depth

    assert parse(nested(MESSAGE_NESTING_MAX), {}).name == "M0"
    with pytest.raises(InvalidSchema, match=f"messages may be nested at most {MESSAGE_NESTING_MAX} deep"):
        parse(nested(MESSAGE_NESTING_MAX + 1), {})
    with pytest.raises(InvalidSchema, match=f"a schema may have at most {SCHEMA_CHARACTERS_MAX} characters"):
        parse(f"message M {{}}{' ' * SCHEMA_CHARACTERS_MAX}", {})
    with pytest.raises(InvalidSchema, match=f"a schema may have at most {REFERENCES_MAX} references"):
        parse("message M {}", {f"{number}.proto": "" for number in range(REFERENCES_MAX + 1)})
    with pytest.raises(InvalidSchema, match="values of options may be nested"):
        parse(f"option (a) = {'{b' * 1000}", {})
    with pytest.raises(InvalidSchema, match="expected the number of the constant"):
        parse(f"enum E {{ A = {'9' * 5000}; }}", {})
