"""The grammar of expressions, by recursive descent with precedence climbing."""

from __future__ import annotations

import re
from collections.abc import Callable
from decimal import Decimal
from typing import Final

from odradek.sql.errors import LimitExceeded, Position, SqlError
from odradek.sql.language.syntax import expressions as ast
from odradek.sql.language.syntax.analytic_parser import AnalyticParser
from odradek.sql.language.syntax.cursor import Cursor, time_unit
from odradek.sql.language.syntax.expressions import Expression
from odradek.sql.language.syntax.queries import UNIT_MS, Exists, FieldText, InSubquery, Query, ScalarSubquery
from odradek.sql.language.types import sql_types

# Later stages recurse over the tree. Chains of AND and OR are balanced, so only their logarithm counts.
MAX_HEIGHT: Final = 100
_LONGEST_UNBALANCED_CHAIN: Final = 16

_PRECEDENCE: Final = {"||": 1, "+": 2, "-": 2, "*": 3, "/": 3, "%": 3}
_COMPARISONS: Final = {"=": "=", "<>": "<>", "!=": "<>", "<": "<", "<=": "<=", ">": ">", ">=": ">="}
# The functions whose first argument is a time unit. Elsewhere, DAY or HOUR is a column.
_TAKE_A_UNIT: Final = frozenset(["DATEADD", "DATESUB", "TIMEADD", "TIMESUB", "TIMESTAMPADD", "TIMESTAMPSUB"])
NEGATED: Final = {"=": "<>", "<>": "=", "<": ">=", "<=": ">", ">": "<=", ">=": "<"}
# The milliseconds and the months of each unit.
_INTERVAL_UNITS: Final = {
    **{unit.removesuffix("S"): (ms, 0) for unit, ms in UNIT_MS.items()},
    "WEEK": (7 * UNIT_MS["DAYS"], 0),
    "MONTH": (0, 1),
    "QUARTER": (0, 3),
    "YEAR": (0, 12),
}
_INTERVAL_PART: Final = re.compile(r"\s*([+-]?[0-9]{1,12})\s*([A-Za-z]+)\s*")


class ExpressionParser:
    def __init__(self, cursor: Cursor, query: Callable[[], Query]) -> None:
        self._cursor = cursor
        self._query = query
        self.analytics = AnalyticParser(cursor, self.expression)
        self._lambda_variables: list[str] = []
        # The token index of the latest `= ANY(array)`.
        self._any_index = -1

    def expression(self) -> Expression:
        """Parse a whole expression, and check its height."""
        return _checked(self._boolean())

    def value(self) -> Expression:
        """Parse an expression that has no comparison or logical operator at the top."""
        return _checked(self._value())

    def _boolean(self) -> Expression:
        cursor = self._cursor
        with cursor.nested():
            alternatives = []
            while True:
                terms = [self._negation()]
                while cursor.accept("AND"):
                    terms.append(self._negation())
                alternatives.append(chain("AND", terms))
                if not cursor.accept("OR"):
                    return chain("OR", alternatives)

    def _negation(self) -> Expression:
        cursor = self._cursor
        positions = []
        while cursor.at("NOT"):
            positions.append(cursor.take().position)
        start = cursor.index
        result = self._predicate(self._value(), start)
        for position in reversed(positions):
            result = ast.Not(result, position=position)
        return result

    def _predicate(self, left: Expression, start: int) -> Expression:
        cursor = self._cursor
        position = cursor.position
        if cursor.peek().key in _COMPARISONS and cursor.peek(1).key in ("ANY", "SOME", "ALL") and self._at_subquery(2):
            operator, is_all = _COMPARISONS[cursor.take().key], cursor.take().key == "ALL"
            found = InSubquery(left, self._subquery(), NEGATED[operator] if is_all else operator, position=position)
            return ast.Not(found, position=position) if is_all else found
        if cursor.at("=", "ANY", "("):
            cursor.expect("=", "ANY")
            array = self._primary()
            if self._any_index >= start:
                # The result repeats both operands, so nesting would make the tree grow exponentially.
                raise SqlError("An operand of = ANY(array) cannot contain another one.", position, "Use ARRAY_CONTAINS.")
            self._any_index = cursor.index - 1
            return _equals_any(left, array, position)
        if cursor.peek().key in _COMPARISONS:
            return ast.Comparison(_COMPARISONS[cursor.take().key], left, self._value(), position=position)
        if cursor.accept("IS"):
            negated = cursor.accept("NOT")
            word = cursor.one_of("NULL", "DISTINCT", "TRUE", "FALSE")
            if word == "NULL":
                return ast.IsNull(left, negated, position=position)
            if word == "DISTINCT":
                cursor.expect("FROM")
                return ast.Comparison("IS NOT DISTINCT FROM" if negated else "IS DISTINCT FROM", left, self._value(), position=position)
            truth = ast.Literal(word == "TRUE", sql_types.BOOLEAN, position=position)
            return ast.Comparison("IS DISTINCT FROM" if negated else "IS NOT DISTINCT FROM", left, truth, position=position)
        negated = cursor.peek(1).key in ("BETWEEN", "IN", "LIKE", "ILIKE") and cursor.accept("NOT")
        result: Expression
        if cursor.accept("BETWEEN"):
            low = self._value()
            cursor.expect("AND")
            result = ast.Between(left, low, self._value(), position=position)
        elif cursor.accept("IN"):
            if self._at_subquery():
                result = InSubquery(left, self._subquery(), position=position)
            else:
                result = ast.InList(left, cursor.enclosed(self._boolean), position=position)
        elif cursor.at("LIKE") or cursor.at("ILIKE"):
            result = self._like(left)
        else:
            return left
        return ast.Not(result, position=position) if negated else result

    def _like(self, left: Expression) -> Expression:
        cursor = self._cursor
        word = cursor.take()
        pattern = self._value()
        escape = None
        if cursor.accept("ESCAPE"):
            position = cursor.position
            escape = cursor.string()
            if len(escape) != 1:
                raise SqlError(f"{position}: Expected single character escape but got: {escape}", position)
        if word.key == "ILIKE":
            left, pattern = (ast.FunctionCall("LCASE", (each,), position=word.position) for each in (left, pattern))
            escape = escape and escape.lower()
        return ast.Like(left, pattern, escape, position=word.position)

    def _value(self, lowest: int = 1) -> Expression:
        cursor = self._cursor
        left = self._signed()
        while _PRECEDENCE.get(cursor.peek().key, 0) >= lowest:
            operator = cursor.take()
            left = _arithmetic(operator.key, left, self._value(_PRECEDENCE[operator.key] + 1), operator.position)
        return left

    def _signed(self) -> Expression:
        cursor = self._cursor
        signs = []
        while cursor.peek().key in ("+", "-") and not cursor.at_number():
            signs.append(cursor.take())
        result = self._postfix(self._primary())
        for sign in reversed(signs):
            result = ast.Unary(sign.key, result, position=sign.position)
        return result

    def _postfix(self, base: Expression) -> Expression:
        cursor = self._cursor
        while True:
            position = cursor.position
            if cursor.accept("["):
                base = ast.Subscript(base, self._boolean(), position=position)
                cursor.expect("]")
            elif cursor.accept("->", ">"):
                base = FieldText(base, cursor.string(), position=position)
            elif cursor.at("->") and not cursor.at("->", "*"):
                cursor.take()
                position = cursor.position
                base = ast.Dereference(base, cursor.name(), position=position)
            elif cursor.accept("::"):
                base = ast.Cast(base, cursor.sql_type(), position=position)
            elif cursor.accept("AT", "TIME", "ZONE"):
                zones = (ast.Literal(zone, sql_types.STRING, position=position) for zone in ("UTC", cursor.string()))
                base = ast.FunctionCall("CONVERT_TZ", (base, *zones), position=position)
            else:
                return base

    def _primary(self) -> Expression:
        cursor = self._cursor
        position = cursor.position
        if cursor.at_literal():
            return cursor.literal()
        if cursor.peek().kind == "parameter":
            return ast.Parameter(int(cursor.take().text[1:]), position=position)
        if self._at_subquery():
            return ScalarSubquery(self._subquery(), position=position)
        if cursor.accept("("):
            inner = self._boolean()
            if not cursor.accept(")"):
                token = cursor.peek()
                raise cursor.error(f"missing ')' at '{token.text[:80]}'" if token.text else "missing ')' at the end of the statement")
            return inner
        if cursor.accept("EXISTS"):
            return Exists(self._subquery(), position=position)
        if cursor.at("CASE"):
            return self._case()
        if cursor.accept("CAST"):
            cursor.expect("(")
            operand = self._boolean()
            cursor.expect("AS")
            cast = ast.Cast(operand, cursor.sql_type(), position=position)
            cursor.expect(")")
            return cast
        return self._constructor() or self._typed_literal() or self._named()

    def _constructor(self) -> Expression | None:
        cursor = self._cursor
        position = cursor.position
        if cursor.at("ARRAY", "["):
            cursor.take()
            return ast.ArrayConstructor(cursor.enclosed(self._boolean, "[", "]", may_be_empty=True), position=position)
        if cursor.at("MAP", "("):
            cursor.take()
            entries = cursor.enclosed(lambda: (self._boolean(), self._assigned()), may_be_empty=True)
            return ast.MapConstructor(tuple(key for key, _ in entries), tuple(value for _, value in entries), position=position)
        if cursor.at("STRUCT", "("):
            cursor.take()
            fields = cursor.enclosed(lambda: (cursor.name(), self._assigned()), may_be_empty=True)
            return ast.StructConstructor(tuple(name for name, _ in fields), tuple(value for _, value in fields), position=position)
        return None

    def _assigned(self) -> Expression:
        self._cursor.expect(":=")
        return self._boolean()

    def _typed_literal(self) -> Expression | None:
        cursor = self._cursor
        word, position = cursor.peek().key, cursor.position
        if word == "INTERVAL" and cursor.peek(1).kind == "integer":
            cursor.take()
            return self._interval(cursor.take().text)
        if not any(cursor.accept("TIMESTAMP", one, "TIME", "ZONE") for one in ("WITH", "WITHOUT") if word == "TIMESTAMP"):
            if cursor.peek(1).kind != "string" or word not in ("DATE", "TIME", "TIMESTAMP", "DECIMAL", "INTERVAL"):
                return None
            cursor.take()
        text = cursor.string()
        if word == "INTERVAL":
            return self._interval(text)
        if word == "DECIMAL":
            if not re.fullmatch(r"[+-]?(?:[0-9]+\.?[0-9]*|\.[0-9]+)(?:[eE][+-]?[0-9]{1,3})?", text):
                raise SqlError(f"Invalid numeric literal: {text[:80]}", position)
            decimal = Decimal(format(Decimal(text), "f"))
            return ast.Literal(decimal, sql_types.decimal_type_of(decimal), position=position)
        if word == "TIMESTAMP":
            text = "1970-01-01" if text == "epoch" else text.replace(" ", "T", 1)
        return ast.Cast(ast.Literal(text, sql_types.STRING, position=position), sql_types.PRIMITIVES[word], position=position)

    def _interval(self, text: str) -> ast.Interval:
        cursor = self._cursor
        start, position = cursor.peek(-2).position, cursor.peek(-1).position
        if not text.rstrip()[-1:].isalpha() and cursor.peek().key.removesuffix("S") in _INTERVAL_UNITS:
            text += cursor.take().key
            if cursor.at("("):
                # The precision in `DAY (3)` only limits the digits of the literal.
                cursor.enclosed(cursor.number)
        return ast.Interval(*interval_length(text, position), position=start)

    def _named(self) -> Expression:
        cursor = self._cursor
        position = cursor.position
        if cursor.peek().key in ("LEFT", "RIGHT") and cursor.peek(1).key == "(":
            return self._call(cursor.take().key)
        if not cursor.at_name():
            raise cursor.unexpected("Expected an expression.")
        cursor.skip_schema()
        name = cursor.name()
        if cursor.at("("):
            return self._call(name.upper())
        if cursor.at(".") and not cursor.at(".", "*"):
            cursor.take()
            column_position = cursor.position
            return ast.ColumnRef(cursor.name(), name, position=column_position)
        return ast.LambdaVariable(name, position=position) if name in self._lambda_variables else ast.ColumnRef(name, position=position)

    def _call(self, name: str) -> Expression:
        cursor = self._cursor
        position = cursor.peek(-1).position
        if cursor.accept("(", "*"):
            return self.analytics.finish_call(ast.FunctionCall(name, (), position=position))
        cursor.expect("(")
        distinct = cursor.accept("DISTINCT")
        arguments: tuple[Expression, ...] = ()
        if name == "EXTRACT" and cursor.peek(1).key == "FROM":
            part = ast.Literal(cursor.name(), sql_types.STRING, position=position)
            cursor.take()
            name, arguments = "DATE_PART", (part, self._boolean())
        elif name == "POSITION" and not cursor.at(")"):
            with cursor.nested():
                arguments = cursor.separated(self._value)
                if cursor.accept("IN"):
                    name, arguments = "STRPOS", (self._value(), *arguments)
        elif distinct or not cursor.at(")"):
            first = cursor.index
            arguments = cursor.separated(lambda: self._argument(takes_unit=name in _TAKE_A_UNIT and cursor.index == first))
            if name == "SUBSTRING" and len(arguments) == 1 and cursor.accept("FROM"):
                arguments += (self._boolean(), *([self._boolean()] if cursor.accept("FOR") else []))
        return self.analytics.finish_call(ast.FunctionCall(name, arguments, distinct, position=position))

    def _argument(self, *, takes_unit: bool) -> Expression:
        cursor = self._cursor
        position = cursor.position
        if takes_unit and cursor.peek(1).key == "," and (unit := time_unit(cursor.peek().key)):
            cursor.take()
            return ast.IntervalUnit(unit, position=position)
        if not self._at_lambda():
            return self._boolean()
        variables = cursor.enclosed(cursor.name) if cursor.at("(") else (cursor.name(),)
        cursor.expect("=>")
        self._lambda_variables += variables
        body = self._boolean()
        del self._lambda_variables[-len(variables) :]
        return ast.Lambda(variables, body, position=position)

    def _at_lambda(self) -> bool:
        cursor = self._cursor
        if not cursor.at("("):
            return cursor.at_name() and cursor.peek(1).key == "=>"
        ahead = 1
        while cursor.at_name(ahead) and cursor.peek(ahead + 1).key == ",":
            ahead += 2
        return cursor.at_name(ahead) and cursor.peek(ahead + 1).key == ")" and cursor.peek(ahead + 2).key == "=>"

    def _case(self) -> Expression:
        cursor = self._cursor
        position = cursor.take().position
        operand = None if cursor.at("WHEN") else self._boolean()
        whens: list[ast.When] = []
        while not whens or cursor.at("WHEN"):
            start = cursor.position
            cursor.expect("WHEN")
            condition = self._boolean()
            cursor.expect("THEN")
            whens.append(ast.When(condition, self._boolean(), position=start))
        default = self._boolean() if cursor.accept("ELSE") else None
        cursor.expect("END")
        return ast.Case(operand, tuple(whens), default, position=position)

    def _at_subquery(self, ahead: int = 0) -> bool:
        return self._cursor.peek(ahead).key == "(" and self._cursor.peek(ahead + 1).key in ("SELECT", "WITH", "VALUES")

    def _subquery(self) -> Query:
        self._cursor.expect("(")
        query = self._query()
        self._cursor.expect(")")
        return query


def interval_length(text: str, position: Position) -> tuple[int, int]:
    """Return the milliseconds and the months of text such as `1 hour 30 minutes`."""
    ms = months = index = 0
    while index == 0 or index < len(text):
        part = _INTERVAL_PART.match(text, index)
        unit = part and _INTERVAL_UNITS.get(part.group(2).upper().removesuffix("S"))
        if not part or not unit:
            hint = "Use whole years, quarters, months, weeks, days, hours, minutes, seconds or milliseconds."
            raise SqlError(f"Invalid interval: '{text[:80]}'", position, hint)
        ms, months, index = ms + int(part.group(1)) * unit[0], months + int(part.group(1)) * unit[1], part.end()
    return ms, months


def _arithmetic(operator: str, left: Expression, right: Expression, position: Position) -> Expression:
    """An interval is not a value, so `time + interval * number` becomes a call that adds milliseconds."""
    match operator, right:
        case "+" | "-", ast.Arithmetic("*", ast.Interval(ms, 0), factor) | ast.Arithmetic("*", factor, ast.Interval(ms, 0)):
            product = ast.Arithmetic("*", factor, ast.Cast(ast.Literal(str(ms), sql_types.STRING), sql_types.BIGINT), position=position)
            start = ast.FunctionCall("UNIX_TIMESTAMP", (ast.Cast(left, sql_types.TIMESTAMP, position=position),), position=position)
            shift = ast.Cast(ast.FunctionCall("ROUND", (product,), position=position), sql_types.BIGINT)
            return ast.FunctionCall("FROM_UNIXTIME", (ast.Arithmetic(operator, start, shift, position=position),), position=position)
    return ast.Arithmetic(operator, left, right, position=position)


def _equals_any(item: Expression, array: Expression, position: Position) -> Expression:
    """Build `item = ANY(array)`. ARRAY_CONTAINS alone would treat NULL as a value that equals itself."""
    true, false = (ast.Literal(value, sql_types.BOOLEAN, position=position) for value in (True, False))
    is_known = ast.IsNull(item, True, position=position)
    has_item = ast.FunctionCall("ARRAY_CONTAINS", (array, item), position=position)
    has_null = ast.FunctionCall("ARRAY_CONTAINS", (array, ast.Literal(None, None)), position=position)
    length = ast.FunctionCall("ARRAY_LENGTH", (array,), position=position)
    is_empty = ast.Comparison("=", length, ast.Literal(0, sql_types.INTEGER), position=position)
    is_absent = chain("AND", [is_known, ast.IsNull(array, True, position=position), ast.Not(has_null, position=position)])
    whens = (ast.When(chain("AND", [is_known, has_item]), true), ast.When(chain("OR", [is_absent, is_empty]), false))
    return ast.Case(None, whens, None, position=position)


def chain(operator: str, terms: list[Expression]) -> Expression:
    if len(terms) > _LONGEST_UNBALANCED_CHAIN:
        middle = len(terms) // 2
        terms = [chain(operator, terms[:middle]), chain(operator, terms[middle:])]
    result = terms[0]
    for term in terms[1:]:
        result = ast.Logical(operator, result, term, position=term.position)
    return result


def _checked(expression: Expression) -> Expression:
    level = [expression]
    for _ in range(MAX_HEIGHT):
        level = [child for parent in level for child in ast.children(parent)]
        if not level:
            return expression
    raise LimitExceeded(f"Statement is too large to parse: an expression is more than {MAX_HEIGHT} operators deep.", expression.position)
