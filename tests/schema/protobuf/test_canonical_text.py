"""The text as the registry keeps it: one text for one schema, and that of Confluent's registry, so that ids and GUIDs stay."""

from __future__ import annotations

import pytest

from odradek.schema.parsed_schema import InvalidSchema, SchemaType
from odradek.schema.protobuf import parse

ORDER = """
// A shop's order.
syntax = 'proto3';;
import public "money.proto"; import "google/protobuf/timestamp.proto";
package shop.orders;

option java_package = "com." "shop";
enum Status { UNKNOWN = 0; /* paid */ PAID = 0x1; reserved 7 to max; reserved "LOST"; }
service Orders { rpc Watch(stream Order) returns (Order) { option deprecated = true; } }
message Order {
  message Item { message Size {} string name = 1; oneof price { shop.Money net = 2; int64 cents = 3; } }
  map < string , Item > items = 3 [json_name = "i\\x41", deprecated = true];
  oneof buyer { string email = 4; }
  optional google.protobuf.Timestamp at = 5;
  Status status = 6 [deprecated = false];
  reserved 1, 8 to 9, 20 to 536870911; reserved "old";
  enum Channel { WEB = 0; }
}
"""
MONEY = 'syntax = "proto3"; package shop; message Money { int64 units = 1; }'

# A blank line inside something nested keeps the indentation; `$` shows its end.
CANONICAL = """syntax = "proto3";
package shop.orders;

import "google/protobuf/timestamp.proto";
import public "money.proto";

option java_package = "com.shop";

message Order {
  reserved 1, 8 to 9, 20 to max;
  reserved "old";

  map<string, Item> items = 3 [
    deprecated = true,
    json_name = "iA"
  ];
  optional google.protobuf.Timestamp at = 5;
  Status status = 6 [deprecated = false];

  oneof buyer {
    string email = 4;
  }

  message Item {
    string name = 1;
  $
    oneof price {
      shop.Money net = 2;
      int64 cents = 3;
    }
  $
    message Size {}
  }
  enum Channel {
    WEB = 0;
  }
}
enum Status {
  reserved 7 to max;
  reserved "LOST";
  UNKNOWN = 0;
  PAID = 1;
}

service Orders {
  rpc Watch (stream Order) returns (Order) {
    option deprecated = true;
  };
}
""".replace("$", "")


@pytest.mark.parametrize(
    "text", [ORDER, ORDER.replace("\n", "\r\n"), "\ufeff" + ORDER, CANONICAL], ids=["written", "crlf", "bom", "canonical"]
)
def test_schema_has_one_text_when_it_is_laid_out_in_other_ways(text: str) -> None:
    schema = parse(text, {"money.proto": MONEY})

    assert (schema.canonical_text, schema.name, schema.schema_type) == (CANONICAL, "shop.orders.Order", SchemaType.PROTOBUF)


def test_missing_import_is_named_with_its_place() -> None:
    with pytest.raises(
        InvalidSchema, match=r'^line 11, column 65: .* shop.Money, .*"money.proto" is imported, but no reference has this name$'
    ):
        parse(ORDER, {})
