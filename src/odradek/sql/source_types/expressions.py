"""Gives each expression its source type, and rewrites the uses of such types. A use that has no rule here is an error."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Final, NamedTuple, final

from odradek.changes.source_types import GEOMETRIES
from odradek.sql.functions.registry import Functions
from odradek.sql.functions.signatures import Generic, ParameterType
from odradek.sql.functions.source.behaviors import behavior_of
from odradek.sql.source_types import operands as rules
from odradek.sql.source_types.event_forms import as_condition, own_operator
from odradek.sql.source_types.locales import in_collation, is_text_literal, makes_text, operand_collation, with_default_collation
from odradek.sql.source_types.operands import Value, unsupported
from odradek.sql.source_types.reals import adapted_real_use
from odradek.sql.syntax import expressions as ast
from odradek.sql.syntax.expressions import COLLATE_C, ColumnRef, Expression, FunctionCall, Literal, rewrite
from odradek.sql.syntax.json_rows import TO_JSON_FUNCTIONS
from odradek.sql.syntax.queries import AnalyticCall, Exists, InSubquery, OrderItem, Over, Query, ScalarSubquery
from odradek.sql.types.sql_types import STRING, ArrayType

_ORDERING_OPERATORS: Final = ("<", "<=", ">", ">=")
_LIKE_OPERATORS: Final = ("~~", "!~~", "~~*", "!~~*")
_SET_OPERATORS: Final = ("@>", "<@", "&&")
_EXTREMES: Final = frozenset({"MIN", "MAX", "GREATEST", "LEAST"})
# These order their arguments, or the values of WITHIN GROUP, in a way that no key can replace.
_OTHER_ORDERINGS: Final = frozenset(
    {"TOPK", "TOPKDISTINCT", "ARRAY_MIN", "ARRAY_MAX", "ARRAY_SORT", "MODE", "MEDIAN", "PERCENTILE_DISC", "QUANTILE_DISC"}
)
_BY_ORDER: Final = frozenset({"ARG_MAX", "ARG_MIN", "MAX_BY", "MIN_BY"})
# These return their first argument's value from some row, or a part of it if it is an array.
_SELECTING: Final = frozenset({"ANY_VALUE", "FIRST_VALUE", "LAST_VALUE", "NTH_VALUE", "ARRAY_SLICE", "WITH_ORDINALITY"})
_COLLECTING: Final = frozenset({"ARRAY_AGG", "COLLECT_LIST"})
_KEEPING_COLLATION: Final = _EXTREMES | _SELECTING | {"COALESCE", "NULLIF", "LAG", "LEAD"}
# These use only whether a value is null, or the size of an array.
_COUNTING: Final = frozenset(
    {"COUNT", "GROUPING", "NUM_NULLS", "NUM_NONNULLS", "CARDINALITY", "ARRAY_LENGTH", "ARRAY_UPPER", "ARRAY_LOWER", "GENERATE_SUBSCRIPTS"}
)
# These use the printed form of any type.
_PRINTING: Final = frozenset({"CONCAT", "CONCAT_WS", "FORMAT", "ARRAY_TO_STRING", "ARRAY_JOIN"})
# These cast their arguments to text, and do not compare them.
_TEXT_FUNCTIONS: Final = frozenset(
    {
        "LOWER", "UPPER", "LCASE", "UCASE", "INITCAP", "LENGTH", "LEN", "CHAR_LENGTH", "CHARACTER_LENGTH", "SUBSTRING", "SUBSTR", "LEFT",
        "RIGHT", "TRIM", "BTRIM", "LTRIM", "RTRIM", "LPAD", "RPAD", "REPEAT", "REVERSE", "MD5", "ASCII", "STRING_AGG", "LIKE_ESCAPE",
    }
)  # fmt: skip


class Subquery(NamedTuple):
    """An adapted query and its first column. `keyed` returns it with another expression of that column."""

    query: Query
    column: Value
    keyed: Callable[[Expression], Query]


@final
class Adapter:
    """`column` adapts a reference to a column, and `collation` returns the database's default one. The methods raise SqlError."""

    def __init__(
        self,
        functions: Functions,
        column: Callable[[ColumnRef], Value],
        subquery: Callable[[Query], Subquery],
        collation: Callable[[], str],
    ) -> None:
        self._collation = collation
        self._functions = functions
        self._column = column
        self._subquery = subquery

    def adapt(self, node: Expression) -> Value:
        match node:
            case Literal():
                return Value(node, is_constant=True)
            case ColumnRef():
                return self._column(node)
            case ScalarSubquery(query) | Exists(query):
                inner = self._subquery(query)
                return Value(replace(node, query=inner.query), inner.column.type if isinstance(node, ScalarSubquery) else None)
            case InSubquery():
                return self._in_subquery(node)
            case ast.Case():
                return self._case(node)
            case FunctionCall(name, (operand,)) if name == COLLATE_C:
                return rules.with_code_point_order(self.adapt(operand))
            case FunctionCall("EVENT_VALUE", (operand,)):
                return Value(self.adapt(operand).node)
            case FunctionCall("COUNT", (ast.StructConstructor() as row,)) | AnalyticCall("COUNT", (ast.StructConstructor() as row,)):
                keys = tuple(rules.group_key(self.adapt(value)) for value in row.values)
                return Value(self._with_clauses(replace(node, arguments=(replace(row, values=keys),))))
            case FunctionCall() | AnalyticCall():
                arguments = list(map(self.adapt, node.arguments))
                return self._in_locale(node, self._call(node, arguments), arguments)
        values: list[Value] = []

        def adapted_child(child: Expression) -> Expression | None:
            if child is node:
                return None
            values.append(self.adapt(child))
            return values[-1].node

        rebuilt = rewrite(node, adapted_child)
        if not any(value.type for value in values):
            is_constant = all(value.is_constant for value in values) and not isinstance(node, ast.LambdaVariable)
            if isinstance(node, ast.Between) or (isinstance(node, ast.Comparison) and node.operator in _ORDERING_OPERATORS):
                self._check_constant_order(values)
            return self._in_locale(node, Value(rebuilt, is_constant=is_constant), values)
        if (own := own_operator(rebuilt, values)) is not None:
            return self._in_locale(own, Value(own), values)
        return self._in_locale(node, self._operator(rebuilt, values), values)

    def condition(self, node: Expression) -> Expression:
        return as_condition(self.adapt(node))

    def _check_constant_order(self, values: Sequence[Value]) -> None:
        """Quoted constants that meet no other type are text."""
        if values and all(is_text_literal(value.node) and not value.is_explicit for value in values):
            rules.sort_key(with_default_collation(values[0], self._collation()))

    def _in_locale(self, written: Expression, result: Value, operands: Sequence[Value]) -> Value:
        default = self._collation()
        collation = operand_collation(operands, default)
        if not collation:
            return result
        if self._functions.dialect.is_standard:
            result = result._replace(node=in_collation(result.node, collation))
        if result.is_constant or not makes_text(written, self._functions):
            return result
        return with_default_collation(result._replace(is_explicit=any(operand.is_explicit for operand in operands)), default)

    def order_item(self, item: OrderItem) -> OrderItem:
        return replace(item, expression=rules.sort_key(self.adapt(item.expression)))

    def window(self, over: Over) -> Over:
        partition_by = tuple(rules.group_key(self.adapt(key)) for key in over.partition_by)
        return replace(over, partition_by=partition_by, order_by=tuple(map(self.order_item, over.order_by)))

    def _operator(self, node: Expression, values: Sequence[Value]) -> Value:
        """`values` has the children of the node, of which at least one has a source type."""
        first = values[0]
        match node:
            case ast.IsNull():
                return Value(node)
            case ast.Dereference() if first.type and first.type.name in GEOMETRIES:
                return Value(node)
            case ast.Comparison(operator):
                return Value(_with_children(node, rules.compared(values, is_ordering=operator in _ORDERING_OPERATORS)))
            case ast.Between() | ast.InList():
                is_list = isinstance(node, ast.InList) and len(node.values) > 1
                return Value(_with_children(node, rules.compared(values, is_ordering=isinstance(node, ast.Between), is_list=is_list)))
            case ast.Arithmetic(operator) if operator in _SET_OPERATORS and rules.has_array(values):
                return Value(_with_children(node, rules.compared(values, is_ordering=False)))
            case ast.Subscript() if first.type and (first.type.is_array or first.type.name == "text"):
                return Value(node, first.type.element)
            case ast.ArrayConstructor():
                items, item_type = rules.unified(values)
                return Value(_with_children(node, items), item_type and item_type._replace(is_array=True))
            case ast.Arithmetic("||") if rules.has_array(values):
                return self._array_concatenation(node, values)
        if rules.has_real(values):
            return adapted_real_use(node, values, _with_children)
        match node:
            case ast.Cast(_, target):
                return self._cast(node, first, is_to_text=target in (STRING, ArrayType(STRING)))
            case ast.Like():
                return Value(_with_children(node, rules.matched(values, escape=node.escape)))
            case ast.Arithmetic(operator) if operator in _LIKE_OPERATORS:
                return Value(_with_children(node, rules.matched(values, escape=None)))
            case ast.Arithmetic("||" | "+"):
                texts = list(map(rules.as_text_argument, values))
                return Value(_with_children(node, [text.node for text in texts]), rules.text_result(texts))
        rules.require_plain_text(values)
        is_container = isinstance(node, ast.StructConstructor | ast.MapConstructor | ast.Dereference | ast.Lambda)
        return Value(node, rules.text_result(values) if is_container else None)

    def _cast(self, node: ast.Cast, operand: Value, *, is_to_text: bool) -> Value:
        assert operand.type is not None
        if not is_to_text and not behavior_of(operand.type.element).is_text:
            raise unsupported(operand, "cast to this type")
        # An array prints its elements.
        text = rules.printed(operand) if operand.type.is_array and node.type == STRING else rules.as_text(operand)
        result = text.type and text.type._replace(is_array=isinstance(node.type, ArrayType))
        return Value(replace(node, operand=text.node), result if is_to_text else None, is_explicit=operand.is_explicit and is_to_text)

    def _array_concatenation(self, node: Expression, values: Sequence[Value]) -> Value:
        elements = [value._replace(type=value.type and value.type.element) for value in values]
        _, element = rules.unified(elements, keeps_constants=True)
        return Value(node, element and element._replace(is_array=True))

    def _in_subquery(self, node: InSubquery) -> Value:
        operand, inner = self.adapt(node.operand), self._subquery(node.query)
        left, right = rules.compared([operand, inner.column], is_ordering=node.operator in _ORDERING_OPERATORS)
        return Value(replace(node, operand=left, query=inner.query if right is inner.column.node else inner.keyed(right)))

    def _case(self, case: ast.Case) -> Value:
        tests = [self.adapt(when.condition) for when in case.whens]
        subject, conditions = None, list(map(as_condition, tests))
        if case.operand is not None:
            subject, *conditions = rules.compared([self.adapt(case.operand), *tests], is_ordering=False)
        branches = [self.adapt(when.result) for when in case.whens]
        if case.default is not None:
            branches.append(self.adapt(case.default))
        results, result_type = rules.unified(branches)
        whens = tuple(
            replace(when, condition=condition, result=result)
            for when, condition, result in zip(case.whens, conditions, results, strict=False)
        )
        adapted = replace(case, operand=subject, whens=whens, default=None if case.default is None else results[-1])
        is_explicit = any(branch.is_explicit for branch in branches)
        result = Value(adapted, result_type, all(branch.is_constant for branch in branches), is_explicit)
        return with_default_collation(result, self._collation()) if makes_text(case, self._functions) else result

    # Calls

    def _with_clauses(self, node: FunctionCall | AnalyticCall) -> FunctionCall | AnalyticCall:
        if isinstance(node, FunctionCall):
            return node
        return replace(
            node,
            order_by=tuple(map(self.order_item, node.order_by)),
            filter=node.filter and self.adapt(node.filter).node,
            over=node.over and self.window(node.over),
        )

    def _call(self, written: FunctionCall | AnalyticCall, values: Sequence[Value]) -> Value:
        if isinstance(written, AnalyticCall) and written.name in _OTHER_ORDERINGS and written.order_by:
            return self._ordered_set(written, values)
        node = replace(self._with_clauses(written), arguments=tuple(value.node for value in values))
        if not any(value.type for value in values):
            is_scalar = isinstance(node, FunctionCall) and bool(values)
            if node.name in _EXTREMES:
                self._check_constant_order(values)
            is_explicit = node.name in _KEEPING_COLLATION and any(value.is_explicit for value in values)
            return Value(node, is_constant=is_scalar and all(value.is_constant for value in values), is_explicit=is_explicit)
        if node.distinct and node.name == "COUNT":
            return Value(replace(node, arguments=tuple(map(rules.group_key, values))))
        if node.distinct and rules.group_key(values[0]) is not values[0].node:
            raise unsupported(values[0], "used with DISTINCT in this function")
        return self._generic_call(node, values) or self._text_call(node, values)

    def _ordered_set(self, node: AnalyticCall, values: Sequence[Value]) -> Value:
        ordered = self.adapt(node.order_by[0].expression)
        rules.require_text_order(ordered)
        order_by = (replace(node.order_by[0], expression=ordered.node), *node.order_by[1:])
        adapted = replace(node, arguments=tuple(value.node for value in values), order_by=order_by)
        return Value(replace(adapted, filter=node.filter and self.adapt(node.filter).node), ordered.type)

    def _generic_call(self, node: FunctionCall | AnalyticCall, values: Sequence[Value]) -> Value | None:
        """The functions that take any type."""
        name, first = node.name, values[0]

        def with_arguments(arguments: Sequence[Expression]) -> Expression:
            return replace(node, arguments=tuple(arguments))

        if name in _COUNTING:
            return Value(node)
        if name in _SELECTING:
            return Value(node, first.type)
        if name in _COLLECTING:
            return Value(node, first.type and first.type._replace(is_array=True))
        if name in ("EXPLODE", "UNNEST"):
            return Value(node, first.type and first.type.element)
        if name in ("COALESCE", "IFNULL"):
            arguments, result = rules.unified(values)
            return Value(with_arguments(arguments), result)
        if name in ("LAG", "LEAD"):
            (value, *default), result = rules.unified([first, *values[2:]])
            return Value(with_arguments([value, *node.arguments[1:2], *default]), result)
        if name in _BY_ORDER and len(values) == 2:
            return Value(with_arguments([first.node, rules.sort_key(values[1])]), first.type)
        if name in _EXTREMES:
            return rules.extreme(values, with_arguments)
        if name in ("ANY", "ALL") and isinstance(sign := first.node, Literal):
            if sign.value in _LIKE_OPERATORS or not any(symbol in str(sign.value) for symbol in "<=>"):
                rules.require_plain_text(values)
                return Value(node)
            return Value(with_arguments([sign, *rules.compared_with_array(*values[1:], is_ordering=sign.value in _ORDERING_OPERATORS)]))
        if name == "NULLIF" and len(values) == 2:
            return rules.null_if(values, with_arguments)
        if name in _OTHER_ORDERINGS:
            rules.require_text_order(first)
            rules.require_plain_text(values)
        return None

    def _text_call(self, node: FunctionCall | AnalyticCall, values: Sequence[Value]) -> Value:
        name = node.name
        if name in TO_JSON_FUNCTIONS:
            values = [value._replace(type=None) if rules.has_real([value]) else value for value in values]
        if rules.has_real(values):
            return adapted_real_use(node, values, _with_children)
        if name in _PRINTING or name in TO_JSON_FUNCTIONS:
            values = list(map(rules.printed if name in _PRINTING else rules.as_json, values))
        elif name in _TEXT_FUNCTIONS and not (name in ("SUBSTRING", "SUBSTR") and _has_pattern(values)):
            values = list(map(rules.as_text_argument, values))
        else:
            rules.require_plain_text(values)
        node = replace(node, arguments=tuple(value.node for value in values))
        if not self._may_return_text(node):
            return Value(node)
        return Value(node, rules.text_result(values), is_explicit=any(value.is_explicit for value in values))

    def _may_return_text(self, node: FunctionCall | AnalyticCall) -> bool:
        if self._functions.kind(node.name) is None:
            return True
        return any(_may_hold_text(signature.returns) for signature in self._functions.get(node.name).signatures)


def _with_children(node: Expression, children: Sequence[Expression]) -> Expression:
    """Replace the first children."""
    remaining = iter(children)
    return rewrite(node, lambda child: None if child is node else next(remaining, child))


def _has_pattern(values: Sequence[Value]) -> bool:
    return any(isinstance(value.node, Literal) and value.node.type == STRING for value in values[1:])


def _may_hold_text(returns: ParameterType) -> bool:
    if isinstance(returns, Generic):
        return returns.is_variable or returns.base == "ANY" or any(map(_may_hold_text, returns.parts))
    return returns == STRING
