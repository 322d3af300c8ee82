"""Window functions. Each copy of a row has an entry in sort order, whose value has the row's results and carries.

Input only adds and deletes entries, and leaves a *mark* at each. When no more input is waiting, a *sweep* visits the marks in order. It
recomputes from the first row whose reach has a mark, until neither a reach nor a carry shows the change. So an append visits only the
end of its partition.

A row whose reach exceeds the step's limit gets NULLs. That depends only on the current rows, and it bounds the memory of a sweep.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Iterator, Sequence
from typing import Any, Final, final

from odradek.sql.engines.upgrades import window_sqlstate
from odradek.sql.engines.views.encoding import END, Change, order_encoder, pack, row_decoder, unpack
from odradek.sql.engines.views.operators.base import PAGE_ROWS, Operator, Resources, cost_of
from odradek.sql.engines.views.operators.frames import COPY_BYTES, Segment, row_of
from odradek.sql.engines.views.operators.positions import Positions
from odradek.sql.engines.views.operators.window_functions import Results, Running, WindowFunction, implementation
from odradek.sql.engines.views.plan import WindowStep
from odradek.sql.engines.views.problems import OVER_LIMIT, RowProblems
from odradek.sql.errors import SqlError
from odradek.sql.language.types.sql_types import Row
from odradek.sql.sqlstates import sqlstate_of, tagged, untagged
from odradek.streams.stores.backend import iterate

# A segment starts with this many rows before a mark and a few times as many after it, and doubles as needed.
MARGIN_ROWS: Final = 4
# The value of an entry that has no results yet.
_NEW: Final = pack((None, None, None))
# The last byte of a mark. The value of a mark for a deletion is that of the deleted entry.
_DELETED: Final = b"\0"
_ADDED: Final = b"\1"
_FIRST_COPY: Final = bytes(COPY_BYTES)


@final
class _Neighbors:
    """The entries around a key. `position` is the index at which that key is or would be."""

    def __init__(self, scan: Callable[[bytes, bytes, int, bool], list[tuple[bytes, bytes]]], partition: bytes, key: bytes) -> None:
        self.entries: list[tuple[bytes, bytes]] = []
        self.position = 0
        self.has_start = self.has_end = False
        self._scan, self._partition, self._start, self._end = scan, partition, key, key

    def read_earlier(self, count: int) -> None:
        page = self._scan(self._partition, self._start, count, True)
        self.entries[:0] = reversed(page)
        self.position += len(page)
        self.has_start, self._start = len(page) < count, page[-1][0] if page else self._start

    def read_later(self, count: int) -> None:
        page = self._scan(self._end, self._partition + END, count, False)
        self.entries += page
        self.has_end, self._end = len(page) < count, page[-1][0] + b"\0" if page else self._end


@final
class Window(Operator):
    """A job either changes the number of a row's copies, or has the cursor of the sweep."""

    def __init__(self, step: WindowStep, resources: Resources) -> None:
        super().__init__(step)
        rows, self._step, self._problems, self._limit = step.inputs[0], step, resources.problems, step.rows_max
        # Only the weights other than 0 and 1 are stored.
        self._entries, self._marks, self._weights = map(resources.section, range(3))
        self._decode = row_decoder(rows.types)
        self._decode_results = row_decoder(one.type for one in step.columns[len(rows.columns) :])
        self._positions = Positions(step, self._entries.prefix, resources.problems)
        self.partition_of = self._positions.partition_of
        self._functions = [implementation(one)(one, step, resources.functions) for one in step.calls]
        self._running = [one for one in self._functions if isinstance(one, Running)]
        self._scan, self._last_partition = self._entries.synced().scan, b""
        self._sweep: Iterator[int] | None = None
        # The sweep's next key, which is empty between two changes; its last mark; and the size of the rows between them.
        self._next, self._changed, self._distance = b"", b"", 0
        self._later_marks: Iterator[tuple[bytes, bytes]] = iter(())
        self._mark, self._marked_key = (b"", b""), END

    def accept(self, side: int, items: list[Change]) -> None:
        weights = self._weights
        deltas = {partition + position: weight for partition, position, weight in self._positions.of(items)}
        stored, counted = (
            self._entries.get_many(one + _FIRST_COPY for one in deltas),
            weights.get_many(weights.prefix + one for one in deltas),
        )
        for position, delta in deltas.items():
            value, weight = stored.get(position + _FIRST_COPY), counted.get(weights.prefix + position)
            old = int(value is not None) if weight is None else unpack(weight)
            if weight is None and old + delta in (0, 1):
                self._toggle(position + _FIRST_COPY, value)
            else:
                weights.writes[weights.prefix + position] = None if old + delta in (0, 1) else pack(old + delta)
                self.jobs.append(("copies", position, *sorted((max(old, 0), max(old + delta, 0)))))

    def _toggle(self, key: bytes, value: bytes | None) -> None:
        """Add a missing entry, or delete an existing one. The sweep removes its row from the output, together with the other changes."""
        self._entries.writes[key] = _NEW if value is None else None
        if value in (None, _NEW):
            self._marks.writes[self._marks.prefix + key + _ADDED] = self._entries.writes[key]
        else:
            self._marks.writes[self._marks.prefix + key + _DELETED] = value

    def _toggle_copies(self, position: bytes, start: int, end: int) -> int:
        keys = [position + number.to_bytes(COPY_BYTES) for number in range(start, min(end, start + PAGE_ROWS))]
        stored = self._entries.get_many(keys)
        for key in keys:
            self._toggle(key, stored.get(key))
        if start + PAGE_ROWS < end:
            self.jobs.appendleft(("copies", position, start + PAGE_ROWS, end))
        return len(keys)

    def trim(self, partition: bytes, bound: int, forgotten_before: int | None) -> tuple[int, bool]:
        """Delete first rows that no change from the time `bound` on makes a sweep read. If the last row before that time precedes
        `forgotten_before`, that is all of them. Return the number of rows read, and whether no more can be deleted.
        """
        order, columns, entries = self._step.order, self._step.inputs[0].columns, self._entries
        end, limit = partition + order_encoder(order[:1], [order[0].variable])((bound,)), PAGE_ROWS
        while True:
            keys = [key for key, _ in entries.synced().scan(partition, end, limit)]
            segment, is_whole = Segment(keys, self._decode, order, columns), len(keys) < limit
            if not keys:
                return 0, True
            last_time = self._decode(row_of(keys[-1]))[columns.index(order[0].variable)]
            if is_whole and forgotten_before is not None and last_time < forgotten_before:
                count = len(keys)
            else:
                reach = reach_of(self._functions, segment)
                first_affected = bisect_left(range(len(keys)), len(keys), key=lambda index: reach(index)[1])
                # The row before a reach has the carries.
                count = max(reach(first_affected)[0] - 1, 0)
            if count or is_whole or limit > 4 * self._limit:
                break
            limit *= 2
        entries.writes.update(dict.fromkeys(keys[:count]))
        counted = self._weights.get_many({self._weights.prefix + key[:-COPY_BYTES] for key in keys[:count]})
        self._weights.writes.update(dict.fromkeys(counted))
        return len(keys), is_whole or not count

    def settle(self) -> None:
        self.jobs.append(("sweep", b"", b"", 0))

    def work(self, job: Any) -> int:
        if job[0] == "copies":
            return self._toggle_copies(*job[1:])
        if self._sweep is None:
            _, self._next, self._changed, self._distance = job
            self._sweep = self._visit_marks()
        total = 0
        for cost in self._sweep:
            if (total := total + cost) >= PAGE_ROWS:
                self.jobs.appendleft(("sweep", self._next, self._changed, self._distance))
                return total
        self._sweep = None
        return total

    def _visit_marks(self) -> Iterator[int]:
        """Yield the cost of each piece of work. A new sweep can continue from the cursor at any of these points."""
        self._entries.synced()
        self._later_marks = iterate(self._marks.synced(), self._marks.prefix, self._marks.prefix + END)
        self._read_mark()
        while self._next or self._marked_key != END:
            if not self._next:
                self._changed, self._distance = self._marked_key, 0
            partition, count = self._positions.partition_of(self._decode(row_of(self._changed))), 4 * MARGIN_ROWS
            yield from self._recompute(partition, count)
            while self._next:
                yield from self._recompute(partition, count := min(8 * count, PAGE_ROWS))

    def _read_mark(self) -> None:
        self._mark = next(self._later_marks, (b"", b""))
        self._marked_key = self._mark[0][len(self._marks.prefix) : -1] or END

    def _pass_marks(self, last_key: bytes) -> Iterator[int]:
        while self._marked_key <= last_key:
            (mark, value), self._changed, self._distance = self._mark, self._marked_key, 0
            self._marks.writes[mark] = None
            self._read_mark()
            if value != _NEW:
                results, problem, _ = unpack(value)
                self._emit(self._decode(row_of(self._changed)), results, problem, -1)
                yield cost_of(mark) + cost_of(value) - 1

    def _load(self, partition: bytes, count: int) -> tuple[_Neighbors, Segment, int]:
        """Read enough rows to recompute up to the cursor. Also return the index of the first row that needs it."""
        if partition == self._last_partition:
            # The writes to other partitions can wait for one batch.
            self._entries.synced()
        self._last_partition = partition
        near, step_max = _Neighbors(self._scan, partition, self._next or self._changed), self._limit // 2 + 1
        near.read_earlier(MARGIN_ROWS)
        near.read_later(count)
        while True:
            segment = Segment([key for key, _ in near.entries], self._decode, self._step.order, self._step.inputs[0].columns)
            reach, position, later = reach_of(self._functions, segment), near.position, segment.count - near.position
            first = position if self._next else self._first_affected(segment, reach, position)
            if first == segment.count:
                return near, segment, first
            # One further row on each side shows that a reach ends there. A reach beyond the limit need not be complete.
            low, high = reach(first)
            needs_earlier = not near.has_start and low == 0 and (first == 0 or segment.sizes[high] <= self._limit)
            # Recomputing in proportion to the earlier rows keeps the cost of a long sweep linear.
            last = position + position // 2 * bool(self._next)
            low, high = reach(min(last, segment.count - 1))
            is_open = high == segment.count and segment.sizes[high] - segment.sizes[low] <= self._limit
            needs_later = not near.has_end and (last >= segment.count or is_open)
            if not (needs_earlier or needs_later):
                return near, segment, first
            if needs_earlier:
                near.read_earlier(min(position, step_max))
            if needs_later:
                near.read_later(min(later, step_max))

    def _first_affected(self, segment: Segment, reach: Callable[[int], tuple[int, int]], position: int) -> int:
        """A row that is further from a change than the limit either does not reach it, or is NULL both before and after it."""
        nearest = bisect_left(segment.sizes, segment.sizes[position] - self._limit)
        return bisect_left(range(position), position, nearest, key=lambda index: reach(index)[1])

    def _carries(self, near: _Neighbors, segment: Segment, first: int) -> dict[WindowFunction, list[Any]]:
        found: dict[WindowFunction, list[Any]] = {}
        for number, function in enumerate(self._running):
            carry = unpack(near.entries[first - 1][1])[2][number] if first else None
            carries = found[function] = [carry] * (first + 1)
            for index in range(first, segment.count):
                carries.append(carry := function.advance(carry, segment, index))
        return found

    def _recompute(self, partition: bytes, count: int) -> Iterator[int]:
        """Recompute one segment, and clear the cursor if no later row is affected."""
        near, segment, first = self._load(partition, count)
        keys, sizes, reach, carries = segment.keys, segment.sizes, reach_of(self._functions, segment), self._carries(near, segment, first)
        results: list[Results] = []
        # Reading a row costs much less than recomputing it.
        cost = sizes[-1] // 8
        self._next = keys[first] if first < segment.count else self._next or self._changed
        for index in range(first, segment.count):
            low, high = reach(index)
            is_over_limit = sizes[high] - sizes[low] > self._limit
            if high == segment.count and not (near.has_end or is_over_limit):
                return
            if self._marked_key <= keys[index]:
                yield from self._pass_marks(keys[index])
            if not (results or is_over_limit):
                results = [one.results(segment, carries.get(one, ())) for one in self._functions]
            old = unpack(near.entries[index][1])
            values, problem = results_at(() if is_over_limit else results, index, len(self._functions))
            new = [pack(values), problem, [one[index + 1] for one in carries.values()]]
            cost += self._update(segment, index, old, new)
            self._distance += (sizes[index + 1] - sizes[index]) * (keys[index] > self._changed)
            is_unaffected = old[2] == new[2] and (self._distance > self._limit or (low > 0 and keys[low - 1] > self._changed))
            self._next = b"" if is_unaffected and self._marked_key > keys[-1] else keys[index] + b"\0"
            yield cost
            if not self._next:
                return
            cost = 0
        if near.has_end:
            yield from self._pass_marks(partition + END)
            self._next = b""

    def _update(self, segment: Segment, index: int, old: list[Any], new: list[Any]) -> int:
        """Replace the value of an entry, and return the cost."""
        if old == new:
            return int(index % 4 == 0)
        self._entries.writes[segment.keys[index]] = pack(new)
        if old[:2] != new[:2]:
            if old[0] is not None:
                self._emit(segment.rows[index], old[0], old[1], -1)
            self._emit(segment.rows[index], new[0], new[1], 1)
        return cost_of(segment.keys[index]) + cost_of(new[0]) - (old[0] is None)

    def _emit(self, row: Row, results: bytes, problem: str | None, weight: int) -> None:
        self.output.append((row + self._decode_results(results), weight))
        if problem is not None:
            report(self._problems, problem, weight)


def reach_of(functions: Sequence[WindowFunction], segment: Segment) -> Callable[[int], tuple[int, int]]:
    bounds = [one.reach(segment) for one in functions]

    def reach(index: int) -> tuple[int, int]:
        low, high = index, index + 1
        for start, end in bounds:
            low, high = min(low, start(index)), max(high, end(index))
        return low, high

    return reach


def results_at(results: Sequence[Results], index: int, count: int) -> tuple[list[Any], str | None]:
    """Return a row's `count` results, and why any of them is missing. `results` is empty if the row's reach exceeds the limit."""
    values: list[Any] = [None] * count
    problem = None if results else OVER_LIMIT
    for number, result in enumerate(results):
        try:
            values[number] = result(index)
        except (ValueError, ArithmeticError) as error:
            problem = tagged(str(error), sqlstate_of(error))
    return values, problem


def report(problems: RowProblems, problem: str, weight: int) -> None:
    if problem == OVER_LIMIT:
        problems.count(OVER_LIMIT, weight)
    else:
        problems.weight = weight
        message, sqlstate = untagged(problem)
        problems.on_error(message, SqlError(message, sqlstate=sqlstate or window_sqlstate(message)), None)
