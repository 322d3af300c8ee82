"""Evaluates window functions on a segment of a partition.

A function's *reach* is the rows that it reads for one result. A function of all earlier rows does not read those. It stores a *carry*
with each row, such as the sum so far, and continues from that.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right, insort
from collections import Counter
from collections.abc import Callable, Sequence
from functools import lru_cache
from itertools import chain
from typing import Any, NoReturn, TypeAlias, final

from odradek.sql.engines.views.encoding import key_getter, pack, row_decoder
from odradek.sql.engines.views.operators.accumulators import Accumulators
from odradek.sql.engines.views.operators.frames import Bound, Segment
from odradek.sql.engines.views.operators.ordered_values import SortedValues, folder, percentile
from odradek.sql.engines.views.plan import AggregateStep, WindowStep
from odradek.sql.engines.views.relations import WindowCall
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.types.sql_types import Row
from odradek.sql.sqlstates import INVALID_NTH_VALUE, INVALID_NTILE, DataError

# Returns the result for a row, or raises ValueError or ArithmeticError. It is called with ascending indexes.
Results: TypeAlias = Callable[[int], Any]


class WindowFunction:
    def __init__(self, window_call: WindowCall, step: WindowStep, functions: Functions) -> None:
        self.call, self.frame, self.ignores_nulls = window_call
        self.columns = [step.inputs[0].columns.index(one) for one in self.call.arguments]

    def reach(self, segment: Segment) -> tuple[Bound, Bound]:
        frame = self.frame
        return segment.bound(frame.unit, frame.start, is_end=False), segment.bound(frame.unit, frame.end, is_end=True)

    def results(self, segment: Segment, carries: Sequence[Any]) -> Results:
        raise NotImplementedError


class Running(WindowFunction):
    """`carries[n]` covers the rows before the index n. It is None at the start of a partition, and must survive `pack` unchanged."""

    def reach(self, segment: Segment) -> tuple[Bound, Bound]:
        return lambda index: index, segment.bound(self.frame.unit, self.frame.end, is_end=True)

    def advance(self, carry: Any, segment: Segment, index: int) -> Any:
        raise NotImplementedError

    def finish(self, carry: Any) -> Any:
        return carry

    def results(self, segment: Segment, carries: Sequence[Any]) -> Results:
        _, end = self.reach(segment)
        return lambda index: self.finish(carries[end(index)])


@final
class _RowNumber(Running):
    def advance(self, carry: Any, segment: Segment, index: int) -> Any:
        return (carry or 0) + 1


@final
class _Rank(Running):
    """The carry has the rank of this row, and that of the next group of peers."""

    def advance(self, carry: Any, segment: Segment, index: int) -> Any:
        (groups, _), (rank, following) = segment.peers, carry or (0, 1)
        if carry is None or groups[index] != groups[index - 1]:
            return [following, following + 1]
        return [rank, following + (self.call.function == "RANK")]

    def finish(self, carry: Any) -> Any:
        return carry[0]


@final
class _SessionStart(Running):
    def advance(self, carry: Any, segment: Segment, index: int) -> Any:
        time = segment.rows[index][self.columns[0]]
        return time if carry is None or time is None or time - segment.rows[index - 1][self.columns[0]] > self.call.constant else carry


@final
class _RunningValue(Running):
    def __init__(self, window_call: WindowCall, step: WindowStep, functions: Functions) -> None:
        super().__init__(window_call, step, functions)
        self._decode = row_decoder([self.call.arguments[0].type])

    def advance(self, carry: Any, segment: Segment, index: int) -> Any:
        value = segment.rows[index][self.columns[0]]
        is_skipped = (value is None and self.ignores_nulls) or (carry is not None and self.call.function == "FIRST_VALUE")
        return carry if is_skipped else pack((value,))

    def finish(self, carry: Any) -> Any:
        return carry and self._decode(carry)[0]


@final
class _AsOf(Running):
    """The first argument of the latest row whose second argument is true."""

    def __init__(self, window_call: WindowCall, step: WindowStep, functions: Functions) -> None:
        super().__init__(window_call, step, functions)
        self._decode = row_decoder([self.call.arguments[0].type])

    def advance(self, carry: Any, segment: Segment, index: int) -> Any:
        row, (value, is_right) = segment.rows[index], self.columns
        return pack((row[value],)) if row[is_right] else carry

    def finish(self, carry: Any) -> Any:
        return carry and self._decode(carry)[0]


def _fail(message: str, cause: BaseException | None, row: Row | None) -> NoReturn:
    raise ValueError(message)


class _Accumulating(WindowFunction):
    def __init__(self, window_call: WindowCall, step: WindowStep, functions: Functions) -> None:
        super().__init__(window_call, step, functions)
        accumulators = Accumulators(AggregateStep(step.inputs, [], [self.call], False, None))
        self._empty, self._decode = accumulators.empty, row_decoder(accumulators.types)
        self._add, self._result = accumulators.adder(self.call), accumulators.result(self.call, _fail)


@final
class _RunningAggregate(_Accumulating, Running):
    def advance(self, carry: Any, segment: Segment, index: int) -> Any:
        state = list(self._decode(carry) if carry else self._empty)
        self._add(state, segment.rows[index], 1)
        return pack(state)

    def finish(self, carry: Any) -> Any:
        return self._result(self._decode(carry) if carry else self._empty)


def _sliding(segment: Segment, function: WindowFunction, change: Callable[[Row, int], object], result: Callable[[], Any]) -> Results:
    """Call `change` with each row that enters the frame (1) or leaves it (-1)."""
    frames, rows = segment.frames(function.frame), segment.rows
    current: Sequence[range] = (range(0),) * 3
    known: list[Any] = []

    def results(index: int) -> Any:
        nonlocal current
        if (parts := frames(index)) != current:
            for old, new in zip(current, parts, strict=False):
                for row in rows[old.start : min(old.stop, new.start)]:
                    change(row, -1)
                for row in rows[max(old.stop, new.start) : new.stop]:
                    change(row, 1)
            current = parts
            known.clear()
        if not known:
            known.append(result())
        return known[0]

    return results


@final
class _MovingSum(_Accumulating):
    """Any aggregate from which a row can be subtracted."""

    def results(self, segment: Segment, carries: Sequence[Any]) -> Results:
        state, counts, key_of = self._empty.copy(), Counter[bytes](), key_getter(self.call.arguments)

        def change(row: Row, sign: int) -> None:
            if self.call.distinct:
                counts[value := pack(key_of(tuple(row[one] for one in self.columns)))] += sign
                if counts[value] != (sign > 0):
                    return
            self._add(state, row, sign)

        return _sliding(segment, self, change, lambda: self._result(state))


@final
class _MovingValues(WindowFunction):
    """An aggregate of the frame's sorted values."""

    def __init__(self, window_call: WindowCall, step: WindowStep, functions: Functions) -> None:
        super().__init__(window_call, step, functions)
        self._values = SortedValues(self.call, step.inputs[0].columns)
        self._fold = folder(self.call, functions) if self.call.function == "FOLD" else None

    def results(self, segment: Segment, carries: Sequence[Any]) -> Results:
        entries, counts = list[bytes](), Counter[bytes]()

        def change(row: Row, sign: int) -> None:
            if (entry := self._values.entry(row)) is None:
                return
            if self.call.distinct:
                counts[entry] += sign
                if counts[entry] != (sign > 0):
                    return
            if sign > 0:
                insort(entries, entry)
            else:
                del entries[bisect_right(entries, entry) - 1]

        return _sliding(segment, self, change, lambda: self._result(entries))

    def _result(self, entries: Sequence[bytes]) -> Any:
        if self._fold is not None:
            return self._fold(map(self._values.arguments, entries))
        if not entries:
            return None
        if self.call.function == "FIRST":
            return self._values.arguments(entries[0])[0]
        return percentile(self.call, len(entries), lambda rank: self._values.arguments(entries[rank])[0])


@final
class _Collection(WindowFunction):
    """ARRAY_AGG and the like, in the order of the window."""

    def __init__(self, window_call: WindowCall, step: WindowStep, functions: Functions) -> None:
        super().__init__(window_call, step, functions)
        self._fold = folder(self.call, functions)

    def results(self, segment: Segment, carries: Sequence[Any]) -> Results:
        frames, (*arguments, condition) = segment.frames(self.frame), self.columns
        values = [tuple(row[one] for one in arguments) if row[condition] else None for row in segment.rows]
        fold = lru_cache(1)(lambda parts: self._fold(filter(None, map(values.__getitem__, chain(*parts)))))
        return lambda index: fold(frames(index))


class _Picking(WindowFunction):
    def candidates(self, segment: Segment) -> Sequence[int]:
        return segment.not_null(self.columns[0]) if self.ignores_nulls else range(segment.count)


@final
class _Shift(_Picking):
    """LAG and LEAD. The arguments are the value, the default, and the offset unless it is constant."""

    def _target(self, segment: Segment, index: int, offset: Any) -> int:
        """Return -1 or `count` if the row is outside the segment."""
        candidates, shift = self.candidates(segment), offset if self.call.function == "LEAD" else -offset
        if not shift:
            return index
        rank = shift + (bisect_left(candidates, index) if shift < 0 else bisect_right(candidates, index) - 1)
        return -1 if rank < 0 else segment.count if rank >= len(candidates) else int(candidates[rank])

    def reach(self, segment: Segment) -> tuple[Bound, Bound]:
        if (offset := self.call.constant) is None:
            return super().reach(segment)
        if (offset > 0) == (self.call.function == "LEAD"):
            return lambda index: index, lambda index: min(self._target(segment, index, offset) + 1, segment.count)
        return lambda index: max(self._target(segment, index, offset), 0), lambda index: index

    def results(self, segment: Segment, carries: Sequence[Any]) -> Results:
        rows, (value, default, *offsets) = segment.rows, self.columns

        def result(index: int) -> Any:
            if (offset := rows[index][offsets[0]] if offsets else self.call.constant) is None:
                return None
            target = self._target(segment, index, offset)
            return rows[target][value] if 0 <= target < segment.count else rows[index][default]

        return result


@final
class _NthValue(_Picking):
    def results(self, segment: Segment, carries: Sequence[Any]) -> Results:
        rows, frames, candidates = segment.rows, segment.frames(self.frame), self.candidates(segment)
        direction = -1 if self.call.function == "LAST_VALUE" else 1

        def result(index: int) -> Any:
            number = rows[index][self.columns[1]] if self.call.function == "NTH_VALUE" else 1
            if self.call.is_standard and number is not None and number < 1:
                raise DataError("The argument of NTH_VALUE must be greater than zero.", sqlstate=INVALID_NTH_VALUE)
            for part in frames(index)[::direction] if number is not None and number > 0 else ():
                ranks = range(bisect_left(candidates, part.start), bisect_left(candidates, part.stop))[::direction]
                if number <= len(ranks):
                    return rows[candidates[ranks[number - 1]]][self.columns[0]]
                number -= len(ranks)
            return None

        return result


@final
class _Distribution(WindowFunction):
    """The segment is the whole partition."""

    def results(self, segment: Segment, carries: Sequence[Any]) -> Results:
        (groups, starts), count = segment.peers, segment.count
        if self.call.function == "PERCENT_RANK":
            return lambda index: starts[groups[index]] / max(count - 1, 1)
        if self.call.function == "CUME_DIST":
            return lambda index: starts[groups[index] + 1] / count
        return lambda index: tile_of(index, count, segment.rows[index][self.columns[0]])


def tile_of(index: int, count: int, tiles: int | None) -> int | None:
    if tiles is None:
        return None
    if tiles < 1:
        raise DataError("The argument of NTILE must be greater than zero.", sqlstate=INVALID_NTILE)
    size, larger = divmod(count, tiles)
    return 1 + (index // (size + 1) if index < larger * (size + 1) else (index - larger) // size)


def implementation(window_call: WindowCall) -> type[WindowFunction]:
    call = window_call.call
    match call.function:
        case "ROW_NUMBER":
            return _RowNumber
        case "RANK" | "DENSE_RANK":
            return _Rank
        case "SESSION":
            return _SessionStart
        case "ASOF":
            return _AsOf
        case "LAG" | "LEAD":
            return _Shift
        case "NTILE" | "PERCENT_RANK" | "CUME_DIST":
            return _Distribution
        case "FIRST_VALUE" | "LAST_VALUE" | "NTH_VALUE":
            return _RunningValue if window_call.is_running else _NthValue
        case "FOLD" if not call.order:
            return _Collection
    if window_call.is_running:
        return _RunningAggregate
    return _MovingValues if call.is_ordered or call.function == "FIRST" else _MovingSum
