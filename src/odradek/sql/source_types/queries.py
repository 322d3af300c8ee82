"""Follows source types through the clauses, subqueries, CTEs and set operations of a query.

Names resolve as in the ad hoc binder. A name that does not resolve here has no source type, and the executor reports it.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import count
from typing import Final, NamedTuple, Protocol, final

from odradek.changes.source_types import parse_source_type, split_database_collation, with_database_collation
from odradek.sql.binder.names import NamedColumns, matching, unique_names
from odradek.sql.binder.queries import reads, recursive_union, union_position
from odradek.sql.catalog.model import PSEUDO_NAMES, Source
from odradek.sql.dialect import COLLATIONS_SETTING
from odradek.sql.errors import SqlError, nearest
from odradek.sql.functions.registry import Functions
from odradek.sql.rows.source_rows import query_columns
from odradek.sql.source_types import operands as rules
from odradek.sql.source_types.expressions import Subquery
from odradek.sql.source_types.locales import is_text_literal, with_default_collation
from odradek.sql.source_types.operands import Value, unsupported
from odradek.sql.source_types.select import Outer, Output, SelectAdapter
from odradek.sql.syntax import queries as ast
from odradek.sql.syntax.expressions import COLLATE_C, ColumnRef, Expression, FunctionCall, Literal
from odradek.sql.syntax.parameters import nodes_of
from odradek.sql.types.schema import Column
from odradek.sql.types.sql_types import STRING, unfolded

_KEYED: Final = "(keyed)"


class Columns(Protocol):
    """A table, stream or topic."""

    @property
    def columns(self) -> Sequence[Column]: ...

    @property
    def hidden(self) -> frozenset[str]: ...


class Adapted(NamedTuple):
    """`types` has the source type of each column of the result. It is empty if the query reads no such type."""

    query: ast.Query
    types: Sequence[str | None] = ()

    def typed(self, columns: Sequence[Column]) -> tuple[Column, ...]:
        types = self.types or [None] * len(columns)
        return tuple(replace(column, source_type=source_type) for column, source_type in zip(columns, types, strict=True))


class _Result(NamedTuple):
    query: ast.Query
    outputs: Sequence[Output]


@dataclass
class _Cte:
    """A CTE is adapted at its first use, because an unused one may name anything."""

    definition: ast.CommonTable
    visible: Mapping[str, _Cte]
    outer: Outer
    result: _Result | None = None


def adapt_query(query: ast.Query, sources: Callable[[ast.SourceRef], Columns], functions: Functions) -> Adapted:
    """Raises SqlError."""
    adapter = _QueryAdapter(sources, functions)
    result = adapter.query(query, {}, None)
    if not adapter.has_types and not adapter.collation:
        is_changed = any(isinstance(node, FunctionCall) and node.name in (COLLATE_C, "EVENT_VALUE") for node in nodes_of(query))
        return Adapted(result.query if is_changed else query)
    if adapter.unknown_fields is not None:
        message = "In a query of a table with types of its source database, ->* can expand only a column."
        raise SqlError(message, adapter.unknown_fields.position, "List the fields.")
    if functions.dialect.is_standard:
        for output in result.outputs:
            rules.require_printable(output.value)
    return Adapted(result.query, [with_database_collation(output.source_type, adapter.collation) for output in result.outputs])


def adapt_select(select: ast.Select, source: Source, functions: Functions) -> ast.Select:
    """Adapt a SELECT that only filters and projects one source. Raises SqlError."""
    if not any(column.source_type for column in source.schema.columns):
        return select
    columns = NamedColumns(source.name, query_columns(source), PSEUDO_NAMES)
    adapted = adapt_query(select, lambda _: columns, functions).query
    assert isinstance(adapted, ast.Select)
    return adapted


@final
class _QueryAdapter:
    def __init__(self, sources: Callable[[ast.SourceRef], Columns], functions: Functions) -> None:
        self.has_types = False
        # The default collation of the databases whose tables have been read so far.
        self.collation = ""
        self.unknown_fields: ast.AllFields | None = None
        self._sources = sources
        self._functions = functions
        self._keeps_collations = str(functions.settings.get(COLLATIONS_SETTING)).strip().lower() != "false"

    def query(self, query: ast.Query, ctes: Mapping[str, _Cte], outer: Outer) -> _Result:
        own = []
        for definition in query.ctes:
            own.append(_Cte(definition, ctes, outer))
            ctes = {**ctes, definition.name: own[-1]}
        result = self._union(query, ctes, outer) if isinstance(query, ast.Union) else self._select(query, ctes, outer)
        if not own:
            return result
        definitions = tuple(replace(cte.definition, query=cte.result.query) if cte.result else cte.definition for cte in own)
        return result._replace(query=replace(result.query, ctes=definitions))

    def _select(self, select: ast.Select, ctes: Mapping[str, _Cte], outer: Outer) -> _Result:
        adapter = SelectAdapter(
            self._functions, outer, lambda query, around: self._subquery(query, ctes, around), lambda: self.collation, select.source
        )
        numbers = count(1)

        def add(relation: ast.Relation, join: ast.Join | None) -> ast.Relation:
            if isinstance(relation, ast.Join):
                left = add(relation.left, None)
                joined = add(relation.right, relation)
                assert isinstance(joined, ast.Join)
                return replace(joined, left=left)
            if isinstance(relation, ast.Subquery):
                inner = self.query(relation.query, ctes, adapter.outer_column if relation.is_lateral else outer)
                alias = relation.alias or f"(subquery {next(numbers)})"
                names = NamedColumns(alias, _renamed(_columns(inner.outputs), relation))
                relation = replace(relation, query=inner.query, alias=alias)
            else:
                names = self._source(relation, ctes)
            adapted = adapter.add_source(names, join)
            return relation if adapted is None else replace(adapted, right=relation)

        source = select.source and add(select.source, None)
        adapted, outputs = adapter.adapt(replace(select, source=source))
        self.unknown_fields = self.unknown_fields or adapter.unknown_fields
        return _Result(adapted, outputs)

    def _source(self, relation: ast.SourceRef, ctes: Mapping[str, _Cte]) -> NamedColumns:
        alias = relation.alias or relation.name
        if relation.schema is None and (names := matching(relation.name, ctes)):
            return NamedColumns(alias, _columns(self._cte(ctes[names[0]]).outputs))
        try:
            source = self._sources(relation)
        except SqlError as error:
            error.hint = nearest(relation.name, ctes) or error.hint
            raise
        return NamedColumns(alias, list(map(self._source_column, source.columns)), source.hidden)

    def _source_column(self, column: Column) -> Column:
        if column.source_type is None:
            return column
        source_type, collation = split_database_collation(column.source_type)
        self.has_types |= source_type is not None
        if not self._keeps_collations:
            source_type = source_type and _in_code_point_order(source_type, collation)
            collation = rules.in_code_point_order(collation)
        self.collation = rules.merged_collation(self.collation, collation)
        return replace(column, source_type=source_type)

    def _cte(self, cte: _Cte) -> _Result:
        definition = cte.definition
        if cte.result is None and definition.is_recursive and reads(definition.query, definition.name):
            self._adapt_recursive(cte)
        if cte.result is None:
            cte.result = self.query(definition.query, cte.visible, cte.outer)
        return cte.result

    def _adapt_recursive(self, cte: _Cte) -> None:
        """The recursive part is adapted again if it changes the types of the rows that it reads."""
        union, aliases = recursive_union(cte.definition)
        first = ast.Select((ast.AllColumns(),), ast.Subquery(union.parts[0], cte.definition.name, aliases))
        cte.result = self.query(first, cte.visible, cte.outer)
        for _ in range(2):
            assumed = [output.value.type for output in cte.result.outputs]
            cte.result = self.query(cte.definition.query, {**cte.visible, cte.definition.name: cte}, cte.outer)
            if [output.value.type for output in cte.result.outputs] == assumed:
                return
        raise SqlError(f"The source types of the columns of `{cte.definition.name}` change with each iteration.", union.position)

    def _subquery(self, query: ast.Query, ctes: Mapping[str, _Cte], outer: Outer) -> Subquery:
        result = self.query(query, ctes, outer)
        value = result.outputs[0].value if result.outputs else Value(Literal(None, None))
        column = value._replace(node=ColumnRef("VALUE", _KEYED, position=query.position))

        def keyed(key: Expression) -> ast.Query:
            if len(result.outputs) != 1:
                return result.query
            return ast.Select((ast.SelectExpression(key),), ast.Subquery(result.query, _KEYED, ("VALUE",)), position=query.position)

        return Subquery(result.query, column, keyed)

    def _union(self, union: ast.Union, ctes: Mapping[str, _Cte], outer: Outer) -> _Result:
        parts = [self.query(part, ctes, outer) for part in union.parts]
        union = replace(union, parts=tuple(part.query for part in parts))
        outputs = []
        for alternatives in zip(*(part.outputs for part in parts), strict=False):
            values = [output.value for output in alternatives]
            _, kind = rules.unified(values, keeps_constants=True)
            is_constant = all(value.is_constant for value in values)
            shown = next((value.node for value in values if value.type), values[0].node)
            united = Value(shown, kind, is_constant, any(value.is_explicit for value in values))
            if is_constant and all(is_text_literal(value.node) or rules.is_null(value.node) for value in values):
                united = with_default_collation(united, self.collation) if any(is_text_literal(value.node) for value in values) else united
            outputs.append(alternatives[0]._replace(value=united))
        if not any(output.value.type for output in outputs):
            return _Result(union, outputs)
        compares_rows = union.distinct or union.operator != "UNION"
        keyed = [output.value for output in outputs if compares_rows and rules.group_key(output.value) is not output.value.node]
        if keyed and union.operator != "UNION":
            raise unsupported(keyed[0], f"used in {union.operator}")
        names = unique_names(output.name for output in outputs)
        positions = [union_position(item.expression, names) for item in union.order_by]
        if not keyed and all(rules.sort_key(outputs[index].value) is outputs[index].value.node for index in positions):
            return _Result(union, outputs)
        return _Result(self._selecting_from(union, outputs, positions, is_distinct=bool(keyed)), outputs)

    def _selecting_from(self, union: ast.Union, outputs: Sequence[Output], positions: Sequence[int], *, is_distinct: bool) -> ast.Query:
        """Only a SELECT can compare and sort by keys."""
        inner = ast.Union(union.parts, union.distinct and not is_distinct, operator=union.operator, position=union.position)
        names = NamedColumns(_KEYED, _columns(outputs))
        order_by = tuple(
            replace(item, expression=ColumnRef(names.columns[index].name, _KEYED, position=item.position))
            for item, index in zip(union.order_by, positions, strict=True)
        )
        select = ast.Select(
            (ast.AllColumns(),),
            ast.Subquery(inner, _KEYED),
            emit=union.emit,
            distinct=is_distinct,
            order_by=order_by,
            limit=union.limit,
            offset=union.offset,
            position=union.position,
        )
        adapter = SelectAdapter(self._functions, None, lambda query, around: self._subquery(query, {}, around), lambda: self.collation)
        adapter.add_source(names, None)
        return adapter.adapt(select)[0]


def _columns(outputs: Sequence[Output]) -> list[Column]:
    names = unique_names(output.name for output in outputs)
    return [
        Column(name, output.sql_type or STRING, label=output.label, source_type=output.source_type)
        for name, output in zip(names, outputs, strict=True)
    ]


def _renamed(columns: Sequence[Column], relation: ast.Subquery) -> list[Column]:
    kept = columns[len(relation.columns) :]
    names = unique_names([*relation.columns, *(column.name for column in kept)])
    labels = [*(relation.labels or map(unfolded, relation.columns)), *(column.label for column in kept)]
    return [replace(column, name=name, label=label) for column, name, label in zip(columns, names, labels, strict=False)]


def _in_code_point_order(source_type: str, default_collation: str) -> str | None:
    """The type of a column with `ksql.source.collations` off. PostgreSQL's text still changes its case as in the source."""
    kind = parse_source_type(source_type)
    plain = rules.without_collation(kind)
    if kind.is_mysql or not kind.collation or (plain is None and kind.collation == default_collation):
        return plain and str(plain)
    return str(kind._replace(name="text" if plain is None else kind.name, collation=rules.in_code_point_order(kind.collation)))
