"""An immutable mapping that is cheap to change, for the parts of an image that have an entry per topic.

A large mapping shares its base dict with its predecessors and holds only the recent changes itself. They are merged into a new base once
there are more than the square root of its size, so a change copies about 500 entries on average in a mapping of 100,000. A small mapping
is a plain dict, which is faster to read. The iteration order is that of a dict with the same history.
"""

from __future__ import annotations

from collections.abc import Collection, ItemsView, Iterator, Mapping, ValuesView
from math import isqrt
from typing import Any, Final, TypeVar, final

Key = TypeVar("Key")
Value = TypeVar("Value")

# Copying this many entries takes a few microseconds.
PLAIN_SIZE_MAX: Final = 512


def updated(before: Mapping[Key, Value], changed: Mapping[Key, Value], removed: Collection[Key] = ()) -> Mapping[Key, Value]:
    """Return `before` without the `removed` keys, and then with the `changed` entries. No value may be None."""
    layered = before if isinstance(before, LayeredMap) else LayeredMap(before, {}, set(), len(before))
    return layered.updated(changed, removed)


@final
class LayeredMap(Mapping[Key, Value]):
    """The entries of `base` without the `removed` keys, overlaid with `recent`. None of the three is ever modified."""

    __slots__ = ("_base", "_recent", "_removed", "_size")

    def __init__(self, base: Mapping[Key, Value], recent: dict[Key, Value], removed: set[Key], size: int) -> None:
        self._base = base
        self._recent = recent
        self._removed = removed
        self._size = size

    def updated(self, changed: Mapping[Key, Value], removed: Collection[Key]) -> Mapping[Key, Value]:
        """Return the next version of this mapping."""
        # The new version is modified only until it is returned.
        after = LayeredMap(self._base, dict(self._recent), set(self._removed), self._size)
        for key in removed:
            after._size -= key in after
            after._recent.pop(key, None)
            if key in self._base:
                after._removed.add(key)
        is_small = len(self._base) <= PLAIN_SIZE_MAX
        # A series of large changes, such as the slices of a fencing, should not copy the base each time.
        recent_max = isqrt(len(self._base) * max(len(changed), 1))
        if is_small or len(after._recent) + len(after._removed) + len(changed) > recent_max:
            merged = after._merged()
            merged.update(changed)
            return merged
        after._size += sum(key not in after for key in changed)
        after._recent.update(changed)
        return after

    def get(self, key: Key, default: Any = None, /) -> Any:
        value = self._recent.get(key)
        if value is not None:
            return value
        return default if key in self._removed else self._base.get(key, default)

    def __getitem__(self, key: Key) -> Value:
        value: Value | None = self.get(key)
        if value is None:
            raise KeyError(key)
        return value

    def __contains__(self, key: object) -> bool:
        return key in self._recent or (key in self._base and key not in self._removed)

    def __len__(self) -> int:
        return self._size

    def __iter__(self) -> Iterator[Key]:
        return iter(self._merged())

    def values(self) -> ValuesView[Value]:
        return self._merged().values()

    def items(self) -> ItemsView[Key, Value]:
        return self._merged().items()

    def __repr__(self) -> str:
        return repr(self._merged())

    def _merged(self) -> dict[Key, Value]:
        merged = dict(self._base)
        for key in self._removed:
            del merged[key]
        merged.update(self._recent)
        return merged
