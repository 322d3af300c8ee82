"""The checker's rules for the expressions that PostgreSQL types or evaluates differently from ksqlDB."""

from __future__ import annotations

import operator
from collections.abc import Callable, Sequence
from typing import Any, Final, final

from odradek.sql.errors import NotSupported, SqlError, UnknownType
from odradek.sql.language.expressions import standard_overloads, typed
from odradek.sql.language.expressions.coercion import common_type
from odradek.sql.language.expressions.overloads import Resolved
from odradek.sql.language.expressions.standard_casts import (
    as_numeric,
    attempted,
    convert,
    exact_type,
    known_type,
    postgres_type,
    type_for_all,
)
from odradek.sql.language.expressions.text_order import sampled_operands
from odradek.sql.language.expressions.time_units import is_time_column, unit_factors
from odradek.sql.language.expressions.typed import Applied, Constant, Typed, applied, shared
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.functions.signatures import CallSite, Function, FunctionKind
from odradek.sql.language.functions.standard.library import CATEGORY
from odradek.sql.language.functions.standard.ordering import comparison_key, member_key
from odradek.sql.language.functions.standard.text_forms import is_document, type_name
from odradek.sql.language.syntax import expressions as ast
from odradek.sql.language.types import sql_types as t
from odradek.sql.language.types.sql_types import BOOLEAN, STRING, ArrayType, SqlType
from odradek.sql.sqlstates import INDETERMINATE_TYPE, TYPE_MISMATCH, WRONG_OBJECT_TYPE

# The function and the Python operator of each comparison.
COMPARISONS: Final[dict[str, tuple[Callable[[Any, Any], bool], str]]] = {
    **dict.fromkeys(("=", "IS NOT DISTINCT FROM"), (operator.eq, "==")),
    **dict.fromkeys(("<>", "IS DISTINCT FROM"), (operator.ne, "!=")),
    "<": (operator.lt, "<"),
    "<=": (operator.le, "<="),
    ">": (operator.gt, ">"),
    ">=": (operator.ge, ">="),
}
_SEEING_ABSENT_KEYS: Final = (
    *("?", "?|", "?&", "JSONB_EXISTS", "JSONB_EXISTS_ANY", "JSONB_EXISTS_ALL"),
    *(f"{kind}_{name}" for kind in ("JSON", "JSONB") for name in ("OBJECT_KEYS", "EACH", "EACH_TEXT", "TYPEOF")),
)
_VOLATILE: Final = ("RANDOM", "NOW")
_POINTS_IN_TIME: Final = (t.DATE, t.TIMESTAMP, t.TIMESTAMP_US, t.TIMESTAMP_TZ)


def _is_epoch(expression: ast.Expression, node: Typed) -> bool:
    """Whether a BIGINT is known to be a time, as ROWTIME is. It becomes a `timestamptz` where a number would be an error."""
    if isinstance(expression, ast.FunctionCall) and expression.name in ("MIN", "MAX") and expression.arguments:
        expression = expression.arguments[0]
    return node.type == t.BIGINT and is_time_column(expression)


@final
class StandardRules:
    """`check` is the checker's function for subexpressions."""

    def __init__(self, functions: Functions, check: Callable[[ast.Expression], Typed]) -> None:
        self._functions = functions
        self._check = check
        self._dialect = functions.dialect

    def apply(self, expression: ast.Expression) -> Typed | None:
        """Return None if the dialects share the rule."""
        match expression:
            case ast.Unary(sign, operand):
                return self._call(sign, [operand])
            case ast.Arithmetic("->" | "->>" | "||"):
                return self._overloaded_operator(expression)
            case ast.Arithmetic(sign, left, right):
                return self._call(sign, [left, right])
            case ast.Comparison(sign, left, right):
                return self._compare(sign, left, self._check(left), right)
            case ast.IsNull(ast.Arithmetic("->" | "#>") as part):
                _require_exact_keys(self._check(part))
            case ast.Between(operand, low, high):
                return self._compare_each(operand, [(">=", low), ("<=", high)], is_and=True)
            case ast.InList(operand, values):
                return self._in_list(operand, values)
            case ast.Cast(operand, target):
                return self._cast(operand, target)
            case ast.Case(subject):
                return (
                    shared(self._check(subject), lambda value: self._case(expression, value)) if subject else self._case(expression, None)
                )
            case ast.ArrayConstructor(items):
                if not items:
                    raise SqlError(
                        "Cannot determine the type of an empty array.",
                        hint="Cast it, as in ARRAY[]::integer[].",
                        sqlstate=INDETERMINATE_TYPE,
                    )
                return self._array(*self._unified(items, "ARRAY"))
            case ast.Subscript(base, index) if isinstance(array := self._check(base).type, ArrayType):
                return applied("[]", array.item, _element, self._check(base), self._cast(index, t.INTEGER))
            case ast.Subscript(base, index) if self._check(base).type == t.JSONB:
                if self._check(index).type not in (t.INTEGER, STRING, None):
                    raise SqlError("The subscript of a jsonb value must be of type integer or text.", sqlstate=TYPE_MISMATCH)
                return self._apply("#>", self._check(base), self._array(STRING, [self._cast(index, STRING)]))
            case ast.FunctionCall(name, arguments, False):
                return self._function(name, arguments)
        return None

    def condition(self, node: Typed) -> Typed:
        return self._convert(node, BOOLEAN) if known_type(node) is None else node

    # Calls

    def resolve(self, function: Function, arguments: Sequence[ast.Expression]) -> Resolved:
        try:
            return self._overload(function, list(map(self._check, arguments)))
        except standard_overloads.NoOverload:
            return self._overload(function, [self._as_time(one, self._check(one)) for one in arguments])

    def _overload(self, function: Function, operands: Sequence[Typed]) -> Resolved:
        return standard_overloads.resolve(function, operands, self._dialect, self._functions.revision)

    def _as_time(self, expression: ast.Expression, node: Typed) -> Typed:
        return self._apply("FROM_UNIXTIME", node) if _is_epoch(expression, node) else node

    def _call(self, name: str, arguments: Sequence[ast.Expression]) -> Typed:
        return self._resolved(name, self.resolve(self._functions.standard(name), arguments))

    def _apply(self, name: str, *operands: Typed) -> Typed:
        return self._resolved(name, self._overload(self._functions.standard(name), operands))

    def _resolved(self, name: str, resolved: Resolved) -> Typed:
        signature, function = resolved.signature, resolved.signature.implementation
        if name in _SEEING_ABSENT_KEYS:
            _require_exact_keys(resolved.arguments[0])
        if signature.is_factory:
            function = function(CallSite(tuple(one.type or STRING for one in resolved.arguments), settings=self._functions.settings))
        # A series is not folded, because a query is checked several times.
        if name in (*_VOLATILE, "GENERATE_SERIES"):
            return typed.call(resolved.type, function, *resolved.arguments)
        return applied(name, resolved.type, function, *resolved.arguments, accepts_null=signature.accepts_null)

    def _function(self, name: str, arguments: Sequence[ast.Expression]) -> Typed | None:
        match name, arguments:
            case "COALESCE", [first, *others]:
                if _constant_value(self._check(first)) is not None:
                    arguments = [first, *map(self._unreachable, others)]
                sql_type, nodes = self._unified(arguments, name)
                nodes = [one for one in nodes if not (isinstance(one, Constant) and one.value is None)] or nodes
                return nodes[0] if isinstance(nodes[0], Constant) else typed.Coalesce(sql_type, tuple(nodes))
            case "GREATEST" | "LEAST", [_, *_]:
                sql_type, nodes = self._unified(arguments, name)
                choose, key = max if name == "GREATEST" else min, member_key(sql_type)

                def extreme(*values: Any) -> Any:
                    return choose((one for one in values if one is not None), key=key, default=None)

                return applied(name, sql_type, extreme, *nodes, accepts_null=True)
            case "ROW", _:
                raise NotSupported("A row value is supported only in comparisons, in COUNT, and in functions that convert it to JSON.")
            case ast.COLLATE_IN, _:
                raise NotSupported("This collation is supported only in ad hoc queries and views.", hint='Use COLLATE "C".')
            case ast.UNKNOWN_CAST, (_, ast.Literal(str(message)), ast.Literal(str(advice)), _):
                raise UnknownType(message, hint=advice or None)
            case ast.SOURCE_CAST, _:
                hint = "Use double precision or text."
                raise NotSupported("A cast to real, char, citext or uuid is supported only in ad hoc queries and views.", hint=hint)
            case ast.TRY_CAST, [operand, template]:
                return self._try_cast(operand, template)
            case "JSON_ROW", _ if self._functions.kind(name) is None:
                return self._json_row(list(map(self._check, arguments)))
            case "NULLIF", [left, right]:
                return shared(self._check(left), lambda value: self._null_if(left, value, right))
            case "ANY" | "ALL", [ast.Literal(str(sign)), operand, array]:
                return self._quantified(sign, self._check(operand), self._check(array), decisive=name == "ANY")
        function = self._functions.get(name)
        return self._call(function.name, arguments) if function.category == CATEGORY and function.kind is FunctionKind.SCALAR else None

    def _overloaded_operator(self, expression: ast.Arithmetic) -> Typed:
        sign, left, right = expression.operator, self._check(expression.left), self._check(expression.right)
        types = {known_type(left), known_type(right)}
        if sign == "||":
            is_text = STRING in types or (None in types and not types & {t.BYTES, t.JSONB} and not any(map(is_document, types)))
            if is_text and not any(isinstance(one, ArrayType) for one in types):
                left, right = (self._convert(one, STRING) for one in (left, right))
        elif isinstance(left.type, t.StructType) and isinstance(right, Constant) and right.type == STRING:
            # Only the field is converted to JSON. `lowered` has already searched the topic for a missing one.
            field = next((one for one in left.type.fields if left.type.key_of(one.name) == right.value), None)
            if field is not None and sign == "->>" and field.type in (STRING, t.INTEGER, t.BIGINT, BOOLEAN):
                return self._convert(self._check(ast.Dereference(expression.left, field.name)), STRING)
        elif isinstance(left.type, ArrayType):
            left = self._apply("TO_JSONB", left)
        return self._apply(sign, left, right)

    # Conversions

    def _convert(self, node: Typed, target: SqlType) -> Typed:
        return convert(node, target, self._dialect, self._functions.revision)

    def _cast(self, operand: ast.Expression, target: SqlType) -> Typed:
        if isinstance(operand, ast.ArrayConstructor) and isinstance(target, ArrayType):
            return self._array(target.item, [self._cast(one, target.item) for one in operand.items])
        node = self._check(operand)
        return self._convert(self._as_time(operand, node) if target in _POINTS_IN_TIME else node, target)

    def _try_cast(self, operand: ast.Expression, template: ast.Expression) -> Typed:
        """Apply the steps of a cast of NULL to the operand. A failure of the operand itself stays an error."""
        convert: Callable[[Typed], Typed]
        match template:
            case ast.Cast(inner, target):
                value, convert = self._try_cast(operand, inner), lambda node: self._convert(node, target)
                if target in _POINTS_IN_TIME:
                    value = self._as_time(operand, value)
            case ast.FunctionCall(name, (inner, *options)):
                value, convert = self._try_cast(operand, inner), lambda node: self._apply(name, node, *map(self._check, options))
            case _:
                return self._check(operand)
        return attempted(convert, value)

    def _unified(self, expressions: Sequence[ast.Expression], construct: str) -> tuple[SqlType, list[Typed]]:
        sql_type = type_for_all(map(self._check, expressions), construct)
        return sql_type, [self._convert(self._check(one), sql_type) for one in expressions]

    def _array(self, item: SqlType, nodes: Sequence[Typed]) -> Typed:
        if isinstance(item, ArrayType):
            raise NotSupported("Arrays of several dimensions are not supported.")
        return applied("ARRAY", ArrayType(item), lambda *values: list(values), *nodes, accepts_null=True)

    def _case(self, case: ast.Case, subject: Typed | None) -> Typed:
        if case.operand is not None and subject is not None:
            subject = self._convert(subject, subject.type or STRING)
            conditions = [self._compare("=", case.operand, subject, one.condition) for one in case.whens]
        else:
            conditions = [self.condition(self._check(one.condition)) for one in case.whens]
        if wrong := [one.type for one in conditions if one.type != BOOLEAN]:
            raise SqlError(f"The argument of WHEN must be of type boolean, not {type_name(wrong[0])}.", sqlstate=TYPE_MISMATCH)
        branches, is_decided = [], False
        for condition, when in zip(conditions, case.whens, strict=True):
            is_never_true = isinstance(condition, Constant) and not condition.value
            branches.append(self._unreachable(when.result) if is_decided or is_never_true else when.result)
            is_decided = is_decided or _constant_value(condition) is True
        otherwise = case.default or ast.Literal(None, None)
        sql_type, (default, *results) = self._unified([self._unreachable(otherwise) if is_decided else otherwise, *branches], "CASE")
        return typed.Choice(sql_type, tuple(zip(conditions, results, strict=True)), default)

    def _unreachable(self, expression: ast.Expression) -> ast.Expression:
        """Only the type of such a branch matters. If its constants fail, as in `1 / 0`, its numbers become NULLs of the same types."""

        def without_number(node: ast.Expression) -> ast.Expression | None:
            if isinstance(node, ast.Literal) and node.type is not None and (t.is_number(node.type) or node.type == t.NUMERIC):
                return ast.Cast(ast.Literal(None, None), node.type)
            return None

        try:
            self._check(expression)
        except SqlError as error:
            if not isinstance(error.__cause__, ValueError | ArithmeticError):
                raise
            return ast.rewrite(expression, without_number)
        return expression

    def _json_row(self, arguments: Sequence[Typed]) -> Typed:
        names, values = list(map(_constant_value, arguments[::2])), arguments[1::2]
        if len(set(names)) != len(values) or len(arguments) % 2 or not all(isinstance(name, str) for name in names):
            raise NotSupported("A row with repeated column names is not supported.", hint="Give the columns different aliases.")
        fields = tuple(t.Field(name, value.type or STRING) for name, value in zip(names, values, strict=True))
        struct = t.StructType(fields, keeps_case=True)
        return applied("JSON_ROW", struct, lambda *items: dict(zip(names, items, strict=True)), *values, accepts_null=True)

    # Comparisons

    def compared_type(self, *sides: ast.Expression) -> SqlType:
        """Return the type to which a comparison casts its operands."""
        nodes = list(map(self._check, sides))
        if any(map(_is_epoch, sides, nodes)) and any(one.type in _POINTS_IN_TIME or _is_date_text(one) for one in nodes):
            nodes = list(map(self._as_time, sides, nodes))
        target = type_for_all(nodes, "The compared")
        if len(nodes) == 2 and all(exact_type(one.type) for one in nodes):
            return common_type(nodes[0].type, nodes[1].type) or target
        return target

    def _compare(self, sign: str, left: ast.Expression, value: Typed, right: ast.Expression) -> Typed:
        target = self.compared_type(left, right)
        nodes = [self._convert(self._as_time(left, value) if target == t.TIMESTAMP_TZ else value, target), self._cast(right, target)]
        if target == t.BIGINT:
            factors = unit_factors((left, right), self._type_if_valid)
            nodes = [one if by == 1 else self._apply("*", one, Constant(target, by)) for one, by in zip(nodes, factors, strict=True)]
        if COMPARISONS[sign][1] not in ("==", "!="):
            nodes = list(sampled_operands((left, right), nodes))
        return _comparison(sign, target, *nodes)

    def _type_if_valid(self, expression: ast.Expression) -> SqlType | None:
        try:
            return self._check(expression).type
        except SqlError:
            return None

    def _compare_each(self, operand: ast.Expression, tests: Sequence[tuple[str, ast.Expression]], *, is_and: bool) -> Typed:
        def junction(value: Typed) -> Typed:
            return typed.Junction(BOOLEAN, is_and, tuple(self._compare(sign, operand, value, other) for sign, other in tests))

        return shared(self._check(operand), junction)

    def _in_list(self, operand: ast.Expression, values: Sequence[ast.Expression]) -> Typed:
        """PostgreSQL gives the constants one type, and compares each other item separately."""
        constants = [one for one in values if isinstance(self._check(one), Constant)]
        if len(constants) < 2:
            return self._compare_each(operand, [("=", one) for one in values], is_and=False)
        target = self.compared_type(operand, *constants)
        if len(constants) < len(values) or isinstance(target, ArrayType):
            tests = [("=", ast.Cast(one, target) if isinstance(self._check(one), Constant) else one) for one in values]
            return self._compare_each(operand, tests, is_and=False)
        return self._quantified(
            "=", self._cast(operand, target), self._array(target, [self._cast(one, target) for one in values]), decisive=True
        )

    def _null_if(self, left: ast.Expression, value: Typed, right: ast.Expression) -> Typed:
        target, result = postgres_type(self.compared_type(left, right)), value
        # PostgreSQL converts the first argument unless it has an operator for both types, as it does for integers and for times.
        if known_type(value) is None or target in (t.NUMERIC, t.DOUBLE):
            result = as_numeric(value, self._dialect) if target == t.NUMERIC else self._convert(value, target)
        return typed.Choice(result.type, ((self._compare("=", left, value, right), Constant(result.type, None)),), result)

    def _quantified(self, sign: str, operand: Typed, array: Typed, *, decisive: bool) -> Typed:
        """`decisive` is the result of one comparison that determines the whole: true for ANY, and false for ALL."""
        if known_type(array) is None:
            array = self._convert(array, ArrayType(postgres_type(operand.type or STRING)))
        if not isinstance(array.type, ArrayType):
            raise SqlError(f"ANY and ALL need an array or a subquery, not {type_name(array.type)}.", sqlstate=WRONG_OBJECT_TYPE)
        target = type_for_all([operand, typed.Variable(array.type.item)], "The compared")
        operand, array = self._convert(operand, target), self._convert(array, ArrayType(target))
        if sign == "=" and decisive and isinstance(array, Constant) and array.value:
            key = member_key(target)
            keys, otherwise = frozenset(map(key, array.value)), None if None in array.value else False
            return applied("IN", BOOLEAN, lambda value, _: key(value) in keys or otherwise, operand, array)
        left, right = typed.Variable(target), typed.Variable(target)
        test = _comparison(sign, target, left, right) if sign in COMPARISONS else self._apply(sign, left, right)
        if test.type != BOOLEAN:
            raise SqlError("ANY and ALL need an operator that returns a boolean.", sqlstate=WRONG_OBJECT_TYPE)
        closure = typed.Closure(None, (left, right), test)
        return typed.call(BOOLEAN, _quantify, closure, Constant(None, decisive), operand, array, accepts_null=True, returns_null=True)


def _constant_value(node: Typed) -> Any:
    return node.value if isinstance(node, Constant) else None


def _require_exact_keys(document: Typed) -> None:
    while isinstance(document, Applied) and document.name in ("CAST", "->", "#>"):
        document = document.arguments[0]
    if document.type is not None and any(isinstance(one, t.StructType) for one in t.nested_types(document.type)):
        hint = "Test ->> 'key' IS NULL, read the exact document with rowvalue::jsonb, or declare a jsonb column."
        raise SqlError("A struct does not distinguish an absent key from a null one.", hint=hint)


def _comparison(sign: str, sql_type: SqlType, *nodes: Typed) -> Typed:
    (test, symbol), accepts_null = COMPARISONS[sign], sign.startswith("IS")
    if comparison_key(sql_type) is None and not all(isinstance(one, Constant) for one in nodes):
        return Applied(BOOLEAN, f"{{0}} {symbol} {{1}}", nodes, accepts_null, name=sign, arguments=nodes)
    key = member_key(sql_type)
    return applied(sign, BOOLEAN, lambda one, other: test(key(one), key(other)), *nodes, accepts_null=accepts_null)


def _quantify(test: Callable[[Any, Any], bool | None], decisive: bool, value: Any, items: list[Any] | None) -> bool | None:
    results = {None} if items is None else {test(value, one) for one in items}
    return decisive if decisive in results else None if None in results else not decisive


def _is_date_text(node: Typed) -> bool:
    return isinstance(node, Constant) and known_type(node) is None and "-" in (node.value or "")[1:]


def _element(array: list[Any], index: int) -> Any:
    return array[index - 1] if 1 <= index <= len(array) else None
