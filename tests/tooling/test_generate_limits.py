"""A number that a page quotes follows its constant."""

import pytest

from odradek.sql.serving.reads.plans import PLANS_MAX
from tools.generate_limits import InvalidQuote, with_current_values

CONSTANTS = {"ROWS": 1_000_000, "SIZE": 3 * 2**19, "WAIT_MS": 300_000, "SHARE": 0.07, "WAIT_S": 5.0, "NAME": "orders", "IS_ON": True}


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("up to 10,000<!--=ROWS--> rows", "up to 1,000,000<!--=ROWS--> rows"),
        ("2<!--=SIZE/MiB--> MiB", "1.5<!--=SIZE/MiB--> MiB"),
        ("1,2.5<!--=WAIT_MS/ms_per_minute--> minutes", "1,5<!--=WAIT_MS/ms_per_minute--> minutes"),
        ("| 1<!--=SHARE/percent-->% | 1<!--=WAIT_S--> s |", "| 7<!--=SHARE/percent-->% | 5<!--=WAIT_S--> s |"),
        ("7 rows <!-- a plain comment -->", "7 rows <!-- a plain comment -->"),
    ],
)
def test_number_is_replaced_by_the_constant(before, after):
    assert with_current_values(before, CONSTANTS.__getitem__) == after


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("five<!--=ROWS-->", "must directly follow a number"),
        ("5<!--=ROWS/dozen-->", "unknown unit"),
        ("5<!--=NAME-->", "not a number"),
        ("5<!--=IS_ON-->", "not a number"),
    ],
)
def test_malformed_quote_is_rejected(text, cause):
    with pytest.raises(InvalidQuote, match=cause):
        with_current_values(text, CONSTANTS.__getitem__)


def test_constant_is_imported_from_the_package():
    comment = "<!--=sql.serving.reads.plans.PLANS_MAX-->"

    assert with_current_values(f"0{comment}") == f"{PLANS_MAX:,}{comment}"


def test_removed_constant_is_rejected():
    with pytest.raises(InvalidQuote, match="cannot be imported"):
        with_current_values("5<!--=sql.serving.reads.plans.REMOVED-->")
