"""The SELECT list: expands stars, names the columns, and separates the key from the value."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

from odradek.sql.errors import SqlError
from odradek.sql.language.analysis.names import joined
from odradek.sql.language.analysis.resolution import FromClause
from odradek.sql.language.analysis.scopes import required_type, scope_of
from odradek.sql.language.catalog.model import PSEUDO_NAMES, RESERVED_NAMES, WINDOW_NAMES
from odradek.sql.language.catalog.plan import Project, Shape, Step
from odradek.sql.language.codegen.compiler import compile_row
from odradek.sql.language.expressions.casts import UnsupportedCast
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax.expressions import ColumnRef, Dereference, Expression
from odradek.sql.language.syntax.formatting import format_expression
from odradek.sql.language.syntax.queries import AllColumns, AllFields, SelectExpression, SelectItem
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import StructType, backquoted


class Selected(NamedTuple):
    name: str
    expression: Expression


def named_items(items: Sequence[SelectItem], clause: FromClause, extra: set[str], is_persistent: bool) -> list[SelectItem]:
    """Qualify the columns of a SELECT list, and give each expression an alias."""
    generator, named = clause.name_generator(), list[SelectItem]()
    for item in items:
        if isinstance(item, AllFields):
            item = replace(item, base=clause.qualified(item.base, "SELECT", extra))
        elif isinstance(item, SelectExpression):
            expression = clause.qualified(item.expression, "SELECT", extra)
            alias = item.alias
            if alias is None:
                alias = clause.default_name(expression) if isinstance(expression, ColumnRef) else generator.name_for(expression)
            item = replace(item, expression=expression, alias=alias)
            _check_not_reserved(item, alias.upper(), is_persistent)
        elif item.source is not None:
            clause.input(item.source, item.position)
        named.append(item)
    return named


def _check_not_reserved(item: SelectExpression, alias: str, is_persistent: bool) -> None:
    if alias not in RESERVED_NAMES:
        return
    if not isinstance(item.expression, ColumnRef) or item.expression.name.upper() != alias:
        raise SqlError(f"`{alias}` is a reserved column name. You cannot use it as an alias for a column.", item.position)
    if is_persistent:
        raise SqlError(f"Reserved column name in select: `{alias}`. Please remove or alias the column.", item.position)


def reject_reserved(selected: Sequence[Selected], implied: Collection[str]) -> None:
    """Reject reserved names, except for the `implied` columns under their own names. The reader of the result supplies those."""
    for name, expression in selected:
        if name in RESERVED_NAMES and (name not in implied or expression != ColumnRef(name)):
            raise SqlError(f"Reserved column name in select: `{name}`. Please remove or alias the column.", expression.position)


def star_names(shape: Shape) -> tuple[str, ...]:
    """Return the columns that `*` selects: the key, the window bounds, and the others except pseudo-columns."""
    keys = [key.name for key in shape.keys]
    others = [column.name for column in shape.columns if column.name not in PSEUDO_NAMES and column.name not in keys]
    return (*keys, *sorted(others, key=lambda name: name not in WINDOW_NAMES))


def expanded(
    items: Sequence[SelectItem], clause: FromClause, shape: Shape, star: Callable[[AllColumns], Sequence[str]], functions: Functions
) -> Iterator[Selected]:
    for item in items:
        if isinstance(item, AllColumns):
            yield from (Selected(name, ColumnRef(name, position=item.position)) for name in star(item))
        elif isinstance(item, AllFields):
            base = clause.internal(item.base)
            struct = required_type(base, scope_of(shape.columns, functions))
            if not isinstance(struct, StructType):
                what = f"Field {base.name}" if isinstance(base, Dereference) else f"Column {backquoted(format_expression(base))}"
                raise SqlError(f"{what} is not a STRUCT type.", item.position)
            yield from (Selected(field.name, Dereference(base, field.name, position=item.position)) for field in struct.fields)
        else:
            assert item.alias is not None
            yield Selected(item.alias, clause.internal(item.expression))


def key_aliases(shape: Shape, selected: Sequence[Selected]) -> list[list[str]]:
    """Return the names under which each key column is selected."""
    return [[name for name, expression in selected if expression == ColumnRef(key.name)] for key in shape.keys]


def project(step_id: str, step: Step, key_names: Sequence[str], values: Sequence[Selected], functions: Functions) -> Project:
    """Add the projection. Without `key_names`, the result has no key."""
    scope, shape = scope_of(step.shape.columns, functions), step.shape
    expressions = tuple(expression for _, expression in values)
    try:
        columns = tuple(Column(name, required_type(expression, scope)) for name, expression in values)
        compile_row(expressions, scope)
    except UnsupportedCast as error:
        if not error.has_prefix:
            error.message = f"Invalid Select: {error.message}"
        raise
    seen: set[str] = set()
    for column, expression in zip(columns, expressions, strict=True):
        if column.name in seen:
            raise SqlError(f"Duplicate value columns found in schema: {column}", expression.position, "Rename one of them with AS.")
        seen.add(column.name)
    keys = tuple(replace(key, name=name) for key, name in zip(shape.keys, key_names, strict=False))
    return Project(step_id, replace(shape, columns=columns, keys=keys, window=shape.window if keys else None), step, expressions)


def check_distinct_names(result: Project, is_grouped: bool) -> None:
    names = [column.name for column in (*result.shape.keys, *result.shape.columns)]
    if clashing := [name for name in dict.fromkeys(names) if names.count(name) > 1]:
        if is_grouped and (column := result.shape.column(clashing[0])):
            raise SqlError(f"Duplicate value columns found in schema: {column}", hint="Rename one of them with AS.")
        raise SqlError(f"Value columns clash with key columns: {', '.join(map(backquoted, clashing))}")


def repeated_key_error(key: Column, aliases: Sequence[str], is_grouped: bool) -> SqlError:
    if is_grouped:
        message = f"The projection contains a key column more than once: {joined(map(backquoted, aliases))}."
    else:
        message = f"The projection contains a key column ({backquoted(key.name)}) more than once, aliased as: {joined(sorted(aliases))}."
    return SqlError(message, hint="Each key column must only be in the projection once. To copy a key into the value, use AS_VALUE.")


def missing_key_error(sink: str, what: str, required: Sequence[str], *, needs_all: bool = True, is_synthetic: bool = False) -> SqlError:
    several = "s" if len(required) > 1 else ""
    link = "See https://cnfl.io/2LV7ouS." if is_synthetic else ""
    message = (
        f"Key{several if needs_all else ''} missing from projection (ie, SELECT). {link}\n"
        f"The query used to build {backquoted(sink)} must include the {what}{several} {joined(required, 'and' if needs_all else 'or')} "
        f"in its projection (eg, SELECT {', '.join(required) if needs_all else required[0]}...)."
    )
    if is_synthetic:
        message += (
            f"\n{required[0]} was added as a synthetic key column because the join criteria did not match any source column. "
            "This expression must be included in the projection and may be aliased. "
        )
    return SqlError(message)
