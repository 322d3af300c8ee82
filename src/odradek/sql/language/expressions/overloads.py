"""Chooses the overload of a function and converts the arguments to its parameter types.

Exact matches come first, then matches that widen numbers, then matches that parse string literals (under ksqlDB's rules, only as times).
Among equals, ksqlDB prefers a fixed parameter list, then a longer one, then fewer type variables.
"""

from __future__ import annotations

import enum
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final, TypeAlias

from odradek.sql.errors import SqlError, WrongType
from odradek.sql.language.expressions.casts import ConversionError, cast
from odradek.sql.language.expressions.coercion import as_decimal, common_type, is_string_literal, parsed_literal, widens
from odradek.sql.language.expressions.typed import Closure, Constant, Typed, Variable
from odradek.sql.language.functions.signatures import Argument, Function, Generic, ParameterType, Signature
from odradek.sql.language.syntax import expressions as ast
from odradek.sql.language.syntax.formatting import bare
from odradek.sql.language.types.sql_types import BIGINT, INTEGER, STRING, ArrayType, DecimalType, MapType, SqlType, StructType, is_time

# A lambda is checked only after the other arguments have determined the types of its variables.
Operand: TypeAlias = Typed | ast.Lambda | ast.IntervalUnit
Bindings: TypeAlias = dict[str, SqlType]

# ksqlDB's error messages spell these built-in functions as shown, aggregates in upper case, and the others in lower case.
_SPELLINGS: Final = {
    name.upper(): name
    for name in (
        *("Abs", "Ceil", "Chr", "Floor", "LPad", "RPad", "Round", "ARRAY_CONTAINS", "ARRAY_JOIN", "ARRAY_LENGTH", "AS_MAP", "AS_VALUE"),
        *("COALESCE", "ENTRIES", "GENERATE_SERIES", "IFNULL", "IS_JSON_STRING", "JSON_ARRAY_CONTAINS", "JSON_ARRAY_LENGTH", "JSON_CONCAT"),
        *("JSON_ITEMS", "JSON_KEYS", "JSON_RECORDS", "NULLIF", "TO_JSON_STRING", "UUID", "avg", "collect_list", "collect_set"),
        *("correlation", "histogram", "sum_list"),
    )
}


class _Leniency(enum.IntEnum):
    EXACT = 0
    WIDEN = 1
    PARSE_LITERALS = 2


@dataclass(frozen=True)
class Resolved:
    signature: Signature
    # One parameter and one converted argument per position of the call.
    parameters: Sequence[Argument]
    arguments: Sequence[Typed]
    type: SqlType | None


def resolve(
    function: Function, operands: Sequence[Operand], standard: bool, check_body: Callable[[ast.Lambda, Sequence[Variable]], Typed]
) -> Resolved:
    signature, parameters, bindings = _choose(function, operands, standard)
    arguments: list[Typed] = []
    for parameter, operand in zip(parameters, operands, strict=True):
        if isinstance(operand, ast.IntervalUnit):
            arguments.append(Constant(None, operand.unit))
        elif isinstance(operand, ast.Lambda):
            assert isinstance(parameter.accepts, Generic)
            arguments.append(_closure(function, operand, parameter.accepts, bindings, check_body))
        else:
            target = substituted(parameter.accepts, bindings)
            arguments.append(cast(parsed_literal(operand, target) if target and is_string_literal(operand) else operand, target))
    if signature.result_type is None:
        return Resolved(signature, parameters, arguments, substituted(signature.returns, bindings))
    types = [argument.type for argument in arguments]
    return Resolved(signature, parameters, arguments, None if None in types else signature.result_type(types))


def _choose(function: Function, operands: Sequence[Operand], standard: bool) -> tuple[Signature, list[Argument], Bindings]:
    for leniency in _Leniency:
        candidates = [
            (signature, parameters, bindings)
            for signature in function.signatures
            if (parameters := expanded(signature, len(operands))) is not None
            and (bindings := _bind_all(parameters, operands, leniency, standard)) is not None
        ]
        if not candidates:
            continue
        # The sort is stable and overloads are declared from narrow to wide, so the first of equals is the narrowest.
        candidates.sort(key=lambda candidate: _rank(candidate[0]))
        is_tied = len(candidates) > 1 and _rank(candidates[0][0]) == _rank(candidates[1][0])
        # ksqlDB rejects every tie. A tie that a literal causes, as in GREATEST(bigint_column, 0), has an obvious answer.
        has_literal = any(isinstance(operand, Constant) and operand.type is not None for operand in operands)
        if is_tied and not (standard or function.is_addition or has_literal):
            advice = "Use CAST() to explicitly cast your parameters to one of the supported function calls.\nValid function calls are:"
            raise _failure(function, operands, "cannot be resolved due to ambiguous method parameters", advice)
        return candidates[0]
    raise _failure(function, operands, "does not accept parameters", "Valid alternatives are:")


def _rank(signature: Signature) -> tuple[bool, int, int]:
    arguments = signature.arguments
    return any(each.is_variadic for each in arguments), -len(arguments), sum(_has_variable(each.accepts) for each in arguments)


def _has_variable(accepts: ParameterType) -> bool:
    return isinstance(accepts, Generic) and (accepts.is_variable or accepts.base == "ANY" or any(map(_has_variable, accepts.parts)))


def expanded(signature: Signature, count: int) -> list[Argument] | None:
    """Repeat the variadic parameter so that there are `count` parameters."""
    repeats = count - len(signature.arguments) + 1
    parameters = [copy for each in signature.arguments for copy in [each] * (repeats if each.is_variadic else 1)]
    return parameters if len(parameters) == count else None


def _bind_all(parameters: Sequence[Argument], operands: Sequence[Operand], leniency: _Leniency, standard: bool) -> Bindings | None:
    bindings: Bindings = {}
    # String literals go last, so that they can adapt to the type variables that the other arguments bind.
    pairs = sorted(zip(parameters, operands, strict=True), key=lambda pair: isinstance(pair[1], Typed) and is_string_literal(pair[1]))
    for parameter, operand in pairs:
        accepts = parameter.accepts
        if isinstance(operand, ast.Lambda):
            fits = isinstance(accepts, Generic) and accepts.base == "LAMBDA" and len(accepts.parts) == len(operand.arguments) + 1
        elif isinstance(operand, ast.IntervalUnit):
            fits = accepts.base == "INTERVALUNIT"
        else:
            if leniency is _Leniency.PARSE_LITERALS and is_string_literal(operand) and (target := substituted(accepts, bindings)):
                if not (standard or is_time(target) or target == STRING):
                    return None
                try:
                    operand = parsed_literal(operand, target)
                except ConversionError:
                    return None
            fits = operand.type is None or _bind(accepts, operand.type, bindings, leniency > _Leniency.EXACT)
        if not fits:
            return None
    return bindings


def _bind(accepts: ParameterType, actual: SqlType, bindings: Bindings, may_widen: bool) -> bool:
    if not isinstance(accepts, Generic):
        return widens(actual, accepts) if may_widen else actual == accepts or actual.base == accepts.base == "DECIMAL"
    if accepts.base == "ARRAY":
        return isinstance(actual, ArrayType) and _bind(accepts.parts[0], actual.item, bindings, may_widen)
    if accepts.base == "MAP":
        key, value = accepts.parts
        return (
            isinstance(actual, MapType) and _bind(key, actual.key, bindings, may_widen) and _bind(value, actual.value, bindings, may_widen)
        )
    if accepts.base == "DECIMAL" and (isinstance(actual, DecimalType) or (may_widen and actual in (INTEGER, BIGINT))):
        actual, may_widen = as_decimal(actual), True
    elif not accepts.is_variable:
        return accepts.base == "ANY"
    bound = bindings.setdefault(accepts.base, actual)
    if (bound == actual or may_widen) and (wider := common_type(bound, actual)) is not None:
        bindings[accepts.base] = wider
        return True
    return bound == actual


def substituted(accepts: ParameterType, bindings: Bindings) -> SqlType | None:
    """Return the type that a parameter has in this call, or None if only NULLs could have determined it."""
    if not isinstance(accepts, Generic):
        return accepts
    parts = [part for each in accepts.parts if (part := substituted(each, bindings)) is not None]
    if accepts.base == "ARRAY" and len(parts) == 1:
        return ArrayType(*parts)
    if accepts.base == "MAP" and len(parts) == 2:
        return MapType(*parts)
    return bindings.get(accepts.base)


def _closure(
    function: Function,
    operand: ast.Lambda,
    accepts: Generic,
    bindings: Bindings,
    check_body: Callable[[ast.Lambda, Sequence[Variable]], Typed],
) -> Closure:
    variables = tuple(Variable(substituted(part, bindings)) for part in accepts.parts[:-1])
    body = check_body(operand, variables)
    expected = substituted(accepts.parts[-1], bindings)
    if body.type is not None and expected is None:
        bindings[accepts.parts[-1].base] = body.type
    elif body.type is not None and expected is not None and (not widens(body.type, expected) or _rounds(body.type, expected)):
        raise SqlError(
            f"The lambda passed to {function.name} must return {expected}, but returns {body.type}.",
            operand.position,
            "Cast the lambda's result or the initial state.",
        )
    elif body.type == expected and accepts.parts[-1].base in bindings and (shared := common_type(body.type, expected)):
        # The result keeps a time unit only if the lambda does.
        bindings[accepts.parts[-1].base] = shared
    return Closure(None, variables, cast(body, expected))


def _rounds(source: SqlType, target: SqlType) -> bool:
    """Return whether a widening conversion would drop digits after the point."""
    if isinstance(source, StructType) and isinstance(target, StructType):
        fields = dict(target.fields)
        return any(_rounds(part, fields[name]) for name, part in source.fields)
    if isinstance(source, ArrayType) and isinstance(target, ArrayType):
        return _rounds(source.item, target.item)
    if isinstance(source, MapType) and isinstance(target, MapType):
        return _rounds(source.key, target.key) or _rounds(source.value, target.value)
    return isinstance(source, DecimalType) and isinstance(target, DecimalType) and source.scale > target.scale


def _failure(function: Function, operands: Sequence[Operand], problem: str, advice: str) -> SqlError:
    name = function.name
    if function.path == "internal" and not function.is_addition:
        name = _SPELLINGS.get(name, name if function.category == "AGGREGATE" else name.lower())
    alternatives = "\n".join(f"{name}({', '.join(map(str, signature.arguments))})" for signature in function.signatures)
    return WrongType(
        f"Function '{name}' {problem} ({', '.join(map(_described, operands))}).\n{advice}\n{alternatives}\n"
        "For detailed information on a function run: DESCRIBE FUNCTION <Function-Name>;"
    ).expecting(*(argument.accepts for signature in function.signatures for argument in signature.arguments))


def _described(operand: Operand) -> str:
    if isinstance(operand, ast.Lambda):
        return f"LAMBDA ({', '.join(operand.arguments)})"
    if isinstance(operand, ast.IntervalUnit):
        return "INTERVAL UNIT"
    return "null" if operand.type is None else operand.type.format(bare)
