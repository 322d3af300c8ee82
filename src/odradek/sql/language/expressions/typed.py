"""The typed tree that the checker produces and the code generator consumes. Every conversion in it is explicit."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from odradek.sql.errors import SqlError
from odradek.sql.language.types.sql_types import SqlType


@dataclass(frozen=True, eq=False)
class Typed:
    # None for an untyped NULL, and for nodes that are not SQL values.
    type: SqlType | None


@dataclass(frozen=True, eq=False)
class Constant(Typed):
    value: Any
    # Set for a literal or parameter of the statement, which adapts to more types than a column does.
    is_literal: bool = False


@dataclass(frozen=True, eq=False)
class Slot(Typed):
    """An element of the row."""

    index: int


@dataclass(frozen=True, eq=False)
class Variable(Typed):
    """A lambda's argument, or the value of a `Let`. It is identified by the object itself."""


@dataclass(frozen=True, eq=False)
class Operation(Typed):
    """A Python expression over the operands `{0}`, `{1}` and so on, in which `{t}` is a free variable.

    The template becomes source code, so it must never contain text from a statement.
    """

    template: str
    operands: tuple[Typed, ...]
    # If this is false, a NULL operand gives NULL and the template is not evaluated.
    accepts_null: bool = False
    returns_null: bool = False


@dataclass(frozen=True, eq=False, kw_only=True)
class Applied(Operation):
    """An operator, a function or a CAST of the standard dialect. Its name lets an ad hoc query use DuckDB's equivalent."""

    name: str
    arguments: tuple[Typed, ...]


@dataclass(frozen=True, eq=False)
class Coalesce(Typed):
    """The first operand that is not NULL. The later ones are not evaluated."""

    operands: tuple[Typed, ...]


@dataclass(frozen=True, eq=False)
class IsTrue(Typed):
    """Turns unknown into false."""

    operand: Typed


@dataclass(frozen=True, eq=False)
class Junction(Typed):
    """AND or OR in three-valued logic, evaluated from the left until the result is known."""

    is_and: bool
    operands: tuple[Typed, ...]


@dataclass(frozen=True, eq=False)
class Choice(Typed):
    """The result of the first branch whose condition is true."""

    branches: tuple[tuple[Typed, Typed], ...]
    default: Typed


@dataclass(frozen=True, eq=False)
class Let(Typed):
    """Evaluates a value once for a body that uses it several times."""

    variable: Variable
    value: Typed
    body: Typed


@dataclass(frozen=True, eq=False)
class Closure(Typed):
    variables: tuple[Variable, ...]
    body: Typed


@dataclass(frozen=True, eq=False)
class Guard(Typed):
    """Reports an error in the operand under `label`, and gives NULL."""

    operand: Typed
    label: str


@dataclass(frozen=True, eq=False)
class TextOrdering:
    """One call or comparison that orders text. Its operands share a sample."""

    warning: str
    constants: tuple[str, ...]


@dataclass(frozen=True, eq=False)
class OrderedText(Typed):
    """Gives the operand's value, and reports a warning if it holds numbers."""

    operand: Typed
    ordering: TextOrdering


@dataclass(frozen=True, eq=False)
class Misplaced(Typed):
    """An aggregate or table function call that the scope did not resolve. It has a type, but compiling it raises `error`."""

    error: SqlError


def call(
    sql_type: SqlType | None, function: Callable[..., Any], *arguments: Typed, accepts_null: bool = False, returns_null: bool = False
) -> Operation:
    template = f"{{0}}({placeholders(1, len(arguments))})"
    return Operation(sql_type, template, (Constant(None, function), *arguments), accepts_null, returns_null)


def placeholders(first: int, count: int) -> str:
    return ", ".join(f"{{{index}}}" for index in range(first, first + count))


def folded(sql_type: SqlType | None, function: Callable[..., Any], *arguments: Typed, accepts_null: bool = False) -> Typed:
    """Like `call`, but evaluate a pure function of constants now. If that fails, it fails again for each row, where errors are reported."""
    values = [argument.value for argument in arguments if isinstance(argument, Constant)]
    if len(values) == len(arguments):
        try:
            return Constant(sql_type, function(*values) if accepts_null or None not in values else None)
        except ValueError, ArithmeticError:
            pass
    return call(sql_type, function, *arguments, accepts_null=accepts_null)


def applied(name: str, sql_type: SqlType | None, function: Callable[..., Any], *arguments: Typed, accepts_null: bool = False) -> Typed:
    """Like `folded`, but as in PostgreSQL, a failure on constants is an error of the statement."""
    values = [argument.value for argument in arguments if isinstance(argument, Constant)]
    if len(values) < len(arguments):
        plain = call(sql_type, function, *arguments)
        return Applied(sql_type, plain.template, plain.operands, accepts_null, True, name=name, arguments=arguments)
    try:
        return Constant(sql_type, function(*values) if accepts_null or None not in values else None)
    except (ValueError, ArithmeticError) as error:
        raise SqlError(str(error)) from error


def guarded(node: Typed, label: str) -> Typed:
    return node if isinstance(node, (Constant, Slot, Variable, Guard)) else Guard(node.type, node, label)


def shared(value: Typed, body_of: Callable[[Typed], Typed]) -> Typed:
    """Build a body that may use `value` any number of times, while the value is evaluated once."""
    if isinstance(value, (Constant, Slot, Variable)):
        return body_of(value)
    variable = Variable(value.type)
    body = body_of(variable)
    return Let(body.type, variable, value, body)
