"""An inferred type holds every sampled value, in any order."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from odradek.tables.json_limits import FIELDS_MAX, INFERENCE

json_values = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False, allow_infinity=False) | st.text(max_size=3),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.sampled_from("abc"), inner, max_size=3),
    max_leaves=8,
)


def outline(type_):
    if type_.kind == "struct":
        return {one.name: outline(one.type) for one in type_.fields}
    return [outline(one) for one in type_.parts] or type_.kind


def inferred(*values, **limits):
    return outline(INFERENCE._replace(**limits).type_of(values))


def test_fields_of_all_objects_become_one_struct():
    found = inferred({"id": 1, "tags": []}, {"id": 2.5, "tags": ["x"], "at": {"city": None}})
    assert found == {"id": "float", "tags": ["string"], "at": {"city": "null"}}


def test_values_of_different_types_have_no_type_without_a_majority():
    assert {inferred(*pair) for pair in ((1, "1"), ({"a": 1}, [1]), (True, 1), ([1], 1))} == {"any"}
    assert [inferred(*range(count), "x", majority=0.9) for count in (8, 9)] == ["any", "int"]


def test_integer_beyond_the_signed_64_bit_range_is_not_a_double():
    assert (inferred(1, 1 << 63), inferred(10**20), inferred(-(1 << 63))) == ("decimal", "any", "int")


def test_object_with_very_many_fields_is_a_map():
    assert inferred({str(number): 1 for number in range(FIELDS_MAX + 1)}) == ["string", "int"]


@given(st.lists(json_values, max_size=4), st.randoms())
def test_order_of_values_does_not_matter(values, rng):
    assert inferred(*rng.sample(values, len(values))) == inferred(*values)
