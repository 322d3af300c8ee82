"""An SQL condition as a predicate over decoded records, whose types can differ from record to record.

A field is compared with a number or a timestamp by `odradek.values.comparison`, as in `consume --where`. The rest is compiled SQL.
"""

from __future__ import annotations

import operator
from collections.abc import Callable
from decimal import Decimal
from functools import lru_cache, partial
from itertools import product
from typing import Any, Final

from odradek.client import ConsumerRecord
from odradek.sql.engines.adhoc.json_columns import shape_of
from odradek.sql.errors import NotSupported, SqlError
from odradek.sql.language.codegen.compiler import compile_predicate
from odradek.sql.language.codegen.writer import EvaluationError
from odradek.sql.language.expressions.scope import Scope
from odradek.sql.language.functions.registry import FunctionKind, Functions
from odradek.sql.language.syntax.batch_features import batch_feature
from odradek.sql.language.syntax.expressions import (
    Between,
    ColumnRef,
    Comparison,
    Dereference,
    Expression,
    FunctionCall,
    InList,
    Literal,
    Parameter,
    rewrite,
    walk,
)
from odradek.sql.language.syntax.parser import parse_expression
from odradek.sql.language.syntax.queries import Exists, InSubquery, ScalarSubquery
from odradek.sql.language.types.sql_types import BOOLEAN, Row, SqlType, decimal_type_of
from odradek.toolkit.display.record_json import decoded, text_of
from odradek.toolkit.selection.record_filter import Predicate, check_decoded
from odradek.values.comparison import EpochMillis, Incomparable, equal, is_member, is_number, is_time, ordered

# The condition is compiled once for each combination of types that its fields have.
_COMPILED_MAX: Final = 256
# A comparison that fails is harmless if neither outcome changes the result. Up to this many are tested for that.
_UNDECIDED_MAX: Final = 4
_RELATIONS: Final[dict[str, Callable[[Any, Any], bool]]] = {
    "=": equal,
    "<>": lambda one, other: not equal(one, other),
    "<": partial(ordered, operator.lt),
    "<=": partial(ordered, operator.le),
    ">": partial(ordered, operator.gt),
    ">=": partial(ordered, operator.ge),
}

_Path = tuple[str, ...]
# A column of the compiled condition: a field, or the result of a test of that field.
_Column = tuple[_Path, Callable[[Any], bool] | None]


def sql_condition(text: str) -> Predicate:
    """Compile a condition such as `amount > 100 AND customer.country = 'DE'`.

    Names match fields in any case. ROWKEY, ROWVALUE, ROWTIME, ROWPARTITION and ROWOFFSET name the parts of the record. A missing field is
    NULL. The predicate raises ValueError if a record's types do not fit the condition, or if a function fails.

    Raises:
        SqlError: the text is not a condition on one record.
    """
    functions = Functions()
    columns: dict[_Column, int] = {}

    def numbered(node: Expression) -> Expression | None:
        operand, test = _comparison(node)
        if (path := _path(operand)) is None:
            return None
        return ColumnRef(path[-1], str(columns.setdefault((path, test), len(columns))), position=node.position)

    parsed = parse_expression(text)
    for node in walk(parsed):
        if isinstance(node, FunctionCall) and functions.get(node.name).kind is not FunctionKind.SCALAR:
            raise SqlError(f"{node.name} is not a function of one record.", node.position)
        if feature := batch_feature(node):
            raise NotSupported(f"{feature} is not supported in a record filter.", node.position)
        if isinstance(node, ScalarSubquery | InSubquery | Exists | Parameter):
            raise SqlError("A record filter cannot have subqueries or parameters.", node.position)
    condition = rewrite(parsed, numbered)

    @lru_cache(maxsize=_COMPILED_MAX)
    def compile_for(types: tuple[SqlType | None, ...]) -> Callable[[Row], bool]:
        def resolve(node: Expression) -> tuple[int, SqlType] | None:
            found = types[int(node.source or 0)] if isinstance(node, ColumnRef) else None
            return (int(node.source or 0), found) if isinstance(node, ColumnRef) and found is not None else None

        bound = rewrite(condition, lambda node: Literal(None, None) if isinstance(node, ColumnRef) and resolve(node) is None else None)
        return compile_predicate(bound, Scope(resolve, functions, standard=True))

    def evaluate(values: dict[int, Any]) -> bool:
        try:
            typed = [_typed(values[index]) for index in range(len(columns))]
            return compile_for(tuple(type_ for type_, _ in typed))(tuple(value for _, value in typed))
        except (SqlError, EvaluationError, TypeError) as error:
            raise ValueError(str(error)) from error

    def matches(record: ConsumerRecord) -> bool:
        value = decoded(record.value)
        values: dict[int, Any] = {}
        errors: dict[int, Incomparable] = {}
        for index, (path, test) in enumerate(columns):
            found = _part(record, value, path)
            try:
                values[index] = found if test is None or found is None else test(EpochMillis(found) if path == ("ROWTIME",) else found)
            except Incomparable as error:
                errors[index] = error
        if not errors:
            return evaluate(values)
        if len(errors) <= _UNDECIDED_MAX:
            results = {evaluate(values | dict(zip(errors, one, strict=True))) for one in product((True, False), repeat=len(errors))}
            if len(results) == 1:
                return results.pop()
        raise next(iter(errors.values()))

    if not columns:
        compile_for(())
    return matches


def _comparison(node: Expression) -> tuple[Expression, Callable[[Any], bool] | None]:
    """Split a comparison with numbers or timestamps into its operand and a test. Other nodes have no test."""
    match node:
        case Comparison(operator=name, left=left, right=right) if name in _RELATIONS:
            if constants := _constants(right):
                return left, lambda one: _RELATIONS[name](one, constants[0])
            if constants := _constants(left):
                return right, partial(_RELATIONS[name], constants[0])
        case Between() if constants := _constants(node.low, node.high):
            return node.operand, lambda one: ordered(operator.ge, one, constants[0]) and ordered(operator.le, one, constants[1])
        case InList() if constants := _constants(*node.values):
            return node.operand, lambda one: is_member(one, constants)
    return node, None


def _constants(*nodes: Expression) -> list[Any]:
    values = [node.value for node in nodes if isinstance(node, Literal) and (is_number(node.value) or is_time(node.value))]
    return values if len(values) == len(nodes) else []


def _typed(value: Any) -> tuple[SqlType | None, Any]:
    if value is None or isinstance(value, bool):
        return None if value is None else BOOLEAN, value
    if isinstance(value, Decimal):
        return decimal_type_of(value), value
    value = _without_decimals(value)
    shape = shape_of([value])
    return shape.type, shape.convert(value)


def _without_decimals(value: Any) -> Any:
    """Arrays and structs get their types by JSON inference, so their decimals become doubles, or text if a double would round them."""
    if isinstance(value, dict):
        return {name: _without_decimals(one) for name, one in value.items()}
    if isinstance(value, list):
        return list(map(_without_decimals, value))
    if isinstance(value, Decimal):
        return float(value) if Decimal(repr(float(value))) == value else str(value)
    return value


def _part(record: ConsumerRecord, value: Any, path: _Path) -> Any:
    parts = {"ROWVALUE": value, "ROWTIME": record.timestamp_ms, "ROWPARTITION": record.partition, "ROWOFFSET": record.offset}
    if path == ("ROWKEY",):
        return text_of(record.key)
    if len(path) == 1 and path[0] in parts:
        return parts[path[0]]
    if path[0] == "ROWKEY":
        check_decoded(record, "key", key := decoded(record.key))
        return _field(key, path[1:])
    check_decoded(record, "value", value)
    return _field(value, path[1:] if path[0] == "ROWVALUE" else path)


def _path(node: Expression) -> _Path | None:
    if isinstance(node, ColumnRef):
        return (node.name,) if node.source is None else (node.source, node.name)
    if isinstance(node, Dereference) and (base := _path(node.base)) is not None:
        return (*base, node.name)
    return None


def _field(value: Any, path: _Path) -> Any:
    for name in path:
        if not isinstance(value, dict):
            return None
        folded = name.upper()
        value = value[name] if name in value else next((one for key, one in value.items() if str(key).upper() == folded), None)
    return value
