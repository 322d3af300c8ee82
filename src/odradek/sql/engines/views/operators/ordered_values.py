"""Aggregates of a group's sorted values: percentiles, the mode, and collections such as ARRAY_AGG.

Each value has an entry with its weight. The group's state has only a small *summary* of them.
"""

from __future__ import annotations

import math
from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from decimal import Decimal
from itertools import accumulate, chain, repeat
from typing import Any, Final, final

from odradek.sql.engines.adhoc.run import picker
from odradek.sql.engines.views.encoding import END, key_getter, order_encoder, pack, row_decoder, tail_of, unpack, with_tail
from odradek.sql.engines.views.operators.base import Resources
from odradek.sql.engines.views.plan import VALUE_BYTES
from odradek.sql.engines.views.problems import OVER_LIMIT
from odradek.sql.engines.views.relations import Call, Variable
from odradek.sql.engines.views.stages import scope_of, slots_of
from odradek.sql.engines.views.state import Section
from odradek.sql.language.expressions.checker import Checker
from odradek.sql.language.functions.accumulator import Accumulator
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.functions.standard import intervals
from odradek.sql.language.syntax.expressions import FunctionCall
from odradek.sql.language.types.sql_types import Row
from odradek.streams.stores.backend import iterate

# No sort key starts with this byte.
_BY_COUNT: Final = b"\3"
# Its first byte is below `END`.
_COUNT_MAX: Final = (1 << 127) - 1


@final
class SortedValues:
    """Encodes the arguments of a call so that they sort in its order."""

    def __init__(self, call: Call, columns: Sequence[Variable]) -> None:
        stored, required = (call.arguments[:-1], call.arguments[-1:]) if call.is_fold else (call.arguments, call.inputs)
        self._stored, self._required = (picker(list(map(columns.index, each))) for each in (stored, required))
        self._normalize = key_getter(stored) if call.distinct or call.function == "MODE" else tuple
        self._order, self._decode = order_encoder(call.order, columns), row_decoder(one.type for one in stored)

    def entry(self, row: Row) -> bytes | None:
        """Return None if the call skips the row."""
        return None if None in self._required(row) else with_tail(self._order(row), pack(self._normalize(self._stored(row))))

    def arguments(self, entry: bytes) -> Row:
        return self._decode(tail_of(entry))


def accumulator_of(folded: FunctionCall, call: Call, functions: Functions) -> Accumulator:
    return Checker(scope_of(slots_of(call.arguments), functions)).aggregate(folded, in_memory=True)[0]


def folder(call: Call, functions: Functions) -> Callable[[Iterable[Row]], Any]:
    """Return the function that computes a FOLD from its arguments, as an ad hoc query does. It can raise ValueError."""
    assert call.folded is not None
    accumulator = accumulator_of(call.folded, call, functions)

    def fold(rows: Iterable[Row]) -> Any:
        state = accumulator.initial()
        for arguments in rows:
            if accumulator.accepts_null or None not in arguments:
                state = accumulator.add(state, *arguments)
        if accumulator.caveat is not None and (caveat := accumulator.caveat(state)):
            raise ValueError(caveat)
        return state if accumulator.result is None else accumulator.result(state)

    return fold


def percentile(call: Call, count: int, value_at: Callable[[int], Any]) -> Any:
    """`value_at` returns a value by its rank, from 0."""
    fraction = float(call.constant or 0)
    if call.function == "PERCENTILE_DISC":
        # PostgreSQL multiplies floats, for which 7% of 100 is more than 7.
        needed = math.ceil(count * fraction) if call.is_standard else math.ceil(count * Decimal(repr(fraction)))
        return value_at(max(needed - 1, 0))
    rank, share = divmod((count - 1) * fraction, 1)
    low = value_at(int(rank))
    if not share or (high := value_at(int(rank) + 1)) == low:
        return low
    if isinstance(low, str):
        return intervals.between(low, high, share)
    return low + (high - low) * share if math.isfinite(high - low) else low * (1 - share) + high * share


class OrderedValues:
    """One call of an aggregate step. The summary of a group without values is None."""

    def __init__(self, call: Call, columns: Sequence[Variable], section: Section, resources: Resources) -> None:
        self.values, self.section = SortedValues(call, columns), section
        # The number of entries that results have read.
        self.cost = 0
        self._call, self._problems = call, resources.problems

    def update(self, summary: bytes | None, prefix: bytes, deltas: Mapping[bytes, int]) -> bytes | None:
        """Add weights to the entries of the group with this prefix, and return its new summary."""
        weights = self.section.add_weights(deltas)
        return self._summarize(summary, prefix, {one: self._copies(new) - self._copies(new - deltas[one]) for one, new in weights.items()})

    def result(self, summary: bytes | None) -> Any:
        raise NotImplementedError

    def result_of(self, weights: Mapping[bytes, int]) -> Any:
        """Return the result for a group that is not stored, given the positive weights of its entries."""
        raise NotImplementedError

    def _summarize(self, summary: bytes | None, prefix: bytes, added: Mapping[bytes, int]) -> bytes | None:
        raise NotImplementedError

    def _copies(self, weight: int) -> int:
        return int(weight > 0) if self._call.distinct else max(weight, 0)

    def _scan(self, start: bytes, end: bytes, reverse: bool = False) -> Iterator[tuple[bytes, int]]:
        return ((entry, self._copies(unpack(weight))) for entry, weight in iterate(self.section.synced(), start, end, reverse))


@final
class Percentile(OrderedValues):
    """The summary has the count, a cursor at the percentile with its rank, and the result. A change moves the cursor by one value."""

    def _summarize(self, summary: bytes | None, prefix: bytes, added: Mapping[bytes, int]) -> bytes | None:
        count, cursor, rank, _ = unpack(summary) if summary else (0, prefix, 0, None)
        count += sum(added.values())
        rank += sum(copies for entry, copies in added.items() if entry < cursor)

        def value_at(wanted: int) -> Any:
            nonlocal cursor, rank
            cursor, rank = self._seek(prefix, cursor, rank, wanted)
            return self.values.arguments(cursor)[0]

        if not count:
            return None
        result = percentile(self._call, count, value_at)
        return pack((count, cursor, rank, with_tail(b"", pack((result,)))))

    def _seek(self, prefix: bytes, cursor: bytes, rank: int, wanted: int) -> tuple[bytes, int]:
        """`rank` is the number of values before the cursor. Return the same pair for the entry that has the wanted rank."""
        if wanted < rank:
            for entry, copies in self._scan(prefix, cursor, reverse=True):
                if (rank := rank - copies) <= wanted:
                    return entry, rank
        for entry, copies in self._scan(cursor, prefix + END):
            if rank + copies > wanted:
                return entry, rank
            rank += copies
        raise AssertionError("the summary counts more values than the group has")

    def result(self, summary: bytes | None) -> Any:
        return summary and self.values.arguments(unpack(summary)[-1])[0]

    def result_of(self, weights: Mapping[bytes, int]) -> Any:
        if not weights:
            return None
        entries = sorted(weights)
        ends = list(accumulate(self._copies(weights[entry]) for entry in entries))
        return percentile(self._call, ends[-1], lambda rank: self.values.arguments(entries[bisect_right(ends, rank)])[0])


@final
class Mode(OrderedValues):
    """Each value has a second entry, which sorts by descending count and then like the first. The summary is the first of those."""

    def update(self, summary: bytes | None, prefix: bytes, deltas: Mapping[bytes, int]) -> bytes | None:
        ranking = prefix + _BY_COUNT
        for entry, weight in self.section.add_weights(deltas).items():
            for copies, value in ((self._copies(weight - deltas[entry]), None), (self._copies(weight), pack(None))):
                if copies:
                    self.section.writes[ranking + (_COUNT_MAX - copies).to_bytes(16) + entry[len(prefix) :]] = value
        first = self.section.synced().scan(ranking, ranking + END, 1)
        return first[0][0][len(ranking) :] if first else None

    def result(self, summary: bytes | None) -> Any:
        return summary and self.values.arguments(summary)[0]

    def result_of(self, weights: Mapping[bytes, int]) -> Any:
        return self.result(min(weights, key=lambda entry: (-self._copies(weights[entry]), entry), default=None))


@final
class Collection(OrderedValues):
    """The summary has the size of the values, and their prefix. Each result reads them all, so the old one must precede `update`."""

    def __init__(self, call: Call, columns: Sequence[Variable], section: Section, resources: Resources) -> None:
        super().__init__(call, columns, section, resources)
        self._fold = folder(call, resources.functions)

    def _summarize(self, summary: bytes | None, prefix: bytes, added: Mapping[bytes, int]) -> bytes | None:
        size = unpack(summary)[0] if summary else 0
        size += _size_of(added.items())
        return pack((size, prefix)) if size else None

    def result(self, summary: bytes | None) -> Any:
        size, prefix = unpack(summary) if summary else (0, b"")
        return self._folded(size, self._scan(prefix, prefix + END) if size else ())

    def result_of(self, weights: Mapping[bytes, int]) -> Any:
        entries = [(entry, self._copies(weights[entry])) for entry in sorted(weights)]
        return self._folded(_size_of(entries), entries)

    def _folded(self, size: int, entries: Iterable[tuple[bytes, int]]) -> Any:
        if size > (self._call.constant or 0):
            self._problems.count(OVER_LIMIT, self._problems.weight)
            return None
        self.cost += size
        try:
            return self._fold(chain.from_iterable(repeat(self.values.arguments(entry), copies) for entry, copies in entries))
        except (ValueError, ArithmeticError) as error:
            self._problems.on_error(f"Error computing the collection of {self._call.arguments[0].name}: {error}", error, None)
            return None


def built_in_values(call: Call, columns: Sequence[Variable], section: Section, resources: Resources) -> OrderedValues:
    classes: dict[str, type[OrderedValues]] = {"FOLD": Collection, "MODE": Mode}
    return classes.get(call.function, Percentile)(call, columns, section, resources)


def _size_of(entries: Iterable[tuple[bytes, int]]) -> int:
    return sum(copies * (1 + len(tail_of(entry)) // VALUE_BYTES) for entry, copies in entries)
