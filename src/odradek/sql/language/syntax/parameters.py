"""Binds `$1` parameters. Values enter the syntax tree and never the text, so they cannot add SQL."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Iterator, Sequence
from typing import Any, TypeVar

from odradek.sql.errors import SqlError
from odradek.sql.language.syntax.expressions import Cast, Expression, FunctionCall, Literal, Node, Parameter, field_names
from odradek.sql.language.syntax.queries import OrderItem, Select
from odradek.sql.language.syntax.statements import Explain, InsertValues, QueryStatement, Statement
from odradek.sql.language.types.sql_types import TIMESTAMP_TZ, SqlType

NodeT = TypeVar("NodeT", bound=Node)
StatementT = TypeVar("StatementT", bound=Statement)


def nodes_of(root: Node) -> Iterator[Node]:
    """Yield every node of a tree, including those of subqueries."""
    pending: list[Any] = [root]
    while pending:
        current = pending.pop()
        if isinstance(current, Node):
            yield current
            pending += [getattr(current, name) for name in field_names(current)]
        elif type(current) is tuple:
            pending += current


def with_nodes_replaced(tree: NodeT, replacement: Callable[[Node], Node | None]) -> NodeT:
    """Like `rewrite`, but it enters subqueries, and keeps the objects that have not changed."""

    def changed(value: Any) -> Any:
        if type(value) is tuple:
            items = tuple(map(changed, value))
            return value if all(new is old for new, old in zip(items, value, strict=True)) else items
        if not isinstance(value, Node):
            return value
        if (replaced := replacement(value)) is not None:
            return replaced
        changes = {name: new for name in field_names(value) if (new := changed(getattr(value, name))) is not getattr(value, name)}
        if changes and isinstance(value, Statement):
            changes["text"] = ""
        return dataclasses.replace(value, **changes) if changes else value

    result: NodeT = changed(tree)
    return result


def with_fixed_clock(tree: NodeT, now_us: int) -> NodeT:
    """Replace each `now()` of the standard dialect with the time of the statement."""
    now = FunctionCall("NOW", ())
    return with_fixed_calls(tree, lambda call: (now_us, TIMESTAMP_TZ) if call == now else None)


def with_fixed_calls(tree: NodeT, result_of: Callable[[FunctionCall], tuple[Any, SqlType] | None]) -> NodeT:
    """Replace each call for which `result_of` returns a value and its type. Return the same object if there is none."""

    def fixed(value: Any) -> Any:
        if isinstance(value, FunctionCall) and (result := result_of(value)):
            constant, sql_type = result
            # The cast keeps it from being read as a column position.
            return Cast(Literal(constant, None if constant is None else sql_type), sql_type, position=value.position)
        if isinstance(value, Node):
            return dataclasses.replace(value, **{field.name: fixed(getattr(value, field.name)) for field in dataclasses.fields(value)})
        return tuple(map(fixed, value)) if type(value) is tuple else value

    return fixed(tree) if any(isinstance(node, FunctionCall) and result_of(node) for node in nodes_of(tree)) else tree


def bind(statement: StatementT, literals: Sequence[Expression]) -> StatementT:
    """Replace `$1` with `literals[0]`, and so on. The result has an empty `text` if anything was replaced.

    Raises:
        SqlError: a parameter has no value, or the statement is of a kind that is stored as text.
    """
    first = next((node for node in nodes_of(statement) if isinstance(node, Parameter)), None)
    if first is None:
        return statement
    if not isinstance(statement, QueryStatement | InsertValues | Explain):
        raise SqlError("Parameters are allowed only in SELECT and INSERT ... VALUES.", first.position)

    def key(expression: Expression) -> Any:
        """Bind an item of GROUP BY or ORDER BY. The cast keeps a parameter from being read as a column position."""
        value = bound(expression)
        if isinstance(expression, Parameter) and isinstance(value, Literal) and value.type is not None:
            return Cast(value, value.type, position=value.position)
        return value

    def bound(value: Any) -> Any:
        if isinstance(value, Parameter):
            if not 1 <= value.number <= len(literals):
                raise SqlError(f"The parameter ${value.number} has no value.", value.position)
            return dataclasses.replace(literals[value.number - 1], position=value.position)
        if isinstance(value, Node):
            changes = {field.name: bound(getattr(value, field.name)) for field in dataclasses.fields(value)}
            if isinstance(value, OrderItem) and isinstance(value.expression, Parameter):
                changes["expression"] = key(value.expression)
            elif isinstance(value, Select) and any(isinstance(one, Parameter) for one in value.group_by):
                changes["group_by"] = tuple(map(key, value.group_by))
            return dataclasses.replace(value, **(changes | {"text": ""} if isinstance(value, Statement) else changes))
        return tuple(map(bound, value)) if type(value) is tuple else value

    result: StatementT = bound(statement)
    return result
