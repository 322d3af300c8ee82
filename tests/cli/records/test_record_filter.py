"""Conditions say which records are wanted, and nothing else."""

from __future__ import annotations

import argparse

import pytest

from odradek.cli.records.record_filter import condition

RECORD = {
    "value": {"amount": 150, "lines": [{"sku": "x"}]},
    "key": "7",
    "headers": {},
    "topic": "t",
    "partition": 1,
    "offset": 5,
    "timestamp": 9,
}


@pytest.mark.parametrize(
    ("text", "is_wanted"),
    [
        ("value.amount > 100 and key == '7'", True),
        ("100 < value.amount <= 149", False),
        ("value.lines[0].sku in ('x', 'y')", True),
        ("value['amount'] == -150 or not partition", False),
        ("value.missing > 3", False),
        ("value.missing is None", True),
        ("value.amount < 'text'", False),
        ("offset", True),
        ("6.5 < key <= 7 and key == 7 and key != 8", True),
        ("topic > 3 or topic == 3 or key == True", False),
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
    with pytest.raises(argparse.ArgumentTypeError, match=sentence):
        condition(text)
