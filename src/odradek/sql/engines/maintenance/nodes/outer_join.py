"""Left, full and mark joins. They store no rows, and remember only the number of matches of a row that has many."""

from __future__ import annotations

from collections.abc import Iterator, Set
from typing import Final, final

from odradek.sql.engines.maintenance.keys import Positions, by_key, matchable
from odradek.sql.engines.maintenance.nodes.base import Estimate, Node
from odradek.sql.engines.maintenance.work import OverBudget
from odradek.sql.engines.views.encoding import Change, pack
from odradek.sql.engines.views.plan import JoinStep
from odradek.sql.engines.views.stages import scope_of, slots_of
from odradek.sql.language.binder.conditions import all_of
from odradek.sql.language.codegen.compiler import compile_predicate
from odradek.sql.language.types.sql_types import Row

_LEFT: Final = 0
_RIGHT: Final = 1
# The most rows of one input whose number of matches is remembered.
_MATCH_COUNTS_MAX: Final = 50_000


@final
class OuterJoin(Node):
    def __init__(self, left: Node, right: Node, step: JoinStep) -> None:
        super().__init__(left.work, left.bulk, step.columns, [left, right], step.id)
        self.step = step
        self.is_counted = not step.conditions
        self._keys = tuple(range(step.inputs[0].key_width))
        self._null_rejecting = tuple(index for index in self._keys if step.comparisons[index] == "=")
        self._is_mark = step.join_kind == "MARK"
        self._preserved = (_LEFT, _RIGHT) if step.join_kind == "FULL" else (_LEFT,)
        self._test = None
        if step.conditions:
            scope = scope_of(slots_of([*left.columns, *right.columns]), self.work.functions)
            self._test = compile_predicate(all_of(step.conditions), scope, self.problems.on_error, "ON")
        # For each input, by the bytes of a row.
        self._match_counts: tuple[dict[bytes, int], dict[bytes, int]] = ({}, {})

    def describe(self) -> str:
        return f"[ JOIN ] {self.step.describe()} | stores: nothing"

    def _matchable(self, keys: Set[Row]) -> set[Row]:
        return matchable(keys, self._null_rejecting, matches_nan=self.work.matches_nan)

    def _candidates(self, side: int, rows: list[Change]) -> dict[Row, list[Change]]:
        """Return the current rows of the other input that have the keys of these rows."""
        key_of, other = self.inputs[side].key_function(self._keys), self.inputs[1 - side]
        return by_key(other.lookup(self._keys, self._matchable({key_of(row) for row, _ in rows})), other.key_function(self._keys))

    def _pairs(self, side: int, change: Change, candidates: list[Change], sign: int) -> tuple[list[Change], int]:
        """Return the pairs of a row with those candidates that match it, and the total weight of those."""
        (row, weight), test, problems = change, self._test, self.problems
        self.work.spend(len(candidates))
        problems.sign = sign
        pairs, match_count = [], 0
        for other, other_weight in candidates:
            pair = other + row if side == _RIGHT else row + other
            problems.weight = weight * other_weight
            if test is None or test(pair):
                pairs.append((pair, weight * other_weight))
                match_count += other_weight
        return pairs, match_count

    def _preserved_rows(self, side: int, row: Row, weight: int, match_count: int) -> list[Change]:
        if self._is_mark:
            return [((*row, match_count > 0), weight)]
        if match_count > 0 or side not in self._preserved:
            return []
        nulls = (None,) * len(self.inputs[1 - side].columns)
        return [(nulls + row if side == _RIGHT else row + nulls, weight)]

    def _joined(self, side: int, rows: list[Change], sign: int, *, with_pairs: bool) -> Iterator[list[Change]]:
        """Join rows of one input with the current rows of the other."""
        key_of, candidates = self.inputs[side].key_function(self._keys), self._candidates(side, rows)
        batch: list[Change] = []
        for change in rows:
            pairs, match_count = self._pairs(side, change, candidates.get(key_of(change[0]), []), sign)
            if with_pairs and not self._is_mark:
                batch += pairs
            batch += self._preserved_rows(side, *change, match_count)
            if len(batch) >= self.work.limits.batch_rows:
                yield batch
                batch = []
        yield batch

    # Changes

    def _advance(self) -> list[Change]:
        changes: list[Change] = []
        for side in self._preserved:
            # The pairs and their problems belong to the pass of the left input. That of the right one only adds its unmatched rows.
            sign = int(side == _LEFT)
            if self.inputs[1 - side].changes:
                changes += self._after_changed_matches(side, sign)
            if own_changes := self.inputs[side].changes:
                for row, _ in own_changes if self._match_counts[side] else ():
                    self._match_counts[side].pop(pack(row), None)
                for batch in self._joined(side, own_changes, sign, with_pairs=side == _LEFT):
                    changes += batch
        return changes

    def _after_changed_matches(self, side: int, sign: int) -> list[Change]:
        """Return the effect of the other input's changes on the former rows of this one."""
        own, changed = self.inputs[side], self.inputs[1 - side].changes_by(self._keys)
        key_of = own.key_function(self._keys)
        changes: list[Change] = []
        affected: list[Change] = []
        added_counts = []
        # Equal rows need one entry, because their remembered count may change only once.
        for change in own.consolidate(own.lookup_former(self._keys, self._matchable(changed.keys()))):
            pairs, added_count = self._pairs(side, change, changed[key_of(change[0])], sign)
            if side == _LEFT and not self._is_mark:
                changes += pairs
            if added_count:
                affected.append(change)
                added_counts.append(added_count)
        counts = self._current_match_counts(side, affected, added_counts)
        for (row, weight), added_count, count in zip(affected, added_counts, counts, strict=True):
            if (count > 0) != (count > added_count):
                changes += self._preserved_rows(side, row, -weight, count - added_count)
                changes += self._preserved_rows(side, row, weight, count)
        return changes

    def _current_match_counts(self, side: int, rows: list[Change], added_counts: list[int]) -> list[int]:
        remembered, key_of, work = self._match_counts[side], self.inputs[side].key_function(self._keys), self.work
        identities = [pack(row) for row, _ in rows]
        unknown = [change for change, identity in zip(rows, identities, strict=True) if identity not in remembered]
        allows_hot_keys = len(unknown) * work.limits.hot_rows_min < work.rows_left
        try:
            candidates = self._candidates(side, unknown)
        except OverBudget:
            if allows_hot_keys:
                work.lessons.stored_steps.add(self.step_id)
            raise
        counts = []
        for change, identity, added_count in zip(rows, identities, added_counts, strict=True):
            if identity in remembered:
                count = remembered[identity] = remembered[identity] + added_count
            else:
                own_candidates = candidates.get(key_of(change[0]), [])
                _, count = self._pairs(side, change, own_candidates, 0)
                if len(own_candidates) > work.limits.group_rows_max and len(remembered) < _MATCH_COUNTS_MAX:
                    remembered[identity] = count
            counts.append(count)
        return counts

    # Scans and lookups

    def _scan(self, sign: int) -> Iterator[list[Change]]:
        for side in self._preserved:
            for batch in self.bulk.rows(self.inputs[side]):
                yield from self._joined(side, batch, sign * (side == _LEFT), with_pairs=side == _LEFT)
        self.inputs[_RIGHT].count_problems()

    def _side_of(self, by: Positions) -> tuple[int, Positions]:
        """Return the input that has these columns, and their positions there."""
        width = len(self.inputs[_LEFT].columns)
        if by and by[0] >= width:
            return _RIGHT, tuple(position - width for position in by)
        return _LEFT, by

    def _usable(self, by: Positions) -> Positions:
        width = len(self.inputs[_LEFT].columns)
        on_left = tuple(position for position in by if position < width)
        on_right = tuple(position for position in by if position >= width and not self._is_mark)
        return min(filter(None, (on_left, on_right)), key=self._estimate, default=())

    def _estimate(self, by: Positions) -> Estimate:
        side, own_by = self._side_of(by)
        own, other = self.inputs[side].estimate(own_by), self.inputs[1 - side].estimate(self._keys)
        rows_per_row = 1 if self._is_mark else max(other.returned, 1)
        # An arrangement of the other input serves all lookups alike.
        other_read = other.returned if other.read == float("inf") else other.read
        return Estimate(own.read + own.returned * other_read, own.returned * rows_per_row)

    def _find(self, by: Positions, keys: Set[Row]) -> list[Change]:
        side, own_by = self._side_of(by)
        padded_key = (None,) * len(by)
        rows: list[Change] = []
        if 1 - side in self._preserved and padded_key in keys:
            # No lookup finds the rows of the other input that have no match.
            rows += self.arrangement(by).find([padded_key], self.work.rows_left)
            keys = keys - {padded_key}
        for batch in self._joined(side, self.inputs[side].lookup(own_by, keys), 0, with_pairs=True):
            rows += batch
        return rows
