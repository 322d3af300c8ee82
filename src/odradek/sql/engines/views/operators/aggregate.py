"""GROUP BY, DISTINCT, and the retention of windows."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Mapping, Sequence
from itertools import compress
from operator import itemgetter
from typing import Any, Final, TypeAlias, final

from odradek.base.java.calendar import DAY_MS
from odradek.sql.engines.adhoc.run import picker
from odradek.sql.engines.views.encoding import Change, batch_decoder, key_getter, order_encoder, pack, row_decoder, unpack
from odradek.sql.engines.views.operators.accumulators import Accumulators, Partial, least
from odradek.sql.engines.views.operators.base import PAGE_ROWS, Operator, Resources
from odradek.sql.engines.views.operators.ordered_values import OrderedValues, built_in_values
from odradek.sql.engines.views.operators.user_aggregate import UserAggregate
from odradek.sql.engines.views.plan import AggregateStep
from odradek.sql.engines.views.problems import LATE
from odradek.sql.engines.views.relations import Call, SortKey
from odradek.sql.engines.views.state import Section
from odradek.sql.language.types.sql_types import DATE, TIMESTAMP_TZ, TIMESTAMP_US, Row

# By group: the slot of a FIRST call, a candidate that no longer exists, and the section with the others.
RemovedCandidates: TypeAlias = defaultdict[bytes, list[tuple[int, bytes, Section]]]
# The input on which the tasks of a step with a retention exchange their horizons.
_HORIZONS: Final = 1
_EARLIEST: Final = -(1 << 63)


class Aggregate(Operator):
    def __init__(self, step: AggregateStep, resources: Resources) -> None:
        super().__init__(step)
        self._step, self._input = step, step.inputs[0]
        self._accumulators = accumulators = Accumulators(step)
        self._decode = row_decoder(accumulators.types)
        self._key_of = key_getter(self._input.keys)
        self._encode_key: Callable[[Row], bytes] = pack
        self._groups = resources.section(0)
        self._pacer = resources.pacer
        # The weight of each value in each group, for the calls that need them.
        self._values = {call: resources.section(1 + slot) for call, slot in accumulators.slots.items() if step.stores_values(call)}
        self._ordered = {call: self._ordered_values(call, resources) for call in accumulators.slots if call.is_ordered}
        self._merge = accumulators.merger()
        self._finish = accumulators.finisher(resources.problems, {call: values.result for call, values in self._ordered.items()})
        self._distinct = {call: accumulators.combiner(call) for call in self._values if call.distinct}
        self._combine = None if step.is_preaggregated else accumulators.combiner()
        if step.is_preaggregated:
            self.decoders = [batch_decoder([key.type for key in self._input.keys], accumulators.types)]

    def _ordered_values(self, call: Call, resources: Resources) -> OrderedValues:
        if call.function == "USER":
            return UserAggregate(call, self._input, self._values.pop(call), resources)
        return built_in_values(call, self._input.columns, self._values.pop(call), resources)

    def initialize(self) -> None:
        if self._step.is_total:
            self.output.append(self._finish((), self._accumulators.empty, 1))

    def accept(self, side: int, items: list[Any]) -> None:
        partials: list[Partial] = items if self._combine is None else self._combine(items)
        removed: RemovedCandidates = defaultdict(list)
        for call in self._values:
            partials += self._update_values(call, items, removed)
        self._add(partials, removed, self._ordered_deltas(items, partials))

    def _add(
        self,
        partials: list[Partial],
        removed: Mapping[bytes, list[tuple[int, bytes, Section]]],
        ordered: Mapping[bytes, dict[Call, Counter[bytes]]],
    ) -> None:
        prefix, writes, merge, encode_key = self._groups.prefix, self._groups.writes, self._merge, self._encode_key
        deltas: dict[bytes, Partial] = {}
        for partial in partials:
            earlier = deltas.get(group := prefix + encode_key(partial[0]))
            deltas[group] = partial if earlier is None else (partial[0], merge(earlier[1], partial[1]))
        stored, empty, is_total = self._groups.get_many(deltas), self._accumulators.empty, self._step.is_total
        pacer, decode, finish, output = self._pacer, self._decode, self._finish, self.output
        for group, (key, delta) in deltas.items():
            if pacer.is_due:
                pacer.pause()
            before = stored.get(group)
            old = empty if before is None else decode(before)
            new = merge(old, delta)
            for slot, candidate, section in removed.get(group, ()):
                if new[slot] == candidate:
                    new[slot] = self._first_candidate(section, key)
            if (after := None if new == empty else pack(new)) != before or group in ordered:
                if old[0] > 0 or is_total:
                    output.append(finish(key, old, -1))
                writes[group] = self._update_ordered(key, new, ordered[group]) if group in ordered else after
                if new[0] > 0 or is_total:
                    output.append(finish(key, new, 1))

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

    def _update_ordered(self, key: Row, state: list[Any], deltas: Mapping[Call, Counter[bytes]]) -> bytes | None:
        """Update the summaries in a state, and return its stored form."""
        for call, weights in deltas.items():
            ordered, slot = self._ordered[call], self._accumulators.slots[call]
            state[slot] = ordered.update(state[slot], ordered.section.prefix + self._encode_key(key), weights)
        return None if state == self._accumulators.empty else pack(state)

    def _update_values(self, call: Call, changes: Sequence[Change], removed: RemovedCandidates) -> list[Partial]:
        """Return the effect of the values that appear or disappear. The candidates of FIRST that disappear are added to `removed`."""
        section, inputs = self._values[call], picker([self._input.columns.index(one) for one in call.inputs])
        key_of, encode_key, prefix = self._key_of, self._encode_key, section.prefix
        changes = [change for change in changes if None not in inputs(change[0])]
        # The slices of each row are freed immediately, so the garbage collector has nothing to scan.
        if call.distinct:
            normalize = key_getter(call.inputs)
            entries = [prefix + encode_key(key_of(row)) + pack(normalize(inputs(row))) for row, _ in changes]
        else:
            candidate = self._accumulators.candidate(call)
            entries = [prefix + encode_key(key_of(row)) + candidate(row) for row, _ in changes]
        self._pacer.offer_pause()
        deltas = _summed(entries, [weight for _, weight in changes])
        # 1 for an entry that appears, and -1 for one that disappears.
        signs: Sequence[int]
        if self._input.is_append_only:
            signs = section.add_missing(deltas)
        else:
            weights = section.add_weights(deltas)
            signs = [(weight > 0) - (weight > delta) for weight, delta in zip(weights.values(), deltas.values(), strict=True)]
        self._pacer.offer_pause()
        # Any row of an entry stands for all of them.
        origins = changes if len(deltas) == len(entries) else map(dict(zip(entries, changes, strict=True)).__getitem__, deltas)
        flips = compress(zip(map(itemgetter(0), origins), signs, strict=True), signs)
        if call.distinct:
            return self._distinct[call](flips)
        slot = self._accumulators.slots[call]
        partials: dict[bytes, tuple[Row, list[Any]]] = {}
        for entry, (row, sign) in zip(compress(deltas, signs), flips, strict=True):
            group = encode_key(key_of(row))
            value = entry[len(prefix) + len(group) :]
            if group not in partials:
                partials[group] = key_of(row), self._accumulators.empty.copy()
            if sign > 0:
                state = partials[group][1]
                state[slot] = least(state[slot], value)
            else:
                removed[self._groups.prefix + group].append((slot, value, section))
        return list(partials.values())

    def _first_candidate(self, section: Section, key: Row) -> bytes | None:
        prefix = section.prefix + self._encode_key(key)
        return next((entry[len(prefix) :] for entry in section.first_positive(prefix, 1)), None)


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
        self._finish = lambda key, state, weight: ((*key, *state), weight)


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
        self._encode_key = lambda key: self._encode_time((key[self._index],)) + pack(key)
        self._decode_key = row_decoder(key.type for key in self._input.keys)
        self._expiring = [self._groups, *self._values.values(), *(one.section for one in self._ordered.values())]
        self._saved = resources.section(1)
        self._horizon: int = unpack(self._saved.synced().get(self._saved.prefix) or pack(_EARLIEST))
        self.decoders.append(unpack)

    def accept(self, side: int, items: list[Any]) -> None:
        if side == _HORIZONS:
            self._advance(max(items))
            return
        current, newest = [], _EARLIEST
        for item in items:
            if (time := item[0][self._index]) is not None and time < self._horizon:
                self._resources.problems.count(LATE, item[1][0] if self._combine is None else item[1])
            else:
                current.append(item)
                newest = newest if time is None else max(newest, time)
        super().accept(side, current)
        # One record from the far future must not delete the current windows.
        if self._advance(min(newest, self._resources.now_ms() * 1_000 // self._unit_us) - self._span):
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
                self.output.append(self._finish(self._decode_key(entry[len(end) :]), self._decode(state), -1))
            if (cost := cost + 1 + self.take_cost()) >= PAGE_ROWS:
                self.jobs.appendleft(job)
                break
        return cost
