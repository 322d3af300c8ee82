"""Dictionaries and frames keep the meaning of a result's rows."""

from datetime import time, timedelta
from decimal import Decimal

import pytest

from odradek.base.errors import Misuse
from odradek.sql import Result, Tombstone
from odradek.sql.language.types import sql_types as t
from odradek.sql.language.types.schema import Column

READERS = {
    "dicts": lambda result, **options: list(result.dicts()),
    "arrow": lambda result, **options: result.to_arrow(**options).to_pylist(),
    "pandas": lambda result, **options: result.to_pandas(**options).to_dict("records"),
    "polars": lambda result, **options: result.to_polars(**options).to_dicts(),
}


def result_of(types, *batches):
    return Result([Column(*one) for one in types.items()], iter(batches), is_push=True)


@pytest.mark.parametrize("read", READERS.values(), ids=READERS)
def test_removal_differs_from_an_update_to_null(read):
    types = {"id": t.INTEGER, "owner": t.STRING}
    rows = read(result_of(types, [(1, None)], [], [Tombstone((1, None)), (2, "a")]), tombstones=True)
    assert [(row["id"], row.get("_tombstone", False)) for row in rows] == [(1, False), (1, True), (2, False)]
    assert read(result_of(types, [(1, "a")])) == [{"id": 1, "owner": "a"}]
    with pytest.raises(Misuse, match="rename it"):
        read(result_of({"_tombstone": t.INTEGER}, [Tombstone((1,))]), tombstones=True)


@pytest.mark.parametrize("reader", ["arrow", "pandas", "polars"])
def test_frame_warns_if_it_omits_a_removal(reader):
    with pytest.warns(UserWarning, match="tombstones=True"):
        assert READERS[reader](result_of({"id": t.INTEGER}, [(1,), Tombstone((1,))])) == [{"id": 1}]


def test_dicts_warns_if_a_repeated_name_hides_a_value():
    with pytest.warns(UserWarning, match="same name"):
        assert list(Result([Column("id", t.INTEGER)] * 2, iter([[(1, 2)]])).dicts()) == [{"id": 2}]


@pytest.mark.parametrize("reader", ["dicts", "arrow", "polars"])
@pytest.mark.parametrize(
    ("sql_type", "value", "expected"),
    [
        (t.TIME_US, 86_400 * 10**6 - 1, time.max),
        (t.TIME_US, 86_400 * 10**6, timedelta(1)),
        (t.TIME_US, -1, timedelta(microseconds=-1)),
        (t.DecimalType(64, 2), Decimal("1.50"), Decimal("1.50")),
    ],
)
def test_nested_values_are_exact(reader, sql_type, value, expected):
    types = {"a": sql_type, "b": t.ArrayType(t.StructType((t.Field("c", sql_type),)))}
    rows = READERS[reader](result_of(types, [(None, None)], [(value, [None, {"c": value}])]))
    assert rows == [{"a": None, "b": None}, {"a": expected, "b": [None, {"c": expected}]}]
    assert READERS[reader](result_of(types)) == []


def test_times_in_a_map_do_not_wrap():
    table = result_of({"a": t.MapType(t.STRING, t.TIME_US)}, [(None,), ({"k": -1},)]).to_arrow()
    assert table["a"].to_pylist() == [None, [("k", timedelta(microseconds=-1))]]
