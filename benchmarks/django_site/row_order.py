"""Decides whether two different results are both right, because a statement's ORDER BY has ties, or because it has none.

PostgreSQL runs the statement twice without its LIMIT, with all columns as further sort keys, ascending and descending. The two results
have the same rows before a position only where one group of tied rows ends and the next starts.
"""

import re
from collections import Counter
from collections.abc import Hashable, Sequence
from typing import Final, NamedTuple

PAGE_CLAUSES: Final = re.compile(r"(?: LIMIT \d+)?(?: OFFSET (?P<offset>\d+))?$")
QUOTED: Final = re.compile(r"""'[^']*'|"[^"]*\"""")


class TieBreakers(NamedTuple):
    ascending: str
    descending: str
    offset: int


def tie_breakers(text: str, column_count: int) -> TieBreakers:
    """`text` is a SELECT as Django writes it."""
    page = PAGE_CLAUSES.search(text)
    assert page is not None, "both clauses are optional"
    query = text[: page.start()]
    _, keyword, rest = QUOTED.sub("", query).rpartition("ORDER BY")
    is_ordered = keyword and rest.count("(") == rest.count(")")
    query += ", " if is_ordered else " ORDER BY "
    positions = range(1, column_count + 1)
    ascending = ", ".join(f"{position} ASC" for position in positions)
    descending = ", ".join(f"{position} DESC" for position in positions)
    return TieBreakers(query + ascending, query + descending, int(page["offset"] or 0))


def is_valid_page(rows: Sequence[Hashable], offset: int, ascending: Sequence[Hashable], descending: Sequence[Hashable]) -> bool:
    """Whether each of `rows` is one of the tied rows that may have its position."""
    if offset + len(rows) > len(ascending):
        return False
    start = 0
    surplus: Counter[Hashable] = Counter()
    for end, (up, down) in enumerate(zip(ascending, descending, strict=True), start=1):
        for row, change in ((up, 1), (down, -1)):
            surplus[row] += change
            if surplus[row] == 0:
                del surplus[row]
        if surplus:
            continue
        in_group = rows[max(start - offset, 0) : max(end - offset, 0)]
        if not Counter(in_group) <= Counter(ascending[start:end]):
            return False
        start = end
    return not surplus
