"""Writes the sources and joins of one SELECT, and finds the records that their scans can skip."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import final

from odradek.sql.engines.adhoc.conditions import bounds_of
from odradek.sql.engines.adhoc.program import Program, Sql, Translated
from odradek.sql.engines.adhoc.scalars import Scalars
from odradek.sql.language.binder import tree
from odradek.sql.language.binder.row_order import sources_in_order
from odradek.sql.language.syntax.expressions import Expression


@final
class FromWriter:
    """The constructor gives the fields of the sources their names."""

    def __init__(self, select: tree.Select, program: Program, write_query: Callable[[tree.Query], Translated], scalars: Scalars) -> None:
        self._select = select
        self._program = program
        self._scalars = scalars
        if len(select.sources) > 1:
            program.has_joins = True
        self._relations = {item: self._relation(item, write_query) for item in select.sources}
        self._conditions = {item: scalars.condition(item.conditions, "ON") for item in select.sources}
        # The names of the columns that number the rows, if an aggregate needs their order.
        self._ordinals: dict[tree.FromItem, str] = {}

    def _relation(self, item: tree.FromItem, write_query: Callable[[tree.Query], Translated]) -> str:
        if isinstance(item.relation, tree.Scan):
            use = self._program.use_of(item.relation)
            text, names = use.name, use.used
        else:
            inner = write_query(item.relation)
            text, names = f"({inner.text})", {index: output.text for index, output in enumerate(inner.outputs)}
        for index, name in names.items():
            field = item.fields[index]
            self._program.values[field] = Sql(name, field.type)
        return text

    def input_order(self, call: tree.Call) -> list[str]:
        """Return the sort keys that restore the order in which an aggregate reads its rows. A table has that of its records."""
        if not self._ordinals:
            self._ordinals = {item: self._program.name() for item in self._select.sources}
        keys = []
        for item in sources_in_order(self._select, call):
            keys += [self._scalars.sort_key(key, self._scalars.value(key.value)) for key in item.order]
            keys.append(self._ordinals[item])
        return keys

    def restrict(self, *, is_never_true: bool) -> None:
        """Give each scan the bounds of the conditions that all its rows must meet."""
        later = [condition.written for condition in self._select.where]
        for item in reversed(self._select.sources):
            on = [condition.written for condition in item.conditions]
            keeps_left, keeps_right = item.join_kind in ("LEFT", "FULL"), item.join_kind in ("RIGHT", "FULL")
            if isinstance(item.relation, tree.Scan):
                # An ASOF join would match an older row in place of a skipped one.
                required = [] if item.is_asof else _required(later, on, is_padded=keeps_left, is_kept=keeps_right)
                bounds = bounds_of(required, item.alias, self._program.functions, has_text_times=self._select.has_text_times)
                self._program.use_of(item.relation).bounds = None if is_never_true else bounds
            later = _required(later, on, is_padded=keeps_right, is_kept=keeps_left)

    def text(self) -> str:
        parts = []
        for item, text in self._relations.items():
            if item in self._ordinals:
                text = f"(SELECT *, row_number() OVER () AS {self._ordinals[item]} FROM {text})"
            if item.join_kind == "CROSS":
                text = f"CROSS JOIN {text}"
            elif item.join_kind is not None:
                text = f"{item.join_kind} JOIN {text} ON {self._conditions[item] or 'true'}"
            parts.append(f"ASOF {text}" if item.is_asof else text)
        return " ".join(parts) or f"(SELECT true AS {self._program.name()})"


def _required(later: Sequence[Expression], on: Sequence[Expression], *, is_padded: bool, is_kept: bool) -> list[Expression]:
    """Return the conditions that the rows of one side of a join must meet.

    Later conditions also see the NULLs with which an outer join pads a side, and ON removes no row from a side that the join keeps.
    """
    required: list[Expression] = []
    if not is_padded:
        required += later
    if not is_kept:
        required += on
    return required
