"""Ready-made aggregations, for `summarize`.

`of` selects what to aggregate: a function of the value or of the key and value, the name of a field, or by default the value itself.
As in SQL, None is skipped. A NaN makes the sum, mean, minimum and maximum NaN.
"""

from __future__ import annotations

import builtins
import operator
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import lru_cache
from typing import Any, TypeAlias

from odradek.streams.errors import TopologyError
from odradek.streams.processors.functions import with_all_arguments
from odradek.streams.serdes.tagged import is_numpy_scalar

__all__ = ["Aggregator", "collect", "count", "first", "last", "max", "mean", "min", "sum"]

Selector: TypeAlias = Callable[..., Any] | str | None
_TIME = operator.itemgetter(0)


@dataclass(frozen=True, slots=True)
class Aggregator:
    """`start` makes a state from one item and its timestamp, `combine` unites two states, and `finish` makes the result from a state."""

    of: Selector
    start: Callable[[Any, int], Any]
    combine: Callable[[Any, Any], Any]
    finish: Callable[[Any], Any] = lambda state: state

    def __post_init__(self) -> None:
        if not (self.of is None or isinstance(self.of, str) or callable(self.of)):
            raise TopologyError(f"expected a function or the name of a field, not {self.of!r:.80}")

    def adder(self) -> Callable[[Any, Any, Any, Any], Any]:
        """Return the function that adds a record to a state. The state is None until there is an item."""
        select = with_all_arguments(self.of) if callable(self.of) else None
        field = self.of if isinstance(self.of, str) else None
        start, combine = self.start, self.combine

        def add(key: Any, value: Any, state: Any, record: Any) -> Any:
            if value is None:
                return state
            if field is not None:
                kind: Any = type(value)
                value = value[field] if _is_mapping(kind) else getattr(value, field)
            elif select is not None:
                value = select(key, value, record)
            if value is None or (started := start(value, record.timestamp)) is None:
                return state
            return started if state is None else combine(state, started)

        return add

    def merge(self, state: Any, other: Any) -> Any:
        return other if state is None else state if other is None else self.combine(state, other)


@lru_cache(maxsize=1_024)
def _is_mapping(kind: Any) -> bool:
    return issubclass(kind, Mapping)


def _number(item: Any) -> Any:
    if type(item) is int or type(item) is float:
        return item
    if isinstance(item, str | bytes | list | tuple):
        raise TypeError(f"{item!r:.60} is not a number; convert it first")
    # numpy's numbers overflow, and its booleans add up to True.
    if is_numpy_scalar(item) and item.dtype.kind in "biufc":
        item = item.item()
    return int(item) if isinstance(item, bool) else item


def _unless_nan(choose: Callable[[Any, Any], Any]) -> Callable[[Any, Any], Any]:
    """Python's min and max keep a NaN only if it comes first. Only NaN and NaT differ from themselves."""
    return lambda a, b: a if operator.ne(a, a) else b if operator.ne(b, b) else choose(a, b)


def count(of: Selector = None) -> Aggregator:
    """The number of items."""
    return Aggregator(of, lambda item, time: 1, operator.add, lambda state: state or 0)


def sum(of: Selector = None) -> Aggregator:
    """The sum of the items."""
    return Aggregator(of, lambda item, time: _number(item), operator.add)


def mean(of: Selector = None) -> Aggregator:
    """The arithmetic mean of the items."""
    return Aggregator(
        of, lambda item, time: [_number(item), 1], lambda a, b: [a[0] + b[0], a[1] + b[1]], lambda state: state and state[0] / state[1]
    )


def min(of: Selector = None) -> Aggregator:
    """The smallest item."""
    return Aggregator(of, lambda item, time: item, _unless_nan(builtins.min))


def max(of: Selector = None) -> Aggregator:
    """The largest item."""
    return Aggregator(of, lambda item, time: item, _unless_nan(builtins.max))


def first(of: Selector = None) -> Aggregator:
    """The item with the earliest timestamp. Among equal timestamps, the first to arrive wins."""
    return Aggregator(of, lambda item, time: [time, item], lambda a, b: b if b[0] < a[0] else a, lambda state: state and state[1])


def last(of: Selector = None) -> Aggregator:
    """The item with the latest timestamp. Among equal timestamps, the last to arrive wins."""
    return Aggregator(of, lambda item, time: [time, item], lambda a, b: a if b[0] < a[0] else b, lambda state: state and state[1])


def collect(of: Selector = None) -> Aggregator:
    """The list of all items in timestamp order. It must fit in one record."""
    return Aggregator(
        of, lambda item, time: [[time, item]], operator.add, lambda state: [item for _, item in sorted(state or (), key=_TIME)]
    )
