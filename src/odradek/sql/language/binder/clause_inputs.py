"""Decides what the expressions of each clause of a SELECT can use, and which NULL rule they follow.

Before GROUP BY they can use the columns of the sources, and after it only the keys and the aggregates. Window functions and table
functions add their results. A subquery is bound where an expression first uses it.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from typing import Final, final

from odradek.sql.errors import SqlError
from odradek.sql.language.binder import tree
from odradek.sql.language.binder.comparable import require_comparable
from odradek.sql.language.binder.converted_columns import as_projection, column_operand, with_outputs
from odradek.sql.language.binder.from_clause import FromClause
from odradek.sql.language.binder.label_terms import labels_of_column
from odradek.sql.language.binder.references import Outer, References
from odradek.sql.language.binder.scalars import ScalarBinder, operand_of
from odradek.sql.language.database_types.calls import with_arrays
from odradek.sql.language.database_types.comparisons import DOCUMENTS, compared
from odradek.sql.language.database_types.expressions import BINDER_FUNCTIONS, ORDERING_OPERATORS
from odradek.sql.language.database_types.labels import CONNECTION_TEXT
from odradek.sql.language.expressions.coercion import common_type
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax import queries as ast
from odradek.sql.language.syntax.expressions import Cast, ColumnRef, Expression, FunctionCall, walk
from odradek.sql.language.syntax.parameters import nodes_of
from odradek.sql.language.types.sql_types import BOOLEAN, STRING
from odradek.sql.sqlstates import GROUPING_ERROR, NOT_SUPPORTED, SYNTAX_ERROR, UNDEFINED_FUNCTION, WINDOWING_ERROR

_MISPLACED: Final = {"aggregate": GROUPING_ERROR, "window": WINDOWING_ERROR, "table": NOT_SUPPORTED}
_WHERE_HINTS: Final = {"aggregate": "Use HAVING to filter on an aggregate.", "window": "Use QUALIFY to filter on a window function."}


@final
class ClauseInputs:
    """With `is_three_valued`, no clause follows ksqlDB's NULL rule."""

    def __init__(
        self,
        select: ast.Select,
        functions: Functions,
        sources: FromClause,
        references: References,
        bind_subquery: Callable[[ast.Query, Outer], tree.Query],
        *,
        is_three_valued: bool,
    ) -> None:
        self.has_subqueries = False
        self._select = select
        self._functions = functions
        self._sources = sources
        self._references = references
        self._bind_subquery = bind_subquery
        self._is_three_valued = is_three_valued
        self._is_grouped = False
        # The subqueries, and the expressions that an earlier clause has computed.
        self._computed: dict[Expression, tree.Input] = {}
        self._carried: Collection[ColumnRef] = ()
        # The values that each subquery takes from this SELECT, or through it from an outer one.
        self._correlated: dict[tree.Query, list[tree.Scalar]] = {}

    def scalars(self, clause: str, *, is_argument: bool = False) -> ScalarBinder:
        """Return the binder of a clause. `is_argument` is for the arguments of an aggregate or a window function."""

        def resolve(node: Expression) -> tree.Input | None:
            return self._resolve(node, clause, scalars)

        # A filter or a projection of declared sources gives the same rows as in a persistent query.
        is_like_streaming = self._sources.is_declared and not (self._is_grouped or is_argument)
        scalars = ScalarBinder(
            self._functions,
            resolve,
            is_three_valued=self._is_three_valued or not is_like_streaming,
            converts_text_times=not (is_like_streaming or self._functions.dialect.is_standard),
            databases=self._sources.databases,
        )
        return scalars

    def add(self, results: Mapping[Expression, tree.Field]) -> None:
        self._computed.update(results)

    def group(self, results: Mapping[Expression, tree.Field], carried: Collection[ColumnRef]) -> None:
        """Replace the columns with the results of GROUP BY."""
        self._computed = dict(results)
        self._carried = carried
        self._is_grouped = True

    def outer_value(self, reference: ColumnRef) -> tree.Scalar:
        """Implements `Outer` for the subqueries of this SELECT."""

        def resolve(node: Expression) -> tree.Input | None:
            if isinstance(node, ColumnRef) and node not in self._computed:
                return self._column(node)
            return self._computed.get(node)

        return ScalarBinder(self._functions, resolve, databases=self._sources.databases).value(self._references.bind(reference))

    def uses_only_outer_values(self, scalars: Iterable[tree.Scalar]) -> bool:
        """Whether expressions, including their subqueries, use a column of an enclosing SELECT and none of this one."""
        return set(map(type, self._row_inputs(scalars))) == {tree.OuterValue}

    def _row_inputs(self, scalars: Iterable[tree.Scalar]) -> Iterator[tree.Input]:
        for found in (found for scalar in scalars for found in scalar.inputs.values()):
            if isinstance(found, tree.AnySubquery):
                yield from self._row_inputs([found.operand])
            if isinstance(found, tree.Subquery):
                yield from self._row_inputs(self._correlated[found.query])
            else:
                yield found

    def _resolve(self, node: Expression, clause: str, scalars: ScalarBinder) -> tree.Input | None:
        if node in self._computed:
            return self._computed[node]
        if isinstance(node, ColumnRef):
            if self._is_ungrouped(node):
                self._check_function_names()
                raise _ungrouped_error(node)
            return self._column(node)
        if isinstance(node, ast.ScalarSubquery | ast.InSubquery | ast.Exists):
            self._computed[node] = self._subquery(node, scalars)
            return self._computed[node]
        kind = self._references.kind(node)
        if kind is not None and isinstance(node, FunctionCall | ast.AnalyticCall):
            hint = _WHERE_HINTS.get(kind) if clause == "WHERE" else None
            raise SqlError(f"The {kind} function {node.name} is not allowed in {clause}.", node.position, hint, sqlstate=_MISPLACED[kind])
        return None

    def _column(self, column: ColumnRef) -> tree.Input:
        window = self._select.window
        if window is not None and window.kind == "SESSION" and column in self._references.window_bounds:
            raise SqlError("The bounds of a session are known only after GROUP BY.", window.position, "Use them in SELECT or HAVING.")
        return self._references.column(column)

    def _is_ungrouped(self, column: Expression) -> bool:
        return self._is_grouped and column not in self._computed and column not in self._references.outer_values

    def _check_function_names(self) -> None:
        """An unknown function may be meant as an aggregate, so its arguments are not what is wrong."""
        for node in nodes_of(self._select):
            if isinstance(node, FunctionCall) and self._references.kind(node) is None and node.name not in BINDER_FUNCTIONS:
                self._functions.get(node.name, node.position)

    def _subquery(self, node: ast.ScalarSubquery | ast.InSubquery | ast.Exists, scalars: ScalarBinder) -> tree.Subquery:
        self.has_subqueries = True
        query = self._correlated_query(node.query)
        inputs = [found for value in self._correlated[query] for found in value.inputs.values()]
        depends_on_row = not all(isinstance(found, tree.OuterValue) for found in inputs)
        if isinstance(node, ast.Exists):
            return tree.Exists(BOOLEAN, query, node.position, depends_on_row=depends_on_row)
        if len(query.columns) != 1:
            raise SqlError(
                f"The subquery must return one column, but it returns {len(query.columns)}.", node.position, sqlstate=SYNTAX_ERROR
            )
        if isinstance(node, ast.ScalarSubquery):
            return tree.ScalarSubquery(
                query.columns[0].type,
                query,
                node.position,
                source_type=query.source_types[0],
                labels=labels_of_column(query, 0),
                depends_on_row=depends_on_row,
            )
        operand, query = self._compared(scalars.value(node.operand), node.operator, query, scalars)
        compared_type = common_type(operand.type, query.types[0])
        if compared_type is None and operand.type is not None:
            raise SqlError(
                f"Cannot compare {operand.type} to the subquery's {query.types[0]}.",
                node.position,
                "Cast one side.",
                sqlstate=UNDEFINED_FUNCTION,
            )
        require_comparable(compared_type)
        is_three_valued = self._is_three_valued or not self._sources.is_declared
        return tree.AnySubquery(
            BOOLEAN, query, node.position, operand, node.operator, compared_type, is_three_valued, depends_on_row=depends_on_row
        )

    def _compared(self, operand: tree.Scalar, operator: str, query: tree.Query, scalars: ScalarBinder) -> tuple[tree.Scalar, tree.Query]:
        """Return both sides of `operand = ANY (query)` in forms whose plain comparison gives the source's result."""
        is_ordering = operator in ORDERING_OPERATORS
        orders_documents = is_ordering and query.types[0] in DOCUMENTS and bool(scalars.default_collation)
        labels = operand.labels, labels_of_column(query, 0)
        collates_labels = self._sources.databases.labels.needs_collation(labels, is_ordering=is_ordering)
        if operand.source_type is None and query.source_types[0] is None and not (orders_documents or collates_labels):
            return operand, query
        projection = as_projection(query)
        column = column_operand(projection, 0)
        if column.is_unknown and query.types[0] is not None:
            # A subquery's column is never an unknown literal.
            column = column._replace(node=Cast(column.node, STRING), is_varchar=False)
        value, column = with_arrays(operator, [operand_of(operand), column])
        if collates_labels:
            value, column = value._replace(type=CONNECTION_TEXT), column._replace(type=CONNECTION_TEXT)
        left, right = compared(value, column, scalars.default_collation, is_ordering=is_ordering)
        keyed = with_outputs(query, projection, [right], self._functions)
        self._correlated[keyed] = self._correlated[query]
        return scalars.derived(operand, left), keyed

    def _correlated_query(self, query: ast.Query) -> tree.Query:
        """After GROUP BY, a subquery may use a column that is not a key only within an expression that is a key."""
        used: list[tuple[ColumnRef, tree.Scalar]] = []

        def outer(reference: ColumnRef) -> tree.Scalar:
            value = self.outer_value(reference)
            used.append((reference, value))
            return value

        bound = self._bind_subquery(query, outer)
        self._correlated[bound] = [value for _, value in used]
        within_keys = self._within_keys(query, [reference for reference, _ in used]) if self._carried else set()
        for reference, value in used:
            for column in filter(self._is_ungrouped, value.inputs):
                if column not in self._carried or id(reference) not in within_keys:
                    raise _ungrouped_error(reference)
        return bound

    def _within_keys(self, query: ast.Query, outer_references: Sequence[ColumnRef]) -> set[int]:
        """Return the ids of the references with which a subquery repeats a grouping expression."""
        outer_ids = set(map(id, outer_references))
        found: set[int] = set()
        for node in nodes_of(query):
            if isinstance(node, Expression) and self._references.kind(node) is None:
                column_ids = {id(part) for part in walk(node) if isinstance(part, ColumnRef)}
                if column_ids and column_ids <= outer_ids and self._references.bind(node) in self._computed:
                    found |= column_ids
        return found


def _ungrouped_error(column: ColumnRef) -> SqlError:
    return SqlError(
        f"Column `{column.name}` must appear in GROUP BY or be used in an aggregate function.", column.position, sqlstate=GROUPING_ERROR
    )
