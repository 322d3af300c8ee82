"""Checks an expression against a scope and produces its typed tree.

Guards are placed where ksqlDB catches errors: around casts, around calls that are arguments, and around the elements of constructors.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from itertools import islice
from typing import Any, Final

from odradek.sql.errors import LimitExceeded, NotSupported, SqlError, WrongType, nearest
from odradek.sql.language.expressions import operators, overloads, typed
from odradek.sql.language.expressions.casts import ConversionError, cast
from odradek.sql.language.expressions.coercion import coerce_list, common_type, is_string_literal
from odradek.sql.language.expressions.mixed_dialects import as_older_type
from odradek.sql.language.expressions.scope import Scope
from odradek.sql.language.expressions.standard_casts import convert, known_type
from odradek.sql.language.expressions.standard_rules import StandardRules
from odradek.sql.language.expressions.text_order import sampled_arguments, sampled_operands
from odradek.sql.language.expressions.time_units import (
    is_time_column,
    reject_int_date,
    reject_mixed_units,
    takes_int_for_date,
    unit_factors,
)
from odradek.sql.language.expressions.typed import Constant, Operation, Typed, Variable, call, folded, guarded, shared
from odradek.sql.language.functions.accumulator import Accumulator, with_checked_result
from odradek.sql.language.functions.builtin.collecting import distinct
from odradek.sql.language.functions.limits import TYPE_PARTS_MAX, checked
from odradek.sql.language.functions.regexes import like_matcher
from odradek.sql.language.functions.signatures import CallSite, FunctionKind
from odradek.sql.language.functions.standard.aggregates import over_distinct
from odradek.sql.language.functions.standard.library import CATEGORY
from odradek.sql.language.functions.values import hashable
from odradek.sql.language.syntax import expressions as ast
from odradek.sql.language.syntax.batch_features import batch_feature
from odradek.sql.language.syntax.formatting import format_expression as text_of
from odradek.sql.language.types.sql_types import (
    BIGINT,
    BOOLEAN,
    BYTES,
    DATE,
    MAX_DECIMAL_PRECISION,
    STRING,
    TIMESTAMP,
    ArrayType,
    DecimalType,
    Field,
    MapType,
    SqlType,
    StructType,
    is_number,
    is_standard_only,
    nested_types,
)
from odradek.sql.sqlstates import GROUPING_ERROR, NOT_SUPPORTED, TYPE_MISMATCH, UNDEFINED_COLUMN, UNDEFINED_FUNCTION, WRONG_OBJECT_TYPE

_OPERATORS: Final = (ast.Unary, ast.Arithmetic, ast.Comparison, ast.Between, ast.InList)
# These functions can add a digit, as in ROUND(9.9). ksqlDB's result types do not allow for it.
_CARRYING: Final = ("ROUND", "CEIL", "CEILING", "FLOOR")
# These functions read a BIGINT as a time in milliseconds.
_READING_TIMES: Final = ("DATE_DIFF", "DATE_PART", "DATE_TRUNC", "FROM_UNIXTIME", "TIMESTAMPTOSTRING")
# ksqlDB's messages about untyped constructors contain this link, and scripts match on them.
_ISSUE: Final = "(see https://github.com/confluentinc/ksql/issues/4239)"


def type_of(expression: ast.Expression, scope: Scope) -> SqlType | None:
    """Return the type of an expression, or None for an untyped NULL. Raises SqlError if the expression is invalid."""
    return check_value(expression, scope).type


def check_value(expression: ast.Expression, scope: Scope, checker: Checker | None = None) -> Typed:
    """`checker` is one for this scope that may have checked parts of the expression."""
    with _prefixed(scope, "", "Invalid Select: "):
        return (checker or Checker(scope)).check(expression)


def check_predicate(expression: ast.Expression, scope: Scope, clause: str = "WHERE", checker: Checker | None = None) -> Typed:
    with _prefixed(scope, f"Error in {clause} expression: ", "Invalid Predicate: "):
        node = (checker or Checker(scope)).check(expression)
    if scope.functions.dialect.is_standard and known_type(node) is None:
        node = convert(node, BOOLEAN, scope.functions.dialect)
    if node.type not in (BOOLEAN, None):
        raise SqlError(
            f"Type error in {clause} expression: Should evaluate to boolean but is {text_of(expression)} ({node.type}) instead.",
            expression.position,
            sqlstate=TYPE_MISMATCH,
        )
    return node


@contextmanager
def _prefixed(scope: Scope, prefix: str, conversion_prefix: str) -> Iterator[None]:
    """Start error messages as ksqlDB does. It finds invalid conversions in a later stage, which has another prefix."""
    try:
        yield
    except SqlError as error:
        if not scope.standard and isinstance(error, ConversionError):
            error.message, error.has_prefix = conversion_prefix + error.message, True
        elif not scope.standard:
            error.message = prefix + error.message
        raise


class Checker:
    """Checks the expressions of one scope, or of one lambda body within it."""

    def __init__(self, scope: Scope, variables: Mapping[str, Variable] | None = None, *, keeps_overflow: bool = False) -> None:
        self._scope = scope
        self._overflow: operators.Overflow = "wrap" if scope.wraps else "keep" if keeps_overflow else "fail"
        self._variables = variables or {}
        self._is_standard = scope.functions.dialect.is_standard
        # Coercion revisits the elements of nested constructors, which would take exponential time without this cache.
        self._checked: dict[int, tuple[ast.Expression, Typed]] = {}

    @property
    def rules(self) -> StandardRules:
        return StandardRules(self._scope.functions, self.check)

    def uses_postgres_rules(self, expression: ast.Expression) -> bool:
        """Whether PostgreSQL's rules apply. ksqlDB has no operators for the types that the standard dialect adds."""
        if self._is_standard or not isinstance(expression, _OPERATORS):
            return self._is_standard
        operands = (one for one in ast.children(expression) if not isinstance(one, ast.Interval))
        return any(is_standard_only(self.check(one).type) for one in operands)

    def check(self, expression: ast.Expression) -> Typed:
        if id(expression) not in self._checked:
            try:
                slot = None if isinstance(expression, ast.LambdaVariable) else self._scope.resolve(expression)
                node = self._check(expression) if slot is None else typed.Slot(slot[1], slot[0])
                if isinstance(expression, (ast.FunctionCall, ast.StructConstructor)):
                    _check_size(node.type)
                if slot is None and node.type is not None and node.type.base in ("BIGINT", "BOOLEAN"):
                    reject_mixed_units(expression, self._type_if_valid)
            except SqlError as error:
                error.position = error.position or expression.position
                raise
            self._checked[id(expression)] = expression, node
        return self._checked[id(expression)][1]

    def _check(self, expression: ast.Expression) -> Typed:
        if self.uses_postgres_rules(expression) and (node := self.rules.apply(expression)) is not None:
            return node
        match expression:
            case ast.Literal(value, sql_type):
                return Constant(sql_type, value, is_literal=True)
            case ast.Parameter(number):
                if not 1 <= number <= len(self._scope.parameters):
                    raise SqlError(f"There is no value for the parameter ${number}.")
                parameter, parameter_type = self._scope.parameters[number - 1]
                return Constant(parameter_type, parameter, is_literal=True)
            case ast.LambdaVariable(name) if name in self._variables:
                return self._variables[name]
            case ast.ColumnRef() | ast.LambdaVariable():
                raise SqlError(f"Unknown column {text_of(expression)}.", sqlstate=UNDEFINED_COLUMN)
            case ast.FunctionCall():
                return self._call(expression)
            case ast.Unary(operator, operand):
                return operators.signed(operator, self.check(operand), self._overflow)
            case ast.Arithmetic():
                return self._arithmetic(expression)
            case ast.Comparison(operator, left, right):
                return self._compare(operator, left, self.check(left), right)
            case ast.Between(operand, low, high):
                bounds = ((">=", low), ("<=", high))
                return shared(
                    self.check(operand),
                    lambda value: typed.Junction(
                        BOOLEAN, True, tuple(self._compare(sign, operand, value, bound) for sign, bound in bounds)
                    ),
                )
            case ast.Logical(operator, left, right):
                return self._junction(operator, left, right)
            case ast.Not(operand):
                return Operation(BOOLEAN, "not {0}", (self._operand(operand, BOOLEAN, "NOT"),))
            case ast.IsNull(operand, negated):
                return Operation(BOOLEAN, "{0} is not None" if negated else "{0} is None", (self.check(operand),), accepts_null=True)
            case ast.InList():
                return self._in_list(expression)
            case ast.Like():
                return self._like(expression)
            case ast.Cast(operand, target):
                return guarded(cast(self.check(operand), target, self._scope.wraps), f"Error processing {target}")
            case ast.Case():
                if expression.operand is None:
                    return self._case(expression, None)
                return shared(self.check(expression.operand), lambda subject: self._case(expression, subject))
            case ast.Subscript():
                return self._subscript(expression)
            case ast.Dereference():
                return self._dereference(expression)
            case ast.ArrayConstructor(items):
                return self._array(items)
            case ast.MapConstructor(keys, values):
                return self._map(keys, values)
            case ast.StructConstructor(names, values):
                return self._struct(names, values)
            case ast.Interval():
                raise SqlError("An INTERVAL can only be added to or subtracted from a date or time.")
            case ast.Lambda() | ast.IntervalUnit():
                raise SqlError(f"{text_of(expression)} is only valid as an argument of a function.")
        raise NotSupported(f"{batch_feature(expression) or 'A subquery'} is not supported here.")

    def _operand(self, expression: ast.Expression, expected: SqlType, operator: str) -> Typed:
        node = self.rules.condition(self.check(expression)) if self._is_standard else self.check(expression)
        if node.type not in (expected, None):
            message = f"The operand of {operator} must be {expected}, but {text_of(expression)} is {node.type}."
            raise SqlError(message, expression.position, sqlstate=TYPE_MISMATCH)
        return node

    def _junction(self, operator: str, *sides: ast.Expression) -> Typed:
        is_and = operator == "AND"
        operands: list[Typed] = []
        for side in sides:
            node = self._operand(side, BOOLEAN, operator)
            operands += node.operands if isinstance(node, typed.Junction) and node.is_and == is_and else [node]
        return typed.Junction(BOOLEAN, is_and, tuple(operands))

    def _arithmetic(self, expression: ast.Arithmetic) -> Typed:
        operator, left, right, standard = expression.operator, expression.left, expression.right, self._scope.standard
        if operator == "||":
            return self._concatenation(expression)
        if operator in "+-" and isinstance(right, ast.Interval):
            sign = 1 if operator == "+" else -1
            return operators.shifted(self.check(left), sign * right.ms, sign * right.months, self._overflow)
        if operator == "+" and isinstance(left, ast.Interval):
            return operators.shifted(self.check(right), left.ms, left.months, self._overflow)
        operands = self.check(left), self.check(right)
        try:
            return operators.arithmetic(operator, *operands, standard, self._overflow)
        except SqlError as error:
            error.message = f"Error processing expression: {text_of(expression)}. {error.message}"
            raise

    def _concatenation(self, expression: ast.Arithmetic) -> Typed:
        sides = expression.left, expression.right
        if not self._scope.standard:
            return self._call(ast.FunctionCall("CONCAT", sides))
        nodes = [self.check(side) for side in sides]
        if any(isinstance(node.type, ArrayType) for node in nodes):
            return self._call(ast.FunctionCall("ARRAY_CONCAT", sides))
        sql_type = BYTES if any(node.type == BYTES for node in nodes) else STRING
        return Operation(sql_type, "{2}({0} + {1})", (*(cast(node, sql_type) for node in nodes), Constant(None, checked)))

    def _truth(self, node: Typed) -> Typed:
        """Apply ksqlDB's rule that a comparison with NULL is false."""
        return node if self._scope.standard else typed.IsTrue(BOOLEAN, node)

    def _compare(self, operator: str, left: ast.Expression, left_node: Typed, right: ast.Expression) -> Typed:
        right_node = self.check(right)
        nodes = _as_timestamp(left, left_node, right_node), _as_timestamp(right, right_node, left_node)
        if left_node.type == right_node.type == BIGINT:
            left_factor, right_factor = unit_factors((left, right), self._type_if_valid)
            nodes = self._scaled(left_node, left_factor), self._scaled(right_node, right_factor)
        one, other = sampled_operands((left, right), nodes) if operator in ("<", "<=", ">", ">=") else nodes
        if (node := operators.comparison(operator, one, other, self._scope.standard)) is None:
            raise WrongType(
                f"Cannot compare {text_of(left)} ({left_node.type}) to {text_of(right)} ({right_node.type}) "
                f"with {operators.comparison_name(operator)}.",
                sqlstate=UNDEFINED_FUNCTION,
            ).expecting(left_node.type, right_node.type)
        return self._truth(node)

    def _type_if_valid(self, expression: ast.Expression) -> SqlType | None:
        """A part of a valid expression can be invalid alone: an INTERVAL, or a column inside a grouping expression."""
        try:
            return self.check(expression).type
        except SqlError:
            return None

    def _scaled(self, node: Typed, factor: int) -> Typed:
        return node if factor == 1 else operators.arithmetic("*", node, Constant(BIGINT, factor), self._scope.standard, self._overflow)

    def _in_list(self, expression: ast.InList) -> Typed:
        sql_type, (operand, *items) = coerce_list([expression.operand, *expression.values], self.check)
        unknown = self._scope.standard
        constants = {hashable(item.value) for item in items if isinstance(item, Constant)}
        if not all(isinstance(item, Constant) for item in items):
            candidates = Operation(None, f"({typed.placeholders(0, len(items))},)", tuple(items), accepts_null=True)
            template = "{0} in {1} or (None if None in {1} else False)" if unknown else "{0} in {1}"
            return self._truth(Operation(BOOLEAN, template, (operand, candidates), returns_null=unknown))
        if isinstance(sql_type, (ArrayType, MapType, StructType)):
            operand = call(None, hashable, operand)
        unknown = unknown and None in constants
        template = "{0} in {1} or None" if unknown else "{0} in {1}"
        return self._truth(Operation(BOOLEAN, template, (operand, Constant(None, frozenset(constants))), returns_null=unknown))

    def _like(self, expression: ast.Like) -> Typed:
        operand, pattern = (self._operand(side, STRING, "LIKE") for side in (expression.operand, expression.pattern))
        matcher = folded(None, lambda text: like_matcher(text, expression.escape), pattern)
        return Operation(BOOLEAN, "{0}({1})", (matcher, operand))

    def _case(self, expression: ast.Case, subject: Typed | None) -> Typed:
        conditions = []
        for when in expression.whens:
            if expression.operand is not None and subject is not None:
                conditions.append(self._compare("=", expression.operand, subject, when.condition))
            elif (condition := self.check(when.condition)).type in (BOOLEAN, None):
                conditions.append(condition)
            else:
                raise SqlError(f"WHEN operand type should be boolean.\nType for '{text_of(when.condition)}' is {condition.type}")
        results = [self.check(when.result) for when in expression.whens]
        default = Constant(None, None) if expression.default is None else self.check(expression.default)
        sql_type = None
        for when, result in zip(expression.whens, results, strict=True):
            if (wider := common_type(sql_type, result.type)) is None and sql_type is not None:
                raise SqlError(
                    "Invalid Case expression. Type for all 'THEN' clauses should be the same.\n"
                    f"THEN expression '{text_of(when)}' has type: {result.type}.\nPrevious THEN expression(s) type: {sql_type}."
                )
            sql_type = wider
        if (wider := common_type(sql_type, default.type)) is None and sql_type is not None:
            raise SqlError(
                "Invalid Case expression. Type for the default clause should be the same as for 'THEN' clauses.\n"
                f"THEN type: {sql_type}.\nDEFAULT type: {default.type}."
            )
        if wider is None and not self._scope.standard:
            raise SqlError("Invalid Case expression. All case branches have NULL type")
        return typed.Choice(wider, tuple(zip(conditions, [cast(result, wider) for result in results], strict=True)), cast(default, wider))

    def _subscript(self, expression: ast.Subscript) -> Typed:
        base, index = self.check(expression.base), self.check(expression.index)
        if isinstance(base.type, ArrayType):
            if common_type(index.type, BIGINT) != BIGINT:
                raise SqlError(f"An array index must be an integer, but {text_of(expression.index)} is {index.type}.")
            return call(base.type.item, _element, base, index, returns_null=True)
        if isinstance(base.type, MapType):
            if common_type(index.type, base.type.key) is None:
                raise SqlError(
                    f"The keys of {text_of(expression.base)} are {base.type.key}, but {text_of(expression.index)} is {index.type}."
                )
            if common_type(index.type, base.type.key) == base.type.key:
                index = cast(index, base.type.key)
            return Operation(base.type.value, "{0}.get({1})", (base, index), returns_null=True)
        advice = ""
        if isinstance(base.type, StructType):
            advice = f" Use the dereference operator for STRUCTS: {text_of(expression.base)}->{text_of(expression.index)}"
        raise SqlError(
            f"Subscript expression ({text_of(expression)}) do not apply to {base.type or 'NULL'}.{advice}", sqlstate=TYPE_MISMATCH
        )

    def _dereference(self, expression: ast.Dereference) -> Typed:
        base = self.check(expression.base)
        if not isinstance(base.type, StructType):
            hint = "Write ->'key' for a JSON key, or ->(column) for a key in a column." if self._is_standard else None
            raise SqlError(f"Expected STRUCT type, got: {base.type or 'NULL'}", hint=hint)
        similar = [one for one in base.type.fields if self._is_standard and one.name.upper() == expression.name.upper()]
        if (field := similar[0] if len(similar) == 1 else base.type.field(expression.name)) is None:
            hint = nearest(expression.name, [name for name, _ in base.type.fields])
            raise SqlError(
                f"Could not find field '{expression.name}' in '{text_of(expression.base)}'.", hint=hint, sqlstate=UNDEFINED_COLUMN
            )
        return Operation(field.type, "{0}[{1}]", (base, Constant(None, field.name)), returns_null=True)

    def _elements(self, expressions: Sequence[ast.Expression], label: str, what: str, noun: str) -> tuple[SqlType, list[Typed]]:
        sql_type, nodes = coerce_list(expressions, self.check)
        if sql_type is None:
            raise SqlError(f"Cannot construct {what} {_ISSUE}. As a workaround, you may cast a NULL {noun} to the desired type.")
        return sql_type, [guarded(node, f"Error processing {label}") for node in nodes]

    def _array(self, items: Sequence[ast.Expression]) -> Typed:
        if not items:
            raise SqlError(f"Array constructor cannot be empty. Please supply at least one element {_ISSUE}.")
        item_type, nodes = self._elements(items, "array item", "an array with all NULL elements", "value")
        return folded(ArrayType(item_type), lambda *values: list(values), *nodes, accepts_null=True)

    def _map(self, keys: Sequence[ast.Expression], values: Sequence[ast.Expression]) -> Typed:
        if not keys:
            raise SqlError(f"Map constructor cannot be empty. Please supply at least one key value pair {_ISSUE}.")
        key_type, key_nodes = self._elements(keys, "map key", "a map with all NULL keys", "key")
        value_type, value_nodes = self._elements(values, "map value", "a map with all NULL values", "value")
        if isinstance(key_type, (ArrayType, MapType, StructType)):
            raise SqlError(f"A map key cannot be {key_type}.")
        count = len(keys)
        return folded(
            MapType(key_type, value_type),
            lambda *parts: dict(zip(parts[:count], parts[count:], strict=True)),
            *key_nodes,
            *value_nodes,
            accepts_null=True,
        )

    def _struct(self, names: Sequence[str], values: Sequence[ast.Expression]) -> Typed:
        nodes = [guarded(self.check(value), "Error processing struct field") for value in values]
        fields = []
        for name, node in zip(names, nodes, strict=True):
            if node.type is None:
                raise SqlError(f"The struct field {name} is NULL and has no type.", hint="Cast it, as in CAST(NULL AS STRING).")
            fields.append(Field(name, node.type))
        return folded(StructType(tuple(fields)), lambda *parts: dict(zip(names, parts, strict=True)), *nodes, accepts_null=True)

    def resolve_call(self, expression: ast.FunctionCall, kind: FunctionKind) -> overloads.Resolved:
        function = self._scope.functions.get(expression.name, expression.position)
        if function.kind is not kind:
            raise SqlError(f"{function.name} is not a function of the kind {kind}.", expression.position, sqlstate=WRONG_OBJECT_TYPE)
        if expression.distinct and (kind is not FunctionKind.AGGREGATE or not expression.arguments):
            raise SqlError(
                f"DISTINCT is only valid before the argument of an aggregate function: {text_of(expression)}", expression.position
            )
        if function.name in ("MIN", "MAX", "SUM", "AVG") and any(is_standard_only(self.check(one).type) for one in expression.arguments):
            function = self._scope.functions.standard(function.name)
        if function.category == CATEGORY:
            return self.rules.resolve(function, expression.arguments)
        operands: list[overloads.Operand] = []
        for argument in expression.arguments:
            if isinstance(argument, (ast.Lambda, ast.IntervalUnit)):
                operands.append(argument)
            elif isinstance(argument, (ast.FunctionCall, ast.Dereference)):
                operands.append(guarded(self.check(argument), f"Error processing {argument.name}"))
            else:
                operands.append(self.check(argument))
        try:
            is_own = function.path != "internal"
            operands = [as_older_type(function.name, one, is_user_function=is_own) if isinstance(one, Typed) else one for one in operands]
            return overloads.resolve(function, operands, self._scope.standard, self._lambda_body)
        except SqlError as error:
            error.position = error.position or expression.position
            raise

    def _lambda_body(self, function: ast.Lambda, variables: Sequence[Variable]) -> Typed:
        return Checker(self._scope, {**self._variables, **dict(zip(function.arguments, variables, strict=True))}).check(function.body)

    def _call(self, expression: ast.FunctionCall) -> Typed:
        function = self._scope.functions.get(expression.name)
        kind = function.kind
        if kind is not FunctionKind.SCALAR:
            sql_type: SqlType | None = (
                self.aggregate(expression)[0].result_type if kind is FunctionKind.AGGREGATE else self.resolve_call(expression, kind).type
            )
            sqlstate = GROUPING_ERROR if kind is FunctionKind.AGGREGATE else NOT_SUPPORTED
            error = SqlError(f"The {kind.lower()} function {expression.name} is not allowed here.", expression.position, sqlstate=sqlstate)
            return typed.Misplaced(sql_type, error)
        resolved = self.resolve_call(expression, kind)
        signature, implementation = resolved.signature, resolved.signature.implementation
        if signature.is_factory:
            implementation = implementation(self._site(resolved.arguments))
        sql_type = resolved.type
        if self._scope.standard and isinstance(sql_type, DecimalType) and function.path == "internal" and function.name in _CARRYING:
            sql_type = DecimalType(min(sql_type.precision + 1, MAX_DECIMAL_PRECISION), sql_type.scale)
        arguments = sampled_arguments(expression, resolved.arguments)
        if function.path == "internal" and function.name in _READING_TIMES:
            arguments = list(map(operators.in_milliseconds, arguments))
            if takes_int_for_date(expression, self._type_if_valid):
                implementation = reject_int_date
        return call(sql_type, implementation, *arguments, accepts_null=signature.accepts_null, returns_null=True)

    def _site(self, arguments: Sequence[Typed], literals: Sequence[Any] = (), in_memory: bool = False) -> CallSite:
        types = tuple(argument.type or STRING for argument in arguments)
        return CallSite(types, tuple(literals), self._scope.functions.settings, self._scope.standard, in_memory, self._scope.wraps)

    def aggregate(self, expression: ast.FunctionCall, in_memory: bool = False, subtracts: bool = False) -> tuple[Accumulator, list[Typed]]:
        """Return the implementation of an aggregate call, and the arguments to evaluate for each row.

        A built-in aggregate with a numeric result computes with unbounded integers, and only the result must fit its type. The state
        therefore stays right after an overflow, and a query with a wider type can continue from it.
        """
        accumulator, arguments = self._aggregate(expression, in_memory, subtracts)
        if self._scope.functions.get(expression.name).path != "internal" or not is_number(accumulator.result_type):
            return accumulator, arguments
        if self._overflow == "fail" and not self._scope.standard:
            _, arguments = Checker(self._scope, self._variables, keeps_overflow=True)._aggregate(expression, in_memory, subtracts)
        return accumulator if expression.name == "COUNT" else with_checked_result(accumulator, self._scope.wraps), arguments

    def _aggregate(self, expression: ast.FunctionCall, in_memory: bool, subtracts: bool) -> tuple[Accumulator, list[Typed]]:
        resolved = self.resolve_call(expression, FunctionKind.AGGREGATE)
        arguments, literals = [], []
        for index, (parameter, argument) in enumerate(zip(resolved.parameters, resolved.arguments, strict=True)):
            if not parameter.is_literal:
                arguments.append(argument)
            elif isinstance(argument, Constant) and argument.value is not None:
                literals.append(argument.value)
            else:
                raise SqlError(
                    f"Parameter {index + 1} passed to function {expression.name} must be a literal constant, "
                    f"but was expression: '{text_of(expression.arguments[index])}'",
                    expression.position,
                )
        if not expression.distinct:
            return resolved.signature.implementation(replace(self._site(arguments, literals, in_memory), subtracts=subtracts)), arguments
        if len(arguments) != 1:
            raise SqlError(f"DISTINCT supports only one argument: {text_of(expression)}", expression.position)
        # The inner state lives only while a result is computed, so it is always in memory.
        inner = resolved.signature.implementation(self._site(arguments, literals, in_memory=True))
        if self._is_standard:
            return over_distinct(inner, arguments[0].type or STRING), arguments
        return distinct(inner, self._site(arguments, literals, in_memory)), arguments


def _check_size(sql_type: SqlType | None) -> None:
    """A lambda can use its variable twice, so each nested call can double the size of the type."""
    if sql_type is not None and next(islice(nested_types(sql_type), TYPE_PARTS_MAX, None), None) is not None:
        raise LimitExceeded(f"The type of the expression has more than {TYPE_PARTS_MAX:,} parts.")


def _as_timestamp(expression: ast.Expression, node: Typed, other: Typed) -> Typed:
    """Read ROWTIME and the window bounds as timestamps when the other operand is a string literal, a date or a timestamp."""
    if is_time_column(expression) and node.type == BIGINT and (is_string_literal(other) or other.type in (DATE, TIMESTAMP)):
        return Operation(TIMESTAMP, "{0}", (node,))
    return node


def _element(array: list[Any], index: int) -> Any:
    """Index from 1, or from the end if the index is negative."""
    return array[index - 1 if index > 0 else index] if 0 < abs(index) <= len(array) else None
