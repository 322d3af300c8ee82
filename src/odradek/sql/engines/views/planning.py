"""Plans a materialized view. The same query and sources always give the same plan."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import cache
from typing import Final, NamedTuple

from odradek.sql.engines.views.algebra import Algebra
from odradek.sql.engines.views.domains import is_exact
from odradek.sql.engines.views.event_time.planning import plan_with_watermarks
from odradek.sql.engines.views.expiry import find_expiries
from odradek.sql.engines.views.late_expiry import with_late_expiry
from odradek.sql.engines.views.lowering import Lowering, RetentionOfChangingRows
from odradek.sql.engines.views.plan import ROW_ID, ViewPlan, too_many_steps
from odradek.sql.engines.views.pushdown import Pushdown
from odradek.sql.engines.views.relations import Relation, SingleValue, Variable, unsupported, unsupported_correlation
from odradek.sql.engines.views.select import Shared
from odradek.sql.engines.views.sources import ViewSource
from odradek.sql.engines.views.translation import Translator
from odradek.sql.errors import SqlError
from odradek.sql.language.binder import tree
from odradek.sql.language.binder.label_terms import labels_of_column
from odradek.sql.language.binder.queries import Binder, reads
from odradek.sql.language.codegen.compiler import compile_value
from odradek.sql.language.database_types.casts import UnknownLabel
from odradek.sql.language.database_types.labels import reject_differences
from odradek.sql.language.database_types.upgrades import released_fault
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax import queries as ast
from odradek.sql.language.syntax.expressions import Node
from odradek.sql.language.syntax.parameters import nodes_of
from odradek.sql.language.types.schema import Column

_UNORDERED: Final = "A view does not keep its rows in order. Repeat ORDER BY in the query that reads it."


def result_columns(query: ast.Query, sources: Callable[[ast.SourceRef], ViewSource], functions: Functions) -> tuple[Column, ...]:
    """Check any query without running it. Raises SqlError."""
    find = cache(sources)
    try:
        # Undeclared sources accept the most expressions, such as arithmetic on text that holds times.
        return Binder(lambda name: replace(find(name), is_declared=False), functions).bind(query).columns
    except RecursionError:
        raise too_many_steps() from None


def stored_label_warnings(query: ast.Query, sources: Callable[[ast.SourceRef], ViewSource], functions: Functions) -> list[str]:
    """For a query whose result fills a table. Raises SqlError."""
    find = cache(sources)
    binder = Binder(lambda name: replace(find(name), is_declared=False), functions)
    try:
        return _storage_warnings(binder, binder.bind(query))
    except RecursionError:
        raise too_many_steps() from None


def _storage_warnings(binder: Binder, bound: tree.Query) -> list[str]:
    labels = {column.standard_name: labels_of_column(bound, index) for index, column in enumerate(bound.columns)}
    return binder.labels.storage_warnings(labels)


def released_plan_fault(query: ast.Query, sources: Callable[[ast.SourceRef], ViewSource], functions: Functions) -> str | None:
    """Describe why the plan that release 0.4 made for this query can give wrong rows, if it is known to."""
    faults: list[str | None] = []
    try:
        Binder(sources, functions, is_three_valued=True, observe=lambda *use: faults.append(released_fault(*use))).bind(query)
    except UnknownLabel as error:
        faults.append(f"its source would reject its query with {error.message}")
    except SqlError, RecursionError:
        # The plan runs without the binder, which need not accept its query any more.
        pass
    return next(filter(None, faults), None)


def plan_view(
    query: ast.Query,
    sources: Callable[[ast.SourceRef], ViewSource],
    functions: Functions,
    *,
    retention_ms: int | None = None,
    is_final: bool = False,
    kept_key: Sequence[str] = (),
    keeps_first_rules: bool = False,
    rejects_differences: bool = False,
) -> ViewPlan:
    """Raises SqlError. `retention_ms` applies to each GROUP BY that has a window or a time bucket.

    If a watermark closes the rows of the result, the retention applies to those instead.

    `kept_key` is the key of the view to replace, which the plan has too if it can.
    """
    for node in nodes_of(query):
        _check_supported(node)
    found: list[ViewSource] = []

    @cache
    def find(reference: ast.SourceRef) -> ViewSource:
        found.append(sources(reference))
        return found[-1]

    shared = Shared(Algebra(functions, keeps_first_rules=keeps_first_rules), retention_ms)
    binder = Binder(find, functions, is_three_valued=True)
    try:
        bound = binder.bind(query)
        differences = [*binder.labels.warnings, *_storage_warnings(binder, bound)]
        if rejects_differences:
            reject_differences(differences)
        plan = None
        if is_final or (any(source.definition.watermark for source in found) and not keeps_first_rules):
            plan = _timed_plan(bound, Algebra(functions), kept_key, is_final=is_final, retention_ms=retention_ms)
            shared.uses_retention = plan is not None
        plan = plan or _plan(bound, shared, kept_key)
        _check_stages(plan, shared.algebra)
    except RecursionError:
        raise too_many_steps() from None
    if not plan.sources:
        raise unsupported("a query without a source", "Read a table, a stream or a topic in FROM.", query.position)
    if retention_ms is not None and not shared.uses_retention:
        hint = "Group by a TIMESTAMP or DATE such as DATE_TRUNC('hour', ROWTIME), or by a WINDOW without its own RETENTION."
        raise SqlError("The view's retention applies to nothing.", query.position, hint)
    notices = (*plan.notices, *differences)
    plan = replace(plan, function_revision=functions.revision, notices=notices)
    pairs = zip(plan.columns, bound.columns, strict=True)
    return replace(plan, columns=tuple(replace(column, label=own.label, source_type=own.source_type) for column, own in pairs))


class _Result(NamedTuple):
    """`keys` is None if the rows can have duplicates."""

    relation: Relation
    keys: list[Variable] | None
    values: list[Variable]
    columns: tuple[Column, ...]


def _translated(query: tree.Query, shared: Shared, kept_key: Sequence[str]) -> _Result:
    algebra, names = shared.algebra, [column.name for column in query.columns]
    rows = Translator(shared).rows(query)
    if rows.correlation:
        raise unsupported_correlation("that is not in GROUP BY", rows.correlation[0].position)
    if ROW_ID in names:
        raise SqlError(f"The column name {ROW_ID} is reserved.", query.position, "Give the column an alias.")
    outputs = [replace(one, name=name) for one, name in zip(rows.compute(rows.outputs), names, strict=True)]
    relation = Pushdown(algebra).push(rows.relation)
    key = _record_key(algebra.unique_keys(relation), outputs, kept_key)
    columns = tuple(Column(one.name, one.type, "key" if index in (key or ()) else "value") for index, one in enumerate(outputs))
    values = [one for one, column in zip(outputs, columns, strict=True) if column.part == "value"]
    keys = None if key is None else [outputs[index] for index in key]
    return _Result(relation, keys, values, columns)


def _timed_plan(
    query: tree.Query, algebra: Algebra, kept_key: Sequence[str], *, is_final: bool, retention_ms: int | None
) -> ViewPlan | None:
    """Return None if the view gains nothing from watermarks. It then drops no record."""
    relation, keys, values, columns = _translated(query, Shared(algebra, None), kept_key)
    timed = plan_with_watermarks(relation, keys, values, algebra, is_final=is_final, retention_ms=retention_ms)
    # The RETENTION of a WINDOW clause can need the other plan.
    if timed is None or (find_expiries(timed.steps).harmful and not is_final):
        return None
    notices = (_UNORDERED,) * bool(query.order_by) + tuple(algebra.notices)
    return ViewPlan(timed.steps, columns, notices, watermark=timed.watermark)


def _plan(query: tree.Query, shared: Shared, kept_key: Sequence[str]) -> ViewPlan:
    algebra, lowering = shared.algebra, Lowering(shared.algebra)
    relation, keys, values, columns = _translated(query, shared, kept_key)
    try:
        lowering.finish(relation, keys, values)
        # A view that may have state keeps its steps, and gets a warning instead.
        needs_late_expiry = bool(find_expiries(lowering.steps).harmful) and not algebra.keeps_first_rules
    except RetentionOfChangingRows:
        needs_late_expiry = True
    if needs_late_expiry:
        lowering = Lowering(algebra)
        lowering.finish(with_late_expiry(relation, algebra), keys, values)
    return ViewPlan(lowering.steps, columns, (_UNORDERED,) * bool(query.order_by) + tuple(algebra.notices))


def _check_stages(plan: ViewPlan, algebra: Algebra) -> None:
    """An expression whose code exceeds a limit must fail the statement, and not the view's tasks."""
    flows = (flow for step in plan.steps for rows in step.inputs for flow in rows.flows)
    for expression in dict.fromkeys(stage.expression for flow in flows for stage in flow.stages):
        if not isinstance(expression, Variable | SingleValue):
            compile_value(expression, algebra.scope)


def _record_key(unique_keys: Sequence[frozenset[Variable]], outputs: Sequence[Variable], kept: Sequence[str]) -> list[int] | None:
    """Return the indexes of the key columns. One column must remain, because a table needs a value column."""
    indexes = [index for index, one in enumerate(outputs) if one.name in kept]
    is_unique = any(key <= {outputs[index] for index in indexes} for key in unique_keys)
    if ROW_ID in kept:
        return [] if is_unique else None
    if is_unique and 0 < len(indexes) < len(outputs):
        return indexes
    usable = set(filter(is_exact, outputs))
    return min((sorted(map(outputs.index, key)) for key in unique_keys if key <= usable and len(key) < len(outputs)), key=len, default=None)


def _check_supported(node: Node) -> None:
    match node:
        case ast.CommonTable() if node.is_recursive and reads(node.query, node.name):
            joins = "FROM t a LEFT JOIN t b ON b.id = a.parent LEFT JOIN t c ON c.id = b.parent"
            raise unsupported("WITH RECURSIVE", f"Run an ad hoc query, or write one join for each level: {joins}.", node.position)
        case ast.Within():
            raise unsupported("WITHIN", "Compare the ROWTIME columns in ON, or use CREATE STREAM AS SELECT.", node.position)
        case ast.Select() if node.partition_by:
            raise unsupported("PARTITION BY", "Remove it, or use CREATE STREAM AS SELECT.", node.position)
        case ast.Select() | ast.Union() if node.emit:
            raise unsupported(f"EMIT {node.emit}", "Remove it. To follow the view, select from it with EMIT CHANGES.", node.position)
