"""Gives a parameter one type in all its places, where they would otherwise disagree.

We bind an untyped parameter as a quoted literal, which takes a type from each place separately. PostgreSQL takes it from the first place.
So in `$1 = '' OR token = $1::uuid` the parameter is text, and after `id = ANY($1)`, `unnest($1)` returns integers.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace

from odradek.sql.language.expressions.standard_casts import postgres_type
from odradek.sql.language.syntax import expressions as ast
from odradek.sql.language.syntax.expressions import Cast, Expression, FunctionCall, Literal, Node, Parameter
from odradek.sql.language.syntax.parameters import NodeT, nodes_of, with_nodes_replaced
from odradek.sql.language.syntax.queries import AllColumns, Query, Select, SourceRef
from odradek.sql.language.types.sql_types import STRING, ArrayType
from odradek.sql.serving.postgres.wire.parameter_values import array_type_of
from odradek.sql.serving.postgres.wire.result_values import UUID


def text_parameters(tree: Node) -> set[int]:
    """The numbers of the parameters whose first use is a cast to text, or a comparison with a quoted literal."""
    first_uses = _first_uses(tree)
    return {use.number for use in _uses_as_text(tree) if use.number in first_uses and first_uses[use.number].position == use.position}


def with_typed_results(tree: NodeT, values: Sequence[Expression]) -> NodeT:
    """Repeat the cast of an untyped parameter's first use where it is a result of CASE, which could otherwise only be text."""
    untyped = {number for number, value in enumerate(values, 1) if isinstance(value, Literal) and value.type in (STRING, None)}
    if not untyped or not any(isinstance(node, ast.Case) for node in nodes_of(tree)):
        return tree
    first_uses, types = _first_uses(tree), {}
    for node in nodes_of(tree):
        match node:
            case Cast(Parameter(number) as use, target) if number in untyped and first_uses.get(number) is use and target != STRING:
                types[number] = postgres_type(target)

    def typed(result: Expression) -> Expression:
        if isinstance(result, Parameter) and result.number in types:
            return Cast(result, types[result.number], position=result.position)
        return with_nodes_replaced(result, typed_case)

    def typed_case(node: Node) -> Node | None:
        if not isinstance(node, ast.Case):
            return None
        whens = tuple(
            replace(when, condition=with_nodes_replaced(when.condition, typed_case), result=typed(when.result)) for when in node.whens
        )
        return replace(node, whens=whens, default=node.default and typed(node.default))

    return with_nodes_replaced(tree, typed_case) if types else tree


def _first_uses(tree: Node) -> dict[int, Parameter]:
    uses = [node for node in nodes_of(tree) if isinstance(node, Parameter) and node.position is not None]
    return {use.number: use for use in sorted(uses, key=_place, reverse=True)}


def _place(node: Node) -> tuple[int, int]:
    assert node.position is not None
    return node.position.line, node.position.column


def _uses_as_text(tree: Node) -> Iterator[Parameter]:
    for node in nodes_of(tree):
        match node:
            case ast.Comparison(_, Parameter() as use, Literal(str())) | ast.Comparison(_, Literal(str()), Parameter() as use):
                yield use
            case Cast(Parameter() as use) if node.type == STRING and (node.is_text or node.is_varchar):
                yield use


def unnested_parameters(tree: Node) -> set[int]:
    """The numbers of the parameters that `unnest` takes without a cast."""
    return {argument.number for node in nodes_of(tree) for argument in _unnested(node) if isinstance(argument, Parameter)}


def with_typed_unnest(tree: NodeT, oids: Sequence[int]) -> NodeT:
    """Cast each of the `unnested_parameters` to its array type, if it has one."""

    def typed(parameter: Parameter) -> Expression:
        oid = oids[parameter.number - 1] if 1 <= parameter.number <= len(oids) else 0
        if oid == UUID.array_oid:
            return FunctionCall(ast.SOURCE_CAST, (parameter, Literal("uuid[]", STRING)), position=parameter.position)
        array_type = array_type_of(oid)
        return parameter if array_type is None else Cast(parameter, array_type, position=parameter.position)

    return _with_unnested(tree, typed) if oids and unnested_parameters(tree) else tree


def inference_queries(query: Query) -> Iterator[Query]:
    """Queries whose binding gives the `unnested_parameters` the types of their other places, in the order of the text.

    The binder enters a common table only where it is read, so each one has a query here.
    """
    query = _with_unnested(query, lambda _: Cast(Literal(None, None), ArrayType(STRING)))
    for table in query.ctes:
        yield Select((AllColumns(),), SourceRef(table.name), ctes=query.ctes)
    yield query


def _unnested(node: Node) -> tuple[Expression, ...]:
    return node.arguments if isinstance(node, FunctionCall) and node.name in ("EXPLODE", "WITH_ORDINALITY") else ()


def _with_unnested(tree: NodeT, replacement: Callable[[Parameter], Expression]) -> NodeT:
    def changed_call(node: Node) -> Node | None:
        if not isinstance(node, FunctionCall) or not any(isinstance(argument, Parameter) for argument in _unnested(node)):
            return None
        arguments = (replacement(argument) if isinstance(argument, Parameter) else argument for argument in node.arguments)
        return replace(node, arguments=tuple(arguments))

    return with_nodes_replaced(tree, changed_call)
