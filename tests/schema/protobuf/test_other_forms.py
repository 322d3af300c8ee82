"""The normalized text, and the one without extensions."""

from __future__ import annotations

from odradek.schema.protobuf import parse

MONEY = 'syntax = "proto3"; package money; message Money { int64 units = 1; }'
WRITTEN = """syntax = "proto2"; package shop;
import "money.proto"; import "google/protobuf/descriptor.proto"; import "money.proto";
option java_package = "p"; option java_multiple_files = true;
extend google.protobuf.FieldOptions { optional Limits limits = 50000; }
message Order {
  oneof late { string z = 9; } oneof early { string y = 8; string x = 2; }
  optional money.Money net = 5 [default = 0x1, (limits).upper = 1, deprecated = true, (shop.limits) .lower = 2];
  map<string, Limits> by_name = 1;
  reserved "b", "a"; reserved 30 to 40, 20; extensions 200, 100 to 110;
  enum Kind { B = 2; NEGATIVE = -1; A = 1; }
}
message Limits { optional int32 upper = 1; optional int32 lower = 2; }
"""
NORMALIZED = """package shop;

import "google/protobuf/descriptor.proto";
import "money.proto";

option java_multiple_files = true;
option java_package = "p";

message Order {
  reserved 20;
  reserved 30 to 40;
  reserved "a";
  reserved "b";

  map<string, .shop.Limits> by_name = 1;
  optional .money.Money net = 5 [
    deprecated = true,
    (shop.limits) = {
      lower: 2,
      upper: 1
    }
  ];

  oneof early {
    string x = 2;
    string y = 8;
  }
  oneof late {
    string z = 9;
  }

  extensions 100 to 110;
  extensions 200;

  enum Kind {
    A = 1;
    B = 2;
    NEGATIVE = -1;
  }
}
message Limits {
  optional int32 upper = 1;
  optional int32 lower = 2;
}

extend .google.protobuf.FieldOptions {
  optional .shop.Limits limits = 50000;
}
"""


def test_normalized_text_says_everything_in_one_way() -> None:
    schema = parse(WRITTEN.replace("default = 0x1, ", "").replace(") .", ")."), {"money.proto": MONEY})

    assert schema.normalized().canonical_text == NORMALIZED
    assert parse(NORMALIZED, {"money.proto": MONEY}).normalized().canonical_text == NORMALIZED


def test_text_has_no_extensions_when_they_are_to_be_ignored() -> None:
    text = parse(NORMALIZED, {"money.proto": MONEY}).formatted("ignore_extensions")

    assert [word for word in ("extend", "extensions", "(shop.limits)") if word in text] == []
    assert "optional .money.Money net = 5 [deprecated = true];" in text


def test_unknown_form_gives_the_canonical_text() -> None:
    schema = parse(NORMALIZED, {"money.proto": MONEY})

    assert schema.formatted("resolved") == schema.formatted("") == schema.canonical_text
