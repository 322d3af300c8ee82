"""The rules for the ON clause of a streaming join."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final, Literal

from odradek.sql.errors import SqlError
from odradek.sql.language.analysis.resolution import FromClause, Input
from odradek.sql.language.syntax.expressions import ColumnRef, Comparison, Expression, Logical, walk
from odradek.sql.language.syntax.formatting import format_expression
from odradek.sql.language.syntax.queries import Join, Within
from odradek.sql.language.types.sql_types import backquoted

_KIND_NAMES: Final = {"INNER": "[INNER] JOIN", "LEFT": "LEFT [OUTER] JOIN", "RIGHT": "RIGHT [OUTER] JOIN", "FULL": "[FULL] OUTER JOIN"}


@dataclass(frozen=True)
class JoinCondition:
    """One join. `right` is the source that it adds, whichever side of the comparison names it. The expressions are qualified."""

    kind: Literal["INNER", "LEFT", "RIGHT", "FULL"]
    left: Input
    left_expression: Expression
    right: Input
    right_expression: Expression
    comparison: Comparison
    within: Within | None

    def error(self, problem: str, *, shows_sources: bool = False, sqlstate: str | None = None) -> SqlError:
        sides = f"{format_expression(self.comparison.left)} = {format_expression(self.comparison.right)}"
        got = f"{self.left.name} {_KIND_NAMES[self.kind]} {self.right.name}" if shows_sources else sides
        return SqlError(f"{problem} Got {got}.", self.comparison.position, sqlstate=sqlstate)


def join_condition(join: Join, clause: FromClause, number: int) -> JoinCondition:
    """Check the join that adds the input with the index `number`."""
    if join.condition is None or join.kind == "CROSS":
        raise SqlError("A streaming join needs an ON clause with one equality.", join.position)
    condition = clause.qualified(join.condition, "JOIN ON")
    text, position = format_expression(condition), condition.position
    if isinstance(condition, Logical) and _is_equality(condition.left) and _is_equality(condition.right):
        raise SqlError(f"Invalid join condition: joins on multiple conditions are not yet supported. Got {text}.", position)
    if not isinstance(condition, Comparison):
        raise SqlError(f"Unsupported join expression: {text}", position)
    if not _is_equality(condition):
        raise SqlError("Only equality join criteria is supported.", position)
    first, second = (_only_input(side, text, clause) for side in (condition.left, condition.right))
    if first is second:
        raise SqlError(
            "Each side of the join must reference exactly one source and not the same source. "
            f"Left side references {backquoted(first.alias)} and right references {backquoted(second.alias)}",
            position,
        )
    added = clause.inputs[number]
    if added not in (first, second):
        raise SqlError(
            f"A join criteria is expected to reference the source ({backquoted(added.alias)}) in the FROM clause, instead the right "
            f"source references {backquoted(second.alias)} and the left source references {backquoted(first.alias)}",
            position,
        )
    other = first if second is added else second
    if other not in clause.inputs[:number]:
        raise SqlError(f"The join condition {text} uses {backquoted(other.alias)}, which is joined later.", position)
    _check_windows(first, second)
    left, right = (condition.left, condition.right) if second is added else (condition.right, condition.left)
    return JoinCondition(join.kind, other, left, added, right, condition, join.within)


def _is_equality(expression: Expression) -> bool:
    return isinstance(expression, Comparison) and expression.operator == "="


def _only_input(side: Expression, join_text: str, clause: FromClause) -> Input:
    aliases = {node.source for node in walk(side) if isinstance(node, ColumnRef) and node.source is not None}
    if len(aliases) != 1:
        raise SqlError(
            f"Invalid comparison expression '{format_expression(side)}' in join '{join_text}'. "
            "Each side of the join comparision must contain references from exactly one source.",
            side.position,
        )
    return clause.by_alias[aliases.pop()]


def _check_windows(left: Input, right: Input) -> None:
    first, second = (None if side.step.shape.window is None else side.step.shape.window.type for side in (left, right))
    if (first is None) != (second is None):
        raise SqlError(
            "Can not join windowed source to non-windowed source.\n"
            f"{backquoted(left.alias)} is {first or 'not'} windowed\n{backquoted(right.alias)} is {second or 'not'} windowed"
        )
    if (first == "SESSION") != (second == "SESSION"):
        raise SqlError(
            f"Incompatible windowed sources.\nLeft source: {first}\nRight source: {second}\n"
            "Session windowed sources can only be joined to other session windowed sources, and may still not result in expected "
            "behaviour as session bounds must be an exact match for the join to work\n"
            "Hopping and tumbling windowed sources can only be joined to other hopping and tumbling windowed sources"
        )
