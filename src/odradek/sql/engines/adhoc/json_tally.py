"""Applies the shared type inference to more values than fit in memory, by counting their kinds and keeping only their extremes."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from datetime import datetime
from itertools import chain
from typing import Any, final

from odradek.base.long_numbers import LongNumber, is_exact_double
from odradek.sql.engines.adhoc.json_columns import EXACT_DOUBLE, EXACT_NUMERIC, INFERENCE, KEEPS_CASE, TIME_TYPE
from odradek.sql.engines.adhoc.json_times import time_type, widest
from odradek.sql.language.types.sql_types import SqlType
from odradek.tables.rounded_numbers import EXACT_DOUBLE_LIMIT
from odradek.values import model
from odradek.values.inference import FLOAT_NAMES, values_by_key
from odradek.values.model import Field, Type


@final
class Tally:
    """The values at one path in JSON documents. Except in the standard dialect, `inferred()` equals `INFERENCE.type_of` of them all."""

    def __init__(self, depth: int = 1, *, is_standard: bool = False) -> None:
        self._is_standard = is_standard
        # How many strings have the form of each time type. Only the standard dialect counts them.
        # A nested string stays text, because `->>` must return it as it was written.
        self._times: Counter[SqlType] = Counter()
        self._depth = depth
        # Integers count as floats.
        self._counts: Counter[type] = Counter()
        self._has_fraction = False
        # Whether a double would round one of the numbers.
        self._has_long_number = False
        self._float_name_count = 0
        self._lowest = self._highest = 0
        self._items: Tally | None = None
        self._fields: dict[str, Tally] = {}
        # Replaces `_fields` when there are too many of them.
        self._map_values: Tally | None = None

    def add(self, values: Sequence[Any]) -> None:
        for kind in set(map(type, values)) - {type(None)}:
            found: list[Any] = [one for one in values if type(one) is kind]
            self._counts[float if kind in (int, LongNumber) else kind] += len(found)
            self._has_fraction |= kind in (float, LongNumber)
            self._has_long_number |= kind is LongNumber
            if kind is int:
                self._lowest, self._highest = min(self._lowest, *found), max(self._highest, *found)
                if max(-self._lowest, self._highest) > EXACT_DOUBLE_LIMIT and not self._has_long_number:
                    self._has_long_number = not all(map(is_exact_double, found))
            elif kind is str:
                self._float_name_count += sum(map(FLOAT_NAMES.__contains__, found))
                self._times.update(filter(None, map(time_type, found if self._is_standard and self._depth == 1 else ())))
            elif kind is list and self._depth < INFERENCE.depth_max:
                self._item().add(list(chain.from_iterable(found)))
            elif kind is dict and self._depth < INFERENCE.depth_max:
                for key, members in values_by_key(found).items():
                    self._field(key).add(members)

    def _item(self) -> Tally:
        self._items = self._items or Tally(self._depth + 1, is_standard=self._is_standard)
        return self._items

    def _field(self, key: str) -> Tally:
        if key not in self._fields:
            if self._map_values or len(self._fields) == INFERENCE.fields_max:
                return self._as_map()
            self._fields[key] = Tally(self._depth + 1, is_standard=self._is_standard)
        return self._fields[key]

    def _as_map(self) -> Tally:
        self._map_values = self._map_values or Tally(self._depth + 1, is_standard=self._is_standard)
        for one in self._fields.values():
            self._map_values._merge(one)
        self._fields.clear()
        return self._map_values

    def _merge(self, other: Tally) -> None:
        self._counts += other._counts
        self._times += other._times
        self._has_fraction |= other._has_fraction
        self._has_long_number |= other._has_long_number
        self._float_name_count += other._float_name_count
        self._lowest, self._highest = min(self._lowest, other._lowest), max(self._highest, other._highest)
        if other._items:
            self._item()._merge(other._items)
        if other._map_values:
            self._as_map()._merge(other._map_values)
        for key, one in other._fields.items():
            self._field(key)._merge(one)

    def paths(self) -> Iterator[Tally]:
        yield self
        for one in filter(None, (self._items, self._map_values, *self._fields.values())):
            yield from one.paths()

    def _kinds(self) -> Counter[type]:
        moved = self._float_name_count if float in self._counts else 0
        return self._counts + Counter({float: moved, datetime: self._times.total(), str: -moved - self._times.total()})

    @property
    def is_mixed(self) -> bool:
        """Whether the type depends on how often each kind occurs, here or in a nested value."""
        return any(len(one._kinds()) > 1 for one in self.paths())

    def inferred(self) -> Type:
        if not self._counts:
            return Type("null", properties={TIME_TYPE: None}) if self._is_standard and self._depth == 1 else model.NULL
        ((kind, count),) = self._kinds().most_common(1)
        if count < INFERENCE.majority * self._counts.total():
            return model.ANY
        if kind is datetime:
            return Type("string", properties={TIME_TYPE: widest(self._times)})
        if kind is float:
            number = INFERENCE.type_of([self._lowest, self._highest, 0.5 if self._has_fraction or self._float_name_count else 0])
            if self._is_standard and number.kind == "float":
                return EXACT_NUMERIC if self._has_long_number else EXACT_DOUBLE
            return number
        if kind is list and self._items:
            return Type("list", parts=(self._items.inferred(),))
        if kind is dict and self._map_values:
            return Type("map", parts=(model.STRING, self._map_values.inferred()))
        if kind is dict and self._fields:
            return Type(
                "struct",
                fields=[Field(key, one.inferred()) for key, one in self._fields.items()],
                properties={KEEPS_CASE: self._is_standard},
            )
        return INFERENCE.type_of([kind()], self._depth)
