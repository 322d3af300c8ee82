"""Computes a window function over a few rows. A frame with EXCLUDE, or with a distance other than a number of rows, needs DuckDB."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import groupby
from typing import Any, Final, NamedTuple, final

from odradek.sql.language.binder import tree
from odradek.sql.language.binder.scalars import converted
from odradek.sql.language.codegen.writer import EvaluationError
from odradek.sql.language.syntax.expressions import Literal
from odradek.sql.language.types.sql_types import STRING, Row
from odradek.sql.serving.reads.rows.row_aggregates import Aggregate
from odradek.sql.serving.reads.rows.row_expressions import Layout, NeedsDuckDb, RowCompiler
from odradek.sql.serving.reads.rows.row_runs import NotSmall, RowRun
from odradek.sql.serving.reads.rows.row_sorting import groups_of, identity_of, sorter
from odradek.sql.sqlstates import INVALID_NTILE

_DEFAULT_FRAME: Final = (tree.FrameBound("PRECEDING", None), tree.FrameBound("CURRENT ROW", None))


class _Place(NamedTuple):
    """A row of a partition. Its *peers* have equal sort keys, and are the rows from `first_peer` to before `peers_end`."""

    position: int
    first_peer: int
    peers_end: int
    dense_rank: int


@final
class Window:
    def __init__(self, window: tree.WindowCall, layout: Layout, compiler: RowCompiler) -> None:
        call = window.call
        if window.exclusion not in (None, "NO OTHERS") or window.sort_type is not None or call.written.ignores_nulls:
            raise NeedsDuckDb
        self._name = call.name
        self._counts_rows = window.unit == "ROWS"
        self._bounds = [(bound.side, self._distance(bound)) for bound in window.bounds or _DEFAULT_FRAME]
        self._partition = compiler.row(window.partition_by, layout)
        self._partition_identity = identity_of([key.type for key in window.partition_by])
        self._sort_keys = compiler.row([key.value for key in window.order_by], layout)
        self._sort = sorter(window.order_by, range(len(window.order_by)))
        self._peer_identity = identity_of([key.value.type for key in window.order_by])
        self._aggregate = Aggregate(call, layout, compiler) if isinstance(call, tree.AggregateCall) else None
        operands = () if self._aggregate else call.operands
        self._operands = compiler.row([converted(operand.value, operand.type or STRING) for operand in operands], layout)

    def _distance(self, bound: tree.FrameBound) -> int | None:
        if bound.distance is None:
            return None
        distance = bound.distance.expression if isinstance(bound.distance, tree.Scalar) else None
        if not (self._counts_rows and isinstance(distance, Literal) and type(distance.value) is int and distance.value >= 0):
            raise NeedsDuckDb
        return -distance.value if bound.side == "PRECEDING" else distance.value

    def apply(self, run: RowRun, prefix: Row, rows: list[Row]) -> list[Row]:
        """Append the function's value to each row."""
        results = []
        for partition in groups_of(run.evaluate(self._partition, rows), rows, self._partition_identity):
            keyed = self._sort([(*keys, row) for keys, row in zip(run.evaluate(self._sort_keys, partition), partition, strict=True)])
            ordered = [row[-1] for row in keyed]
            operands = run.evaluate(self._operands, ordered)
            # The rows of a partition often share a frame.
            by_frame: dict[tuple[int, int], Any] = {}
            for place in self._places([row[:-1] for row in keyed]):
                start, end = frame = self._frame(place, len(ordered))
                if self._aggregate is None:
                    value = self._value(place, operands, start, end)
                elif frame in by_frame:
                    value = by_frame[frame]
                else:
                    value = by_frame[frame] = self._aggregate.of(run, ordered[start:end])
                results.append((*ordered[place.position], value))
        return results

    def _places(self, sort_keys: list[Row]) -> Iterator[_Place]:
        start = 0
        for dense_rank, (_, peers) in enumerate(groupby(sort_keys, self._peer_identity), 1):
            end = start + len(list(peers))
            yield from (_Place(index, start, end, dense_rank) for index in range(start, end))
            start = end

    def _frame(self, place: _Place, count: int) -> tuple[int, int]:
        edges = []
        for is_end, (side, distance) in enumerate(self._bounds):
            if distance is not None or (side == "CURRENT ROW" and self._counts_rows):
                edges.append(min(max(place.position + (distance or 0) + is_end, 0), count))
            elif side == "CURRENT ROW":
                edges.append(place.peers_end if is_end else place.first_peer)
            else:
                edges.append(0 if side == "PRECEDING" else count)
        return edges[0], max(edges)

    def _value(self, place: _Place, operands: list[Row], start: int, end: int) -> Any:
        count, own = len(operands), operands[place.position]
        match self._name:
            case "ROW_NUMBER":
                return place.position + 1
            case "RANK":
                return place.first_peer + 1
            case "DENSE_RANK":
                return place.dense_rank
            case "PERCENT_RANK":
                return place.first_peer / max(count - 1, 1)
            case "CUME_DIST":
                return place.peers_end / count
            case "FIRST_VALUE" | "LAST_VALUE":
                return operands[start if self._name == "FIRST_VALUE" else end - 1][0] if start < end else None
            case "LAG" | "LEAD":
                distance = own[1] if len(own) > 1 else 1
                if distance is None:
                    return None
                index = place.position + (distance if self._name == "LEAD" else -distance)
                if 0 <= index < count:
                    return operands[index][0]
                return own[2] if len(own) > 2 else None
            case "NTH_VALUE" if own[1] is None or own[1] > 0:
                return operands[start + own[1] - 1][0] if own[1] is not None and own[1] <= end - start else None
            case "NTILE":
                return _bucket(place.position, count, own[0])
        # The dialects differ here.
        raise NotSmall


def _bucket(index: int, count: int, bucket_count: int | None) -> int | None:
    """The first buckets have one more row."""
    if bucket_count is None:
        return None
    if bucket_count < 1:
        raise EvaluationError("Argument for ntile must be greater than zero", sqlstate=INVALID_NTILE)
    size, larger_count = divmod(count, bucket_count)
    in_larger = larger_count * (size + 1)
    if index < in_larger:
        return index // (size + 1) + 1
    return larger_count + (index - in_larger) // size + 1
