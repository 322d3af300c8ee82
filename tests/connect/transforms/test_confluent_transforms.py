"""Confluent's `Filter` and `ReplaceField`."""

import struct
from decimal import Decimal

import pytest

from odradek.base.errors import SettingError
from odradek.connect.data.errors import DataError
from odradek.connect.data.inference import inferred_schema
from odradek.connect.data.record import ConnectRecord
from odradek.connect.data.schema import FLOAT32, OPTIONAL_STRING, replace_schema, struct_of
from odradek.connect.transforms.chain import transformation_of

CONFLUENT = "io.confluent.connect.transforms."
ORDER = {
    "amount": 41.5, "product": "Oatmeal Stout", "id": 2**53 + 1, "code": "7", "paid": True, "note": None, "price": Decimal("1.10"),
    "user": {"first name": "O'Brien"}, "items": [{"n": 1}, {"n": 2}], "text": "a\rb", "raw": b"x",
}  # fmt: skip


def filter_of(condition, part="Value", **settings):
    return transformation_of(f"{CONFLUENT}Filter${part}", {"filter.condition": condition, "filter.type": "include", **settings}, "")


@pytest.mark.parametrize(
    ("condition", "matches"),
    [
        ("$[?(@.amount < 42)]", True),
        ("$[?(@.amount>=42)]", False),
        ("$[?(@.product =~ /.*Stout/)]", True),
        ("$[?(@.product =~ /Stout/)]", False),
        ("$[?(@.product =~ /.*STOUT/i)]", True),
        (r"$[?(@.product =~ /.*\p{Lu}[a-z&&[^b]]+/)]", True),
        ("$[?(@.text =~ /a.b/)]", False),
        ("$[?(@.product > 'Oat')]", True),
        ("$[?(@.id == 9007199254740992)]", False),
        ("$[?(@.code == 7 && @.amount == '41.50' && @.price == 1.1)]", True),
        ("$.[?(@.paid == true)]", True),
        ("$[?(@.paid == 1)]", False),
        ("$[?(@.note == null && @.note && !@.absent)]", True),
        ("$[?(@.note < 1 || @.absent)]", False),
        ("$[?(@.paid == true || @.code == 1 && @.code == 2)]", True),
        ("$[?((@.paid == true || @.code == 1) && !(@.code != 2))]", False),
        ("$[?(@.absent == 1 || @.paid == true)]", True),
        (r"$.user[?(@['first name'] in ['x', 'O\'Brien'])]", True),
        ('$[?(@.code nin ["7"])]', False),
        ("$.items[?(@.n == 2)]", True),
        ("$[?(@.items[0].n == 2)]", False),
    ],
)
def test_filter_condition(condition, matches):
    record = ConnectRecord("t", ORDER)
    assert filter_of(condition).apply(record) is (record if matches else None)
    record = ConnectRecord("t", key=ORDER)
    assert filter_of(condition, "Key", **{"filter.type": "exclude"}).apply(record) is (None if matches else record)


@pytest.mark.parametrize("value", [None, {}, {"a": None}, {"a": {}}])
@pytest.mark.parametrize("condition", ["$.a[?(@.b == 1)]", "$[?(!(@.a.b != 1))]"])
def test_filter_of_missing_fields_and_tombstones(value, condition):
    record = ConnectRecord("t", value)
    assert filter_of(condition, **{"missing.or.null.behavior": "include"}).apply(record) is record
    assert filter_of(condition, **{"missing.or.null.behavior": "exclude"}).apply(record) is None
    with pytest.raises(DataError, match="lacks a field"):
        filter_of(condition).apply(record)


def test_filter_uses_the_schema_for_floats_and_defaults():
    schema = struct_of({"f": FLOAT32, "s": replace_schema(OPTIONAL_STRING, default="d")})
    record = ConnectRecord("t", {"f": struct.unpack("f", struct.pack("f", 0.1))[0], "s": None}, value_schema=schema)
    assert filter_of("$[?(@.f == 0.1 && @.s == 'd')]").apply(record) is record


@pytest.mark.parametrize(
    "condition",
    ["$.a", "$..a[?(@.b)]", "$[?(@.a.length() > 1)]", "$[?(@.a size 1)]", "$[?(@.a == @.b)]", "$[?(@.a === 1)]", "$[?(@.a)].b",
     r"$[?(@.a =~ /\p{Unknown}/)]", "$[?(@.a =~ /a/x)]", "$[?(" + "(" * 999],
)  # fmt: skip
def test_filter_rejects_what_it_cannot_evaluate(condition):
    with pytest.raises(SettingError, match=r"filter\.condition"):
        filter_of(condition)


@pytest.mark.parametrize(("condition", "value"), [("$[?(@.code < 8)]", ORDER), ("$[?(@.raw == 'x')]", ORDER), ("$[?(@.a)]", "{}")])
def test_filter_fails_instead_of_guessing(condition, value):
    with pytest.raises(DataError):
        filter_of(condition).apply(ConnectRecord("t", value))


def replace(value, schema=None, **settings):
    return transformation_of(f"{CONFLUENT}ReplaceField$Value", settings, "").apply(ConnectRecord("t", value, value_schema=schema))


@pytest.mark.parametrize(
    ("settings", "expected"),
    [
        ({"renames": "a:z,a.b:y,a.b.c:x,e.f:g"}, {"z": {"y": {"x": 1, "d": 2}, "n": 3}, "g": 4}),
        ({"exclude": "a.b.c,e.f"}, {"a": {"b": {"d": 2}, "n": 3}}),
        ({"include": "a.b,a.n.absent"}, {"a": {"b": {"c": 1, "d": 2}}}),
        ({"include": "a,a.b.c", "exclude": "a.b"}, {"a": {"n": 3}}),
    ],
)
def test_replace_nested_fields(settings, expected):
    value = {"a": {"b": {"c": 1, "d": 2}, "n": 3}, "e.f": 4}

    def schema_of(node):
        return struct_of({name: schema_of(one) for name, one in node.items()}) if isinstance(node, dict) else inferred_schema(node)

    assert replace(value, **settings).value == expected
    changed = replace(value, schema_of(value), **settings)
    assert (changed.value, changed.value_schema) == (expected, schema_of(expected))
    assert replace(None, **settings).value is None


def test_replace_field_neither_leaks_nor_overwrites_a_field():
    with pytest.raises(DataError, match="inside the array users"):
        replace({"users": [{"password": "x"}]}, exclude="users.password")
    with pytest.raises(DataError, match="two fields"):
        replace({"a": 1, "b": 2}, renames="a:b")
