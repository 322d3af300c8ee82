"""Inner, outer and mark joins.

Each input has one entry per distinct row, sorted by the key and then by the operand of the inequality, if there is one. The value has the
row's weight, the total weight of its matches if the join needs that, and the lengths of the key and of the row within the entry.
"""

from __future__ import annotations

from collections import defaultdict
from typing import Any, Final, final

from odradek.sql.engines.adhoc.run import picker
from odradek.sql.engines.views.encoding import END, Change, consolidator, key_getter, order_encoder, pack, pack_all, row_decoder, unpack
from odradek.sql.engines.views.operators.base import PAGE_ROWS, Operator, Resources, chunks
from odradek.sql.engines.views.plan import JoinStep
from odradek.sql.engines.views.relations import SortKey
from odradek.sql.engines.views.stages import scope_of, slots_of
from odradek.sql.language.binder.conditions import all_of
from odradek.sql.language.binder.semantics import semantics_of
from odradek.sql.language.codegen.compiler import compile_predicate
from odradek.sql.language.types.sql_types import Row

_CHANGES_PER_JOB: Final = 256
_PAIRS_PER_PAGE: Final = 8 * PAGE_ROWS
# Wide rows cost more, so that a transaction's memory stays bounded.
_BYTES_PER_COST: Final = 512


@final
class JoinConditions:
    """`test` takes a pair with equal keys. It is None if all such pairs match."""

    def __init__(self, step: JoinStep, resources: Resources) -> None:
        self._matches_nan = semantics_of(resources.functions).orders_nan
        self._compared = [(index, not operator.startswith("IS")) for index, operator in enumerate(step.comparisons)]
        scope = scope_of(slots_of([*step.inputs[0].columns, *step.inputs[1].columns]), resources.functions)
        self.test = compile_predicate(all_of(step.conditions), scope, resources.problems.on_error, "ON") if step.conditions else None

    def split_matchable(self, changes: list[Change]) -> tuple[list[Change], list[Change]]:
        """Return the changes whose rows can have a match, and the others, which need not be stored."""
        matchable, unmatchable = [], []
        for change in changes:
            for index, rejects_null in self._compared:
                value = change[0][index]
                if (value != value and not self._matches_nan) or (value is None and rejects_null):
                    unmatchable.append(change)
                    break
            else:
                matchable.append(change)
        return matchable, unmatchable


@final
class _Side:
    def __init__(self, step: JoinStep, index: int, resources: Resources) -> None:
        rows = step.inputs[index]
        self.entries = resources.section(index)
        self.decode, self.consolidate, self.key_of = row_decoder(rows.types), consolidator(rows.types), key_getter(rows.keys)
        self.is_preserved = step.join_kind == "FULL" or (index == 0 and step.join_kind != "INNER")
        self.nulls = (None,) * len(rows.columns)
        self.used = picker([position for position, column in enumerate(rows.columns) if column in step.used])
        has_inequality = len(step.comparisons) > rows.key_width
        self.order = order_encoder([SortKey(rows.columns[rows.key_width])], rows.columns) if has_inequality else None
        self.matches_greater = has_inequality and step.comparisons[-1][0] == "<>"[index]

    def entry_of(self, row: Row) -> bytes:
        return self.entries.prefix + pack(self.key_of(row)) + (b"" if self.order is None else self.order(row)) + pack(row)


@final
class Join(Operator):
    """A job has the side that changed, a cursor in the other side's entries, and the changes by ascending key.

    Each of those changes is a list of the packed row, its weight, and the weight of the matches before the cursor.
    """

    def __init__(self, step: JoinStep, resources: Resources) -> None:
        super().__init__(step)
        self.sides = _Side(step, 0, resources), _Side(step, 1, resources)
        self._problems = resources.problems
        self._pacer = resources.pacer
        self._is_mark = step.join_kind == "MARK"
        self._has_one_condition = len(step.conditions) == 1
        self._conditions = JoinConditions(step, resources)

    def accept(self, side: int, items: list[Change]) -> None:
        own = self.sides[side]
        matchable, unmatchable = self._conditions.split_matchable(own.consolidate(items))
        for row, weight in unmatchable if own.is_preserved else ():
            self._emit_preserved(side, row, weight, False)
        rows = [row for row, _ in matchable]
        by_key: defaultdict[bytes, list[Any]] = defaultdict(list)
        for key, data, (_, weight) in zip(pack_all(list(map(own.key_of, rows))), pack_all(rows), matchable, strict=True):
            by_key[key].append([data, weight, 0])
        groups: dict[bytes, list[Any]] = {}
        size = _CHANGES_PER_JOB
        for key, changes in sorted(by_key.items()):
            for part in (changes,) if len(changes) <= _CHANGES_PER_JOB else chunks(changes, _CHANGES_PER_JOB):
                if size >= _CHANGES_PER_JOB:
                    groups, size = {}, 0
                    self.jobs.append((side, b"", groups))
                groups[key] = part
                size += len(part)

    def waiting_rows(self) -> int:
        return sum(len(changes) for _, _, groups in self.jobs for changes in groups.values())

    def work(self, job: Any) -> int:
        side, cursor, groups = job
        own, other = self.sides[side], self.sides[1 - side]
        prefix = other.entries.prefix
        if len(groups) >= _CHANGES_PER_JOB // 2 and not other.entries.synced().scan(prefix, prefix + END, 1):
            # The first table of a backfill has nothing to match.
            self._store(side, groups)
            return 0
        if own.order is None:
            ranges = [(prefix + key, prefix + key + END) for key in groups]
        else:
            ranges = [self._range(own, prefix + key, changes) for key, changes in groups.items()]
        if cursor:
            ranges = [(max(start, cursor), end) for start, end in ranges if end > cursor]
        limit = min(PAGE_ROWS, _PAIRS_PER_PAGE // max(map(len, groups.values())))
        page = other.entries.synced().scan_many(ranges, limit)
        cost = self._match(side, groups, page)
        if len(page) == limit:
            self.jobs.appendleft((side, page[-1][0] + b"\0", groups))
        else:
            self._store(side, groups)
        return cost

    def _range(self, own: _Side, prefix: bytes, changes: list[Any]) -> tuple[bytes, bytes]:
        """Return the entries of the other side that can satisfy the inequality and affect the output."""
        assert own.order is not None
        bounds = []
        weights: defaultdict[bytes, int] = defaultdict(int)
        for data, weight, _ in changes:
            bounds.append(prefix + own.order(row := own.decode(data)))
            weights[pack(own.used(row))] += weight
        if self._has_one_condition and not own.is_preserved and not any(weights.values()):
            # Only the bound has moved, so the changes cancel for each row that matches all of them.
            return min(bounds), max(bounds) + END
        return (min(bounds), prefix + END) if own.matches_greater else (prefix, max(bounds) + END)

    def _match(self, side: int, groups: dict[bytes, list[Any]], page: list[tuple[bytes, bytes]]) -> int:
        own, other, test, output = self.sides[side], self.sides[1 - side], self._conditions.test, self.output
        start, cost = len(other.entries.prefix), 0
        for entry, value in self._pacer.paced(page):
            other_weight, matches, key_length, row_length = unpack(value)
            other_row, added = other.decode(entry[-row_length:]), 0
            for change in groups[entry[start : start + key_length]]:
                data, weight, _ = change
                pair = other_row + own.decode(data) if side else own.decode(data) + other_row
                cost += _BYTES_PER_COST + row_length + len(data)
                if test is not None:
                    self._problems.weight = weight * other_weight
                    if not test(pair):
                        continue
                change[2] += other_weight
                added += weight
                if not self._is_mark:
                    output.append((pair, weight * other_weight))
            if added and other.is_preserved:
                other.entries.writes[entry] = pack((other_weight, matches + added, key_length, row_length))
                if (matches > 0) != (matches + added > 0):
                    self._emit_preserved(1 - side, other_row, -other_weight, matches > 0)
                    self._emit_preserved(1 - side, other_row, other_weight, matches <= 0)
        return cost // _BYTES_PER_COST

    def _store(self, side: int, groups: dict[bytes, list[Any]]) -> None:
        own = self.sides[side]
        prefix, writes, order = own.entries.prefix, own.entries.writes, own.order
        entries = {
            prefix + key + (change[0] if order is None else order(own.decode(change[0])) + change[0]): (len(key), change)
            for key, changes in groups.items()
            for change in changes
        }
        stored = own.entries.get_many(entries)
        for entry, (key_length, (data, weight, matches)) in entries.items():
            total = weight + unpack(stored[entry])[0] if entry in stored else weight
            writes[entry] = pack((total, matches if own.is_preserved else 0, key_length, len(data))) if total else None
            if own.is_preserved:
                self._emit_preserved(side, own.decode(data), weight, matches > 0)

    def _emit_preserved(self, side: int, row: Row, weight: int, has_match: bool) -> None:
        if self._is_mark:
            self.output.append(((*row, has_match), weight))
        elif not has_match:
            self.output.append((self.sides[0].nulls + row if side else row + self.sides[1].nulls, weight))
