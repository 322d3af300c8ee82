"""Plans persistent and push queries. This module resolves FROM clauses, including CTEs and subqueries, which are planned inline."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Final, NamedTuple

from odradek.sql.engines.streaming.environment import Environment, Facts
from odradek.sql.engines.streaming.projection import star_names
from odradek.sql.engines.streaming.select import SelectPlanner
from odradek.sql.errors import LimitExceeded, NotSupported, SqlError
from odradek.sql.language.analysis.resolution import FromClause, Input
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.catalog.model import PSEUDO_COLUMNS, ROWTIME, WINDOW_COLUMNS, Source
from odradek.sql.language.catalog.plan import Derived, Project, Push, QueryPlan, Read, Shape
from odradek.sql.language.syntax.batch_features import batch_feature
from odradek.sql.language.syntax.parameters import nodes_of
from odradek.sql.language.syntax.queries import Join, Query, Select, SelectExpression, SourceRef, Subquery
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import backquoted

# Each use of a CTE is planned separately, so a short statement could otherwise expand without bound.
MAX_INPUTS: Final = 64


class _Cte(NamedTuple):
    query: Query
    # The CTEs that were defined before this one.
    visible: Mapping[str, _Cte]


def plan_push(query: Query, catalog: Catalog, env: Environment) -> QueryPlan:
    """Plan SELECT ... EMIT CHANGES or EMIT FINAL."""
    # One task runs the whole query and keeps no results, so it needs none of the defaults of a persistent query.
    facts = Facts(replace(env, query_defaults=()))
    result = _with_distinct_topics(_QueryPlanner(catalog, facts, False).select(query, {}, "").for_client())
    sources = (step.source for step in result.walk() if isinstance(step, Read))
    labels = {one.name: one.label for source in sources for one in source.schema.columns}
    labels |= {one.alias: one.label for one in nodes_of(query) if isinstance(one, SelectExpression) and one.alias}
    columns = tuple(replace(one, label=labels.get(one.name)) for one in result.shape.columns)
    return QueryPlan(Push("Push", result.shape, result), columns, query.limit)


def plan_persistent(query: Query, sink: str, catalog: Catalog, facts: Facts) -> Project:
    return _with_distinct_topics(_QueryPlanner(catalog, facts, True).select(query, {}, "").for_sink(sink))


def _with_distinct_topics(result: Project) -> Project:
    by_topic: dict[str, Source] = {}
    for source in (step.source for step in result.walk() if isinstance(step, Read)):
        if (other := by_topic.setdefault(source.topic, source)) is not source:
            raise SqlError(
                f"Invalid topology: Topic {source.topic} has already been registered by another source.",
                hint=f"{other.name} and {source.name} have the same topic, so one query cannot read both.",
            )
    return result


def plan_source_table(source: Source) -> QueryPlan:
    return QueryPlan(Read("KsqlTopic", _source_shape(source, ""), source, ""), source.schema.columns)


def _source_shape(source: Source, prefix: str) -> Shape:
    schema, bounds = source.schema, () if source.window is None else WINDOW_COLUMNS
    columns = (*schema.values, *schema.headers, *PSEUDO_COLUMNS, *schema.keys, *bounds)
    return _prefixed(Shape(columns, schema.keys, source.key_format, source.window, source.kind == "TABLE"), prefix)


def _prefixed(shape: Shape, prefix: str) -> Shape:
    return replace(
        shape,
        columns=tuple(Column(prefix + column.name, column.type) for column in shape.columns),
        keys=tuple(replace(key, name=prefix + key.name) for key in shape.keys),
    )


class _QueryPlanner:
    def __init__(self, catalog: Catalog, facts: Facts, is_persistent: bool) -> None:
        self._catalog, self._facts, self._is_persistent = catalog, facts, is_persistent
        self._inputs = self._subqueries = 0

    def select(self, query: Query, ctes: Mapping[str, _Cte], scope: str) -> SelectPlanner:
        """`scope` is the prefix of the step ids, which is empty for the outermost query."""
        select = self._supported(query, is_nested=bool(scope))
        for index, cte in enumerate(select.ctes):
            if any(earlier.name == cte.name for earlier in select.ctes[:index]):
                raise SqlError(f"Two CTEs have the name {backquoted(cte.name)}.", cte.position)
            ctes = {**ctes, cte.name: _Cte(cte.query, ctes)}
        relation, joins = select.source, list[Join]()
        while isinstance(relation, Join):
            joins.insert(0, relation)
            relation = relation.left
        if relation is None:
            raise SqlError("A streaming query needs a FROM clause.", select.position)
        inputs: list[Input] = []
        for number, each in enumerate([relation, *(join.right for join in joins)]):
            nesting = "L_" * (len(joins) - max(number, 1))
            step_id = scope + (f"KafkaTopic_{nesting}{'Right' if number else 'Left'}" if joins else "KsqlTopic")
            inputs.append(self._input(each, ctes, step_id, bool(joins)))
            _check_distinct(inputs, each)
        return SelectPlanner(select, FromClause(inputs), joins, scope, self._facts, self._is_persistent and not scope)

    def _supported(self, query: Query, is_nested: bool) -> Select:
        if not isinstance(query, Select):
            raise NotSupported(
                f"{query.operator} is not supported in a streaming query.", query.position, "Merge streams with INSERT INTO."
            )
        if self._facts.functions.dialect.is_standard and (query.group_by or isinstance(query.source, Join)):
            message = "In the standard dialect, a streaming query cannot group or join, because its result would not be PostgreSQL's."
            raise SqlError(message, query.position, "For ksqlDB's rules, run SET 'ksql.dialect' = 'ksqldb'.")
        for node in () if is_nested else nodes_of(query):
            if feature := batch_feature(node):
                raise NotSupported(f"{feature} is not supported in a streaming query.", node.position, "It works in a SELECT without EMIT.")
        for is_used, what in ((query.distinct, "DISTINCT"), (query.order_by, "ORDER BY"), (query.offset is not None, "OFFSET")):
            if is_used:
                raise NotSupported(f"{what} is not supported in a streaming query.", query.position, "It works in a SELECT without EMIT.")
        if query.limit is not None and (self._is_persistent or is_nested):
            what = "Subqueries of streaming queries" if is_nested else "CREATE ... AS SELECT and INSERT INTO statements"
            raise SqlError(f"{what} don't support LIMIT clause.", query.position)
        return query

    def _input(self, relation: SourceRef | Subquery, ctes: Mapping[str, _Cte], step_id: str, is_joined: bool) -> Input:
        self._inputs += 1
        if self._inputs > MAX_INPUTS:
            raise LimitExceeded(f"A streaming query can have at most {MAX_INPUTS} sources and subqueries.", relation.position)
        if isinstance(relation, Subquery):
            alias = relation.alias or f"SUBQUERY{self._subqueries + 1}"
            return self._subquery(alias, alias, _Cte(relation.query, ctes), is_joined)
        alias = relation.alias or relation.name
        if relation.name in ctes:
            return self._subquery(relation.name, alias, ctes[relation.name], is_joined)
        name = self._declared_name(relation)
        source, prefix = self._catalog.source(name, relation.position), f"{alias}_" if is_joined else ""
        if source.is_view_or_captured:
            reader = "A persistent query" if self._is_persistent else "This form of push query"
            raise SqlError(f"{reader} cannot read the {source.noun} {source.name}.", relation.position)
        if self._is_persistent and source.kind == "TABLE" and source.window is not None:
            raise SqlError("KSQL does not support persistent queries on windowed tables.", relation.position)
        return Input(
            source.name, alias, prefix, Read(step_id, _source_shape(source, prefix), source, prefix), star_names(_source_shape(source, ""))
        )

    def _declared_name(self, relation: SourceRef) -> str:
        """A schema is ignored, unless it is that of a database source. A stored statement keeps the meaning that it had."""
        if relation.full_name in self._catalog.sources:
            return relation.full_name
        is_in_source = any(relation.schema in database.stored_schemas for database in self._catalog.all_databases.values())
        return relation.full_name if is_in_source and not self._facts.is_replay else relation.name

    def _subquery(self, name: str, alias: str, cte: _Cte, is_joined: bool) -> Input:
        self._subqueries += 1
        step_id, prefix = f"Subquery{self._subqueries}", f"{alias}_" if is_joined else ""
        result, star = self.select(cte.query, cte.visible, f"{step_id}-").for_subquery()
        shape = result.shape
        added = (*(() if shape.is_table else (ROWTIME,)), *shape.keys, *(() if shape.window is None else WINDOW_COLUMNS))
        step = Derived(step_id, _prefixed(replace(shape, columns=shape.columns + added), prefix), result, alias, prefix)
        return Input(name, alias, prefix, step, star)


def _check_distinct(inputs: list[Input], relation: SourceRef | Subquery) -> None:
    """Check the last input against the earlier ones."""
    *earlier, new = inputs
    for other in earlier:
        if other.name == new.name and isinstance(new.step, Read):
            message = (
                f"N-way joins do not support multiple occurrences of the same source. Source: '{new.name}'."
                if len(earlier) > 1
                else f"Can not join '{new.name}' to '{new.name}': self joins are not yet supported."
            )
            raise SqlError(message, relation.position, "Read one side in a subquery.")
        if other.alias == new.alias:
            raise SqlError(f"Two sources have the alias {backquoted(new.alias)}.", relation.position)
        if shared := {column.name for column in other.step.shape.columns} & {column.name for column in new.step.shape.columns}:
            raise SqlError(f"Two joined columns would both be named {backquoted(min(shared))}.", relation.position, "Use other aliases.")
