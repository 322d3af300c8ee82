"""Binds a query: CTEs, set operations, and the sources of each SELECT. A CTE is bound once for each use."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import count
from typing import Final, final

from odradek.base.sql_labels import unfolded
from odradek.changes.source_types import with_database_collation
from odradek.sql.errors import LimitExceeded, SqlError, nearest
from odradek.sql.language.binder import row_order, tree
from odradek.sql.language.binder.comparable import require_comparable
from odradek.sql.language.binder.converted_columns import with_common_types
from odradek.sql.language.binder.from_clause import NamedRelation, with_former_names
from odradek.sql.language.binder.label_terms import labels_of_column
from odradek.sql.language.binder.names import NamedColumns, matching, unique_names
from odradek.sql.language.binder.references import Outer, ordinal
from odradek.sql.language.binder.row_order import Need
from odradek.sql.language.binder.scalars import field_value, sort_key
from odradek.sql.language.binder.select import SelectBinder
from odradek.sql.language.binder.untyped_literals import with_typed_literals
from odradek.sql.language.database_types import comparisons
from odradek.sql.language.database_types.casts import require_printable
from odradek.sql.language.database_types.columns import Observer, SourceDatabases
from odradek.sql.language.database_types.labels import ANY_TEXT, LabelRules, either
from odradek.sql.language.database_types.operands import Value, unsupported
from odradek.sql.language.expressions.coercion import unified_type
from odradek.sql.language.expressions.standard_casts import postgres_type
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax.expressions import ColumnRef, Expression, FunctionCall, Literal
from odradek.sql.language.syntax.parameters import nodes_of
from odradek.sql.language.syntax.queries import (
    AllColumns,
    CommonTable,
    Join,
    OrderItem,
    Query,
    Relation,
    Select,
    SourceRef,
    Subquery,
    Union,
)
from odradek.sql.language.syntax.time_windows import WINDOW_COLUMN_NAMES
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import DATE, INTEGER, STRING, SqlType, has_spellings
from odradek.sql.sqlstates import (
    DUPLICATE_ALIAS,
    INVALID_COLUMN_REFERENCE,
    INVALID_RECURSION,
    SYNTAX_ERROR,
    TYPE_MISMATCH,
    UNDEFINED_COLUMN,
)

# The most SELECTs and sources in a query. CTEs that each use the previous one twice would otherwise double it at every level.
PARTS_MAX: Final = 500
# How often the recursive part of a CTE may widen its columns. A sum of decimals would gain a digit each time.
_WIDENINGS_MAX: Final = 3


@dataclass(frozen=True, slots=True)
class _Cte:
    definition: CommonTable
    visible: Mapping[str, _Cte]
    outer: Outer
    # Within the recursive part, the rows of the previous iteration.
    previous: tree.PreviousRows | None = None


@final
class Binder:
    """Binds one query. `find_table` raises SqlError for an unknown name.

    In the ksqlDB dialect, filters and projections of declared sources follow ksqlDB's NULL rule, unless `is_three_valued` is set.
    """

    def __init__(
        self,
        find_table: Callable[[SourceRef], tree.Table],
        functions: Functions,
        *,
        is_three_valued: bool = False,
        observe: Observer = lambda *_: None,
    ) -> None:
        # The scans of the query. After an error, they show which columns the binder had reached.
        self.scans: list[tree.Scan] = []
        self._find_table = find_table
        self._functions = functions
        self._dialect = functions.dialect
        self._is_three_valued = is_three_valued or functions.dialect.is_standard
        self._databases = SourceDatabases(functions, observe)
        self._part_count = 0
        self._subquery_numbers = count(1)

    @property
    def labels(self) -> LabelRules:
        """After `bind`, it has the warnings about the query's labels."""
        return self._databases.labels

    def bind(self, query: Query) -> tree.Query:
        """Raises SqlError if the query is invalid. The columns of the result have their source types."""
        bound = self._query({}, query, None, Need.SORTED, is_outermost=True)
        if self._databases.has_late_collation:
            self.scans.clear()
            self.labels.warnings.clear()
            self._part_count, self._subquery_numbers = 0, count(1)
            bound = self._query({}, query, None, Need.SORTED, is_outermost=True)
        return self._with_source_types(bound)

    def _with_source_types(self, query: tree.Query) -> tree.Query:
        collation = self._databases.default_collation()
        if not collation and not any(query.source_types):
            return query
        columns = []
        for column, kind in zip(query.columns, query.source_types, strict=True):
            if self._dialect.is_standard:
                require_printable(Value(ColumnRef(column.name, label=column.label, position=query.position), kind))
            columns.append(replace(column, source_type=with_database_collation(kind and str(kind), collation)))
        return replace(query, columns=tuple(columns))

    def _query(
        self, ctes: Mapping[str, _Cte], query: Query, outer: Outer, need: Need = Need.NONE, *, is_outermost: bool = False
    ) -> tree.Query:
        self._count_part(query)
        if query.emit is not None:
            raise SqlError("EMIT is allowed only at the end of the outermost query.", query.position)
        defined: set[str] = set()
        for cte in query.ctes:
            if cte.name in defined:
                raise SqlError(f"WITH defines `{cte.name}` twice.", cte.position, sqlstate=DUPLICATE_ALIAS)
            defined.add(cte.name)
            if self._dialect.is_standard:
                _check_single_evaluation(cte, query)
            ctes = {**ctes, cte.name: _Cte(cte, ctes, outer)}
        if isinstance(query, Union):
            return self._set_operation(query, ctes, outer, Need.NONE if is_outermost else need)
        return self._select(query, ctes, outer, need).bind(need, is_outermost=is_outermost)

    def _count_part(self, part: Query | Relation) -> None:
        self._part_count += 1
        if self._part_count > PARTS_MAX:
            raise LimitExceeded(f"The query has more than {PARTS_MAX} SELECTs and sources, counting each use of a CTE.", part.position)

    def _select(self, select: Select, ctes: Mapping[str, _Cte], outer: Outer, need: Need) -> SelectBinder:
        """Bind the sources of a SELECT."""
        if select.partition_by:
            raise SqlError("Pull queries don't support PARTITION BY clauses.", select.partition_by[0].position, "Add EMIT CHANGES.")
        binder = self._select_binder(select, ctes, outer)
        need = row_order.need_of_sources(select, need, self._functions, is_nested=outer is not None)

        def add(relation: Relation, join: Join | None) -> None:
            if isinstance(relation, Join):
                add(relation.left, None)
                add(relation.right, relation)
            elif isinstance(relation, Subquery):
                enclosing = binder.inputs.outer_value if relation.is_lateral else outer
                binder.sources.add(self._subquery(relation, ctes, enclosing, need), join)
            else:
                binder.sources.add(self._source(relation, ctes, need), join)

        if select.source is not None:
            add(select.source, None)
        return binder

    def _select_binder(self, select: Select, ctes: Mapping[str, _Cte], outer: Outer) -> SelectBinder:
        bind_subquery = partial(self._query, ctes)
        return SelectBinder(select, self._functions, outer, bind_subquery, self._databases, is_three_valued=self._is_three_valued)

    def _subquery(self, relation: Subquery, ctes: Mapping[str, _Cte], outer: Outer, need: Need = Need.NONE) -> NamedRelation:
        self._count_part(relation)
        inner = self._query(ctes, relation.query, outer, need)
        alias = relation.alias or f"(subquery {next(self._subquery_numbers)})"
        width = len(inner.columns) - inner.hidden_count
        if len(relation.columns) > width:
            raise SqlError(
                f"`{alias}` has {len(relation.columns)} column aliases for {width} columns.",
                relation.position,
                sqlstate=INVALID_COLUMN_REFERENCE,
            )
        _check_window_columns(relation, inner.columns[:width])
        without_alias = inner.columns[len(relation.columns) :]
        names = unique_names([*relation.columns, *(column.name for column in without_alias)])
        labels = [*(relation.labels or map(unfolded, relation.columns)), *(column.label for column in without_alias)]
        columns = [
            replace(column, name=name, label=label if self._dialect.is_standard else None)
            for column, name, label in zip(inner.columns, names, labels, strict=True)
        ]
        return NamedRelation(NamedColumns(alias, columns, frozenset(names[width:])), inner, relation.is_lateral)

    def _source(self, relation: SourceRef, ctes: Mapping[str, _Cte], need: Need) -> NamedRelation:
        alias = relation.alias or relation.name
        if relation.schema is None and (names := matching(relation.name, ctes)):
            cte = ctes[names[0]]
            if cte.definition.is_recursive and reads(cte.definition.query, cte.definition.name):
                inner = cte.previous or self._recursion(cte)
                return NamedRelation(NamedColumns(alias, inner.columns), inner)
            return self._subquery(Subquery(cte.definition.query, alias, position=relation.position), cte.visible, cte.outer, need)
        self._count_part(relation)
        try:
            scan = tree.Scan(self._find_table(relation))
        except SqlError as error:
            error.hint = nearest(relation.name, ctes) or error.hint
            raise
        self.scans.append(scan)
        if relation.binding is not None:
            return with_former_names(scan, alias, relation.binding)
        return NamedRelation(NamedColumns(alias, scan.table.columns, scan.table.hidden), scan)

    def _set_operation(self, union: Union, ctes: Mapping[str, _Cte], outer: Outer, need: Need) -> tree.Query:
        parts, kinds = with_common_types([self._query(ctes, part, outer) for part in union.parts], self._databases, self._functions)
        if self._dialect.is_standard:
            parts = with_typed_literals(parts, self._functions)
        types = _union_types(union, parts, self._functions)
        columns = _columns(parts[0].columns, types)
        fields = [
            tree.Field(column.type, source_type=kind, labels=either(labels_of_column(part, index) for part in parts))
            for index, (column, kind) in enumerate(zip(columns, kinds, strict=True))
        ]
        order_by, order_columns = [], []
        for item in union.order_by:
            index = union_position(item.expression, [column.name for column in columns])
            order_by.append(sort_key(item, field_value(ColumnRef(columns[index].name), fields[index])))
            order_columns.append(tree.OrderColumn(index, item.descending, item.nulls_first, is_position=False))
        is_declared = all(part.is_declared for part in parts)
        bound = tree.SetOperation(
            columns=columns,
            types=types,
            source_types=kinds,
            order_columns=order_columns,
            is_declared=is_declared,
            has_text_times=not (is_declared or self._dialect.is_standard),
            operator=union.operator,
            distinct=union.distinct,
            parts=parts,
            fields=fields,
            order_by=order_by,
            limit=union.limit,
            offset=union.offset,
            position=union.position,
        )
        keyed = self._with_source_keys(bound, need)
        return row_order.with_part_numbers(bound) if keyed is bound and need is Need.ANY and not order_by else keyed

    def _with_source_keys(self, union: tree.SetOperation, need: Need) -> tree.Query:
        """Only a SELECT can compare and sort by the keys of source types, so such a set operation becomes the source of one."""
        typed_columns = zip(union.columns, union.source_types, strict=True)
        values = [Value(ColumnRef(column.name, label=column.label), kind, column.type) for column, kind in typed_columns]
        default = self._databases.default_collation()
        compares_rows = union.distinct or union.operator != "UNION"
        keyed = [value for value in values if compares_rows and comparisons.group_key(value, default) is not value.node]
        if keyed and union.operator != "UNION":
            raise unsupported(keyed[0], f"used in {union.operator}")
        needs_collation, fields = self.labels.needs_collation, union.fields
        if compares_rows:
            needs = [needs_collation([field.labels], is_ordering=False, is_supported=union.operator == "UNION") for field in fields]
            keyed += [value for value, is_needed in zip(values, needs, strict=True) if is_needed]
        has_sort_keys = any(
            comparisons.sorted_type(values[key.column], default) or needs_collation([fields[key.column].labels], is_ordering=True)
            for key in union.order_columns
        )
        if not (keyed or has_sort_keys):
            return union
        order_by = tuple(OrderItem(Literal(key.column + 1, INTEGER), key.descending, key.nulls_first) for key in union.order_columns)
        select = Select((AllColumns(),), None, distinct=bool(keyed), order_by=order_by, limit=union.limit, offset=union.offset)
        rows = replace(union, distinct=union.distinct and not keyed, order_by=(), order_columns=(), limit=None, offset=None)
        binder = self._select_binder(replace(select, position=union.position), {}, None)
        binder.sources.add(NamedRelation(NamedColumns("(set operation)", union.columns), rows), None)
        return binder.bind(need)

    def _recursion(self, cte: _Cte) -> tree.Recursion:
        """Bind the recursive part again until its types are those of the rows that it reads."""
        name = cte.definition.name
        union, aliases = recursive_union(cte.definition)
        names, first, *_ = self._subquery(Subquery(union.parts[0], name, aliases, position=union.position), cte.visible, cte.outer)
        assert not isinstance(first, tree.Scan)
        scan_count = len(self.scans)
        types, kinds = list(first.types), first.source_types
        # The first rows decide the collation, and the later ones can have any text.
        is_label = [labels_of_column(first, index) is not None and sql_type == STRING for index, sql_type in enumerate(types)]
        for _attempt in range(_WIDENINGS_MAX + 1):
            del self.scans[scan_count:]
            labels = [ANY_TEXT if is_known and kind is None else None for is_known, kind in zip(is_label, kinds, strict=True)]
            previous = tree.PreviousRows(
                columns=_columns(names.columns, types), types=types, source_types=kinds, labels=labels, is_declared=first.is_declared
            )
            step = self._query({**cte.visible, name: replace(cte, previous=previous)}, union.parts[1], cte.outer)
            (first, step), kinds = with_common_types([first, step], self._databases, self._functions)
            first = replace(first, source_types=kinds)
            types = _union_types(union, [previous, step], self._functions)
            if types == previous.types and kinds == previous.source_types:
                break
            if self._dialect.is_standard:
                types = [sql_type and postgres_type(sql_type) for sql_type in types]
        else:
            hint = "Cast the computed columns of its recursive part."
            raise SqlError(f"The column types of `{name}` grow with each iteration.", union.position, hint)
        if union.distinct and any(map(has_spellings, types)):
            raise SqlError(f"`{name}` needs UNION ALL, because it has a numeric, interval or jsonb column.", union.position)
        values = [Value(ColumnRef(column.name), kind) for column, kind in zip(previous.columns, kinds, strict=True)]
        for value in values if union.distinct else ():
            if comparisons.group_key(value, self._databases.default_collation()) is not value.node:
                raise unsupported(value, "used in a recursive UNION")
        for column_labels in previous.labels if union.distinct else ():
            self.labels.needs_collation([column_labels], is_ordering=False, is_supported=False)
        return tree.Recursion(
            columns=previous.columns,
            types=previous.types,
            source_types=kinds,
            is_declared=first.is_declared and step.is_declared,
            first=first,
            step=step,
            previous=previous,
            distinct=union.distinct,
        )


def reads(query: Query, name: str) -> bool:
    return any(isinstance(one, SourceRef) and one.schema is None and matching(one.name, [name]) for one in nodes_of(query))


def _check_window_columns(relation: Subquery, columns: Sequence[Column]) -> None:
    """A bound's name must not mean a column of the source, and a date would get the midnight of the session's time zone."""
    added = WINDOW_COLUMN_NAMES[: relation.window_column_count]
    for column in columns[: -len(added)] if added else ():
        if column.name == relation.window_time_column and column.type == DATE:
            raise SqlError("A window needs a timestamp, not a date.", relation.position, "Cast the column in a subquery, or group by it.")
        if column.name.upper() in added:
            message = f"The source of this window already has a column named {column.standard_name}."
            raise SqlError(message, relation.position, "Rename it in a subquery.", sqlstate=DUPLICATE_ALIAS)


def _check_single_evaluation(cte: CommonTable, query: Query) -> None:
    """PostgreSQL evaluates a CTE once, so all its uses see the same random values."""
    if any(isinstance(one, FunctionCall) and one.name == "RANDOM" for one in nodes_of(cte)):
        uses, affected = Counter(one.name for one in nodes_of(query) if isinstance(one, SourceRef)), [cte.name]
        for other in query.ctes:
            affected += [other.name] * any(reads(other.query, name) for name in affected)
        if any(uses[name] > 1 for name in affected):
            raise SqlError(f"`{cte.name}` calls random(), so it can be used only once.", cte.position)


def recursive_union(cte: CommonTable) -> tuple[Union, tuple[str, ...]]:
    """Return the union of the first rows and the recursive part, and the column aliases."""
    query, aliases = cte.query, tuple[str, ...]()
    if isinstance(query, Select) and isinstance(query.source, Subquery) and query == Select((AllColumns(),), query.source):
        aliases, query = query.source.columns, query.source.query
    if isinstance(query, Union) and query == Union(query.parts, query.distinct):
        first = query.parts[0] if len(query.parts) == 2 else replace(query, parts=query.parts[:-1])
        if not reads(first, cte.name):
            return replace(query, parts=(first, query.parts[-1])), aliases
    message = f"The recursive CTE `{cte.name}` must be a UNION, without WITH, ORDER BY or LIMIT, of which only the last part reads it."
    raise SqlError(message, cte.position, sqlstate=INVALID_RECURSION)


def _columns(named: Sequence[Column], types: Sequence[SqlType | None]) -> tuple[Column, ...]:
    pairs = zip(named, types, strict=True)
    return tuple(Column(column.name, sql_type or STRING, label=column.label) for column, sql_type in pairs)


def _union_types(union: Union, parts: Sequence[tree.Query], functions: Functions) -> list[SqlType | None]:
    types = list(parts[0].types)
    for query, part in zip(union.parts, parts, strict=True):
        if len(part.columns) != len(types):
            message = f"Each query of a UNION must have the same number of columns, but they have {len(types)} and {len(part.columns)}."
            raise SqlError(message, query.position, sqlstate=SYNTAX_ERROR)
        for index, (known, new) in enumerate(zip(types, part.types, strict=True)):
            shared = unified_type(known, new, functions)
            if shared is None and known is not None:
                raise SqlError(
                    f"Column {index + 1} of the {union.operator} has the types {known} and {new}.",
                    query.position,
                    "Cast one of them.",
                    sqlstate=TYPE_MISMATCH,
                )
            types[index] = shared
    if union.distinct or union.operator != "UNION":
        for sql_type in types:
            require_comparable(sql_type)
    return types


def union_position(expression: Expression, names: list[str]) -> int:
    if (index := ordinal(expression, len(names), "ORDER BY")) is not None:
        return index
    if isinstance(expression, ColumnRef) and expression.source is None:
        if found := matching(expression.name, names):
            return names.index(found[0])
        raise SqlError(
            f"Column '{expression.name}' cannot be resolved.",
            expression.position,
            nearest(expression.name, names),
            sqlstate=UNDEFINED_COLUMN,
        )
    raise SqlError("ORDER BY after a UNION accepts only the names and numbers of its columns.", expression.position)
