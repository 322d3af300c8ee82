"""GROUP BY, DISTINCT, and the retention of windows."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from itertools import chain, compress
from operator import itemgetter, ne
from typing import Any, Final, TypeAlias, final

from odradek.base.java.calendar import DAY_MS
from odradek.sql.engines.adhoc.run import picker
from odradek.sql.engines.views.encoding import (
    Change,
    batch_decoder,
    key_getter,
    order_encoder,
    pack,
    pack_all,
    row_decoder,
    rows_in,
    unpack,
    weights_in,
)
from odradek.sql.engines.views.operators.accumulators import Accumulators, Partial
from odradek.sql.engines.views.operators.base import PAGE_KEYS, PAGE_ROWS, Operator, Resources, chunks
from odradek.sql.engines.views.operators.ordered_values import OrderedValues, built_in_values
from odradek.sql.engines.views.operators.user_aggregate import UserAggregate
from odradek.sql.engines.views.plan import AggregateStep
from odradek.sql.engines.views.problems import LATE
from odradek.sql.engines.views.relations import Call, SortKey
from odradek.sql.engines.views.state import Section
from odradek.sql.language.types.sql_types import DATE, TIMESTAMP_TZ, TIMESTAMP_US, Row

# By group: the slot of a FIRST call, the candidates that no longer exist, and the section with the others.
RemovedCandidates: TypeAlias = defaultdict[bytes, list[tuple[int, list[bytes], Section]]]
type _Removals = Mapping[bytes, list[tuple[int, list[bytes], Section]]]
# By group and call, the weights to add to the entries of sorted values.
type _OrderedDeltas = Mapping[bytes, dict[Call, Counter[bytes]]]
_KEY: Final = itemgetter(0)
_STATE: Final = itemgetter(1)
# The input on which the tasks of a step with a retention exchange their horizons.
_HORIZONS: Final = 1
# A wrong time zone stays within this.
_AHEAD_MS_MAX: Final = DAY_MS
_EARLIEST: Final = -(1 << 63)


class Aggregate(Operator):
    def __init__(self, step: AggregateStep, resources: Resources) -> None:
        super().__init__(step)
        self._step, self._input = step, step.inputs[0]
        self._accumulators = accumulators = Accumulators(step)
        self._decode = row_decoder(accumulators.types)
        self._key_of = key_getter(self._input.keys)
        self._groups = resources.section(0)
        self._pacer = resources.pacer
        # The weight of each value in each group, for the calls that need them.
        self._values = {call: resources.section(1 + slot) for call, slot in accumulators.slots.items() if step.stores_values(call)}
        self._ordered = {call: self._ordered_values(call, resources) for call in accumulators.slots if call.is_ordered}
        self._merge = accumulators.merger()
        self._finish = accumulators.finisher(resources.problems, {call: values.result for call, values in self._ordered.items()})
        self._distinct = {call: accumulators.combiner(call) for call in self._values if call.distinct}
        self._encode_values = {call: self._value_encoder(call) for call in self._values}
        self._combine = None if step.is_preaggregated else accumulators.combiner()
        if step.is_preaggregated:
            self.decoders = [batch_decoder([key.type for key in self._input.keys], accumulators.types)]

    def _ordered_values(self, call: Call, resources: Resources) -> OrderedValues:
        if call.function == "USER":
            return UserAggregate(call, self._input, self._values.pop(call), resources)
        return built_in_values(call, self._input.columns, self._values.pop(call), resources)

    def initialize(self) -> None:
        if self._step.is_total:
            self.output += self._finish([((), self._accumulators.empty)], 1)

    def accept(self, side: int, items: list[Any]) -> None:
        partials: list[Partial] = items if self._combine is None else self._combine(items)
        removed: RemovedCandidates = defaultdict(list)
        for call in self._values:
            partials += self._update_values(call, items, removed)
        self._add(partials, removed, self._ordered_deltas(items, partials))

    def _add(self, partials: list[Partial], removed: _Removals, ordered: _OrderedDeltas) -> None:
        prefix = self._groups.prefix
        groups = [prefix + data for data in self._encode_keys(list(map(_KEY, partials)))]
        if len(set(groups)) < len(groups):
            merged: dict[bytes, Partial] = {}
            for group, partial in zip(groups, partials, strict=True):
                earlier = merged.get(group)
                merged[group] = partial if earlier is None else (partial[0], self._merge(earlier[1], partial[1]))
            groups, partials = list(merged), list(merged.values())
        # A group with sorted values can take long, so it is a page of its own.
        page_size = 1 if ordered else PAGE_KEYS
        stored = self._groups.get_many(groups)
        for group_page, page in zip(chunks(groups, page_size), chunks(partials, page_size), strict=True):
            self._pacer.offer_pause()
            self._update_groups(group_page, page, list(map(stored.get, group_page)), removed, ordered)

    def _update_groups(
        self, groups: list[bytes], partials: list[Partial], stored: list[bytes | None], removed: _Removals, ordered: _OrderedDeltas
    ) -> None:
        """The three lists have one item for each group, and no group occurs twice."""
        empty, decode = self._accumulators.empty, self._decode
        keys = list(map(_KEY, partials))
        old_states = [empty if data is None else decode(data) for data in stored]
        new_states = list(map(self._merge, old_states, map(_STATE, partials)))
        if removed:
            self._replace_candidates(groups, keys, new_states, removed)
        encoded = self._encode_states(new_states)
        are_changed = list(map(ne, encoded, stored))
        if ordered:
            are_changed = [is_changed or group in ordered for group, is_changed in zip(groups, are_changed, strict=True)]
        # The old results of a collection need its old values.
        self._emit(keys, old_states, are_changed, -1)
        if ordered:
            for group, key, state in zip(groups, keys, new_states, strict=True):
                self._update_ordered(key, state, ordered.get(group, {}))
            encoded = self._encode_states(new_states)
        self._groups.writes.update(compress(zip(groups, encoded, strict=True), are_changed))
        self._emit(keys, new_states, are_changed, 1)

    def _encode_states(self, states: Sequence[list[Any]]) -> list[bytes | None]:
        """An empty state is not stored."""
        empty = self._accumulators.empty
        return [None if state == empty else data for state, data in zip(states, pack_all(states), strict=True)]

    def _emit(self, keys: list[Row], states: Sequence[Sequence[Any]], are_changed: list[bool], weight: int) -> None:
        """A group without rows has no result, unless it is the total."""
        if not self._step.is_total:
            are_changed = [is_changed and state[0] > 0 for is_changed, state in zip(are_changed, states, strict=True)]
        self.output += self._finish(compress(zip(keys, states, strict=True), are_changed), weight)

    def _replace_candidates(self, groups: list[bytes], keys: list[Row], states: list[list[Any]], removed: _Removals) -> None:
        """Where a state's candidate of FIRST no longer exists, find the next one."""
        outdated: defaultdict[tuple[int, Section], list[Partial]] = defaultdict(list)
        for group, key, state in zip(groups, keys, states, strict=True):
            for slot, candidates, section in removed.get(group, ()):
                if state[slot] in candidates:
                    outdated[slot, section].append((key, state))
        for (slot, section), found in outdated.items():
            for state, candidate in zip(map(_STATE, found), self._first_candidates(section, list(map(_KEY, found))), strict=True):
                state[slot] = candidate

    def _encode_keys(self, keys: Sequence[Row]) -> list[bytes]:
        return pack_all(keys)

    def _encode_key(self, key: Row) -> bytes:
        return self._encode_keys((key,))[0]

    def group_of(self, row: Row) -> bytes:
        return self._encode_key(self._key_of(row))

    def take_cost(self) -> int:
        """Return the cost of the collections that were built since the last call. A value costs less than a row."""
        total = 0
        for values in self._ordered.values():
            total, values.cost = total + values.cost, 0
        return total // 2

    def _ordered_deltas(self, changes: Sequence[Change], partials: list[Partial]) -> dict[bytes, dict[Call, Counter[bytes]]]:
        """Return the weights to add to the entries of each group. Each of those groups gets a partial, even if its counts stay."""
        found: dict[bytes, dict[Call, Counter[bytes]]] = {}
        for call, ordered in self._ordered.items():
            for row, weight in changes:
                if (entry := ordered.values.entry(row)) is not None:
                    group = self.group_of(row)
                    if (deltas := found.get(self._groups.prefix + group)) is None:
                        deltas = found[self._groups.prefix + group] = defaultdict(Counter)
                        partials.append((self._key_of(row), self._accumulators.empty))
                    deltas[call][ordered.section.prefix + group + entry] += weight
        return found

    def _update_ordered(self, key: Row, state: list[Any], deltas: Mapping[Call, Counter[bytes]]) -> None:
        """Update the summaries in a state."""
        for call, weights in deltas.items():
            ordered, slot = self._ordered[call], self._accumulators.slots[call]
            state[slot] = ordered.update(state[slot], ordered.section.prefix + self._encode_key(key), weights)

    def _update_values(self, call: Call, changes: Sequence[Change], removed: RemovedCandidates) -> list[Partial]:
        """Return the effect of the values that appear or disappear. The candidates of FIRST that disappear are added to `removed`."""
        section, inputs_of = self._values[call], picker([self._input.columns.index(column) for column in call.inputs])
        rows = rows_in(changes)
        if None in chain.from_iterable(map(inputs_of, rows)):
            changes = [change for change in changes if None not in inputs_of(change[0])]
            rows = rows_in(changes)
        groups = self._encode_keys(list(map(self._key_of, rows)))
        values = self._encode_values[call](rows)
        prefix = section.prefix
        entries = [prefix + group + value for group, value in zip(groups, values, strict=True)]
        self._pacer.offer_pause()
        deltas = _summed(entries, weights_in(changes))
        # 1 for an entry that appears, and -1 for one that disappears.
        signs: Sequence[int]
        if self._input.is_append_only:
            signs = section.add_missing(deltas)
        else:
            weights = section.add_weights(deltas)
            signs = [(weight > 0) - (weight > delta) for weight, delta in zip(weights.values(), deltas.values(), strict=True)]
        self._pacer.offer_pause()
        if len(deltas) < len(entries):
            # Any row of an entry stands for all of them.
            index_by_entry = dict(zip(entries, range(len(entries)), strict=True))
            indexes = list(map(index_by_entry.__getitem__, deltas))
            rows = list(map(rows.__getitem__, indexes))
            groups = list(map(groups.__getitem__, indexes))
            values = list(map(values.__getitem__, indexes))
        if call.distinct:
            return self._distinct[call](compress(zip(rows, signs, strict=True), signs))
        return self._least_candidates(call, compress(zip(rows, groups, values, signs, strict=True), signs), removed)

    def _least_candidates(self, call: Call, flips: Iterable[tuple[Row, bytes, bytes, int]], removed: RemovedCandidates) -> list[Partial]:
        """Each flip has a row, its group, its candidate, and whether that appears or disappears."""
        slot, section = self._accumulators.slots[call], self._values[call]
        found: dict[bytes, tuple[Row, list[bytes], list[bytes]]] = {}
        for row, group, candidate, sign in flips:
            if group not in found:
                found[group] = self._key_of(row), [], []
            _, appeared, disappeared = found[group]
            (appeared if sign > 0 else disappeared).append(candidate)
        partials: list[Partial] = []
        for group, (key, appeared, disappeared) in found.items():
            state = self._accumulators.empty.copy()
            state[slot] = min(appeared) if appeared else None
            partials.append((key, state))
            if disappeared:
                removed[self._groups.prefix + group].append((slot, disappeared, section))
        return partials

    def _value_encoder(self, call: Call) -> Callable[[Sequence[Row]], list[bytes]]:
        if not call.distinct:
            return self._accumulators.candidates(call)
        inputs_of, normalize = picker([self._input.columns.index(column) for column in call.inputs]), key_getter(call.inputs)
        return lambda rows: pack_all(list(map(normalize, map(inputs_of, rows))))

    def _first_candidates(self, section: Section, keys: list[Row]) -> list[bytes | None]:
        prefixes = [section.prefix + group for group in self._encode_keys(keys)]
        firsts = section.first_positive(prefixes, 1)
        return [min(first).removeprefix(prefix) if first else None for prefix, first in zip(prefixes, firsts, strict=True)]


def _summed(entries: list[bytes], weights: list[int]) -> dict[bytes, int]:
    """Add up the weights of each entry, and drop the entries whose weights cancel."""
    sums = dict(zip(entries, weights, strict=True))
    if len(sums) < len(entries):
        sums = dict.fromkeys(sums, 0)
        for entry, weight in zip(entries, weights, strict=True):
            sums[entry] += weight
    return sums if all(sums.values()) else {entry: weight for entry, weight in sums.items() if weight}


@final
class PartialAggregate(Aggregate):
    """Returns the keys and the state of each group, so that a later aggregate can add those states. No call may store values."""

    def __init__(self, step: AggregateStep, resources: Resources) -> None:
        super().__init__(step, resources)
        self._finish = lambda groups, weight: [((*key, *state), weight) for key, state in groups]


@final
class ExpiringAggregate(Aggregate):
    """Its entries are sorted by time. The groups before the horizon are deleted, also from the output."""

    def __init__(self, step: AggregateStep, resources: Resources) -> None:
        super().__init__(step, resources)
        assert step.retention is not None
        time, self._resources = step.retention.time, resources
        self._unit_us = 1 if time.type in (TIMESTAMP_US, TIMESTAMP_TZ) else 1_000 * (DAY_MS if time.type == DATE else 1)
        self._span = step.retention.span_ms * 1_000 // self._unit_us
        self._index = self._input.keys.index(time)
        self._encode_time = order_encoder([SortKey(time)], [time])
        self._decode_key = row_decoder(key.type for key in self._input.keys)
        self._expiring = [self._groups, *self._values.values(), *(one.section for one in self._ordered.values())]
        self._saved = resources.section(1)
        self._horizon: int = unpack(self._saved.synced().get(self._saved.prefix) or pack(_EARLIEST))
        self.decoders.append(unpack)

    def _encode_keys(self, keys: Sequence[Row]) -> list[bytes]:
        encode_time, index = self._encode_time, self._index
        return [encode_time((key[index],)) + data for key, data in zip(keys, pack_all(keys), strict=True)]

    def accept(self, side: int, items: list[Any]) -> None:
        if side == _HORIZONS:
            self._advance(max(items))
            return
        now_ms = self._resources.now_ms()
        # A record from the far future must not delete any window, and one from a fast clock not the current ones.
        now, plausible_max = now_ms * 1_000 // self._unit_us, (now_ms + _AHEAD_MS_MAX) * 1_000 // self._unit_us
        current, newest = [], _EARLIEST
        for item in items:
            if (time := item[0][self._index]) is not None and time < self._horizon:
                self._resources.problems.count(LATE, item[1][0] if self._combine is None else item[1])
            else:
                current.append(item)
                newest = newest if time is None or time > plausible_max else max(newest, time)
        super().accept(side, current)
        if self._advance(min(newest, now) - self._span):
            self._resources.broadcast(_HORIZONS, [self._horizon])
            self._resources.problems.note_newest_window(self._horizon + self._span)

    def _advance(self, horizon: int) -> bool:
        if horizon <= self._horizon:
            return False
        self._horizon = horizon
        self._saved.writes[self._saved.prefix] = pack(horizon)
        self.jobs.extend(range(len(self._expiring)))
        return True

    def work(self, job: int) -> int:
        section = self._expiring[job]
        end = section.prefix + self._encode_time((self._horizon,))
        cost = 0
        for entry, state in section.synced().scan(section.prefix, end, PAGE_ROWS):
            section.writes[entry] = None
            if section is self._groups:
                self.output += self._finish([(self._decode_key(entry[len(end) :]), self._decode(state))], -1)
            if (cost := cost + 1 + self.take_cost()) >= PAGE_ROWS:
                self.jobs.appendleft(job)
                break
        return cost
