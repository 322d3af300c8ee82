"""The header that names the decimals of a JSON value describes what Streams writes."""

import json
from dataclasses import dataclass
from decimal import Decimal
from typing import Annotated

import pytest

from odradek.serde import Digits
from odradek.streams import Streams

HEADER = "__odradek.decimals"


@dataclass
class Total:
    total: Annotated[Decimal, Digits(9, 3)]


@dataclass
class Label:
    amount: str


def output_headers(function, headers):
    app = Streams("app")
    orders = app.stream("in", value=dict)
    orders.map_values(function).to("out")
    orders.to("copy")
    with app.test() as driver:
        driver.send_raw("in", b'{"amount":"9.90"}', headers=headers)
        assert dict(driver.read_raw("copy")[0].headers) == headers
        return list(driver.read_raw("out")[0].headers)


@pytest.mark.parametrize(
    ("result", "expected"),
    [
        (Total(Decimal("1.125")), {"total": 3}),
        ([Total(Decimal("1.125"))], None),
        (Label("007"), None),
        ({"amount": "9.90", "shop": "berlin"}, {"amount": 2}),
        ({"amount": None}, {"amount": 2}),
        ({"amount": Decimal("11.781")}, {"amount": True}),
        ({"amount": [1, 11.781]}, {"amount": True}),
        ({"amount": "high"}, None),
        ({"amount": {"net": "9.90"}}, None),
        ({"total": "9.90"}, None),
    ],
)
def test_the_inherited_header_is_replaced(result, expected):
    headers = output_headers(lambda order: result, {HEADER: b'{"amount":2}', "trace": b"1"})
    assert [json.loads(value) for name, value in headers if name == HEADER] == ([expected] if expected else [])
    assert ("trace", b"1") in headers


def test_a_class_adds_the_header():
    assert output_headers(lambda order: Total(Decimal(order["amount"])), {}) == [(HEADER, b'{"total":3}')]
