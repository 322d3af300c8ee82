"""The judge of benchmarks/django_site accepts only the orders that a statement leaves open."""

import pytest

from benchmarks.django_site.row_order import is_valid_page, tie_breakers

# Sorted by the letter, and then by the number.
ASCENDING = ["a1", "a2", "b1", "b1", "b2", "c1"]
DESCENDING = ["a2", "a1", "b2", "b1", "b1", "c1"]


@pytest.mark.parametrize(
    ("rows", "offset", "is_valid"),
    [
        (["a2", "a1", "b1", "b2", "b1", "c1"], 0, True),
        (["a1", "b2"], 1, True),
        (["b2"], 4, True),
        (["a1", "b1", "a2"], 0, False),
        (["a1", "a1"], 0, False),
        (["b2", "b2"], 2, False),
        (["c1"], 4, False),
        (["z1"], 0, False),
        (["c1", "c1"], 5, False),
    ],
)
def test_page_is_valid_only_if_each_row_may_have_its_position(rows, offset, is_valid):
    assert is_valid_page(rows, offset, ASCENDING, DESCENDING) == is_valid


@pytest.mark.parametrize(
    ("text", "ascending", "offset"),
    [
        ("SELECT a, b FROM t ORDER BY lower(a) LIMIT 5 OFFSET 10", "SELECT a, b FROM t ORDER BY lower(a), 1 ASC, 2 ASC", 10),
        ("SELECT a, (SELECT 1 ORDER BY 1) FROM t LIMIT 21", "SELECT a, (SELECT 1 ORDER BY 1) FROM t ORDER BY 1 ASC, 2 ASC", 0),
        ("SELECT a, 'ORDER BY' FROM t", "SELECT a, 'ORDER BY' FROM t ORDER BY 1 ASC, 2 ASC", 0),
    ],
)
def test_tie_breakers_extend_only_the_outer_order(text, ascending, offset):
    assert tie_breakers(text, 2) == (ascending, ascending.replace("ASC", "DESC"), offset)
