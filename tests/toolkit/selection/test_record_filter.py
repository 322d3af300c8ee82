"""The filters of `consume` and of the console."""

from __future__ import annotations

import re
from decimal import Decimal

import pytest

from odradek.base.errors import InvalidInput
from odradek.client import ConsumerRecord
from odradek.sql.engines.adhoc.record_filter import sql_condition
from odradek.sql.errors import SqlError
from odradek.toolkit.display.shown_data import Decoded
from odradek.toolkit.selection.condition import condition
from odradek.toolkit.selection.record_filter import RecordFilter
from odradek.toolkit.selection.text_search import contains, grep


def record(value, key=b"7"):
    return ConsumerRecord("t", 1, 5, 9, key, value if value is None or isinstance(value, bytes) else Decoded(value), ())


RECORD = record(b'{"amount": 150, "lines": [{"sku": "x"}]}')


@pytest.mark.parametrize(
    ("text", "is_wanted"),
    [
        ("value.amount > 100 and key == '7'", True),
        ("100 < value.amount <= 149", False),
        ("value.lines[0].sku in ('x', 'y')", True),
        ("value['amount'] == -150 or not partition", False),
        ("value.missing > 3", False),
        ("value.missing is None", True),
        ("offset", True),
        ("6.5 < key <= 7 and key == 7 and key != 8", True),
        ("topic == 3 or key == True", False),
    ],
)
def test_condition_holds_or_does_not(text: str, is_wanted: bool) -> None:
    assert condition(text)(RECORD) is is_wanted


@pytest.mark.parametrize(
    ("text", "sentence"),
    [
        ("__import__('os')", "not allowed: use only names, literals and comparisons"),
        ("amount > 3", "unknown name amount; use value, key"),
        ("value.amount >", "not a valid filter"),
        ("(" * 3000, "too long"),
    ],
)
def test_anything_else_is_refused(text: str, sentence: str) -> None:
    with pytest.raises(InvalidInput, match=sentence):
        condition(text)


@pytest.mark.parametrize(
    ("value", "literal", "relations"),
    [
        (Decimal("19.99"), "19.99", "== <= >="),
        (Decimal("19.99"), "'19.99'", "== <= >="),
        (Decimal("-0.10"), "-0.1", "== <= >="),
        (Decimal("250.00"), "100", "!= > >="),
        (Decimal("1.000000000000000000001"), "1.000000000000000000002", "!= < <="),
        (19.99, "19.99", "== <= >="),
        (2**53 + 1, f"{2**53}.0", "!= > >="),
        ("9.50", "10", "!= < <="),
        ("", "10", "!="),
        (float("nan"), "1.5", "!="),
        ("2026-01-01T00:00:00.500000Z", "'2026-01-01T00:00:00Z'", "!= > >="),
        ("2026-01-01T01:00:00+01:00", "'2026-01-01T00:00:00Z'", "== <= >="),
    ],
)
def test_where_and_sql_compare_alike(value, literal, relations):
    names, one = ("==", "!=", "<", "<=", ">", ">="), record({"a": value})

    assert [name for name in names if condition(f"value.a {name} {literal}")(one)] == relations.split()
    assert [name for name in names if sql_condition(f"a {name.replace('==', '=')} {literal}")(one)] == relations.split()


@pytest.mark.parametrize(
    "text", ["a IS NOT NULL", "a * 2 = 39.98", "a IN (1, 19.99)", "a BETWEEN 1 AND 19.99", "20 > a", "b[1]->c = 0.1", "ROWKEY->id = 3"]
)
def test_sql_condition_reads_decimals_and_key_fields(text):
    assert sql_condition(text)(record({"A": Decimal("19.99"), "b": [{"c": Decimal("0.10")}]}, b'{"id":3}'))


def test_sql_condition_adapts_to_the_types_of_each_record():
    matches = sql_condition("amount > 100 AND customer.country = 'DE' OR ROWKEY = 'k' AND gone IS NULL")

    assert matches(record({"Amount": 100.5, "customer": {"country": "DE"}}))
    assert matches(record(b"not an object", b"k"))
    assert not matches(record({"amount": 1, "customer": {"country": "DE"}}))
    assert not matches(record({"amount": [], "customer": 3}))
    assert not matches(record(None))
    with pytest.raises(SqlError):
        sql_condition("COUNT(*) > 1")


@pytest.mark.parametrize("predicate", [condition("value.a > 1"), sql_condition("a > 1"), sql_condition("CAST(a AS INT) > 1")])
@pytest.mark.parametrize("value", [{"a": "many"}, {"a": [1]}, b"\0\0\0\0\1\2"])
def test_filter_that_cannot_be_evaluated_is_an_error(predicate, value):
    with pytest.raises(InvalidInput, match="cannot be evaluated for offset 5 of t-1"):
        RecordFilter([predicate])(record(value))


@pytest.mark.parametrize(
    ("text", "value", "is_found"),
    [
        ("MÜLLER 😀", rb'{"name":"M\u00fcller \ud83d\ude00"}', True),
        (r"M\u00fc", rb'{"name":"M\u00fcller"}', True),
        ("ü", rb'{"name":"\\u00fc"}', False),
        ("a/b", rb'["a\/b"]', True),
        ('27" C:\\t', {"a": '27" C:\\temp'}, True),
        ("STRASSE", "Straße".encode(), True),
        ('x, y",   "b": [ 1 ]', {"a": "x, y", "b": [1]}, True),
        ('"a":1', b'{ "a" : 1 }', True),
        ("x, y", {"a": "x,y"}, False),
        ("00 FF", b"\1\0\xff", True),
        ("61 62", b"ab", False),
    ],
)
def test_contains_finds_what_the_console_shows(text, value, is_found):
    assert contains(text)(record(value)) is is_found


def test_grep_resolves_json_escapes():
    assert grep(re.compile("R&D"))(record(rb'{"team":"R\u0026D"}'))


def test_grep_keeps_an_incomplete_escape_after_a_complete_one():
    assert grep(re.compile("R&"))(record(rb'{"team":"R\u0026\u00"}'))


def test_protobuf_decimal_compares_as_a_number():
    priced = record({"price": {"value": "B88=", "precision": 4, "scale": 2}})

    assert [condition(f"value.price {test}")(priced) for test in ("== 19.99", "> 10", "> 20")] == [True, True, False]
    assert [sql_condition(f"price {test}")(priced) for test in ("= 19.99", "> 10", "> 20")] == [True, True, False]


@pytest.mark.parametrize("data", [b'{"id": "a", "x": NaN}', b'{"id": "a"', b'\xef\xbb\xbf{"id": "a"}', b' {"id": "a"}'])
def test_field_of_unreadable_json_is_an_error_and_not_missing(data):
    for predicate in (condition("value.id != 'a'"), condition("key.id != 'a'"), sql_condition("id IS NULL")):
        with pytest.raises(InvalidInput, match=r"offset 5 of t-1: .* cannot be read as JSON"):
            RecordFilter([predicate])(record(data, key=data))
        assert predicate(record(b"[INFO] plain text", key=b"{tag}:7"))
