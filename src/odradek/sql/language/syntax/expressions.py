"""The syntax tree of expressions. Nodes are immutable and hashable, and equality ignores positions."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from decimal import Decimal
from typing import Any, Final

from odradek.sql.errors import Position
from odradek.sql.language.types.sql_types import SqlType

# The function that `x COLLATE "C"` becomes. It changes only a value with the collation of a source database.
COLLATE_C: Final = "COLLATE_C"
# The same for "default", and for any other collation, whose name is the second argument.
COLLATE_DEFAULT: Final = "COLLATE_DEFAULT"
COLLATE_IN: Final = "COLLATE_IN"
# The binder puts this around a label that needs the collation of a MySQL connection.
COLLATE_CONNECTION: Final = "COLLATE_CONNECTION"
# The function that a cast to a type of source databases becomes, such as `real`. Its second argument is a `SourceType` as text.
SOURCE_CAST: Final = "CAST_TO"
# The function that a cast to `varchar(n)[]` becomes. It truncates each element to its second argument.
TRUNCATE_EACH: Final = "SOURCE_TRUNCATE_EACH"
# A cast of a constant to a type that the engine does not know, which may be an enum. The other arguments are the error and its hint.
UNKNOWN_CAST: Final = "CAST_TO_UNKNOWN"
# Its arguments are the value, and the same cast of NULL. That way no rule takes it for a cast that can fail.
TRY_CAST: Final = "TRY_CAST"
# `value IS JSON kind`. Its arguments are the value, the kind in lower case, and whether the keys must be unique.
IS_JSON: Final = "IS_JSON"


@dataclass(frozen=True)
class Node:
    position: Position | None = field(default=None, compare=False, repr=False, kw_only=True)


@dataclass(frozen=True)
class Expression(Node):
    pass


@dataclass(frozen=True)
class Literal(Expression):
    """A constant in its run-time representation. `type` is None only for NULL."""

    value: bool | int | float | Decimal | str | bytes | None
    type: SqlType | None


@dataclass(frozen=True)
class Parameter(Expression):
    """`$1`, a parameter of a prepared statement. Numbers start at 1."""

    number: int


@dataclass(frozen=True)
class ColumnRef(Expression):
    """`name` or `source.name`. Unquoted names are already in upper case."""

    name: str
    source: str | None = None
    # The name as PostgreSQL reads it, which distinguishes `id` from `"ID"`. Only the standard dialect sets it.
    label: str | None = field(default=None, compare=False, repr=False, kw_only=True)
    # Whether it stands for the whole row of a source if no column has this name. In `source.*`, the name is `*`.
    may_be_row: bool = field(default=False, compare=False, repr=False, kw_only=True)


@dataclass(frozen=True)
class LambdaVariable(Expression):
    name: str


@dataclass(frozen=True)
class Lambda(Expression):
    arguments: tuple[str, ...]
    body: Expression


@dataclass(frozen=True)
class IntervalUnit(Expression):
    """A time unit as a function argument: DAYS, HOURS, MINUTES, SECONDS or MILLISECONDS."""

    unit: str


@dataclass(frozen=True)
class Interval(Expression):
    """`INTERVAL '5' MINUTES` or `INTERVAL '5 minutes'`. Months have no fixed length, so they are counted separately."""

    ms: int
    months: int = 0
    # In the standard dialect, this node is only the distance of a window frame. A day is then not always 24 hours.
    has_days: bool = field(default=False, repr=False, kw_only=True)


@dataclass(frozen=True)
class FunctionCall(Expression):
    """A call. `COUNT(*)` has no arguments. `EXTRACT(YEAR FROM x)` becomes `DATE_PART('YEAR', x)`."""

    name: str
    arguments: tuple[Expression, ...]
    distinct: bool = False


@dataclass(frozen=True)
class Unary(Expression):
    """`-x` or `+x`. A minus sign directly before a number is part of the literal."""

    operator: str
    operand: Expression


@dataclass(frozen=True)
class Arithmetic(Expression):
    """The operator is one of `+ - * / % ||`. In the standard dialect, it is any operator other than a comparison."""

    operator: str
    left: Expression
    right: Expression


@dataclass(frozen=True)
class Comparison(Expression):
    """The operator is one of `= <> < <= > >=`, `IS DISTINCT FROM` and `IS NOT DISTINCT FROM`."""

    operator: str
    left: Expression
    right: Expression


@dataclass(frozen=True)
class Logical(Expression):
    """The operator is `AND` or `OR`."""

    operator: str
    left: Expression
    right: Expression


@dataclass(frozen=True)
class Not(Expression):
    """`NOT x`. It also wraps the predicate in `NOT IN`, `NOT LIKE` and `NOT BETWEEN`."""

    operand: Expression


@dataclass(frozen=True)
class IsNull(Expression):
    operand: Expression
    negated: bool = False


@dataclass(frozen=True)
class Between(Expression):
    operand: Expression
    low: Expression
    high: Expression


@dataclass(frozen=True)
class InList(Expression):
    operand: Expression
    values: tuple[Expression, ...]


@dataclass(frozen=True)
class Like(Expression):
    operand: Expression
    pattern: Expression
    escape: str | None = None


@dataclass(frozen=True)
class Cast(Expression):
    """`CAST(x AS type)`, `x::type`, or a typed literal such as `DATE '2020-01-01'`."""

    operand: Expression
    type: SqlType
    # Whether the type is written as `text`. Unlike a varchar, its trailing spaces count in a comparison with a source's char.
    is_text: bool = field(default=False, compare=False, repr=False, kw_only=True)
    # Whether it is written as `varchar`, and the length of that or the precision of a time. A call around the cast applies it.
    is_varchar: bool = field(default=False, compare=False, repr=False, kw_only=True)
    size: int | None = field(default=None, compare=False, repr=False, kw_only=True)


@dataclass(frozen=True)
class When(Expression):
    condition: Expression
    result: Expression


@dataclass(frozen=True)
class Case(Expression):
    """`CASE [operand] WHEN ... THEN ... [ELSE default] END`. With an operand, each `When.condition` is a value to compare it with."""

    operand: Expression | None
    whens: tuple[When, ...]
    default: Expression | None


@dataclass(frozen=True)
class Subscript(Expression):
    base: Expression
    index: Expression


@dataclass(frozen=True)
class Dereference(Expression):
    """`base->name`."""

    base: Expression
    name: str


@dataclass(frozen=True)
class ArrayConstructor(Expression):
    items: tuple[Expression, ...]


@dataclass(frozen=True)
class MapConstructor(Expression):
    keys: tuple[Expression, ...]
    values: tuple[Expression, ...]


@dataclass(frozen=True)
class StructConstructor(Expression):
    names: tuple[str, ...]
    values: tuple[Expression, ...]


_FIELD_NAMES: Final[dict[type, tuple[str, ...]]] = {}


def field_names(node: Any) -> tuple[str, ...]:
    """The fields of a dataclass, other than its position. `dataclasses.fields` is too slow to call for each node."""
    kind = type(node)
    if kind not in _FIELD_NAMES:
        _FIELD_NAMES[kind] = tuple(each.name for each in dataclasses.fields(node) if each.name != "position")
    return _FIELD_NAMES[kind]


def children(expression: Expression) -> Iterator[Expression]:
    """Yield the direct subexpressions, in the order of the text. Subqueries are not entered."""
    for name in field_names(expression):
        value = getattr(expression, name)
        if isinstance(value, Expression):
            yield value
        elif isinstance(value, tuple):
            yield from (item for item in value if isinstance(item, Expression))


def walk(expression: Expression) -> Iterator[Expression]:
    """Yield an expression and all of its subexpressions, parents first."""
    pending = [expression]
    while pending:
        current = pending.pop()
        yield current
        pending.extend(reversed(list(children(current))))


def rewrite(expression: Expression, replacement: Callable[[Expression], Expression | None]) -> Expression:
    """Rebuild an expression from the top. Where `replacement` returns a node, that node replaces the whole subtree."""
    if (replaced := replacement(expression)) is not None:
        return replaced
    changes: dict[str, Any] = {}
    for name in field_names(expression):
        value = getattr(expression, name)
        if isinstance(value, Expression):
            changes[name] = rewrite(value, replacement)
        elif isinstance(value, tuple) and value and isinstance(value[0], Expression):
            changes[name] = tuple([rewrite(item, replacement) for item in value])
    return dataclasses.replace(expression, **changes) if changes else expression
