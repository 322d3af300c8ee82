"""Applies the rules of `operators.FUNCTIONS` to a call whose arguments are lowered. The functions raise SqlError."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from typing import Final, NamedTuple, TypeAlias

from odradek.changes.source_types import SourceType, parse_source_type
from odradek.sql.errors import NotSupported
from odradek.sql.language.database_types import casts, comparisons
from odradek.sql.language.database_types.collations import COLLATED_TEXTS, final_type, fitted, text_type, with_collation, with_one_collation
from odradek.sql.language.database_types.columns import UNROUNDED_REAL
from odradek.sql.language.database_types.operands import FLOAT4, Value, call, cast_node, shown_name, unsupported, unsupported_among
from odradek.sql.language.database_types.operators import (
    CASE_SENSITIVE_SEARCHES,
    FUNCTIONS,
    LABELS,
    PLAIN_TEXT,
    REAL_OPERATORS,
    STRINGS,
    UNKNOWN,
    Rule,
    name_of,
)
from odradek.sql.language.functions.standard.text_forms import type_name
from odradek.sql.language.syntax.expressions import (
    TRUNCATE_EACH,
    ArrayConstructor,
    Case,
    Cast,
    Expression,
    FunctionCall,
    IsNull,
    Literal,
    When,
    children,
    walk,
)
from odradek.sql.language.syntax.queries import AnalyticCall
from odradek.sql.language.types.sql_types import DOUBLE, INTEGER, STRING, ArrayType

Call: TypeAlias = FunctionCall | AnalyticCall
_USED: Final = "used in this expression"
_CATALOG_NAMES: Final = {
    "char": "character", "timetz": "time with time zone", "time": "time without time zone",
    "timestamp": "timestamp without time zone", "timestamptz": "timestamp with time zone",
}  # fmt: skip
# A source does not publish the exact names of these types.
_UNNAMED: Final = ("enum", "bit text", "nested array", "other")


class Lowered(NamedTuple):
    """If `is_ranked`, the node is an aggregate whose result needs `SOURCE_UNRANKED`."""

    value: Value
    is_ranked: bool = False


def lowered_call(node: Call, values: Sequence[Value], default: str) -> Lowered:
    """The type of the result may be that of text, although the function returns none. `collations.fitted` corrects that."""
    rule = FUNCTIONS.get(node.name)
    if node.name in ("SUBSTRING", "SUBSTR") and any(name_of(value) in (*STRINGS, UNKNOWN) for value in values[1:]):
        rule = Rule.SEARCHES
    if not values:
        return Lowered(Value(node, text_type([], default)))
    if node.distinct and node.name == "COUNT":
        return Lowered(Value(_with_arguments(node, [comparisons.group_key(value, default) for value in values])))
    if node.distinct and rule is not Rule.EXTREME and comparisons.group_key(values[0], default) is not values[0].node:
        raise unsupported(values[0], "used with DISTINCT in this function")
    if rule is Rule.EXTREME:
        return _extreme(node, values, default)
    return Lowered(_of_any_type(node, rule, values, default) or _of_text_or_numbers(node, rule, values, default))


def _with_arguments(node: Call, arguments: Sequence[Expression]) -> Call:
    if all(new is old for new, old in zip(arguments, node.arguments, strict=True)):
        return node
    return replace(node, arguments=tuple(arguments))


def _of_any_type(node: Call, rule: Rule | None, values: Sequence[Value], default: str) -> Value | None:
    first, nodes = values[0], [value.node for value in values]
    kind = final_type(first, default)
    match rule:
        case Rule.COUNTS:
            return Value(_with_arguments(node, nodes))
        case Rule.SELECTS:
            return Value(_with_arguments(node, nodes), kind)
        case Rule.COLLECTS | Rule.EXPLODES:
            return Value(_with_arguments(node, nodes), kind and kind._replace(is_array=rule is Rule.COLLECTS))
        case Rule.UNIFIES:
            nodes, result = casts.unified(with_arrays(node.name, values), default)
            return result._replace(node=_with_arguments(node, nodes))
        case Rule.SHIFTS:
            (value, *fallback), result = casts.unified([first, *values[2:]], default)
            return Value(_with_arguments(node, [value, *nodes[1:2], *fallback]), final_type(result, default))
        case Rule.AT_EXTREME if len(values) == 2:
            return Value(_with_arguments(node, [first.node, comparisons.sort_key(values[1], default)]), kind)
        case Rule.NULL_IF if len(values) == 2 and isinstance(node, FunctionCall) and not node.distinct:
            first, second = with_arrays(node.name, values)
            return comparisons.null_if(first, second, default)
        case Rule.ORDERS | Rule.PICKS_IN_ORDER if (key_type := comparisons.sorted_type(first, default)) is not None:
            raise unsupported(first._replace(type=kind or key_type), "sorted by this function")
    return None


def with_arrays(name: str, values: Sequence[Value]) -> list[Value]:
    """Mark the quoted literals that stand for arrays."""
    array = next((value for value in values if value.is_array), None)
    if array is None or name in ("ARRAY_APPEND", "ARRAY_PREPEND"):
        return list(values)
    return [value._replace(sql_type=ArrayType(STRING)) if value.is_unknown else value for value in values]


def _extreme(node: Call, values: Sequence[Value], default: str) -> Lowered:
    is_aggregate = node.name in ("MIN", "MAX")
    if is_aggregate and name_of(values[0]) == "cidr":
        # PostgreSQL has these aggregates only for inet.
        values = [Value(casts.converted(values[0], "inet"), SourceType("inet", is_array=values[0].is_array))]
    nodes, result = casts.unified(with_arrays(node.name, values), default)
    if name_of(result) == "json" and (key_type := comparisons.sorted_type(result, default)) is not None:
        raise unsupported(result._replace(type=key_type), "sorted by this function")
    if not result.is_plain or result.is_unknown or name_of(result) in PLAIN_TEXT:
        kind = fitted(result.type or (text_type(values, default) if result.is_constant else None), result.sql_type)
        result = result._replace(node=nodes[0], type=kind, is_constant=False)
        if is_aggregate and (ranked := comparisons.ranked(result, default)) is not None:
            return Lowered(Value(_with_arguments(node, [ranked, *nodes[1:]]), kind), is_ranked=True)
        if not is_aggregate and (key_type := comparisons.sorted_type(result._replace(node=node), default)) is not None:
            if result.is_array:
                raise unsupported(result, "sorted")
            array = cast_node(ArrayConstructor(tuple(nodes), position=node.position), ArrayType(STRING))
            return Lowered(result._replace(node=call(node.name, array, key_type)))
    return Lowered(result._replace(node=_with_arguments(node, nodes), is_constant=result.is_constant and not is_aggregate))


def ordered_set(node: AnalyticCall, ordered: Value, default: str) -> Lowered:
    """Lower a call with WITHIN GROUP. `ordered` is its first sort key."""
    ranked = None
    if node.name == "PERCENTILE_CONT":
        ordered = Value(widened([ordered])[0]) if ordered.is_real else ordered
        casts.require_plain_text([ordered])
    elif node.name == "MODE" and comparisons.group_key(ordered, default) is not ordered.node:
        raise unsupported(ordered, "sorted by this function")
    else:
        ranked = comparisons.ranked(ordered, default)
    first = replace(node.order_by[0], expression=ranked or ordered.node)
    return Lowered(Value(replace(node, order_by=(first, *node.order_by[1:])), ordered.type), is_ranked=ranked is not None)


def _of_text_or_numbers(node: Call, rule: Rule | None, values: Sequence[Value], default: str) -> Value:
    if rule is Rule.PRINTS:
        nodes = [casts.printed(value).node for value in values]
    elif rule is Rule.TO_JSON:
        for value in values:
            casts.require_json(value)
        # Only JSON_ROW returns something that holds text.
        return Value(_with_arguments(node, [value.node for value in values]))
    elif any(value.is_real for value in values):
        if rule is Rule.FORMATS_NUMBER:
            raise unsupported_among(values, _USED)
        is_real = returns_real(node.name, values)
        return Value(_with_arguments(node, widened(values)), UNROUNDED_REAL if is_real else text_type([], default))
    elif rule is Rule.READS_ADDRESS and name_of(values[0]) in ("inet", "cidr"):
        nodes = [value.node for value in values]
    elif rule is Rule.READS_BYTES:
        nodes = [value.node if name_of(value) == "char" else casts.text_argument(value) for value in values]
    elif rule in (Rule.READS_TEXT, Rule.SEARCHES):
        if rule is Rule.SEARCHES:
            _check_search(node.name, values)
        nodes = list(map(casts.text_argument, values))
    else:
        casts.require_plain_text(values)
        nodes = [value.node for value in values]
    if node.name == "UUID_TEXT":
        casts.mark_parameter(nodes[0], SourceType("uuid"))
        return Value(_with_arguments(node, nodes), SourceType("uuid"))
    is_constant = isinstance(node, FunctionCall) and node.name != "STRING_AGG" and all(value.is_constant for value in values)
    # A cast to varchar(n) is a call of LEFT.
    may_be_cast = node.name in ("LEFT", TRUNCATE_EACH) and isinstance(node.arguments[0], Cast)
    is_varchar = None if may_be_cast and values[0].is_varchar else False
    kind = None if is_constant else text_type(values, default)
    return Value(_with_arguments(node, nodes), kind, is_constant=is_constant, is_varchar=is_varchar)


def _check_search(name: str, values: Sequence[Value]) -> None:
    for value in with_one_collation(values):
        own = name_of(value)
        if not (value.is_plain or own in ("char", *LABELS) or (own == "citext" and name in CASE_SENSITIVE_SEARCHES)):
            raise unsupported(value, _USED)


def returns_real(name: str, values: Sequence[Value]) -> bool:
    return name in REAL_OPERATORS and all(name_of(value) in (FLOAT4.name, UNKNOWN) for value in values)


def widened(values: Sequence[Value]) -> list[Expression]:
    """The operands of an operator or a function of numbers, of which one is a real."""
    if any(value.is_array or not (value.is_plain or value.is_real) for value in values):
        raise unsupported_among(values, _USED)
    return [casts.converted(value, "double") for value in values]


# The calls that only the binder knows


def source_cast(node: FunctionCall, value: Value, default: str) -> Value:
    """Lower a cast to a type that the engine lacks."""
    match node.arguments:
        case [_, Literal(str(text))] if (target := parse_source_type(text)).name in ("float4", "char", "citext", "uuid", "enum"):
            pass
        case _:
            raise NotSupported("This cast is not supported.", node.position)
    own = name_of(value)
    if target.name == "float4":
        number = ArrayType(DOUBLE) if target.is_array else DOUBLE
        return Value(call("SHORTEST_REAL", cast_node(casts.explicit_cast(value, number), number)), target)
    text_sql_type = ArrayType(STRING) if target.is_array else STRING
    keeps_padding = own == target.name == "char" and value.is_array == target.is_array
    text_node = cast_node(value.node if keeps_padding else casts.explicit_cast(value, text_sql_type), text_sql_type)
    if target.name == "enum":
        if own not in (*PLAIN_TEXT, UNKNOWN):
            raise NotSupported("Only text can be cast to an enum.", node.position)
        casts.check_labels(value._replace(sql_type=text_sql_type), target._replace(has_all_labels=True))
        return Value(text_node, target._replace(has_all_labels=True))
    if target.name == "uuid":
        return Value(casts.constant_of(Value(text_node, sql_type=text_sql_type), target.element), target)
    if target.length is not None:
        if target.is_array:
            raise NotSupported("A cast to an array of char(n) is not supported.", node.position, "Use text[].")
        text_node = FunctionCall("RPAD", (text_node, Literal(target.length, INTEGER)), position=node.position)
    kind = with_collation(target.name, [value], default)
    if kind is None or (value.type is not None and own in COLLATED_TEXTS[1:]):
        raise unsupported(value, "cast to this type")
    return Value(text_node, kind._replace(length=target.length, is_array=target.is_array), explicit_collation=value.explicit_collation)


def type_of_call(node: FunctionCall, value: Value, warn_of_wider_type: Callable[[], None]) -> Value:
    """Lower `pg_typeof`. The engine has no `smallint` or `varchar`, so only a cast identifies those."""
    if value.sql_type is None and not value.is_unknown:
        # The argument is invalid or always NULL. It stays in the expression, so that the checker reports its error.
        text_name = Literal("text", STRING, position=node.position)
        checked = Case(None, (When(IsNull(value.node), text_name),), text_name, position=node.position)
        return Value(checked, is_varchar=False)
    name = UNKNOWN if value.is_unknown else type_name(value.sql_type).removesuffix("[]")
    if value.type is not None and value.type.name not in COLLATED_TEXTS:
        if value.type.name in _UNNAMED or value.type.name.startswith(("record ", "mysql ")):
            raise NotSupported("pg_typeof does not know the name of this type in the source database.", node.position)
        name = shown_name(SourceType(value.type.name))
    if name in ("integer", "text"):
        (argument,) = node.arguments
        if (cast_name := _cast_type_name(argument, name)) is not None:
            name = cast_name
        elif any(map(_may_be_narrower, _result_parts(argument))):
            warn_of_wider_type()
    text = _CATALOG_NAMES.get(name, name) + "[]" * value.is_array
    return Value(cast_node(Literal(text, STRING, position=node.position), STRING), is_constant=True, is_varchar=False)


def _cast_type_name(node: Expression, engine_name: str) -> str | None:
    """The type that `node` casts to, or its element type. None if it is not a cast, or if the parser has not kept that type."""
    match node:
        case FunctionCall("INT2"):
            return "smallint"
        case Cast(is_varchar=True):
            return "character varying"
        case FunctionCall(name, (Cast(is_varchar=True, size=int(size)), Literal(length))) if name in ("LEFT", TRUNCATE_EACH):
            return "character varying" if size == length else None
        case Cast() if node.type != ArrayType(INTEGER):
            return engine_name
    return None


def _result_parts(node: Expression) -> Iterator[Expression]:
    """Yield the parts of an expression that can determine its type."""
    if isinstance(node, Case):
        results = [*(branch.result for branch in node.whens), node.default]
        yield from (part for result in results if result is not None for part in _result_parts(result))
    else:
        yield from walk(node)


def _may_be_narrower(node: Expression) -> bool:
    """Whether this part of an expression can be a `smallint` or a `varchar` in PostgreSQL."""
    if isinstance(node, Cast):
        return node.is_varchar or node.type == ArrayType(INTEGER)
    if isinstance(node, FunctionCall):
        return node.name == "INT2"
    # Any other leaf is an input, such as a column or a subquery.
    return not isinstance(node, Literal) and not list(children(node))
