"""Shapes of JSON values widen until they take all that was seen, in whatever order it came."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from odradek.tables.json_shape import FIELDS_MAX, ListOf, ObjectOf, Scalar, common_shape, shape_of, widened

json_values = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False, allow_infinity=False) | st.text(max_size=3),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.sampled_from("abc"), inner, max_size=3),
    max_leaves=8,
)


def test_fields_of_all_objects_become_one_object() -> None:
    shape = common_shape([shape_of({"id": 1, "tags": []}), shape_of({"id": 2.5, "tags": ["x"], "at": {"city": None}})])

    assert shape == ObjectOf({"id": Scalar.NUMBER, "tags": ListOf(Scalar.TEXT), "at": ObjectOf({"city": Scalar.NOTHING})})


def test_kinds_that_do_not_go_together_become_text() -> None:
    for one, other in ((1, "1"), ({"a": 1}, [1]), (True, 1), ([1], 1)):
        assert widened(shape_of(one), shape_of(other)) is Scalar.TEXT


def test_integer_beyond_the_signed_64_bit_range_is_not_a_double() -> None:
    assert widened(shape_of(1), shape_of(1 << 63)) is Scalar.BIG
    assert shape_of(10**20) is Scalar.TEXT
    assert shape_of(-(1 << 63)) is Scalar.WHOLE


def test_object_with_very_many_fields_is_text() -> None:
    assert shape_of({str(number): 1 for number in range(FIELDS_MAX + 1)}) is Scalar.TEXT


@given(st.lists(json_values, max_size=4), st.randoms())
def test_order_of_values_does_not_matter(values: list[object], rng: st.DataObject) -> None:
    shuffled = list(values)
    rng.shuffle(shuffled)  # type: ignore[attr-defined]

    assert common_shape(map(shape_of, shuffled)) == common_shape(map(shape_of, values))
