"""Like `native`, for the standard dialect. Its checker has chosen every overload and cast, which this maps to DuckDB's operators."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from datetime import UTC, tzinfo
from decimal import Decimal
from functools import reduce
from typing import Final, final

from odradek.sql.engines.adhoc.native import PLAIN_NUMBERS, TEXT_LENGTH_MAX, NotNative
from odradek.sql.engines.adhoc.program import Program, Sql
from odradek.sql.engines.adhoc.text_times import once
from odradek.sql.engines.adhoc.zone_macros import COVERED, in_zone
from odradek.sql.engines.duck.storage import DECIMAL_DIGITS_MAX, literal, storage_of
from odradek.sql.language.binder.comparable import is_container
from odradek.sql.language.expressions import typed
from odradek.sql.language.expressions.checker import Checker
from odradek.sql.language.expressions.coercion import common_type
from odradek.sql.language.expressions.scope import Scope
from odradek.sql.language.expressions.standard_casts import exact_type
from odradek.sql.language.expressions.standard_rules import COMPARISONS
from odradek.sql.language.expressions.typed import Applied, Constant, Typed
from odradek.sql.language.functions.standard import timestamps
from odradek.sql.language.functions.standard.intervals import DAY, MICROSECONDS_IN, parts, unit_named
from odradek.sql.language.syntax.expressions import Expression
from odradek.sql.language.types import sql_types as t
from odradek.sql.language.types.sql_types import DecimalType, SqlType

_INTEGERS: Final = (t.INTEGER, t.BIGINT)
_TIMESTAMPS: Final = (t.TIMESTAMP_US, t.TIMESTAMP_TZ)
_TESTS: Final = {"not {0}": "(NOT {0})", "{0} is None": "({0} IS NULL)", "{0} is not None": "({0} IS NOT NULL)"}
_CALENDAR_UNITS: Final = ("year", "quarter", "month", "week", "day")


def _is_narrow(sql_type: SqlType | None) -> bool:
    return (exact := exact_type(sql_type)) is not None and exact.precision < DECIMAL_DIGITS_MAX - 1


@final
class StandardWriter:
    """The text never raises an error. Python evaluates the rows for which one of `exceptions` is true."""

    def __init__(self, scope: Scope, inputs: list[Sql], program: Program) -> None:
        self.exceptions: dict[str, None] = {}
        self._scope = scope
        self._inputs = inputs
        self._program = program
        self._zone = scope.functions.dialect.zone
        self._variables: dict[Typed, str] = {}

    def write(self, node: Expression, *, as_test: bool = False) -> str:
        """Raises NotNative."""
        return self._text(Checker(self._scope).check(node))

    def _text(self, node: Typed) -> str:
        if len(text := self._node(node)) > TEXT_LENGTH_MAX:
            raise NotNative
        return text

    def _node(self, node: Typed) -> str:
        match node:
            case Constant() if not is_container(node.type):
                return literal(node.value, node.type)
            case typed.Slot():
                return self._inputs[node.index].text
            case typed.Variable():
                return self._variables[node]
            case typed.Let():
                self._variables[node.variable] = self._text(node.value)
                return self._text(node.body)
            case typed.OrderedText():
                return self._text(node.operand)
            case typed.Junction():
                return f"({(' AND ' if node.is_and else ' OR ').join(map(self._text, node.operands))})"
            case typed.Coalesce():
                return f"coalesce({', '.join(map(self._text, node.operands))})"
            case typed.Choice():
                branches = (f"WHEN {self._text(test)} THEN {self._text(result)}" for test, result in node.branches)
                return f"(CASE {' '.join(branches)} ELSE {self._text(node.default)} END)"
            case Applied(name="CAST", arguments=[operand]):
                return self._cast(self._text(operand), operand.type, node.type)
            case Applied() if not is_container(node.type):
                return self._time_function(node) or self._function(node)
            case typed.Operation(_, "{0}[{1}]", [Typed(t.StructType(fields)) as base, Constant(_, name)]):
                return f"struct_extract({self._text(base)}, 'f{[one.name for one in fields].index(name)}')"
            case typed.Operation() if node.template in _TESTS:
                return _TESTS[node.template].format(self._text(node.operands[0]))
        raise NotNative

    def _unless(self, exception: str, text: str) -> str:
        self.exceptions[f"({exception})"] = None
        return text

    def _unless_null(self, text: str, *operands: str) -> str:
        return self._unless(" AND ".join([f"{text} IS NULL", *(f"{one} IS NOT NULL" for one in operands)]), text)

    def _function(self, node: Applied) -> str:
        kind = node.arguments[0].type
        if kind == t.NUMERIC:
            return self._of_numeric(node)
        if is_container(kind) or t.has_spellings(kind):
            raise NotNative
        match node.name, node.arguments:
            case "IN", [value, Constant(_, items)]:
                return f"({self._text(value)} IN ({', '.join(literal(one, kind) for one in items)}))"
            case sign, [left, right] if sign in COMPARISONS:
                return f"({self._text(left)} {sign} {self._text(right)})"
            case "+" | "-" | "*" | "/" | "%", [left, right] if t.is_number(kind) and t.is_number(right.type):
                return self._arithmetic(node.name, node.arguments, node.type)
            # DuckDB backtracks over percent signs.
            case "~~" | "!~~" | "~~*" | "!~~*", [value, Constant(_, str(pattern))] if pattern.count("%") <= 3 and not {*pattern} & {
                *"\\\0"
            }:
                if "*" not in node.name or pattern.isascii():
                    return f"({self._ascii(value) if '*' in node.name else self._text(value)} {node.name} {literal(pattern, t.STRING)})"
            case "LENGTH" | "CHAR_LENGTH", [value] if kind == t.STRING:
                return f"length({self._text(value)})"
            case "LOWER" | "UPPER", [value]:
                return f"{node.name}({self._ascii(value)})"
            case "ABS" | "FLOOR" | "CEIL", [value] if kind == t.DOUBLE:
                return f"{node.name}({self._text(value)})"
        raise NotNative

    def _of_numeric(self, node: Applied) -> str:
        match node.name, node.arguments:
            case "SORT_KEY", [value]:
                return numeric_key(self._text(value))
            # Dashboards compute time buckets this way.
            case "FLOOR", [
                Applied(name="/", arguments=[Typed(DecimalType(_, scale)) as value, Constant(DecimalType(_, 0), Decimal() as size)])
            ]:
                if _is_narrow(value.type) and 0 < (step := int(size) * 10**scale) < 2**62:
                    text = self._text(value)
                    units = self._unless_null(f"TRY(CAST(CAST({text} AS DECIMAL(38, {scale})) * {10**scale} AS BIGINT))", text)
                    # PostgreSQL first rounds such a quotient to at least four places, which can reach the next integer.
                    is_unusual = f"{units} < 0 OR {units} // {step} >= {10**12} OR {units} % {step} >= {step - step // 10_000}"
                    return self._unless(is_unusual, f"TRY_CAST({units} // {step} AS {storage_of(node.type).name})")
        raise NotNative

    def _ascii(self, value: Typed) -> str:
        text = self._text(value)
        return self._unless(f"strlen({text}) <> length({text})", text)

    def _arithmetic(self, sign: str, operands: Sequence[Typed], result: SqlType | None) -> str:
        one, other = map(self._text, operands)
        if result in _INTEGERS:
            return self._cast(self._unless_null(f"TRY({one} {sign} {other})", one, other), t.BIGINT, result)
        if result == t.DOUBLE:
            text = self._unless(f"{other} = 0", f"({one} / nullif({other}, 0))") if sign == "/" else f"({one} {sign} {other})"
            return self._unless(f"isinf({text})" + f" OR {text} = 0 AND {one} <> 0 AND {other} <> 0" * (sign in "*/"), text)
        if _is_narrow(result) and sign in "+-*":
            wide = [
                f"CAST({self._text(side)} AS DECIMAL(38, {side.type.scale}))" for side in operands if isinstance(side.type, DecimalType)
            ]
            return f"CAST({wide[0]} {sign} {wide[1]} AS {storage_of(result).name})"
        raise NotNative

    def _cast(self, text: str, source: SqlType | None, target: SqlType | None) -> str:
        plain, old = f"TRY_CAST({text} AS {storage_of(target).name})", exact_type(source)
        if source in _INTEGERS and target in _INTEGERS:
            return text if target == t.BIGINT else self._unless(f"{text} NOT BETWEEN {-(2**31)} AND {2**31 - 1}", text)
        if source in (*_INTEGERS, t.BOOLEAN) and target in (t.INTEGER, t.DOUBLE, t.STRING):
            return plain
        if old and storage_of(old).is_plain:
            if target == t.NUMERIC:
                return plain
            if target == t.DOUBLE and old.scale <= 15:
                # DuckDB may round more digits twice.
                return self._unless(f"abs({plain}) >= {10 ** (15 - old.scale)}", plain)
            if isinstance(target, DecimalType) and _is_narrow(target) and 0 <= target.scale - old.scale <= target.precision - old.precision:
                return plain
        if source == t.STRING and target in PLAIN_NUMBERS:
            return self._unless(f"NOT regexp_full_match({text}, '{PLAIN_NUMBERS[target]}')", plain)
        if source in (t.DATE, t.TIMESTAMP, *_TIMESTAMPS) and target in (t.DATE, *_TIMESTAMPS):
            local = self._local(self._micros(text, DAY if source == t.DATE else 1000 if source == t.TIMESTAMP else 1), source)
            return f"({local} // {DAY})" if target == t.DATE else self._instant(local, target)
        raise NotNative

    # Times

    def _micros(self, text: str, factor: int = 1) -> str:
        """Times before 1970 are exceptions, because DuckDB's division rounds toward zero."""
        return self._unless(f"{text} NOT BETWEEN 0 AND {timestamps.LAST // factor}", text if factor == 1 else f"TRY({text} * {factor})")

    def _converted(self, text: str, zone: tzinfo, *, to_local: bool) -> str:
        return text if zone is UTC else self._unless(f"{text} NOT BETWEEN {COVERED}", in_zone(text, zone, self._program, to_local=to_local))

    def _local(self, text: str, kind: SqlType | None) -> str:
        return self._converted(text, self._zone if kind == t.TIMESTAMP_TZ else UTC, to_local=True)

    def _instant(self, text: str, kind: SqlType | None) -> str:
        return self._converted(text, self._zone if kind == t.TIMESTAMP_TZ else UTC, to_local=False)

    def _time_function(self, node: Applied) -> str | None:
        match node.name, node.arguments:
            case "FROM_UNIXTIME", [count] if t.units_per_ms(count.type) <= 1000:
                return self._micros(self._text(count), 1000 // t.units_per_ms(count.type))
            case "+" | "-", [time, Constant(t.INTERVAL, str(by))] if time.type in _TIMESTAMPS:
                months, days, micros = parts(by)
                if not months and (not days or time.type == t.TIMESTAMP_US or self._zone is UTC) and abs(days) * DAY + abs(micros) < 2**55:
                    return self._micros(f"TRY({self._micros(self._text(time))} {node.name} {literal(days * DAY + micros, t.BIGINT)})")
            case "TIMEZONE", [Constant(_, str(name)), time]:
                with suppress(ValueError):
                    return self._converted(self._text(time), timestamps.zone_or_abbreviation(name), to_local=time.type == t.TIMESTAMP_TZ)
            case "DATE_TRUNC", [Constant(_, str(unit)), time] if time.type in _TIMESTAMPS:
                return self._truncated(unit_named(unit), self._micros(self._text(time)), time.type)
            case "EXTRACT", [Constant(_, "epoch"), Applied(name="-", arguments=[end, start])] if start.type in _TIMESTAMPS:
                return _seconds(f"TRY({self._micros(self._text(end))} - {self._micros(self._text(start))})", node.type)
            case "EXTRACT", [Constant(_, "epoch"), time] if time.type in _TIMESTAMPS:
                return _seconds(self._micros(self._text(time)), node.type)
            case "EXTRACT" | "DATE_PART", [Constant(_, str(unit)), time] if time.type in (t.DATE, *_TIMESTAMPS):
                if unit in (*_CALENDAR_UNITS, "dow", "isodow", "doy") or (unit in ("hour", "minute") and time.type != t.DATE):
                    local = self._cast(self._text(time), time.type, t.TIMESTAMP_US)
                    return f"CAST(TRY(date_part('{unit}', make_timestamp({local}))) AS {storage_of(node.type).name})"
        return None

    def _truncated(self, unit: str, text: str, kind: SqlType | None) -> str | None:
        local = self._local(text, kind)
        if size := MICROSECONDS_IN.get(unit):
            return f"({text} - {local} % {size})"
        if unit not in _CALENDAR_UNITS:
            return None
        start = f"TRY(epoch_us(date_trunc('{unit}', make_timestamp({local}))))"
        return start if local == text else in_zone(start, self._zone, self._program, to_local=False)


def bounding_type(node: Typed) -> SqlType | None:
    """Return a type that holds every value of a NUMERIC such as `coalesce(price, 0)`, in which only the scale varies."""
    match node:
        case Constant(t.NUMERIC, value):
            return t.decimal_type_of(value or Decimal(0))
        case Applied(t.NUMERIC, name="CAST", arguments=[operand]):
            return exact_type(operand.type)
        case typed.Coalesce(_, operands):
            types = list(map(bounding_type, operands))
        case typed.Choice(_, branches, default):
            types = [bounding_type(default), *(bounding_type(result) for _, result in branches)]
        case _:
            return None
    return reduce(common_type, types) if all(map(_is_narrow, types)) else None


def numeric_key(text: str) -> str:
    """The same function as `decimals.sort_key`."""

    def key(number: str) -> str:
        digits = f"ltrim(replace({number}, '.', ''), '-0')"
        magnitude = f"(4999 + strlen({digits}) - strlen(split_part({number}, '.', 2))) || rtrim({digits}, '0')"
        negative = f"'n' || translate({magnitude}, '0123456789', '9876543210') || '~'"
        return f"CASE WHEN {digits} = '' THEN 'o' WHEN starts_with({number}, '-') THEN {negative} ELSE 'p' || {magnitude} END"

    return once(text, key)


def _seconds(micros: str, result: SqlType | None) -> str:
    return f"TRY_CAST(CAST({micros} AS DECIMAL(19, 0)) * 0.000001 AS {storage_of(result).name})"
