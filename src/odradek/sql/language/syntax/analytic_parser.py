"""The grammar of sort keys, of the clauses that follow a call, and of grouping sets."""

from __future__ import annotations

from collections.abc import Callable
from itertools import combinations
from typing import Final, TypeAlias

from odradek.sql.errors import LimitExceeded
from odradek.sql.language.syntax.cursor import Cursor
from odradek.sql.language.syntax.expressions import Expression, FunctionCall
from odradek.sql.language.syntax.queries import AnalyticCall, FrameBound, OrderItem, Over

GROUPING_SETS_MAX: Final = 256

_UNITS: Final = ("ROWS", "RANGE", "GROUPS")
_Keys: TypeAlias = tuple[Expression, ...]


class AnalyticParser:
    def __init__(self, cursor: Cursor, expression: Callable[[], Expression]) -> None:
        self._cursor = cursor
        self._expression = expression

    def order_by(self) -> tuple[OrderItem, ...]:
        return self._cursor.separated(self._order_item) if self._cursor.accept("ORDER", "BY") else ()

    def _order_item(self) -> OrderItem:
        cursor = self._cursor
        position = cursor.position
        expression = self._expression()
        descending = not cursor.accept("ASC") and cursor.accept("DESC")
        if cursor.is_standard and not descending and cursor.accept("USING"):
            descending = cursor.one_of("<", ">") == ">"
        nulls_first = cursor.one_of("FIRST", "LAST") == "FIRST" if cursor.accept("NULLS") else descending if cursor.is_standard else None
        return OrderItem(expression, descending, nulls_first, position=position)

    def finish_call(self, call: FunctionCall) -> Expression:
        """Parse what follows the arguments, including the closing parenthesis."""
        cursor = self._cursor
        order_by, ignores_nulls = self.order_by(), cursor.accept("IGNORE", "NULLS")
        if not cursor.accept(")"):
            raise cursor.expecting(",", ")")
        if not order_by and cursor.accept("WITHIN", "GROUP", "("):
            order_by = self.order_by()
            cursor.expect(")")
        condition = over = None
        if cursor.accept("FILTER", "("):
            cursor.expect("WHERE")
            condition = self._expression()
            cursor.expect(")")
        # Before a parenthesis, the words belong to the enclosing call.
        ignores_nulls = ignores_nulls or (not cursor.at("IGNORE", "NULLS", ")") and cursor.accept("IGNORE", "NULLS"))
        # OVER is not reserved, so it can also be an alias.
        if cursor.at("OVER", "(") or (cursor.at("OVER") and cursor.at_name(1) and cursor.peek(1).key not in ("UNION", "ORDER", "OFFSET")):
            cursor.take()
            over = self.window() if cursor.at("(") else Over(cursor.name(), position=call.position)
        if ignores_nulls and over is None:
            raise cursor.expecting("OVER")
        if not (order_by or condition or over):
            return call
        return AnalyticCall(call.name, call.arguments, call.distinct, order_by, condition, over, ignores_nulls, position=call.position)

    def window(self) -> Over:
        cursor = self._cursor
        position = cursor.position
        cursor.expect("(")
        base = cursor.name() if cursor.at_name() and cursor.peek().key not in ("PARTITION", "ORDER", *_UNITS) else None
        partition_by = cursor.separated(self._expression) if cursor.accept("PARTITION", "BY") else ()
        order_by = self.order_by()
        unit = exclusion = None
        bounds: tuple[FrameBound, ...] = ()
        if cursor.peek().key in _UNITS:
            unit, has_end, start = cursor.take().key, cursor.accept("BETWEEN"), self._bound()
            if has_end:
                cursor.expect("AND")
            bounds = (start, self._bound() if has_end else FrameBound("CURRENT ROW"))
            if cursor.accept("EXCLUDE") and not cursor.accept("NO", "OTHERS"):
                exclusion = "CURRENT ROW" if cursor.accept("CURRENT", "ROW") else cursor.one_of("GROUP", "TIES")
        cursor.expect(")")
        return Over(base, partition_by, order_by, unit, bounds, exclusion, position=position)

    def _bound(self) -> FrameBound:
        cursor = self._cursor
        if cursor.accept("CURRENT", "ROW"):
            return FrameBound("CURRENT ROW")
        distance = None if cursor.accept("UNBOUNDED") else self._expression()
        return FrameBound(cursor.one_of("PRECEDING", "FOLLOWING"), distance)

    def group_by(self) -> tuple[_Keys, tuple[tuple[int, ...], ...]]:
        """Return the keys, and the grouping sets as indexes into them. A plain list has no sets."""
        sets: list[_Keys] = [()]
        for element in self._cursor.separated(self._grouping_element):
            self._check_count(len(sets) * len(element))
            sets = [one + other for one in sets for other in element]
        if len(sets) == 1 and sets[0]:
            return sets[0], ()
        indexes = {key: index for index, key in enumerate(dict.fromkeys(key for one in sets for key in one))}
        return tuple(indexes), tuple(tuple(indexes[key] for key in one) for one in sets)

    def _grouping_element(self) -> list[_Keys]:
        cursor = self._cursor
        if cursor.accept("GROUPING", "SETS"):
            with cursor.nested():
                return [one for element in cursor.enclosed(self._grouping_element) for one in element]
        if not (cursor.at("ROLLUP", "(") or cursor.at("CUBE", "(")):
            return [self._key_group()]
        is_cube, groups = cursor.take().key == "CUBE", cursor.enclosed(self._key_group)
        self._check_count(2 ** len(groups) if is_cube else len(groups) + 1)
        sizes = range(len(groups), -1, -1)
        return [sum(chosen, ()) for size in sizes for chosen in (combinations(groups, size) if is_cube else [groups[:size]])]

    def _key_group(self) -> _Keys:
        if self._cursor.accept("(", ")"):
            return ()
        return self._cursor.enclosed(self._expression) if self.at_enclosed_list() else (self._expression(),)

    def _check_count(self, count: int) -> None:
        if count > GROUPING_SETS_MAX:
            raise LimitExceeded(f"GROUP BY may have at most {GROUPING_SETS_MAX} grouping sets.", self._cursor.position)

    def at_enclosed_list(self) -> bool:
        cursor = self._cursor
        if not cursor.at("(") or cursor.at("(", "SELECT"):
            return False
        ahead, depth = 1, 1
        while depth and (token := cursor.peek(ahead)).kind != "end":
            if token.key == "," and depth == 1:
                return True
            depth += (token.key in ("(", "[")) - (token.key in (")", "]"))
            ahead += 1
        return False
