"""Gives each part of a resolved expression its source type and collation, and lowers the uses of those by the table in `operators`."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from itertools import islice
from typing import Final, final

from odradek.changes.source_types import GEOMETRIES, description_id
from odradek.sql.errors import NotSupported, UnknownType
from odradek.sql.language.database_types import calls, casts, comparisons
from odradek.sql.language.database_types.calls import Call, Lowered
from odradek.sql.language.database_types.collations import case_collation, explicit_collation, fitted, holds_text, text_type, with_collate
from odradek.sql.language.database_types.columns import STANDARD_COLLATION, UNROUNDED_REAL, SourceDatabases, read_column
from odradek.sql.language.database_types.labels import CONNECTION_TEXT, prints_as_number
from odradek.sql.language.database_types.locales import in_collation
from odradek.sql.language.database_types.operands import FLOAT4, Value, as_array, call, cast_node, unsupported_among, with_children
from odradek.sql.language.database_types.operators import CONCATENATED, FUNCTIONS, PLAIN_TEXT, STRINGS, UNKNOWN, name_of
from odradek.sql.language.database_types.upgrades import DOCUMENT_ORDER
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.functions.standard.source_values import PREFIX
from odradek.sql.language.syntax import expressions as ast
from odradek.sql.language.syntax.expression_parser import chain
from odradek.sql.language.syntax.expressions import (
    COLLATE_C,
    COLLATE_CONNECTION,
    COLLATE_DEFAULT,
    COLLATE_IN,
    SOURCE_CAST,
    Expression,
    FunctionCall,
    Literal,
    children,
    walk,
)
from odradek.sql.language.syntax.queries import AnalyticCall, OrderItem
from odradek.sql.language.types.sql_types import BOOLEAN, JSONB, STRING, ArrayType, SqlType

# The calls that need these rules even in a query without a source type. They have no run-time function.
BINDER_FUNCTIONS: Final = (COLLATE_C, COLLATE_CONNECTION, COLLATE_DEFAULT, COLLATE_IN, SOURCE_CAST, "EVENT_VALUE", "PG_TYPEOF")
ORDERING_OPERATORS: Final = ("<", "<=", ">", ">=")
_COMPARISONS: Final = ("=", "<>", *ORDERING_OPERATORS)
_LIKE_OPERATORS: Final = ("~~", "!~~", "~~*", "!~~*")
_PATTERN_OPERATORS: Final = (*_LIKE_OPERATORS, "~", "!~", "~*", "!~*")
_SET_OPERATORS: Final = ("@>", "<@", "&&")
_WITHIN_GROUP: Final = ("MODE", "PERCENTILE_DISC", "PERCENTILE_CONT")
_PREDICATES: Final = (ast.Comparison, ast.Logical, ast.Not, ast.IsNull, ast.Between, ast.InList, ast.Like)
# An operand that is compared in several types is repeated, so nesting such comparisons would grow an expression exponentially.
_REPEATED_NODES_MAX: Final = 200


@final
class SourceTyper:
    """The methods raise SqlError.

    `input_value` returns a subexpression that an executor provides, such as a column. `sql_type_of` returns None for an invalid one.
    """

    def __init__(
        self,
        functions: Functions,
        databases: SourceDatabases,
        input_value: Callable[[Expression], Value | None],
        sql_type_of: Callable[[Expression], SqlType | None],
    ) -> None:
        self._functions = functions
        self._default = databases.default_collation()
        self._named_collation = databases.named_collation
        self._observe = databases.observe
        self._labels = databases.labels
        self._input_value = input_value
        self._sql_type_of = sql_type_of

    def value(self, node: Expression) -> Value:
        if isinstance(node, Literal):
            return Value(node, sql_type=node.type, is_constant=True, has_columns=False)
        if (found := self._input_value(node)) is not None:
            read, kind = read_column(found.node, found.type)
            return found if read is found.node else found._replace(node=read, type=kind, sql_type=self._sql_type_of(read))
        if isinstance(node, ast.Case):
            return self._case(node)
        if isinstance(node, ast.Cast) and self._functions.dialect.is_standard:
            node = self._with_item_casts(node)
        values = list(map(self.value, children(node)))
        if isinstance(node, ast.Comparison | ast.InList) or (isinstance(node, FunctionCall) and node.name in ("ANY", "ALL")):
            names = set(map(name_of, values))
            values = [_without_unknown_cast(value, names) for value in values]
        result = self._function(node, values) if isinstance(node, FunctionCall) else self._operator(node, values)
        if self._labels.is_active:
            result = self._in_mysql(node, result, values)
        return self._completed(result, values, is_predicate=isinstance(node, _PREDICATES))

    def call(self, node: Call) -> Lowered:
        """Lower a call of an aggregate, window or table function. The node stays a call of that function."""
        match node.name, node.arguments:
            case "COUNT", (ast.StructConstructor() as row,):
                keys = tuple(comparisons.group_key(self.value(item), self._default) for item in row.values)
                return Lowered(Value(self._with_clauses(replace(node, arguments=(replace(row, values=keys),)))))
        values = list(map(self.value, node.arguments))
        self._observe(node.name, values)
        if isinstance(node, AnalyticCall) and node.name in _WITHIN_GROUP and node.order_by:
            condition = node.filter and comparisons.condition(self.value(node.filter))
            call_node = replace(node, arguments=tuple(value.node for value in values), filter=condition)
            ordered = self.value(node.order_by[0].expression)
            self._observe(node.name, [ordered])
            return calls.ordered_set(call_node, ordered, self._default)
        value, is_ranked = calls.lowered_call(self._with_clauses(node), values, self._default)
        if _has_collated_labels(node):
            value = value._replace(type=None)
        return Lowered(value._replace(explicit_collation=explicit_collation(values)), is_ranked)

    def _in_mysql(self, node: Expression, result: Value, operands: Sequence[Value]) -> Value:
        """Apply the rules by which MySQL derives a collation, where they differ from PostgreSQL's."""
        match node:
            case FunctionCall("CONCAT" | "CONCAT_WS") | ast.Arithmetic("||") if not self._labels.has_postgres:
                # Like a constant, text of constants and numbers takes the collation of the column that it meets.
                if all(value.is_constant or (value.type is None and prints_as_number(value.sql_type)) for value in operands):
                    return result._replace(is_constant=True)
            case FunctionCall() if _has_collated_labels(node):
                return result._replace(type=None, is_constant=all(value.is_constant for value in operands))
            case FunctionCall("LEFT", (ast.Cast(is_text=False), _)) if name_of(operands[0]) == "mysql text":
                self._labels.note_cast()
        return result

    def _with_clauses(self, node: Call) -> Call:
        if isinstance(node, FunctionCall):
            return node
        over = node.over
        if over is not None:
            partition_by = tuple(comparisons.group_key(self.value(key), self._default) for key in over.partition_by)
            over = replace(over, partition_by=partition_by, order_by=self._order(over.order_by))
        condition = node.filter and comparisons.condition(self.value(node.filter))
        return replace(node, order_by=self._order(node.order_by), filter=condition, over=over)

    def _order(self, items: Sequence[OrderItem]) -> tuple[OrderItem, ...]:
        return tuple(replace(item, expression=self._sort_key(self.value(item.expression))) for item in items)

    def _sort_key(self, value: Value) -> Expression:
        key = comparisons.sort_key(value, self._default)
        if value.sql_type in comparisons.DOCUMENTS and key is not value.node:
            self._observe(DOCUMENT_ORDER, ())
        return key

    def _completed(self, result: Value, operands: Sequence[Value], *, is_predicate: bool = False) -> Value:
        """Add what follows from the SQL type of a result, and from its operands."""
        node, kind = result.node, result.type
        if kind == UNROUNDED_REAL:
            node, kind = call("SHORTEST_REAL", node), FLOAT4
        if self._functions.dialect.is_standard and isinstance(node, FunctionCall | ast.Arithmetic):
            node = self._in_locale(node, operands)
        sql_type = BOOLEAN if is_predicate else self._sql_type_of(node)
        return result._replace(
            node=node,
            type=fitted(kind, sql_type),
            sql_type=sql_type,
            has_columns=any(operand.has_columns for operand in operands),
            explicit_collation=explicit_collation([result, *operands]) if holds_text(sql_type) else "",
        )

    def _in_locale(self, node: Expression, operands: Sequence[Value]) -> Expression:
        if in_collation(node, "C") is node:
            return node
        collation = case_collation(operands, self._default)
        return in_collation(node, collation) if collation else node

    # Calls

    def _function(self, node: FunctionCall, values: Sequence[Value]) -> Value:
        self._observe(node.name, values)
        if is_binder_function(node, self._functions) and len(values) == 1 + (node.name in (SOURCE_CAST, COLLATE_IN)):
            return self._binder_function(node, values[0])
        match node.arguments:
            case (Literal(str(sign)), _, _) if node.name in ("ANY", "ALL"):
                return Value(self._quantified(node, sign, *values[1:]))
        if self._functions.kind(node.name) is None and node.name not in FUNCTIONS:
            # The checker reports it.
            return Value(_with_operands(node, values))
        return calls.lowered_call(node, values, self._default).value

    def _binder_function(self, node: FunctionCall, value: Value) -> Value:
        if node.name == COLLATE_C:
            return with_collate(value, "C")
        if node.name == COLLATE_CONNECTION:
            return value._replace(type=CONNECTION_TEXT) if value.sql_type == STRING else value
        if node.name == COLLATE_DEFAULT:
            return with_collate(value, self._default or STANDARD_COLLATION) if self._default or value.type else value
        if node.name == COLLATE_IN:
            return with_collate(value, self._named_collation(node.arguments[1]))
        if node.name == SOURCE_CAST:
            return calls.source_cast(node, value, self._default)
        return calls.type_of_call(node, value, self._labels.note_wider_type) if node.name == "PG_TYPEOF" else Value(value.node)

    def _quantified(self, node: FunctionCall, sign: str, operand: Value, array: Value) -> Expression:
        if array.is_unknown:
            array = array._replace(sql_type=ArrayType(STRING))
        if sign in _PATTERN_OPERATORS:
            sign, left, right = self._matched(sign, operand, array)
        elif sign in _COMPARISONS:
            left, right = comparisons.compared(operand, array, self._default, is_ordering=sign in ORDERING_OPERATORS)
        else:
            casts.require_plain_text([operand, array])
            left, right = operand.node, array.node
        written_sign = node.arguments[0]
        assert isinstance(written_sign, Literal)
        return _with_nodes(node, [written_sign if sign == written_sign.value else replace(written_sign, value=sign), left, right])

    # Operators

    def _operator(self, node: Expression, values: Sequence[Value]) -> Value:
        match node:
            case ast.Comparison(sign):
                return Value(_with_nodes(node, self._compared(sign, *values)))
            case ast.Between():
                return Value(self._between(node, *values))
            case ast.InList():
                return Value(self._in_list(node, values[0], values[1:]))
            case ast.Like():
                return Value(self._like(node, *values))
            case ast.Logical() | ast.Not():
                return Value(_with_nodes(node, list(map(comparisons.condition, values))))
            case ast.IsNull():
                return Value(_with_operands(node, values))
            case ast.Cast():
                return self._cast(node, values[0])
            case ast.ArrayConstructor() if values:
                self._observe("ARRAY", values)
                items, result = casts.unified(values, self._default)
                return result._replace(node=_with_nodes(node, items), type=result.type and result.type._replace(is_array=True))
            case ast.Subscript() if values[0].is_array and values[1].is_plain:
                array = values[0]
                return array._replace(node=_with_operands(node, values), type=array.type and array.type.element)
            case ast.Dereference(_, name):
                kind = values[0].type
                is_own_type = kind is None or kind.name in GEOMETRIES or name == "ORDINALITY"
                return Value(_with_operands(node, values), None if is_own_type else kind)
            case ast.Arithmetic(sign) if (lowered := self._arithmetic(node, sign, *values)) is not None:
                return lowered
            case ast.Arithmetic(sign) | ast.Unary(sign) if any(value.is_real for value in values):
                return _real_arithmetic(node, sign, values)
        casts.require_plain_text(values)
        return self._text_result(_with_operands(node, values), values)

    def _text_result(self, node: Expression, values: Sequence[Value]) -> Value:
        is_constant = bool(values) and all(value.is_constant for value in values)
        return Value(node, None if is_constant else text_type(values, self._default), is_constant=is_constant, is_varchar=False)

    def _with_item_casts(self, node: ast.Cast) -> ast.Cast:
        """A cast of an array constructor applies to each item, so the items need no common type."""
        array, target = node.operand, node.type
        if not isinstance(array, ast.ArrayConstructor) or not isinstance(target, ArrayType) or self._input_value(array) is not None:
            return node
        return replace(node, operand=replace(array, items=tuple(replace(node, operand=item, type=target.item) for item in array.items)))

    def _cast(self, node: ast.Cast, operand: Value) -> Value:
        result = self._text_result(_with_nodes(node, [casts.explicit_cast(operand, node.type)]), [operand])
        return result._replace(is_varchar=not node.is_text)

    def _arithmetic(self, node: ast.Arithmetic, sign: str, left: Value, right: Value) -> Value | None:
        values = [left, right]
        if sign in _PATTERN_OPERATORS:
            self._observe("ILIKE" if sign.endswith("*") else "LIKE", values)
            lowered_sign, *nodes = self._matched(sign, left, right)
            lowered = _with_nodes(node, nodes)
            return Value(lowered if lowered_sign == sign else replace(node, operator=lowered_sign, left=nodes[0], right=nodes[1]))
        if left.is_array or right.is_array:
            if sign in _SET_OPERATORS:
                return Value(_with_nodes(node, self._compared("=", *values)))
            if sign == "||":
                nodes, result = casts.unified(calls.with_arrays(sign, values), self._default)
                return result._replace(node=_with_nodes(node, nodes))
        if sign == "||" or (sign == "+" and holds_text(left.sql_type) and not (left.is_unknown and right.is_real)):
            nodes = [casts.as_text(value) if name_of(value) in CONCATENATED else casts.text_argument(value) for value in values]
            return self._text_result(_with_nodes(node, nodes), values)
        if sign in ("->", "?") and name_of(left) == "hstore text" and not left.is_array and name_of(right) in (*PLAIN_TEXT, UNKNOWN):
            document = cast_node(casts.converted(left, "json"), JSONB)
            lookup = replace(node, operator="->>" if sign == "->" else sign, left=document, right=right.node)
            return self._text_result(lookup, values)
        return None

    # Comparisons

    def _compared(self, sign: str, left: Value, right: Value) -> tuple[Expression, Expression]:
        left, right = calls.with_arrays(sign, [left, right])
        return comparisons.compared(left, right, self._default, is_ordering=sign in ORDERING_OPERATORS)

    def _between(self, node: ast.Between, operand: Value, low: Value, high: Value) -> Expression:
        self._observe("BETWEEN", [operand, low, high])
        lower, upper = self._compared(">=", operand, low), self._compared("<=", operand, high)
        if lower[0] == upper[0]:
            return _with_nodes(node, [*lower, upper[1]])
        _check_repeatable(operand)
        tests = (ast.Comparison(sign, *sides, position=node.position) for sign, sides in ((">=", lower), ("<=", upper)))
        return ast.Logical("AND", *tests, position=node.position)

    def _in_list(self, node: ast.InList, operand: Value, items: Sequence[Value]) -> Expression:
        """PostgreSQL gives the items without columns one type with the operand, if there are several. It compares the others alone."""
        if operand.is_plain and all(item.is_plain for item in items):
            return _with_operands(node, [operand, *items])
        self._observe("IN", [operand, *items])
        items = calls.with_arrays("IN", [operand, *items])[1:]
        constants = [index for index, item in enumerate(items) if not item.has_columns]
        has_arrays = any(item.is_array for item in items)
        takes_type_of_items = operand.is_unknown and not has_arrays and not all(items[index].is_plain for index in constants)
        listed_operand = operand
        if len(constants) > 1 and (takes_type_of_items or name_of(operand) in (*STRINGS, FLOAT4.name)):
            nodes, common = casts.unified([operand, *(items[index] for index in constants)], self._default)
            if takes_type_of_items:
                kind = common.type and common.type._replace(length=None)
                listed_operand = operand._replace(node=nodes[0], type=kind, sql_type=self._sql_type_of(nodes[0]))
            for index, item_node in zip(constants, nodes[1:], strict=True):
                items[index] = self._list_item(items[index], item_node, common)
        lists: dict[Expression, list[Expression]] = {}
        for item in items:
            left, right = self._compared("=", operand if item.has_columns else listed_operand, item)
            lists.setdefault(left, []).append(right)
        if len(lists) > 1:
            _check_repeatable(operand)
        return chain("OR", [replace(node, operand=left, values=tuple(rights)) for left, rights in lists.items()])

    def _list_item(self, item: Value, node: Expression, common: Value) -> Value:
        """Give a converted item the common type. A quoted literal of that type can stay one."""
        if name_of(common) in ("char", "citext") and item.is_plain and item.is_constant:
            return item._replace(node=node, is_varchar=True) if name_of(common) == "char" else item
        if item.is_unknown and name_of(common) in PLAIN_TEXT:
            node = cast_node(node, ArrayType(STRING) if item.is_array else STRING)
        kind = common.type and common.type._replace(length=None)
        return item._replace(node=node, type=kind, sql_type=self._sql_type_of(node), is_varchar=common.is_varchar)

    def _like(self, node: ast.Like, subject: Value, pattern: Value) -> Expression:
        self._observe("LIKE", [subject, pattern])
        _, left, right = self._matched("~~", subject, pattern, node.escape or "")
        if isinstance(right, FunctionCall) and right.name == f"{PREFIX}LIKE_PATTERN":
            return replace(node, operand=left, pattern=right, escape="\\")
        if left is not subject.node and (node.escape or "").isalpha():
            raise unsupported_among([subject, pattern], "matched with a pattern")
        return _with_nodes(node, [left, right])

    def _matched(self, sign: str, subject: Value, pattern: Value, escape: str = "\\") -> tuple[str, Expression, Expression]:
        subject, pattern, folding = comparisons.matched(subject, pattern, self._default)
        if folding is None:
            return sign, subject.node, pattern.node
        if sign in _LIKE_OPERATORS:
            patterns = as_array(pattern) if pattern.is_array else pattern
            text = call("LIKE_KEY", subject.node, folding)
            if folding.is_mysql and description_id(folding.collation):
                return sign, text, call("LIKE_PATTERN", patterns.node, Literal(escape, STRING), folding)
            return sign, text, call("LIKE_KEY", patterns.node, folding)
        if folding.name != "citext":
            raise unsupported_among([subject, pattern], "matched with a regular expression")
        return sign.removesuffix("*") + "*", subject.node, pattern.node

    def _case(self, case: ast.Case) -> Value:
        tests = [self.value(when.condition) for when in case.whens]
        subject, conditions = None, list(map(comparisons.condition, tests))
        if case.operand is not None:
            tests.append(operand := self.value(case.operand))
            subject, conditions = self._case_tests(operand, tests[:-1])
        # PostgreSQL considers the type of ELSE first.
        branches = [self.value(branch) for branch in (case.default, *(when.result for when in case.whens)) if branch is not None]
        self._observe("CASE", branches)
        results, result = casts.unified(calls.with_arrays("CASE", branches), self._default)
        default = None if case.default is None else results.pop(0)
        whens = tuple(ast.When(*pair, position=when.position) for when, *pair in zip(case.whens, conditions, results, strict=True))
        node = replace(case, operand=subject, whens=whens, default=default)
        completed = self._completed(result._replace(node=node), branches)
        return completed._replace(has_columns=any(value.has_columns for value in (*tests, *branches)))

    def _case_tests(self, operand: Value, tests: Sequence[Value]) -> tuple[Expression | None, list[Expression]]:
        """Return the operand and the values of a simple CASE, or else only conditions."""
        self._observe("WHEN", [operand, *tests])
        if operand.is_unknown and not all(test.is_plain for test in tests):
            operand = operand._replace(node=cast_node(operand.node, STRING), sql_type=STRING, is_varchar=False)
        pairs = [self._compared("=", operand, test) for test in tests]
        if all(left == pairs[0][0] for left, _ in pairs):
            return pairs[0][0], [right for _, right in pairs]
        _check_repeatable(operand)
        return None, [ast.Comparison("=", left, right, position=right.position) for left, right in pairs]


def is_binder_function(node: Expression, functions: Functions) -> bool:
    """A user function keeps its name."""
    if not isinstance(node, FunctionCall) or node.name not in BINDER_FUNCTIONS:
        return False
    return functions.kind(node.name) is None or functions.get(node.name).path == "internal"


def _has_collated_labels(node: Call) -> bool:
    """The result of such a call, like that of MIN, is a label again."""
    return any(isinstance(argument, FunctionCall) and argument.name == COLLATE_CONNECTION for argument in node.arguments)


def _without_unknown_cast(value: Value, operand_types: set[str]) -> Value:
    """Accept a cast to another operand's type, such as `inet`. Any name is taken to be that of an enum, because the binder lacks those."""
    match value.node:
        case FunctionCall(ast.UNKNOWN_CAST, (constant, Literal(str(message)), Literal(str(hint)), Literal(str(name)))):
            if operand_types.isdisjoint(("enum", name.removesuffix("[]").rpartition(".")[2])):
                raise UnknownType(message, value.node.position, hint or None)
            if name.endswith("[]"):
                return Value(constant, sql_type=ArrayType(STRING), is_constant=True, has_columns=False)
            return Value(constant, sql_type=STRING, is_constant=True, has_columns=False)
    return value


def _real_arithmetic(node: Expression, sign: str, values: Sequence[Value]) -> Value:
    if not calls.returns_real(sign, values):
        return Value(_with_nodes(node, calls.widened(values)))
    return Value(_with_nodes(node, [casts.exact_real(casts.converted(value, FLOAT4.name)) for value in values]), UNROUNDED_REAL)


def _with_operands(node: Expression, values: Sequence[Value]) -> Expression:
    return _with_nodes(node, [value.node for value in values])


def _with_nodes(node: Expression, nodes: Sequence[Expression]) -> Expression:
    is_same = all(new is old for new, old in zip(nodes, children(node), strict=True))
    return node if is_same else with_children(node, nodes)


def _check_repeatable(operand: Value) -> None:
    nodes = list(islice(walk(operand.node), _REPEATED_NODES_MAX))
    if len(nodes) == _REPEATED_NODES_MAX or any(isinstance(node, FunctionCall) and node.name == "RANDOM" for node in nodes):
        message = "This operand cannot be compared with values of different source types."
        raise NotSupported(message, operand.node.position, "Compute it in a subquery.")
