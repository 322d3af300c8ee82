"""Builds the typed nodes of a checked expression, and combines them."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from odradek.sql.errors import SqlError
from odradek.sql.language.binder.tree import Input, Term
from odradek.sql.language.expressions.checker import Checker
from odradek.sql.language.syntax import expressions as ast
from odradek.sql.language.syntax import queries
from odradek.sql.language.syntax.expressions import Expression, children
from odradek.sql.language.types.sql_types import BIGINT, BOOLEAN, INTEGER, SqlType

# These only group the operands of a CASE or a call.
CLAUSES: Final = (ast.When, ast.Lambda, ast.IntervalUnit, queries.OrderItem, queries.Over, queries.FrameBound)


def typed_term(form: Expression, inputs: Mapping[Expression, Input], checker: Checker) -> Term:
    """The checker's scope must resolve the inputs. It remembers what it has checked, so a checked expression costs no second check."""
    if isinstance(form, ast.Literal):
        return Term(form, form.type)
    found = inputs.get(form)
    if found is not None:
        return Term(form, found.type, input=found)
    sql_type = None if isinstance(form, CLAUSES) else _type_if_valid(form, checker)
    return Term(form, sql_type, [typed_term(child, inputs, checker) for child in children(form)])


def _type_if_valid(form: Expression, checker: Checker) -> SqlType | None:
    """A part can be invalid alone, like a use of a lambda's variable. The check of the whole expression reports any real error."""
    try:
        return checker.check(form).type
    except SqlError:
        return None


def divides_integers(form: Expression, inputs: Mapping[Expression, Input], checker: Checker) -> bool:
    """Whether a part of the expression discards the fraction of a quotient."""
    if not any(map(_is_division, ast.walk(form))):
        return False
    terms = typed_term(form, inputs, checker).walk()
    return any(_is_division(term.form) and term.input is None and term.type in (INTEGER, BIGINT) for term in terms)


def _is_division(form: Expression) -> bool:
    return isinstance(form, ast.Arithmetic) and form.operator == "/"


def cast_term(term: Term, target: SqlType) -> Term:
    return Term(ast.Cast(term.form, target, position=term.form.position), target, [term])


def conjunction(terms: Sequence[Term]) -> Term:
    combined = terms[0]
    for term in terms[1:]:
        combined = Term(ast.Logical("AND", combined.form, term.form, position=combined.form.position), BOOLEAN, [combined, term])
    return combined


def conjunct_terms(condition: Term) -> Iterator[Term]:
    """Split a condition at its top-level ANDs."""
    pending = [condition]
    while pending:
        term = pending.pop()
        if isinstance(term.form, ast.Logical) and term.form.operator == "AND" and term.input is None:
            pending += reversed(term.operands)
        else:
            yield term
