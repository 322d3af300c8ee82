"""An operand with its SQL type and its source type, and the error for a use whose result could differ from the source's."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

from odradek.base.sql_labels import unfolded
from odradek.changes.source_types import GEOMETRIES, SourceType, sorts_by_code_point
from odradek.sql.errors import NotSupported, SqlError
from odradek.sql.language.dialect import COLLATIONS_SETTING
from odradek.sql.language.functions.source.behaviors import UNPRINTABLE, Behavior, behavior_of
from odradek.sql.language.functions.standard.source_values import PREFIX
from odradek.sql.language.syntax.expressions import Cast, ColumnRef, Expression, FunctionCall, Literal, rewrite, walk
from odradek.sql.language.types.sql_types import INTEGER, STRING, ArrayType, SqlType

# A real whose value is the double that prints like it.
FLOAT4: Final = SourceType("float4")
REALS: Final = ("float4", "mysql float4")
MYSQL_TEXTS: Final = ("mysql text", "mysql enum", "mysql set")
_COLLATION_HINT: Final = (
    f"To compare and sort text by code point, write {{name}} COLLATE \"C\", or run SET '{COLLATIONS_SETTING}' = 'false'."
)
_HINTS: Final = {
    "enum": "Order its values with CASE, or cast it to text.",
    "citext": "Use lower({name}) to ignore case, or cast it to text.",
    "char": "Cast it to text, which removes the padding.",
    "hstore text": "Cast it to jsonb.",
    "money": "Cast it to numeric.",
    "money text": "Cast it to numeric.",
    "tsvector": "Full-text search is not supported. Run this query in the database.",
    "oid": "Cast it to bigint.",
    "mysql bit bytes": "Cast it to bigint.",
    "float4": "Cast it to double precision.",
    "mysql float4": "Cast it to double precision.",
}
_OTHER_HINT: Final = "Use concat({name}) to treat it as the text in its change events."
_EVENT_HINT: Final = "Use event_value({name}) for the value in its change events, or read the table of a CREATE SOURCE."
_SHOWN: Final = {"float4": "real", "bit bytes": "bit", "hstore map": "hstore"} | {
    f"{name} text": name for name in ("bit", "money", "timetz", "hstore", *GEOMETRIES)
}


class Value(NamedTuple):
    """A lowered expression. It has no `type` if its SQL type determines its behavior."""

    node: Expression
    type: SourceType | None = None
    # None for NULL, and for an expression that is invalid on its own.
    sql_type: SqlType | None = None
    # Whether all its possible results are constants.
    is_constant: bool = False
    # Whether it reads the rows of its SELECT.
    has_columns: bool = True
    # That of its COLLATE clause, which overrides the collations of the other operands.
    explicit_collation: str = ""
    # For plain text. None for a column, because a source publishes text and varchar alike.
    is_varchar: bool | None = None

    @property
    def is_unknown(self) -> bool:
        """Whether it is NULL or a quoted literal, which takes its type from the other operands."""
        return self.type is None and isinstance(self.node, Literal) and self.node.type in (STRING, None)

    @property
    def is_array(self) -> bool:
        return isinstance(self.sql_type, ArrayType) if self.type is None else self.type.is_array

    @property
    def is_plain(self) -> bool:
        """Whether it has at most a collation, which does not affect equality."""
        return self.type is None or self.type.name == "text"

    @property
    def is_real(self) -> bool:
        return self.type is not None and self.type.name in REALS

    @property
    def behavior(self) -> Behavior:
        assert self.type is not None
        return behavior_of(self.type.element)


def call(name: str, value: Expression, *arguments: SourceType | Expression | int) -> FunctionCall:
    """Call a `SOURCE_` function."""

    def argument_node(argument: SourceType | Expression | int) -> Expression:
        if isinstance(argument, SourceType):
            return Literal(str(argument), STRING)
        return Literal(argument, INTEGER) if isinstance(argument, int) else argument

    return FunctionCall(PREFIX + name, (value, *map(argument_node, arguments)), position=value.position)


def cast_node(node: Expression, target: SqlType) -> Expression:
    return Cast(node, target, position=node.position)


def with_children(node: Expression, children: Sequence[Expression]) -> Expression:
    """Replace the first children."""
    remaining = iter(children)
    return rewrite(node, lambda child: None if child is node else next(remaining, child))


def is_null(node: Expression) -> bool:
    inner = node.operand if isinstance(node, Cast) else node
    return isinstance(inner, Literal) and inner.value is None


def as_array(value: Value) -> Value:
    """A quoted array would match the overload for text."""
    if not isinstance(value.node, Literal):
        return value
    return value._replace(node=cast_node(value.node, ArrayType(STRING)), sql_type=ArrayType(STRING))


def shown_name(kind: SourceType) -> str:
    return _SHOWN.get(kind.name.removeprefix("mysql "), kind.shown)


def unsupported(value: Value, use: str) -> SqlError:
    kind = value.type
    assert kind is not None
    column = next((node for node in walk(value.node) if isinstance(node, ColumnRef)), None)
    name = "value" if column is None else column.label or unfolded(column.name)
    subject = "This value" if column is None else f"The value of {name}"
    has_collation = kind.name in MYSQL_TEXTS or (not sorts_by_code_point(kind.collation) and (use == "sorted" or kind.name not in _HINTS))
    hint = _HINTS.get(kind.name, _EVENT_HINT if kind.name in UNPRINTABLE else _OTHER_HINT)
    if kind.name == "jsonb":
        hint = "Use ORDER BY with LIMIT 1, or compare a member, as in {name} ->> 'name'."
    elif has_collation and kind.collation:
        hint = _COLLATION_HINT.replace("{name}", "{name}" if value.node is column else "(expression)")
    message = f"{subject} cannot be {use}: it has the type {shown_name(kind)} in its source database, whose result could differ."
    return NotSupported(message, value.node.position, hint.replace("{name}", name))


def unsupported_among(values: Sequence[Value], use: str) -> SqlError:
    """Name the operand that is least like plain text."""
    typed = [value for value in values if value.type is not None]
    return unsupported(min(typed, key=lambda value: value.is_plain), use)
