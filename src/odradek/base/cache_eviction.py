"""Evicts entries from a full cache in a way that has no cliff.

Services visit their topics, schemas or clients in cycles. If a cycle has 1,001 keys and the cache holds 1,000, evicting the least recently
used or the oldest entry makes every lookup miss, and so does clearing the cache. `make_room` evicts every 32nd entry in insertion order
instead. That cycle then misses about 3% of its lookups, and the share grows gradually with its length.

    make_room(schemas, 1_000)
    schemas[text] = parse(text)
"""

from __future__ import annotations

from collections.abc import Callable, Hashable
from functools import update_wrapper
from typing import Any, Final, TypeVar, TypeVarTuple

_STRIDE: Final = 32

Arguments = TypeVarTuple("Arguments")
Result = TypeVar("Result")


def make_room(cache: dict[Any, Any], count_max: int) -> None:
    """Call it before adding an entry. The oldest entry is always among the evicted ones, so unused entries leave eventually."""
    if len(cache) >= count_max:
        for key in list(cache)[::_STRIDE]:
            # Another thread may be evicting too.
            cache.pop(key, None)


def memoized(function: Callable[[*Arguments], Result], count_max: int) -> Callable[[*Arguments], Result]:
    """Like `functools.lru_cache`, for positional arguments, but with the eviction of `make_room`."""
    results: dict[Hashable, Result] = {}

    def call(*arguments: *Arguments) -> Result:
        try:
            return results[arguments]
        except KeyError:
            pass
        result = function(*arguments)
        make_room(results, count_max)
        results[arguments] = result
        return result

    update_wrapper(call, function)
    return call


def memoize(count_max: int) -> Callable[[Callable[[*Arguments], Result]], Callable[[*Arguments], Result]]:
    """`memoized` as a decorator."""
    return lambda function: memoized(function, count_max)
