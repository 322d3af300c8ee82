"""Resolves the column names of a SELECT against its FROM clause."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from functools import cached_property

from odradek.sql.errors import Position, SqlError, nearest
from odradek.sql.language.analysis.names import NameGenerator, joined, located
from odradek.sql.language.catalog.model import PSEUDO_NAMES, RESERVED_NAMES
from odradek.sql.language.catalog.plan import Step
from odradek.sql.language.syntax.expressions import ColumnRef, Expression, Lambda, rewrite, walk
from odradek.sql.language.syntax.formatting import format_expression


@dataclass(frozen=True, eq=False)
class Input:
    """A source or a subquery in FROM. The columns of its step are named `prefix` plus the name that the query uses."""

    name: str
    alias: str
    prefix: str
    step: Step
    # The columns that `*` selects, without the prefix.
    star: tuple[str, ...]

    @cached_property
    def names(self) -> frozenset[str]:
        return frozenset(column.name.removeprefix(self.prefix) for column in self.step.shape.columns)


class FromClause:
    def __init__(self, inputs: Sequence[Input]) -> None:
        self.inputs = tuple(inputs)
        self.by_alias = {each.alias: each for each in inputs}
        self.is_join = len(inputs) > 1
        self._declared = Counter(name for each in inputs for name in each.names - RESERVED_NAMES)

    def name_generator(self) -> NameGenerator:
        return NameGenerator(self._declared)

    def qualified(self, expression: Expression, clause: str, extra: Collection[str] = ()) -> Expression:
        """Add the source's alias to each column. `extra` are the names that no source has but the clause may use."""

        for node in walk(expression):
            if isinstance(node, ColumnRef) and node.source is not None and all(each.name != node.source for each in self.inputs):
                self.input(node.source, node.position)

        def qualify(node: Expression) -> Expression | None:
            if isinstance(node, Lambda) and (clash := next((name for name in node.arguments if name in self._declared), None)):
                raise SqlError(f"Lambda function argument can't be a column name: {clash}", node.position)
            return self._column(node, clause, extra) if isinstance(node, ColumnRef) else None

        return rewrite(expression, qualify)

    def internal(self, expression: Expression) -> Expression:
        """Replace qualified columns with the names that the plan's steps use."""

        def unqualify(node: Expression) -> Expression | None:
            if isinstance(node, ColumnRef) and node.source is not None:
                return ColumnRef(self.by_alias[node.source].prefix + node.name, position=node.position)
            return None

        return rewrite(expression, unqualify)

    def default_name(self, column: ColumnRef) -> str:
        """Return the result name of a qualified column without an alias. It gets a prefix if several sources have it."""
        is_clashing = self.is_join and (column.name in PSEUDO_NAMES or self._declared[column.name] > 1)
        return f"{column.source}_{column.name}" if is_clashing and column.source else column.name

    def input(self, alias: str, position: Position | None) -> Input:
        if alias not in self.by_alias:
            raise SqlError(
                f"Failed to prepare statement: '{alias}' is not a valid stream/table name or alias.",
                position,
                nearest(alias, self.by_alias),
            )
        return self.by_alias[alias]

    def _column(self, column: ColumnRef, clause: str, extra: Collection[str]) -> ColumnRef:
        if column.source is None:
            candidates: Sequence[Input] = self.inputs
        elif column.source not in self.by_alias and any(each.name == column.source for each in self.inputs):
            candidates = ()
        else:
            candidates = (self.input(column.source, column.position),)
        owners = [each for each in candidates if column.name in each.names]
        if len(owners) == 1:
            return ColumnRef(column.name, owners[0].alias, position=column.position)
        if owners:
            choices = joined(sorted(f"{each.alias}.{column.name}" for each in owners), "or")
            raise SqlError(
                f"Exception while preparing statement: {located(column.position)}Column '{column.name}' is ambiguous. Could be {choices}.",
                column.position,
            )
        if column.name in extra and (column.source is None or (candidates and not self.is_join)):
            return ColumnRef(column.name, position=column.position)
        text = format_expression(column)
        start = column.position
        if start is not None and column.source is not None:
            # ksqlDB reports where the qualifier starts.
            start = start._replace(column=start.column - len(column.source) - 1)
        message = f"{located(start)}{clause} column '{text}' cannot be resolved."
        if clause == "PARTITION BY":
            message += f" '{text}' must be a column in the source schema since PARTITION BY is applied on the input."
        hint = nearest(column.name, [name for each in candidates for name in each.names])
        raise SqlError(message, column.position, hint if candidates else "A source that has an alias must be named by its alias.")
