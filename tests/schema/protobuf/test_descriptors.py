"""Descriptors that we write and read, compared with what protoc makes."""

from __future__ import annotations

import base64
from pathlib import Path

import grpc_tools
import pytest
from google.protobuf.descriptor_pb2 import DescriptorProto, FileDescriptorProto, FileDescriptorSet
from grpc_tools import protoc

from odradek.schema.parsed_schema import InvalidSchema
from odradek.schema.protobuf import parse

WELL_KNOWN_PATH = Path(grpc_tools.__file__).parent / "_proto"
MONEY = 'syntax = "proto3"; package shop; message Money { int64 units = 1; } enum Coin { CENT = 0; }'

FILES = {
    "proto3": """syntax = "proto3"; package shop.orders; import "money.proto"; import public "google/protobuf/timestamp.proto";
        option java_package = "com.shop"; option optimize_for = CODE_SIZE;
        message Order { int32 id = 1; optional string note_text = 2; map<string, Money> prices = 3;
          repeated double weights = 4 [packed = false];
          oneof buyer { string email = 5 [json_name = "mail"]; Inner.Deep other = 6; } google.protobuf.Timestamp at = 7; Coin coin = 8;
          optional int32 _note_text = 9; message Inner { message Deep {} } reserved 20, 30 to 40, 50 to max; reserved "old"; }
        enum Status { option allow_alias = true; NONE = 0; OK = 1 [deprecated = true]; FINE = 0x1; BAD = -1;
          reserved 7 to max; reserved "X"; }
        service Orders { rpc Get(Order) returns (stream Order) { option idempotency_level = NO_SIDE_EFFECTS; } }""",
    "proto2": r"""package shop; import weak "money.proto";
        message Old { required int32 a = 1 [default = -0x10]; optional float b = 2 [default = 1.5];
          optional bytes c = 3 [default = "\001\xff'\n"];
          optional string d = 4 [default = "é\""]; optional Coin e = 5 [default = CENT]; repeated group Part = 6 { optional int32 x = 1; }
          optional double f = 7 [default = -inf]; optional bool g = 8 [default = true]; optional uint64 h = 9 [default = 017];
          extensions 100 to 199, 500; extend Old { optional Money in_old = 100; } oneof o { int32 i = 10; } }
        extend Old { repeated string more = 101; optional double most = 102 [default = 1e20]; }""",
    "options": """syntax = "proto3"; package shop; import "google/protobuf/descriptor.proto";
        message Limits { int32 upper = 1; repeated string names = 2; Limits inner = 3; map<string, sint32> by_name = 4; }
        extend google.protobuf.FieldOptions { Limits limits = 50000; repeated fixed32 codes = 50001 [packed = false]; }
        message Order { int32 a = 1 [(limits) = { upper: 5, names: ["a", "b"], inner { upper: -1 }, by_name { key: "k" value: -2 } }];
          int32 b = 2 [(shop.limits).inner.upper = 7]; int32 c = 3 [(codes) = 1, (codes) = 2, deprecated = true]; }""",
    "edition": """edition = "2023"; package shop; option features.field_presence = IMPLICIT;
        message New { int32 a = 1 [features.field_presence = LEGACY_REQUIRED]; reserved old, older; repeated int32 b = 2; }""",
}


def descriptor_by_protoc(text: str, directory: Path) -> FileDescriptorProto:
    """Maps and groups add messages inside others; they are moved behind those that the text declares there."""
    (directory / "money.proto").write_text(MONEY)
    (directory / "schema.proto").write_text(text)
    outcome = directory / "outcome"
    options = [f"-I{directory}", f"-I{WELL_KNOWN_PATH}", f"--descriptor_set_out={outcome}"]
    assert protoc.main(["protoc", *options, "schema.proto"]) == 0, "protoc refuses it"
    (descriptor,) = FileDescriptorSet.FromString(outcome.read_bytes()).file
    descriptor.name = "default"
    for message in descriptor.message_type:
        _put_added_messages_last(message)
    return descriptor


def _put_added_messages_last(message: DescriptorProto) -> None:
    groups = {field.type_name.rpartition(".")[2] for field in message.field if field.type == field.TYPE_GROUP}
    nested = sorted(message.nested_type, key=lambda each: each.options.map_entry or each.name in groups)
    copies = [DescriptorProto.FromString(each.SerializeToString()) for each in nested]
    del message.nested_type[:]
    message.nested_type.extend(copies)


@pytest.mark.parametrize("text", FILES.values(), ids=FILES)
def test_descriptor_is_that_of_protoc_when_both_read_the_canonical_text(text: str, tmp_path: Path) -> None:
    schema = parse(text, {"money.proto": MONEY})

    written = FileDescriptorProto.FromString(base64.b64decode(schema.formatted("serialized")))

    assert written == descriptor_by_protoc(schema.canonical_text, tmp_path)


@pytest.mark.parametrize("text", FILES.values(), ids=FILES)
def test_schema_is_the_same_when_a_client_sends_its_descriptor(text: str, tmp_path: Path) -> None:
    references = {"money.proto": MONEY}
    schema = parse(text, references)
    descriptor = base64.b64encode(descriptor_by_protoc(text, tmp_path).SerializeToString()).decode()

    sent = parse(descriptor, references)

    assert sent.normalized().canonical_text == schema.normalized().canonical_text
    assert parse(sent.canonical_text, references).canonical_text == sent.canonical_text


def test_descriptor_becomes_text_with_full_names_and_maps_as_messages() -> None:
    schema = parse("package a; message M { map<string, M> by_name = 1; optional int32 b = 2; }", {})

    assert (
        parse(schema.formatted("serialized"), {}).canonical_text.replace("  \n", "\n")
        == """package a;

message M {
  repeated .a.M.ByNameEntry by_name = 1;
  optional int32 b = 2;

  message ByNameEntry {
    option map_entry = true;

    optional string key = 1;
    optional .a.M value = 2;
  }
}
"""
    )


@pytest.mark.parametrize(
    ("descriptor", "message"),
    [
        (FileDescriptorProto(message_type=[DescriptorProto(name="A {} message B")]), "has names that are invalid in a .proto file"),
        (FileDescriptorProto(syntax="proto4"), 'has the syntax "proto4"'),
        (
            FileDescriptorProto(
                dependency=["gone.proto"],
                message_type=[{"name": "A", "field": [{"name": "b", "number": 1, "type": "TYPE_MESSAGE", "type_name": ".gone.B"}]}],
            ),
            '"gone.proto" is imported, but no reference has this name',
        ),
    ],
)
def test_descriptor_is_refused_when_no_file_can_say_the_same(descriptor: FileDescriptorProto, message: str) -> None:
    with pytest.raises(InvalidSchema, match=message):
        parse(base64.b64encode(descriptor.SerializeToString()).decode(), {})


@pytest.mark.parametrize("text", ["abc", "abcde", "////", "Cg==", "CgVh", "9999999999999999"])
def test_text_is_refused_when_it_is_no_descriptor(text: str) -> None:
    with pytest.raises(InvalidSchema, match="descriptor"):
        parse(text, {})
