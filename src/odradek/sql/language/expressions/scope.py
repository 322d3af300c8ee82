"""What an expression can refer to."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax.expressions import Expression
from odradek.sql.language.types.sql_types import SqlType


@dataclass(frozen=True)
class Scope:
    """The row, functions and parameters that an expression is evaluated with.

    `resolve` returns the index in the row and the type of a subexpression that the row already holds, or None. It is called for every
    subexpression, outermost first, so it can map grouping expressions and aggregate calls as well as columns.

    `standard` selects standard SQL where ksqlDB departs from it: a comparison with NULL is unknown, a string literal adapts to the
    other operand, and the sum or mean of no values is NULL. The standard dialect, which `functions` carries, implies it.
    """

    resolve: Callable[[Expression], tuple[int, SqlType] | None]
    functions: Functions
    standard: bool = False
    # The value and type of `$1`, `$2` and so on.
    parameters: Sequence[tuple[Any, SqlType | None]] = ()

    def __post_init__(self) -> None:
        if self.functions.dialect.is_standard:
            object.__setattr__(self, "standard", True)

    @property
    def wraps(self) -> bool:
        """Whether ksqlDB's arithmetic applies. An overflow is otherwise an error."""
        return self.functions.wraps and not self.standard
