"""Chooses an overload by the steps in the chapter "Type Conversion" of PostgreSQL's manual, and converts the arguments."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial, reduce
from typing import Final, NamedTuple

from odradek.sql.errors import SqlError
from odradek.sql.language.dialect import Dialect
from odradek.sql.language.expressions.overloads import Resolved, expanded, substituted
from odradek.sql.language.expressions.standard_casts import (
    as_numeric,
    category,
    convert,
    is_implicit,
    known_type,
    postgres_type,
    shared_type,
)
from odradek.sql.language.expressions.typed import Applied, Constant, Typed
from odradek.sql.language.functions.signatures import Argument, Function, Generic, Signature
from odradek.sql.language.functions.standard.intervals import unit_named
from odradek.sql.language.functions.standard.text_forms import is_document, type_name
from odradek.sql.language.functions.standard.times import FIELD_SCALES
from odradek.sql.language.types.sql_types import DATE, INTERVAL, JSON, JSONB, NUMERIC, STRING, TIME_US, ArrayType, DecimalType, SqlType
from odradek.sql.sqlstates import AMBIGUOUS_FUNCTION, UNDEFINED_FUNCTION

# The widest decimal of Arrow.
_PRECISION_MAX: Final = 76
_ITEM: Final = Generic("T")
_ARRAY: Final = Generic("ARRAY", (_ITEM,))


class NoOverload(SqlError):
    """No overload accepts the types of the arguments."""


class _Candidate(NamedTuple):
    signature: Signature
    parameters: list[Argument]
    targets: list[SqlType]
    result: SqlType | None


def resolve(function: Function, operands: Sequence[Typed], dialect: Dialect, revision: int) -> Resolved:
    given = list(map(known_type, operands))
    candidates = [found for one in function.signatures if (found := _candidate(one, given))]
    if len(candidates) > 1:
        candidates = _best(candidates, [one and postgres_type(one) for one in given], is_operator=not function.name.isidentifier())
    if len(candidates) != 1:
        kind, types = "Function" if function.name.isidentifier() else "Operator", ", ".join(map(type_name, given))
        problem, sqlstate = ("is not unique", AMBIGUOUS_FUNCTION) if candidates else ("does not exist", UNDEFINED_FUNCTION)
        # The parser passes the argument of `unnest(...) WITH ORDINALITY` to an internal function.
        name = "unnest" if function.name.upper() == "WITH_ORDINALITY" else function.name.lower()
        raise NoOverload(f"{kind} {name}({types}) {problem}.", hint="You might need to add explicit type casts.", sqlstate=sqlstate)
    signature, parameters, targets, result = candidates[0]
    arguments = [
        as_numeric(one, dialect) if to == NUMERIC else convert(one, to, dialect, revision)
        for one, to in zip(operands, targets, strict=True)
    ]
    if signature.result_type is not None:
        result = signature.result_type(targets)
    if result == NUMERIC and (digits := _known_digits(function.name, arguments)) and sum(digits) <= _PRECISION_MAX:
        result = DecimalType(sum(digits), digits[1])
    return Resolved(signature, parameters, arguments, result)


def _candidate(signature: Signature, given: Sequence[SqlType | None]) -> _Candidate | None:
    if (parameters := expanded(signature, len(given))) is None:
        return None
    pairs = [(parameter.accepts, one) for parameter, one in zip(parameters, given, strict=True)]
    items = [one.item if to == _ARRAY and isinstance(one, ArrayType) else one for to, one in pairs if to in (_ITEM, _ARRAY)]
    item = reduce(shared_type, items, None) or STRING
    if isinstance(item, ArrayType):
        # PostgreSQL would treat these as one array with several dimensions.
        return None
    bindings = {"T": postgres_type(item) if None in items else item}
    targets = [substituted(to, bindings) or one or STRING for to, one in pairs]
    if not all(one is None or _converts(one, target) for one, target in zip(given, targets, strict=True)):
        return None
    return _Candidate(signature, parameters, targets, substituted(signature.returns, bindings))


def _converts(source: SqlType, target: SqlType) -> bool:
    return (
        is_implicit(source, target)
        or (is_document(source) and target in (JSON, JSONB))
        or (postgres_type(source), target) == (TIME_US, INTERVAL)
    )


def _best(candidates: list[_Candidate], given: Sequence[SqlType | None], *, is_operator: bool) -> list[_Candidate]:
    def keep(score: Callable[[list[SqlType]], int]) -> None:
        scores = [score(list(map(postgres_type, one.targets))) for one in candidates]
        candidates[:] = [one for one, own in zip(candidates, scores, strict=True) if own == max(scores)]

    known = {index: one for index, one in enumerate(given) if one is not None}
    if is_operator and len(known) == 1:
        keep(lambda targets: set(targets) == set(known.values()))
    keep(lambda targets: sum(targets[index] == one for index, one in known.items()))
    keep(lambda targets: sum(targets[index] in (one, JSONB if is_document(one) else category(one)[-1]) for index, one in known.items()))
    for index in sorted(set(range(len(given))) - known.keys()):
        preferred = {category(one.targets[index])[-1] for one in candidates}
        if STRING not in preferred and len(preferred) > 1:
            break
        keep(partial(lambda at, wanted, targets: targets[at] == wanted, index, STRING if STRING in preferred else preferred.pop()))
    if len(set(known.values())) == 1:
        keep(lambda targets: all(_converts(one, target) for one in known.values() for target in targets))
    return candidates


def _known_digits(name: str, arguments: Sequence[Typed]) -> tuple[int, int] | None:
    """Return the digits before and after the point, if the scale of a numeric result does not depend on the values."""
    sizes = [(one.type.precision - one.type.scale, one.type.scale) for one in arguments if isinstance(one.type, DecimalType)]
    match name, sizes, arguments:
        case "+" | "-" | "%" | "MOD" | "ABS", _, _ if len(sizes) == len(arguments):
            return max(whole for whole, _ in sizes) + 1, max(scale for _, scale in sizes)
        case "*", [(whole, scale), (other_whole, other_scale)], _:
            return whole + other_whole, scale + other_scale
        case "ROUND" | "TRUNC" | "CEIL" | "CEILING" | "FLOOR", [(whole, _)], [_]:
            return whole + 1, 0
        case "ROUND" | "TRUNC", [(whole, _)], [_, Constant(_, int(scale))]:
            return whole + 1, max(scale, 0)
        case "FLOOR", [], [Applied(name="/", arguments=[Typed(DecimalType(precision, scale)), Constant(DecimalType(_, 0))])]:
            return precision - scale + 1, 0
        case "EXTRACT", _, [Constant(_, str(unit)), time]:
            return 16 if time.type == INTERVAL else 12, 0 if time.type == DATE else FIELD_SCALES.get(unit_named(unit), 0)
    return None
