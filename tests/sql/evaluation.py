"""Evaluates SQL expressions over named columns."""

from odradek.sql.language.codegen.aggregation import compile_aggregates
from odradek.sql.language.codegen.compiler import compile_value
from odradek.sql.language.expressions.checker import type_of
from odradek.sql.language.expressions.scope import Scope
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.functions.values import to_text
from odradek.sql.language.syntax.expressions import ColumnRef
from odradek.sql.language.syntax.parser import parse_expression, parse_type

KSQLDB = Functions({"ksql.arithmetic": "ksqldb"})


def scope_of(standard=False, functions=None, **columns):
    slots = {ColumnRef(name.upper()): (index, parse_type(text)) for index, (name, text) in enumerate(columns.items())}
    return Scope(lambda node: slots.get(node) if isinstance(node, ColumnRef) else None, functions or Functions(), standard)


def text_of(sql, scope=None, row=()):
    """Return the result as CAST formats it, which also shows a decimal's scale. An error in the expression is raised."""
    scope, expression = scope or scope_of(), parse_expression(sql)
    return to_text(compile_value(expression, scope)(row), type_of(expression, scope))


def aggregation_of(sql, scope, **options):
    return compile_aggregates([parse_expression(sql)], scope, **options)


def state_of(aggregation, values):
    state = aggregation.initial()
    for value in values:
        state = aggregation.add(state, (value,))
    return state


def cases(table):
    """Split lines of the form `SQL ==> expected`."""
    return [tuple(part.strip() for part in line.split("==>")) for line in table.strip().splitlines()]
