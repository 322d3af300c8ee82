"""Moves a retention above the steps whose other rows it would change (`expiry`).

For a running total of hourly counts, the aggregate keeps all hours, so each total is right in any order of the records. A second aggregate
has only the hours, with the retention. The view shows a row while that aggregate has its hour.

The same serves an aggregate of rows that can change, as after a join with a table. The hours then come from its stream.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Final, NamedTuple

from odradek.sql.engines.views.algebra import Algebra
from odradek.sql.engines.views.clock.clock_bounds import uses_clock
from odradek.sql.engines.views.expiry import RETAINED
from odradek.sql.engines.views.lowering import Lowering, RetentionOfChangingRows
from odradek.sql.engines.views.relations import (
    Aggregate,
    AsOfMatch,
    Compute,
    Concatenation,
    Explode,
    Filter,
    Join,
    Rank,
    Recomputed,
    Relation,
    Retention,
    Scan,
    Unary,
    Variable,
    Windowed,
    filtered,
    in_order,
    variables_in,
)
from odradek.sql.language.syntax.expressions import Comparison, Expression, IsNull, Logical
from odradek.sql.language.types.sql_types import BOOLEAN

_KEEPS_STATE: Final = "The retention deletes the view's old rows, but the view keeps their state, because later changes can need it."
_DELETES_NOTHING: Final = (
    "The retention cannot delete the rows that combine several windows, so they include all records. "
    "For a moving period, filter the stream with a condition on NOW()."
)


class _Times(NamedTuple):
    """The columns of a relation that equal the time of an aggregate's retention."""

    aggregate: Aggregate
    columns: frozenset[Variable]


def with_late_expiry(relation: Relation, algebra: Algebra) -> Relation:
    """Return the rows that `relation` has without any retention, except for those whose time has expired. Adds a notice."""
    if (times := _times_of(relation)) is not None:
        algebra.notices[_KEEPS_STATE] = None
        return _retained(_without_retention(relation), times, algebra)
    is_row_by_row = isinstance(relation, Concatenation | Unary) and not isinstance(relation, Aggregate | Rank | Windowed)
    if is_row_by_row:
        return _with_inputs(relation, lambda part: with_late_expiry(part, algebra))
    complete = _without_retention(relation)
    if complete is not relation:
        algebra.notices[_DELETES_NOTHING] = None
    return complete


def _retained(rows: Relation, times: _Times, algebra: Algebra) -> Relation:
    retention = times.aggregate.retention
    assert retention is not None
    time, kept_time = in_order(times.columns)[0], algebra.variable(retention.time.name, retention.time.type)
    records = Compute(_records_with(retention.time, times.aggregate.input, algebra), {kept_time: retention.time})
    kept_times = Aggregate(records, [kept_time], {}, retention=Retention(kept_time, retention.span_ms))
    mark = algebra.variable(RETAINED, BOOLEAN)
    marked = Join("MARK", rows, kept_times, [Comparison("=", time, kept_time)], mark)
    # A row without a time never expires.
    return Filter(marked, [Logical("OR", mark, IsNull(time))])


def _records_with(time: Variable, rows: Relation, algebra: Algebra) -> Relation:
    """Return append-only rows that have each of the times in `rows`. Raises SqlError."""
    rows = _without_retention(rows)
    if Lowering(algebra).is_append_only(rows, [time]):
        return rows
    for records in _streams_below(rows):
        if time in records.columns:
            return Recomputed(records)
    raise RetentionOfChangingRows


def _streams_below(relation: Relation) -> Iterator[Relation]:
    """Yield each stream that has a record for every row, with the columns and conditions that depend on that record alone."""
    match relation:
        case Scan() if relation.source.key is None:
            yield relation
        case Join():
            # An outer join pads its other rows with NULLs.
            for side in {"INNER": [relation.left, relation.right], "FULL": []}.get(relation.kind, [relation.left]):
                yield from _streams_below(side)
        case AsOfMatch():
            yield from _streams_below(relation.sides[0])
        case Unary():
            yield from (_with_own_part(relation, records) for records in _streams_below(relation.input))


def _with_own_part(relation: Unary, records: Relation) -> Relation:
    def is_own(*expressions: Expression) -> bool:
        return variables_in(*expressions) <= records.columns and not uses_clock(*expressions)

    match relation:
        case Filter():
            return filtered(records, list(filter(is_own, relation.conditions)))
        case Compute():
            return Compute(records, {target: value for target, value in relation.values.items() if is_own(value)})
        case Explode() if is_own(*relation.values.values()):
            return replace(relation, input=records)
    return records


def _times_of(relation: Relation) -> _Times | None:
    """If several retentions reach a relation, the leftmost one decides."""
    found = None
    match relation:
        case Aggregate() if relation.retention is not None:
            found = _Times(relation, frozenset([relation.retention.time]))
        case Compute() if (found := _times_of(relation.input)) is not None:
            copies = {target for target, value in relation.values.items() if isinstance(value, Variable) and value in found.columns}
            found = found._replace(columns=found.columns | copies)
        case Compute():
            return None
        case Unary():
            found = _times_of(relation.input)
        case Join():
            found = _times_of(relation.left) or _times_of(relation.right)
        case Concatenation():
            found = _common_times(relation)
    if found is None or found.columns.isdisjoint(relation.columns):
        return None
    return found._replace(columns=found.columns & relation.columns)


def _common_times(union: Concatenation) -> _Times | None:
    """The parts of grouping sets have the same retention."""
    first, *others = map(_times_of, union.parts)
    for other in others:
        if first is None or other is None or first.aggregate.retention != other.aggregate.retention:
            return None
        first = first._replace(columns=first.columns & other.columns)
    return first


def _without_retention(relation: Relation) -> Relation:
    """Return the same object if it has no retention."""
    relation = _with_inputs(relation, _without_retention)
    if isinstance(relation, Aggregate) and relation.retention is not None:
        return replace(relation, retention=None)
    return relation


def _with_inputs(relation: Relation, convert: Callable[[Relation], Relation]) -> Relation:
    """Return the same object if `convert` changes no input."""
    match relation:
        case Unary() if (converted := convert(relation.input)) is not relation.input:
            return replace(relation, input=converted)
        case Join() if (sides := [convert(relation.left), convert(relation.right)]) != [relation.left, relation.right]:
            return replace(relation, left=sides[0], right=sides[1])
        case Concatenation() if (parts := list(map(convert, relation.parts))) != list(relation.parts):
            return replace(relation, parts=parts)
    return relation
