"""kafka-connect-jsonata's transformation."""

from datetime import UTC, date, datetime, time
from decimal import Decimal

import pytest

from odradek.base.errors import SettingError
from odradek.connect.data.errors import DataError
from odradek.connect.data.logical_types import DATE, TIME, TIMESTAMP, decimal_schema
from odradek.connect.data.record import ConnectHeader, ConnectRecord
from odradek.connect.data.schema import BYTES, FLOAT64, INT32, INT64, OPTIONAL_STRING, STRING, array_of, map_of, replace_schema, struct_of
from odradek.connect.transforms.chain import transformation_of

JSONATA = "io.yokota.kafka.connect.transform.jsonata.JsonataTransformation"
FIELDS = {
    "big": (Decimal("12345678901234567890123456789012.10"), decimal_schema(2)),
    "price": (Decimal("1.10"), replace_schema(decimal_schema(2), default=Decimal("0.00"))),
    "raw": (b"\xff\x00", BYTES),
    "empty": (b"", BYTES),
    "text": ("", STRING),
    "at": (datetime(2020, 1, 2, 3, 4, 5, 678901, UTC), TIMESTAMP),
    "day": (date(2020, 1, 2), DATE),
    "time": (time(3, 4), TIME),
    "long": (2**63 - 1, INT64),
    "float": (2.0, FLOAT64),
    "none": (None, OPTIONAL_STRING),
    "list": ([None], array_of(OPTIONAL_STRING)),
    "map": ({1: b"a"}, map_of(INT32, BYTES)),
}
VALUE = {name: value for name, (value, _) in FIELDS.items()}
SCHEMA = struct_of({name: schema for name, (_, schema) in FIELDS.items()}, name="order")


def apply(expr, record, **settings):
    return transformation_of(JSONATA, {"expr": expr, **settings}, "").apply(record)


def order(schema):
    headers = [ConnectHeader("h", b"\x00"), ConnectHeader("h", None, OPTIONAL_STRING)]
    return ConnectRecord("t", VALUE, b"k", value_schema=schema, headers=headers, timestamp=5, source_offset={"n": 1})


@pytest.mark.parametrize("schema", [None, SCHEMA])
@pytest.mark.parametrize("expr", ["$merge([$, {'topic': topic & '2'}])", "$ ~> |$|{'topic': 't2'}|"])
def test_untouched_values_are_unchanged(expr, schema):
    assert repr(apply(expr, order(schema))) == repr(order(schema).with_topic("t2"))


def test_the_published_examples():
    for expr in ("value = null ? null : $", "$exists(value) ? $ : null"):
        assert apply(expr, ConnectRecord("t", key="k")) is None
        assert apply(expr, order(SCHEMA)) == order(SCHEMA)
    assert apply("$sift($, function($v, $k) {$k != 'keySchema' and $k != 'key'})", order(None)) == order(None).with_key(None)
    assert apply("", ConnectRecord("t")) == ConnectRecord("t")


def test_values_can_be_compared_and_moved():
    expr = "value.price > 1 and value.at > '2020-01-01' ? {'topic': topic, 'key': value.raw, 'value': [value.big, value.at]}"
    moved = apply(expr, order(SCHEMA))
    assert (moved.key, moved.value, moved.value_schema) == (VALUE["raw"], [VALUE["big"], VALUE["at"]], None)


def test_fields_change_together_with_the_schema():
    expr = """$ ~> |value|{'total': big, 'price': price * 2, 'day': '2021-02-03'}, 'big'|
                ~> |valueSchema.fields|{'total': big}, 'big'|"""
    changed = apply(expr, order(SCHEMA))
    kept = {name: value for name, value in VALUE.items() if name != "big"}
    assert repr(changed.value) == repr(kept | {"price": Decimal("2.20"), "day": date(2021, 2, 3), "total": VALUE["big"]})
    assert changed.value_schema.by_name == {name: SCHEMA.by_name[name] for name in kept} | {"total": SCHEMA.by_name["big"]}


@pytest.mark.parametrize(
    ("expr", "settings"),
    [
        ("misspelled", {}),
        ("value", {}),
        ("$ ~> |value|{'long': 'x'}|", {}),
        ("$ ~> |value|{'long': long * 4}|", {}),
        ("$ ~> |value|{}, 'long'|", {}),
        ("$merge([$, {'headers': 1}])", {}),
        ("($f := function($n) {$n = 0 ? 0 : 1 + $f($n - 1)}; $f(20); $)", {"max.depth": "10"}),
        ("($f := function() {$f()}; $f())", {"timeout.ms": "10"}),
    ],
)
def test_a_bad_result_fails_the_record_instead_of_dropping_it(expr, settings):
    with pytest.raises(DataError):
        apply(expr, order(SCHEMA), **settings)


def test_an_invalid_expression_fails_validation():
    with pytest.raises(SettingError, match="not a valid JSONata expression"):
        apply("value = (", order(None))
