"""Which values a column keeps after the target's owner has altered its type. test_real_copies.py narrows real columns."""

import math
from decimal import Decimal

import pytest

from odradek.changes.rows import RowType
from odradek.connect.connectors.targets.altered_columns import altered_column, changed_keys, changed_rows

MONEY = RowType("decimal", precision=12, scale=2)


@pytest.mark.parametrize(
    ("row_type", "existing", "kept", "changed"),
    [
        (MONEY, "numeric(12,1)", [Decimal("19.50")], [Decimal("19.49")]),
        (MONEY, "int(11)", [Decimal("20.00")], [Decimal("19.49")]),
        (MONEY, "text", [Decimal("19.49")], []),
        (MONEY, "real", [], [Decimal("19.49")]),
        (RowType("int"), "numeric(5,-1)", [20], [19]),
        (RowType("list", item=MONEY), "numeric(12,0)[]", [[Decimal(1), None]], [[Decimal(1), Decimal("1.5")]]),
        (RowType("timestamp"), "timestamp(3) without time zone", [1_000, math.inf], [1_001]),
        (RowType("timestamptz"), "datetime", [2_000_000], [1_000]),
        (RowType("timestamp"), "date", [], [1]),
        (RowType("float", bits=32), "double precision", [0.1], []),
        (RowType("float"), "real", [], [0.1]),
    ],
)
def test_only_the_values_that_could_change_are_rejected(row_type, existing, kept, changed):
    rows = [(1, value) for value in (*changed, *kept, None)]
    assert list(changed_rows([altered_column(1, "c", row_type, existing, "wanted")], rows)) == list(range(len(changed)))


def test_a_key_is_tested_only_in_its_own_columns():
    columns = [altered_column(position, "c", MONEY, "integer", "wanted") for position in (0, 2)]
    assert list(changed_keys(columns, (2, 1), [(Decimal(1), Decimal("0.5")), (Decimal("1.5"), Decimal(1))])) == [1]
