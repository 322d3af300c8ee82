"""Evaluates `--where` filters such as `value.amount > 100 and key != "test"`, written in a small subset of Python.

The available names are value, key, headers, topic, partition, offset and timestamp. A dot selects a field. A missing field is None.
`odradek.values.comparison` defines the operators. No other Python syntax is accepted, and nothing can be called.
"""

from __future__ import annotations

import ast
import operator
from collections.abc import Callable, Iterator, Mapping
from decimal import Decimal
from functools import partial
from itertools import pairwise
from typing import Any, Final

from odradek.base.errors import InvalidInput
from odradek.toolkit.display.record_json import decoded, envelope, text_of
from odradek.toolkit.selection.record_filter import Predicate, check_decoded
from odradek.values.comparison import EpochMillis, equal, is_member, ordered

Names = Mapping[str, Any]
NAMES: Final = ("value", "key", "headers", "topic", "partition", "offset", "timestamp")
EXPRESSION_LENGTH_MAX: Final = 2_000
_RECORD: Final = "record"

_COMPARISONS: Final[Mapping[type[ast.cmpop], Callable[[Any, Any], bool]]] = {
    ast.Eq: equal,
    ast.NotEq: lambda one, other: not equal(one, other),
    ast.Lt: partial(ordered, operator.lt),
    ast.LtE: partial(ordered, operator.le),
    ast.Gt: partial(ordered, operator.gt),
    ast.GtE: partial(ordered, operator.ge),
    ast.In: is_member,
    ast.NotIn: lambda one, many: many is not None and not (one is None and isinstance(many, str)) and not is_member(one, many),
    ast.Is: operator.is_,
    ast.IsNot: operator.is_not,
}


class _Repeated(list[Any]):
    """The values of a header name that occurs several times."""


def _for_each_value(comparison: ast.cmpop) -> Callable[[Any, Any], bool]:
    """A comparison holds if it does for any value of a repeated header, so a negated one must hold for all."""
    compare, combine = _COMPARISONS[type(comparison)], all if isinstance(comparison, ast.NotEq | ast.NotIn | ast.IsNot) else any

    def compare_each(one: Any, other: Any) -> bool:
        if isinstance(one, _Repeated):
            return combine(compare_each(value, other) for value in one)
        return combine(compare(one, value) for value in other) if isinstance(other, _Repeated) else compare(one, other)

    return compare_each


def condition(text: str) -> Predicate:
    """Compile a condition. Raises InvalidInput if it is invalid."""
    try:
        if len(text) > EXPRESSION_LENGTH_MAX:
            raise ValueError("it is too long")
        evaluate = _evaluator(ast.parse(text.strip(), mode="eval").body, text.strip())
    except (SyntaxError, ValueError, ArithmeticError, RecursionError) as error:
        what = error.msg if isinstance(error, SyntaxError) else str(error)
        raise InvalidInput(f"{text!r} is not a valid filter: {what}") from error
    return lambda record: bool(evaluate({**envelope(record), "timestamp": EpochMillis(record.timestamp_ms), _RECORD: record}))


def timestamp_literals(text: str) -> Iterator[str]:
    """The texts that a valid condition compares with the record's timestamp."""
    for node in ast.walk(ast.parse(text.strip(), mode="eval")):
        if not isinstance(node, ast.Compare):
            continue
        operands = (node.left, *node.comparators)
        if any(isinstance(operand, ast.Name) and operand.id == "timestamp" for operand in operands):
            yield from (part.value for part in ast.walk(node) if isinstance(part, ast.Constant) and isinstance(part.value, str))


def _evaluator(node: ast.expr, source: str) -> Callable[[Names], Any]:
    match node:
        case ast.Constant():
            constant = _literal(node, source)
            return lambda names: constant
        case ast.Name():
            field = node.id
            if field not in NAMES:
                raise ValueError(f"unknown name {field}; use {', '.join(NAMES)}, or value.{field} for a field of the value")
            return lambda names: names[field]
        case ast.Attribute(value=inner, attr=name) | ast.Subscript(value=inner, slice=ast.Constant(value=name)):
            return _member(_evaluator(inner, source), name, inner.id if isinstance(inner, ast.Name) else "")
        case ast.BoolOp(op=joint, values=parts):
            evaluators = [_evaluator(part, source) for part in parts]
            combine = all if isinstance(joint, ast.And) else any
            return lambda names: combine(evaluate(names) for evaluate in evaluators)
        case ast.UnaryOp(op=ast.Not(), operand=inner):
            negated = _evaluator(inner, source)
            return lambda names: not negated(names)
        case ast.UnaryOp(op=ast.USub(), operand=ast.Constant(value=int() | float()) as inner):
            negative = Decimal(_literal(inner, source)).copy_negate()
            return lambda names: negative
        case ast.List(elts=elements) | ast.Tuple(elts=elements):
            members = [_evaluator(element, source) for element in elements]
            return lambda names: [member(names) for member in members]
        case ast.Compare(left=left, ops=comparisons, comparators=others):
            return _comparison([_evaluator(one, source) for one in (left, *others)], list(map(_for_each_value, comparisons)))
        case _:
            raise ValueError(f"{ast.unparse(node)} is not allowed: use only names, literals and comparisons")


def _literal(node: ast.Constant, source: str) -> Any:
    """A number with a fraction keeps the digits that were typed."""
    return Decimal(ast.get_source_segment(source, node) or "") if isinstance(node.value, float) else node.value


def _member(evaluate: Callable[[Names], Any], name: Any, part: str) -> Callable[[Names], Any]:
    def member(names: Names) -> Any:
        # A key is text, unless the condition selects one of its fields.
        whole = decoded(names[_RECORD].key) if part == "key" else evaluate(names)
        if part in ("key", "value") and name != "base64":
            check_decoded(names[_RECORD], part, whole)
        if part == "headers" and len(found := [one.value for one in names[_RECORD].headers if one.key == name]) > 1:
            return _Repeated(map(text_of, found))
        if isinstance(whole, dict):
            return whole.get(name)
        is_index = isinstance(whole, list) and isinstance(name, int) and -len(whole) <= name < len(whole)
        return whole[name] if is_index else None

    return member


def _comparison(operands: list[Callable[[Names], Any]], comparisons: list[Callable[[Any, Any], bool]]) -> Callable[[Names], bool]:
    def compare(names: Names) -> bool:
        values = [operand(names) for operand in operands]
        return all(compared(*pair) for compared, pair in zip(comparisons, pairwise(values), strict=True))

    return compare
