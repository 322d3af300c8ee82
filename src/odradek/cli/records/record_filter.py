"""Evaluates `--where` filters such as `value.amount > 100 and key != "test"`, written in a small subset of Python.

The available names are value, key, headers, topic, partition, offset and timestamp. A dot selects a field. A missing field is None, and
comparing incompatible types is false. A numeric string, such as a CSV cell, is converted when compared with a number. No other Python
syntax is accepted, and nothing can be called.
"""

from __future__ import annotations

import argparse
import ast
import operator
from collections.abc import Callable, Mapping
from itertools import pairwise
from typing import Any, Final

Names = Mapping[str, Any]
NAMES: Final = ("value", "key", "headers", "topic", "partition", "offset", "timestamp")
EXPRESSION_LENGTH_MAX: Final = 2_000

_COMPARISONS: Final[Mapping[type[ast.cmpop], Callable[[Any, Any], bool]]] = {
    ast.Eq: operator.eq,
    ast.NotEq: operator.ne,
    ast.Lt: operator.lt,
    ast.LtE: operator.le,
    ast.Gt: operator.gt,
    ast.GtE: operator.ge,
    ast.In: lambda one, many: one in many,
    ast.NotIn: lambda one, many: one not in many,
    ast.Is: operator.is_,
    ast.IsNot: operator.is_not,
}


def condition(text: str) -> Callable[[Names], bool]:
    """An argparse type that compiles a filter to a predicate."""
    try:
        if len(text) > EXPRESSION_LENGTH_MAX:
            raise ValueError("it is too long")
        evaluate = _evaluator(ast.parse(text.strip(), mode="eval").body)
    except (SyntaxError, ValueError, RecursionError) as error:
        what = error.msg if isinstance(error, SyntaxError) else str(error)
        raise argparse.ArgumentTypeError(f"{text!r} is not a valid filter: {what}") from error
    return lambda names: bool(evaluate(names))


def _evaluator(node: ast.expr) -> Callable[[Names], Any]:
    match node:
        case ast.Constant():
            constant = node.value
            return lambda names: constant
        case ast.Name():
            field = node.id
            if field not in NAMES:
                raise ValueError(f"unknown name {field}; use {', '.join(NAMES)}, or value.{field} for a field of the value")
            return lambda names: names[field]
        case ast.Attribute(value=inner, attr=name) | ast.Subscript(value=inner, slice=ast.Constant(value=name)):
            return _member(_evaluator(inner), name)
        case ast.BoolOp(op=joint, values=parts):
            evaluators = [_evaluator(part) for part in parts]
            combine = all if isinstance(joint, ast.And) else any
            return lambda names: combine(evaluate(names) for evaluate in evaluators)
        case ast.UnaryOp(op=ast.Not(), operand=inner):
            negated = _evaluator(inner)
            return lambda names: not negated(names)
        case ast.UnaryOp(op=ast.USub(), operand=ast.Constant(value=int() | float() as number)):
            return lambda names: -number
        case ast.List(elts=elements) | ast.Tuple(elts=elements):
            members = [_evaluator(element) for element in elements]
            return lambda names: [member(names) for member in members]
        case ast.Compare(left=left, ops=comparisons, comparators=others):
            return _comparison([_evaluator(one) for one in (left, *others)], [_COMPARISONS[type(one)] for one in comparisons])
        case _:
            raise ValueError(f"{ast.unparse(node)} is not allowed: use only names, literals and comparisons")


def _member(evaluate: Callable[[Names], Any], name: Any) -> Callable[[Names], Any]:
    def member(names: Names) -> Any:
        whole = evaluate(names)
        if isinstance(whole, dict):
            return whole.get(name)
        is_index = isinstance(whole, list) and isinstance(name, int) and -len(whole) <= name < len(whole)
        return whole[name] if is_index else None

    return member


def _comparison(operands: list[Callable[[Names], Any]], comparisons: list[Callable[[Any, Any], bool]]) -> Callable[[Names], bool]:
    def compare(names: Names) -> bool:
        values = [operand(names) for operand in operands]
        try:
            return all(compared(*_alike(*pair)) for compared, pair in zip(comparisons, pairwise(values), strict=True))
        except TypeError:
            return False

    return compare


def _alike(one: Any, other: Any) -> tuple[Any, Any]:
    """Convert a numeric string to a number if the other operand is a number."""
    if isinstance(one, str) and _is_number(other):
        return _number_in(one), other
    if isinstance(other, str) and _is_number(one):
        return one, _number_in(other)
    return one, other


def _is_number(value: Any) -> bool:
    return isinstance(value, int | float) and not isinstance(value, bool)


def _number_in(text: str) -> int | float | str:
    for read in (int, float):
        try:
            return read(text)
        except ValueError:
            continue
    return text
