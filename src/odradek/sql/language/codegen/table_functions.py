"""Compiles the table function calls of a query into one function that produces their rows."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from itertools import zip_longest

from odradek.sql.errors import SqlError
from odradek.sql.language.codegen.compiler import reported
from odradek.sql.language.codegen.writer import ErrorHandler, Writer
from odradek.sql.language.expressions import typed
from odradek.sql.language.expressions.checker import Checker
from odradek.sql.language.expressions.scope import Scope
from odradek.sql.language.functions.signatures import FunctionKind
from odradek.sql.language.syntax.expressions import FunctionCall
from odradek.sql.language.types.sql_types import ArrayType, Row, SqlType


@dataclass(frozen=True)
class TableFunctions:
    """`rows` zips the calls' values, one column per call, and pads the shorter ones with NULL. A call that fails has no values."""

    types: tuple[SqlType, ...]
    rows: Callable[[Row], list[Row]]


def compile_table_functions(calls: Sequence[FunctionCall], scope: Scope, on_error: ErrorHandler | None = None) -> TableFunctions:
    checker, writer = Checker(scope), Writer(on_error)
    types, columns = [], []
    with writer.function(["row"]) as name:
        for call in calls:
            resolved = checker.resolve_call(call, FunctionKind.TABLE)
            if resolved.type is None:
                raise SqlError(f"The argument of {call.name} is NULL and has no type.", call.position, "Cast it to an ARRAY type.")
            signature = resolved.signature
            node = typed.call(ArrayType(resolved.type), signature.implementation, *resolved.arguments, accepts_null=signature.accepts_null)
            types.append(resolved.type)
            columns.append(f"{writer.value(reported(node, call)).full} or ()")
        writer.line(f"return [*{writer.constant(zip_longest)}({', '.join(columns)})]")
    return TableFunctions(tuple(types), writer.finish(name))
