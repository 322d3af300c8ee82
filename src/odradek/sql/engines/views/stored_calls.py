"""Plans the calls of user functions on rows that can change.

Other expressions remove a row by computing it again. A user function can have another result by then, because it is not deterministic or
its file was edited. So a step stores the results of each row, and its removal takes them from there.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

from odradek.sql.engines.views.plan import Step
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax.expressions import Expression, FunctionCall, walk
from odradek.sql.language.syntax.formatting import format_expression


@dataclass(eq=False)
class StoredCallStep(Step):
    """Returns the input columns, and then the values of the expressions. Table functions give any number of rows."""

    kind = "FUNCTION"
    expressions: Sequence[Expression]
    has_table_functions: bool

    def parameters(self) -> Iterable[object]:
        return self.has_table_functions, *map(format_expression, self.expressions)

    def describe(self) -> str:
        return ", ".join(map(format_expression, self.expressions))

    def state(self) -> str:
        return f"the results of each distinct row; {self._growth()}"


def user_calls(expressions: Iterable[Expression], functions: Functions) -> Iterator[FunctionCall]:
    for expression in expressions:
        for node in walk(expression):
            if type(node) is FunctionCall and functions.kind(node.name) and functions.get(node.name).path != "internal":
                yield node
