"""PostgreSQL's grammar of expressions: its precedence, its special forms, and the names that it gives to columns.

It builds the same nodes as ksqlDB's grammar. A special form becomes the call or the operator that PostgreSQL uses for it.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import replace
from decimal import Decimal
from typing import Final

from odradek.base.sql_labels import unfolded
from odradek.changes.source_types import SourceType
from odradek.sql.errors import NotSupported, Position, SqlError, UnknownType
from odradek.sql.language.syntax import expressions as ast
from odradek.sql.language.syntax.cursor import Cursor
from odradek.sql.language.syntax.expression_parser import NEGATED, ExpressionParser
from odradek.sql.language.syntax.expressions import Expression, FunctionCall, Literal
from odradek.sql.language.syntax.json_rows import with_json_rows
from odradek.sql.language.syntax.queries import AnalyticCall, Exists, InSubquery, OrderItem, Query, ScalarSubquery, SelectExpression, Union
from odradek.sql.language.syntax.query_forms import array_of
from odradek.sql.language.syntax.row_forms import RowForms, null_test, row_items
from odradek.sql.language.syntax.standard_types import SPELLINGS, type_name
from odradek.sql.language.types import sql_types as t

_IS, _COMPARISON, _PATTERN, _OTHER, _SUM, _PRODUCT, _POWER, _ZONE, _SIGN = range(1, 10)
_LEVELS: Final = {
    **dict.fromkeys(("IS", "ISNULL", "NOTNULL"), _IS),
    **dict.fromkeys((*NEGATED, "!="), _COMPARISON),
    **dict.fromkeys(("BETWEEN", "IN", "LIKE", "ILIKE", "SIMILAR"), _PATTERN),
    "+": _SUM,
    "-": _SUM,
    "*": _PRODUCT,
    "/": _PRODUCT,
    "%": _PRODUCT,
    "^": _POWER,
    "COLLATE": _SIGN,
    "->*": 0,
    "=>": 0,
}
_OPERATOR: Final = re.compile(r"[-+*/<>=~!@#%^&|?]+")
_OPERATOR_TOKENS_MAX: Final = 8
PAIR_FUNCTIONS: Final = ("JSON_EACH", "JSON_EACH_TEXT", "JSONB_EACH", "JSONB_EACH_TEXT")
# These are declared as functions that return an array.
SET_FUNCTIONS: Final = (
    *("GENERATE_SERIES", "GENERATE_SUBSCRIPTS", "REGEXP_MATCHES", "REGEXP_SPLIT_TO_TABLE", "STRING_TO_TABLE"),
    *("JSON_OBJECT_KEYS", "JSONB_OBJECT_KEYS"),
    *(f"{kind}_ARRAY_ELEMENTS{suffix}" for kind in ("JSON", "JSONB") for suffix in ("", "_TEXT")),
    *PAIR_FUNCTIONS,
)
_CLOCKS: Final = {"CURRENT_TIMESTAMP": t.TIMESTAMP_TZ, "CURRENT_DATE": t.DATE, "LOCALTIMESTAMP": t.TIMESTAMP_US, "LOCALTIME": t.TIME_US}
# Functions without parentheses. The PostgreSQL port supplies their values.
SESSION_WORDS: Final = frozenset(["CURRENT_SCHEMA", "CURRENT_USER", "SESSION_USER", "CURRENT_CATALOG", "CURRENT_ROLE"])
_SYNONYMS: Final = {"EVERY": "BOOL_AND", "UNNEST": "EXPLODE", "TRANSACTION_TIMESTAMP": "NOW", "STATEMENT_TIMESTAMP": "NOW"}
_INTERVAL_FIELDS: Final = ("YEAR", "MONTH", "DAY", "HOUR", "MINUTE", "SECOND")
_INTERVAL_PARAMETERS: Final = ("YEARS", "MONTHS", "WEEKS", "DAYS", "HOURS", "MINS", "SECS")
_NOW: Final = FunctionCall("NOW", ())


def _integer(value: int) -> Literal:
    return Literal(value, t.INTEGER)


class StandardParser(ExpressionParser):
    def __init__(self, cursor: Cursor, query: Callable[[], Query]) -> None:
        super().__init__(cursor, query)
        self.is_in_from = False
        self.forms = RowForms()
        # By the id of a node: the node, its column name, and whether a cast around it keeps that name.
        self._labels: dict[int, tuple[Expression, str, bool]] = {}

    def label(self, node: Expression) -> str:
        return self._label(node)[0]

    def _label(self, node: Expression | None) -> tuple[str, bool]:
        if id(node) in self._labels:
            return self._labels[id(node)][1:]
        match node:
            case ast.ColumnRef(name) | ast.Dereference(_, name):
                return getattr(node, "label", None) or unfolded(name), True
            case ast.Subscript(base) | FunctionCall("ARRAY_SLICE" | ast.COLLATE_C | ast.COLLATE_DEFAULT | ast.COLLATE_IN, (base, *_)):
                return self._label(base)
            case FunctionCall(name) if name not in ("ANY", "ALL"):
                return name.lower(), True
            case ast.ArrayConstructor() | Exists():
                return "exists" if isinstance(node, Exists) else "array", True
            case ast.Case(_, _, default):
                return found if (found := self._label(default))[1] else ("case", False)
            case ScalarSubquery(query):
                while isinstance(query, Union):
                    query = query.parts[0]
                if isinstance(item := query.items[0], SelectExpression):
                    return item.label or unfolded(item.alias or "") or self.label(item.expression), True
        return "?column?", False

    def _labelled(self, node: Expression, label: str, *, is_kept: bool = True) -> Expression:
        self._labels[id(node)] = node, label, is_kept
        return node

    # Operators

    def _negation(self) -> Expression:
        return self._value(_IS)

    def _operator(self) -> tuple[str, int]:
        """Return the operator at the cursor and its number of tokens. As in PostgreSQL, `<-` is two operators and `#-` is one."""
        cursor, pieces = self._cursor, list[str]()
        end = cursor.peek().start
        while (token := cursor.peek(len(pieces))).start == end and _OPERATOR.fullmatch(token.key) and len(pieces) < _OPERATOR_TOKENS_MAX:
            pieces.append(token.key)
            end += len(token.key)
        while len(pieces) > 1 and pieces[-1] in ("+", "-") and not "".join(pieces).strip("+-*/<>="):
            pieces.pop()
        return "".join(pieces), len(pieces)

    def _level(self) -> int:
        cursor = self._cursor
        if sign := self._operator()[0]:
            return _LEVELS.get(sign, _OTHER)
        if cursor.at("NOT"):
            return _PATTERN * (_LEVELS.get(cursor.peek(1).key) == _PATTERN)
        return _ZONE if cursor.at("AT", "TIME") else _LEVELS.get(cursor.peek().key, 0)

    def _value(self, lowest: int = _OTHER) -> Expression:
        left = self._signed()
        while (level := self._level()) >= lowest:
            position, result = self._cursor.position, self._infix(left, level)
            left = left if result is left else replace(result, position=position)
            if level != _SIGN and isinstance(left, ast.Case):
                self._labelled(left, "?column?", is_kept=False)
            if level == _COMPARISON == self._level():
                raise self._cursor.unexpected("Put one of the comparisons in parentheses.")
        return left

    def _signed(self) -> Expression:
        cursor, (sign, count) = self._cursor, self._operator()
        if not sign and not cursor.at("NOT"):
            return self._overlaps(self._postfix(self._primary()))
        position = cursor.position
        cursor.index += count or 1
        with cursor.nested():
            operand = self._value(_SIGN if sign in ("+", "-") else _OTHER + 1 if sign else _IS)
        if sign == "-" and isinstance(operand, Literal) and t.is_number(operand.type):
            number = Decimal(str(operand.value))
            return replace(_number(number.copy_negate(), is_whole=type(operand.value) is int or number == 2**63), position=position)
        return ast.Unary(sign, operand, position=position) if sign else ast.Not(operand, position=position)

    def _overlaps(self, left: Expression) -> Expression:
        if len(row_items(left)) != 2 or not self._cursor.accept("OVERLAPS"):
            return left
        return FunctionCall("OVERLAPS", (*row_items(left), *row_items(self._primary())), position=left.position)

    def _infix(self, left: Expression, level: int) -> Expression:
        cursor = self._cursor
        if level == _IS:
            return self._test(left)
        if level == _PATTERN:
            return self._membership(left, is_negated=cursor.accept("NOT"))
        if cursor.accept("AT", "TIME", "ZONE"):
            return FunctionCall("TIMEZONE", (self._value(_SIGN), left))
        if cursor.accept("COLLATE"):
            cursor.accept("PG_CATALOG", ".")
            position, collation = cursor.position, cursor.name()
            if collation in ("C", "POSIX"):
                return FunctionCall(ast.COLLATE_C, (left,))
            if collation == "DEFAULT":
                return FunctionCall(ast.COLLATE_DEFAULT, (left,))
            return FunctionCall(ast.COLLATE_IN, (left, Literal(unfolded(collation), t.STRING, position=position)), position=position)
        sign, count = self._operator()
        cursor.index += count
        sign = "<>" if sign == "!=" else sign
        if (quantified := self._quantified(sign, left)) is not None:
            return quantified
        right = self._value(level + 1)
        return self.forms.comparison(sign, left, right) if level == _COMPARISON else ast.Arithmetic(sign, left, right)

    def _quantified(self, sign: str, left: Expression) -> Expression | None:
        cursor = self._cursor
        if cursor.peek().key not in ("ANY", "SOME", "ALL") or cursor.peek(1).key != "(":
            return None
        is_all = cursor.take().key == "ALL"
        right = self._primary()
        items = right.items if isinstance(right, ast.ArrayConstructor) else ()
        has_unknown_cast = any(isinstance(item, FunctionCall) and item.name == ast.UNKNOWN_CAST for item in items)
        if has_unknown_cast and sign in (("<>", "!=") if is_all else ("=",)):
            # A view's definition has this form of IN. The binder accepts such casts only directly beside their column.
            return ast.Not(ast.InList(left, items)) if is_all else ast.InList(left, items)
        if not isinstance(right, ScalarSubquery):
            return FunctionCall("ALL" if is_all else "ANY", (Literal(sign, t.STRING), left, right))
        if sign not in NEGATED:
            raise cursor.error("ANY and ALL with a subquery need a comparison operator")
        return ast.Not(self._in_subquery(left, right.query, NEGATED[sign])) if is_all else self._in_subquery(left, right.query, sign)

    def _in_subquery(self, left: Expression, query: Query, sign: str) -> Expression:
        return self.forms.in_subquery(left, query, sign) if row_items(left) else InSubquery(left, query, sign)

    def _at_subquery(self, ahead: int = 0) -> bool:
        return self._cursor.at_enclosed_query(ahead)

    def _test(self, left: Expression) -> Expression:
        cursor = self._cursor
        if (word := cursor.take().key) != "IS":
            return null_test(left, is_negated=word == "NOTNULL")
        is_negated, word = cursor.accept("NOT"), cursor.one_of("NULL", "DISTINCT", "TRUE", "FALSE", "UNKNOWN", "JSON")
        if word == "JSON":
            test = self._json_test(left)
            return ast.Not(test) if is_negated else test
        if word in ("NULL", "UNKNOWN"):
            return null_test(left if word == "NULL" else ast.Not(left), is_negated=is_negated)
        if word == "DISTINCT":
            cursor.expect("FROM")
            return self.forms.comparison(f"IS {'NOT ' * is_negated}DISTINCT FROM", left, self._value(_COMPARISON))
        return ast.Comparison(f"IS {'NOT ' * (not is_negated)}DISTINCT FROM", left, Literal(word == "TRUE", t.BOOLEAN))

    def _json_test(self, value: Expression) -> Expression:
        cursor = self._cursor
        kind = cursor.take().key if cursor.peek().key in ("VALUE", "SCALAR", "ARRAY", "OBJECT") else "VALUE"
        has_unique_keys = cursor.accept("WITH", "UNIQUE")
        if has_unique_keys or cursor.accept("WITHOUT", "UNIQUE"):
            cursor.accept("KEYS")
        arguments = value, Literal(kind.lower(), t.STRING), Literal(has_unique_keys, t.BOOLEAN)
        return self._labelled(FunctionCall(ast.IS_JSON, arguments, position=value.position), "?column?", is_kept=False)

    def _membership(self, left: Expression, *, is_negated: bool) -> Expression:
        cursor = self._cursor
        result: Expression
        if cursor.accept("BETWEEN"):
            is_symmetric = cursor.peek(1).key != "AND" and cursor.accept("SYMMETRIC")
            low = self._value()
            cursor.expect("AND")
            result = self.forms.between(left, low, self._value(), is_symmetric=is_symmetric)
        elif cursor.accept("IN"):
            match [self._primary()] if self._at_subquery() else cursor.enclosed(self._boolean):
                case [ScalarSubquery(query)]:
                    result = self._in_subquery(left, query, "=")
                case values:
                    result = self.forms.in_list(left, values)
        elif cursor.accept("SIMILAR", "TO"):
            result = ast.Arithmetic("~", left, FunctionCall("SIMILAR_TO_ESCAPE", (self._value(),)))
        else:
            sign = "!" * is_negated + ("~~" if cursor.one_of("LIKE", "ILIKE") == "LIKE" else "~~*")
            if (quantified := self._quantified(sign, left)) is not None:
                return quantified
            pattern = self._value()
            return ast.Arithmetic(sign, left, FunctionCall("LIKE_ESCAPE", (pattern, self._value())) if cursor.accept("ESCAPE") else pattern)
        return ast.Not(result) if is_negated else result

    def _postfix(self, base: Expression) -> Expression:
        cursor = self._cursor
        while True:
            position = cursor.position
            if cursor.accept("["):
                base = replace(self._subscript(base), position=position)
            elif cursor.accept("::"):
                base = self._cast(base)
            elif cursor.peek().key in ("->", ".") and cursor.at_name(1) and cursor.peek(2).key != "(":
                cursor.take()
                base = ast.Dereference(base, cursor.name(), position=position)
            else:
                return base

    def _subscript(self, base: Expression) -> Expression:
        cursor = self._cursor
        first = _integer(1) if cursor.at(":") else self._boolean()
        if cursor.accept("]"):
            return ast.Subscript(base, first)
        cursor.expect(":")
        last = _integer(2**31 - 1) if cursor.at("]") else self._boolean()
        cursor.expect("]")
        if cursor.at("["):
            raise cursor.error("Arrays of several dimensions are not supported")
        return FunctionCall("ARRAY_SLICE", (base, ast.Cast(first, t.INTEGER), ast.Cast(last, t.INTEGER)))

    # Operands

    def _cast(self, operand: Expression | None) -> Expression:
        """Parse a type. Without an operand, a string follows it."""
        cursor, position = self._cursor, self._cursor.position
        if operand is not None and cursor.accept("CITEXT"):
            return self._source_cast(operand, "citext", "citext" + "[]" * cursor.accept("[", "]"))
        if operand is not None and self._is_path_argument():
            return operand
        start, written = cursor.index, type_name(cursor)
        # Without a length, `char` is `char(1)`, except before a string.
        is_one_character = operand is not None and cursor.peek(-1).key in ("CHAR", "CHARACTER")
        is_internal_char = cursor.peek(-1).text == '"char"'
        cursor.index = start
        try:
            target = cursor.sql_type()
        except UnknownType as error:
            return self._unknown_cast(operand, error)
        name, sizes = written or (target.base.lower(), ())
        operand = operand or Literal(self._interval_text() if name == "interval" else cursor.string(), t.STRING, position=position)
        is_constant = isinstance(operand, Literal | ast.Parameter) and target == t.STRING
        if name == "bpchar" and (is_internal_char or len(sizes) > 1 or sizes == (0,)):
            raise NotSupported("A cast to this kind of char is not supported. Use char(n).", position)
        if name in ("float4", "bpchar") or (name == "uuid" and not is_constant):
            length = sizes[0] if sizes else 1 if is_one_character else None
            kind = SourceType("char" if name == "bpchar" else name, length, is_array=isinstance(target, t.ArrayType))
            return self._source_cast(operand, name, str(kind))
        size = sizes[0] if sizes else None
        result: Expression = ast.Cast(operand, target, is_text=name == "text", is_varchar=name == "varchar", size=size, position=position)
        if name == "varchar" and sizes:
            truncation = ast.TRUNCATE_EACH if isinstance(target, t.ArrayType) else "LEFT"
            result = FunctionCall(truncation, (result, _integer(sizes[0])), position=position)
        elif name == "uuid":
            result = FunctionCall("UUID_TEXT", (result,), position=position)
        elif name == "int2" and target == t.INTEGER:
            result = FunctionCall("INT2", (result,), position=position)
        elif name in ("time", "timestamp", "timestamptz", "interval") and len(sizes) == 1 and 0 <= sizes[0] < 6:
            result = FunctionCall("WITH_PRECISION", (result, _integer(sizes[0])), position=position)
        elif name != "numeric" and sizes not in ((), (6,)):
            raise NotSupported(f"A cast to {name} with this precision is not supported. Use a precision from 0 to 6.", position)
        if name == "interval" and cursor.peek().key in _INTERVAL_FIELDS:
            raise cursor.unexpected("Put the unit inside the quotes.")
        label, is_kept = self._label(operand)
        return self._labelled(result, label if is_kept else name, is_kept=is_kept)

    def _is_path_argument(self) -> bool:
        """Accept the type `jsonpath` at the end of a call of a path function, which takes the path as text."""
        cursor = self._cursor
        if not cursor.at("JSONPATH", ")"):
            return False
        depth = 0
        for back in range(1, cursor.index):
            key = cursor.peek(-back).key
            depth += (key == ")") - (key == "(")
            if depth < 0 and cursor.peek(-back - 1).key != "CAST":
                return cursor.peek(-back - 1).key.startswith("JSONB_PATH_") and cursor.accept("JSONPATH")
            depth = max(depth, 0)
        return False

    def _unknown_cast(self, operand: Expression | None, error: UnknownType) -> Expression:
        """ORMs cast a constant to the type of a column, such as an enum. The binder knows that type, and otherwise raises the error."""
        constant = operand.operand if isinstance(operand, ast.Cast) and operand.type == t.STRING else operand
        if not isinstance(constant, Literal | ast.Parameter):
            raise error
        cursor = self._cursor
        parts = [cursor.peek(-1)]
        if cursor.accept("."):
            cursor.name()
            parts.append(cursor.peek(-1))
        names = [part.unquoted if part.kind == "quoted" else part.text.lower() for part in parts]
        name = ".".join(names) + "[]" * cursor.accept("[", "]")
        arguments = (constant, *(Literal(text, t.STRING) for text in (error.message, error.hint or "", name)))
        return self._labelled(FunctionCall(ast.UNKNOWN_CAST, arguments, position=error.position), names[-1], is_kept=False)

    def _source_cast(self, operand: Expression, name: str, source_type: str) -> Expression:
        label, is_kept = self._label(operand)
        call = FunctionCall(ast.SOURCE_CAST, (operand, Literal(source_type, t.STRING)), position=operand.position)
        return self._labelled(call, label if is_kept else name, is_kept=is_kept)

    def _interval_text(self) -> str:
        cursor, text = self._cursor, self._cursor.string()
        if re.fullmatch(r"[+-]?[0-9]+", text):
            if cursor.peek().key in _INTERVAL_FIELDS:
                return f"{text} {cursor.take().key}"
            if cursor.peek().key.removesuffix("S") in (*_INTERVAL_FIELDS, "WEEK"):
                raise cursor.unexpected("PostgreSQL would read this as seconds with an alias. Put the unit inside the quotes.")
        return text

    def _primary(self) -> Expression:
        cursor, token = self._cursor, self._cursor.peek()
        if token.kind in ("integer", "decimal", "double"):
            if len(token.text) > t.MAX_DECIMAL_PRECISION or len(token.text.lower().partition("e")[2]) > 4:
                raise cursor.error("This number has too many digits")
            return replace(_number(Decimal(cursor.take().text), is_whole=token.kind == "integer"), position=token.position)
        if cursor.at("(") and not self._at_subquery():
            items = cursor.enclosed(self._boolean)
            return items[0] if len(items) == 1 else FunctionCall("ROW", items, position=token.position)
        if cursor.accept("CAST", "("):
            operand = self._boolean()
            cursor.expect("AS")
            result = self._cast(operand)
            cursor.expect(")")
            return result
        if cursor.accept(ast.TRY_CAST, "("):
            return self._try_cast(token.position)
        if token.key == "ARRAY" and self._at_subquery(1):
            cursor.take()
            return self._labelled(replace(array_of(self._subquery(), self.forms), position=token.position), "array")
        if token.key in _CLOCKS:
            return self._labelled(self._clock(), token.key.lower())
        if token.key in SESSION_WORDS and cursor.peek(1).key != "(":
            return FunctionCall(cursor.take().key, (), position=token.position)
        if token.key == "CURRENT_TIME":
            raise cursor.error("A time of day with a zone is not supported", "Use LOCALTIME.")
        cursor.accept("PG_CATALOG", ".")
        return super()._primary()

    def _try_cast(self, position: Position) -> Expression:
        """A stored definition can have the form with two arguments."""
        cursor, operand = self._cursor, self._boolean()
        template = self._boolean() if cursor.one_of("AS", ",") == "," else self._cast(Literal(None, None))
        cursor.expect(")")
        if isinstance(template, FunctionCall) and template.name in (ast.SOURCE_CAST, ast.UNKNOWN_CAST):
            raise NotSupported("TRY_CAST to this type is not supported.", position, "Use double precision or text, and cast its result.")
        label, is_kept = self._label(operand)
        call = FunctionCall(ast.TRY_CAST, (operand, template), position=position)
        return self._labelled(call, label if is_kept else self._label(template)[0], is_kept=is_kept)

    def _clock(self) -> Expression:
        cursor, token = self._cursor, self._cursor.take()
        clock = ast.Cast(_NOW, _CLOCKS[token.key], position=token.position)
        if token.key == "CURRENT_DATE" or not cursor.at("("):
            return clock
        return FunctionCall("WITH_PRECISION", (clock, *cursor.enclosed(cursor.number)), position=token.position)

    def _typed_literal(self) -> Expression | None:
        cursor, start = self._cursor, self._cursor.index
        is_call = cursor.peek(1).key == "(" and (cursor.peek(2).kind != "integer" or cursor.peek(3).key != ")")
        is_literal = not is_call and type_name(cursor) is not None and cursor.peek().kind == "string"
        cursor.index = start
        return self._cast(None) if is_literal else None

    def _named(self) -> Expression:
        result = super()._named()
        if isinstance(result, ast.ColumnRef) and result.source is None and self._cursor.accept(".", "*"):
            return ast.ColumnRef("*", result.name, position=result.position)
        return replace(result, label=self._cursor.label()) if isinstance(result, ast.ColumnRef) else result

    def _call(self, name: str) -> Expression:
        cursor, position = self._cursor, self._cursor.peek(-1).position
        if name in PAIR_FUNCTIONS and not self.is_in_from:
            raise SqlError(f"{name} is allowed only in FROM.", position)
        if name in ("EXTRACT", "POSITION", "SUBSTRING", "OVERLAY", "TRIM", "MAKE_INTERVAL") and cursor.peek(-1).kind == "word":
            cursor.expect("(")
            with cursor.nested():
                result = replace(self._special_call(name), position=position)
            cursor.expect(")")
            return result if name == "TRIM" else self._labelled(result, name.lower())
        call = with_json_rows(super()._call(_SYNONYMS.get(name, name)))
        return self._labelled(replace(self._each_percentile(call) or _rewritten(call), position=position), name.lower())

    def _each_percentile(self, call: Expression) -> Expression | None:
        """An array of fractions gives an array of percentiles, or NULL if there are no values."""
        match call:
            case AnalyticCall("PERCENTILE_CONT" | "PERCENTILE_DISC", (ast.ArrayConstructor(fractions),)) if fractions:
                calls = tuple(replace(call, arguments=(fraction,)) for fraction in fractions)
                self.forms.repeat(calls)
                return ast.Case(None, (ast.When(ast.IsNull(calls[0], True), ast.ArrayConstructor(calls)),), None)
        return None

    def _special_call(self, name: str) -> FunctionCall:
        cursor = self._cursor
        if name == "EXTRACT":
            field = cursor.string() if cursor.peek().kind == "string" else cursor.name()
            cursor.expect("FROM")
            return FunctionCall(name, (Literal(field.lower(), t.STRING), self._boolean()))
        if name == "POSITION":
            part = self._value()
            cursor.expect("IN")
            return FunctionCall("STRPOS", (self._value(), part))
        if name == "MAKE_INTERVAL" and cursor.peek(1).key in ("=>", ":="):
            given = cursor.separated(lambda: (cursor.one_of(*_INTERVAL_PARAMETERS), cursor.one_of("=>", ":="), self._boolean()))
            return FunctionCall(
                name, tuple(next((one for key, _, one in given if key == part), _integer(0)) for part in _INTERVAL_PARAMETERS)
            )
        if name == "TRIM":
            sides = {"BOTH": "BTRIM", "LEADING": "LTRIM", "TRAILING": "RTRIM"}
            name = sides[cursor.take().key if cursor.peek().key in sides else "BOTH"]
            first = () if cursor.at("FROM") else cursor.separated(self._boolean)
            return FunctionCall(name, (*cursor.separated(self._boolean), *first) if cursor.accept("FROM") else first)
        arguments = [*cursor.separated(self._boolean), *[_integer(1)] * cursor.at("FOR")]
        return FunctionCall(name, (*arguments, *(self._boolean() for word in ("PLACING", "FROM", "FOR") if cursor.accept(word))))


def _number(value: Decimal, *, is_whole: bool) -> Literal:
    if is_whole and -(2**63) <= value < 2**63:
        return Literal(int(value), t.INTEGER if -(2**31) <= value < 2**31 else t.BIGINT)
    return Literal(Decimal(f"{value or value.copy_abs():f}"), t.decimal_type_of(value))


def _rewritten(call: Expression) -> Expression:
    match call:
        case FunctionCall(name) if name in SET_FUNCTIONS:
            return FunctionCall("EXPLODE", (call,))
        case FunctionCall("DATE" | "TEXT" | "INT4" | "INT8" | "FLOAT8" | "BOOL" | "TIMESTAMPTZ" as name, (operand,), False):
            return ast.Cast(operand, SPELLINGS[name][1], is_text=name == "TEXT")
        case FunctionCall("AGE", (start,), False):
            return FunctionCall("AGE", (ast.Cast(_NOW, t.DATE), start))
        case FunctionCall("COUNT", (FunctionCall("ROW", items),)) | AnalyticCall("COUNT", (FunctionCall("ROW", items),)):
            return replace(call, arguments=(ast.StructConstructor(tuple(f"F{index}" for index in range(len(items))), items),))
        case FunctionCall(name, arguments, True) | AnalyticCall(name, arguments, True, ()) if name.endswith("_AGG"):
            # PostgreSQL removes duplicates by sorting, and queries rely on that order.
            if not any(isinstance(one, AnalyticCall | ScalarSubquery | InSubquery | Exists) for one in ast.walk(arguments[0])):
                ordered = call if isinstance(call, AnalyticCall) else AnalyticCall(name, arguments, True)
                return replace(ordered, order_by=(OrderItem(arguments[0], False, False),))
    return call
