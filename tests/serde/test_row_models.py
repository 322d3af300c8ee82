from dataclasses import dataclass, field
from datetime import date, datetime
from decimal import Decimal
from enum import Enum
from uuid import UUID

import pydantic
import pytest

from odradek.base.errors import Misuse
from odradek.serde import SerdeError
from odradek.serde.row_models import row_builder

TOKEN = UUID("a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11")


class Status(Enum):
    PAID = "paid"


@dataclass
class Order:
    id: int
    total: float
    is_gift: bool | None
    status: Status
    token: UUID
    tags: list[str] = field(default_factory=list)


class Customer(pydantic.BaseModel):
    full_name: str = pydantic.Field(alias="full name")
    since: date | None = None


def test_dataclass_takes_its_columns_by_name_in_any_case():
    build = row_builder(Order, ["TOKEN", "unused", "ID", "total", "is_gift", "status"])
    order = build([str(TOKEN), b"", Decimal(7), Decimal("1.5"), 1, "paid"])
    assert repr(order) == repr(Order(7, 1.5, True, Status.PAID, TOKEN))


def test_model_takes_a_column_by_its_alias_or_name():
    expected = Customer(**{"full name": "Ada"})
    assert [row_builder(Customer, [name])(["Ada"]) for name in ("full name", "FULL_NAME")] == [expected, expected]


def test_dict_keeps_columns_that_differ_only_in_case():
    assert row_builder(dict, ["a", "A"])([1, 2]) == {"a": 1, "A": 2}


@pytest.mark.parametrize(
    ("declared", "value"),
    [(int, None), (int, Decimal("1.5")), (int, "7"), (bool, 2), (bytes, "abcd"), (datetime, 20_513), (datetime, "infinity"), (str, 7)],
)
def test_value_of_another_type_is_rejected(declared, value):
    row = dataclass(type("Row", (), {"__annotations__": {"value": declared}}))
    with pytest.raises(SerdeError, match=r"a row does not fit Row: .*value"):
        row_builder(row, ["value"])([value])


@pytest.mark.parametrize(
    ("model", "columns", "message"),
    [
        (Customer, ["name", "since"], "Customer.full_name has no column; the columns are name, since"),
        (Customer, ["FULL_NAME", "Full_Name"], "several columns are named full_name"),
        (dict, ["count", "count"], "several columns are named count"),
        (tuple, ["a"], "must be dict, a dataclass or a pydantic model"),
    ],
)
def test_model_that_does_not_match_the_columns_is_rejected(model, columns, message):
    with pytest.raises(Misuse, match=message):
        row_builder(model, columns)
