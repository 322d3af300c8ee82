"""Generated column names, and the wording that error messages share."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable

from odradek.sql.errors import Position
from odradek.sql.language.syntax.expressions import Dereference, Expression

_NUMBERED = re.compile(r"(.*?)(?:_([0-9]{1,9}))?", re.DOTALL)
_GENERATED = "KSQL_COL"


class NameGenerator:
    """Names unnamed expressions as ksqlDB does: `s->f` becomes F, F_1 and so on, and anything else KSQL_COL_0, KSQL_COL_1 and so on."""

    def __init__(self, taken: Iterable[str]) -> None:
        self._taken: defaultdict[str, set[int]] = defaultdict(set)
        self._next: defaultdict[str, int] = defaultdict(int)
        for name in taken:
            stem, number = _split(name)
            self._taken[stem].add(number)

    def name_for(self, expression: Expression) -> str:
        return self.numbered(_split(expression.name)[0] if isinstance(expression, Dereference) else _GENERATED)

    def numbered(self, stem: str) -> str:
        number = self._next[stem]
        while number in self._taken[stem]:
            number += 1
        self._next[stem] = number + 1
        return stem if number == 0 and stem != _GENERATED else f"{stem}_{number}"


def _split(name: str) -> tuple[str, int]:
    match = _NUMBERED.fullmatch(name)
    assert match is not None
    return match[1], int(match[2] or 0)


def located(position: Position | None) -> str:
    """Return the prefix with which ksqlDB's messages state a position."""
    return "" if position is None else f"{position}: "


def joined(items: Iterable[str], conjunction: str = "and") -> str:
    """Return "a, b and c"."""
    *first, last = items
    return f"{', '.join(first)} {conjunction} {last}" if first else last
