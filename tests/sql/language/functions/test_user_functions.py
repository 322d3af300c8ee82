import re
from datetime import datetime, timedelta
from decimal import Decimal
from enum import Enum
from typing import Annotated, TypedDict

import pytest

from odradek.sql.errors import SqlError
from odradek.sql.language.codegen.table_functions import compile_table_functions
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.functions.user_functions import scalar_function
from odradek.sql.language.syntax.parser import parse_expression
from tests.sql.evaluation import aggregation_of, scope_of, state_of, text_of
from tools.generate_sql_functions import TARGET


class Order(TypedDict):
    due: datetime
    price: Annotated[Decimal, "DECIMAL(5, 2)"]


def scope_with(*decorated, **columns):
    functions = Functions()
    for each in decorated:
        functions.add(each)
    return scope_of(functions=functions, **columns)


def test_the_documented_example(tmp_path):
    (tmp_path / "shop.py").write_text(re.search(r"```python\n(.*?)```", TARGET.read_text(), re.DOTALL)[1])
    scope = scope_of(s="STRING")
    scope.functions.load_folder(tmp_path)
    assert text_of("ARRAY[WITH_TAX(8), WITH_TAX(8, 0.5), WITH_TAX(NULL)]", scope) == "[10.0, 12.0, null]"
    assert compile_table_functions([parse_expression("WORDS(s)")], scope).rows(("a b",)) == [("a",), ("b",)]
    assert state_of(aggregation_of("LONGEST(s)", scope), ["a", None, "ccc", "bb"]) == ("ccc",)
    assert scope.functions.get("with_tax").description == "Adds the sales tax."
    assert Functions().kind("WITH_TAX") is None


def test_structs_times_and_optional_parameters():
    @scalar_function
    def postponed(order: Order, days: int | None) -> Order:
        return {"due": order["due"] + timedelta(days or 1), "price": order["price"] / 3}

    sql = "POSTPONED(STRUCT(price := 1, due := TIMESTAMP '2020-01-31'), NULL)"
    assert text_of(sql, scope_with(postponed)) == "Struct{DUE=2020-02-01T00:00:00.000,PRICE=0.33}"


def test_user_code_cannot_change_the_row_or_return_another_type():
    @scalar_function
    def careless(values: list[int]) -> int:
        values.clear()
        return "none"

    row = ([1],)
    with pytest.raises(SqlError, match="returned str where its annotation specifies BIGINT"):
        text_of("CARELESS(a)", scope_with(careless, a="ARRAY<BIGINT>"), row)
    assert row == ([1],)


def test_names():
    def shout(text: str) -> str:
        return text + "!"

    assert text_of("UPPER('a')", scope_with(scalar_function(name="upper")(shout))) == "a!"
    with pytest.raises(SqlError, match="conflicts"):
        scope_with(shout, shout)
    with pytest.raises(SqlError, match="name of a built-in function"):
        scope_with(scalar_function(name="ucase")(shout))


def test_load_errors_name_the_file(tmp_path):
    with pytest.raises(SqlError, match="does not exist"):
        Functions().load_folder(tmp_path / "missing")
    (tmp_path / "bad.py").write_text(
        "from odradek.sql.language.functions.user_functions import scalar_function\n@scalar_function\ndef f(x): pass"
    )
    with pytest.raises(SqlError, match=r"bad\.py.*needs an annotation for x"):
        Functions().load_folder(tmp_path)


def test_a_string_enum_member_becomes_its_value():
    color = Enum("Color", {"RED": "red"}, type=str)

    @scalar_function
    def favorite() -> str:
        return color.RED

    assert text_of("FAVORITE()", scope_with(favorite)) == "red"
