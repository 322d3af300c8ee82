"""Long computations as generators that yield wherever they can be suspended. The caller decides how many steps run at a time."""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterable
from typing import TypeVar, cast

Item = TypeVar("Item")
Result = TypeVar("Result")

Steps = Generator[None, None, Result]


def complete(steps: Steps[Result]) -> Result:
    """Run all steps without a pause."""
    try:
        while True:
            next(steps)
    except StopIteration as end:
        return cast(Result, end.value)


def filter_in_steps(is_kept: Callable[[Item], bool], items: Iterable[Item]) -> Steps[list[Item]]:
    """Test one item per step. `items` must not change meanwhile."""
    kept = []
    for item in items:
        if is_kept(item):
            kept.append(item)
        yield
    return kept


def map_in_steps(function: Callable[[Item], Result], items: Iterable[Item]) -> Steps[list[Result]]:
    """Apply `function` to one item per step. `items` must not change meanwhile."""
    results = []
    for item in items:
        results.append(function(item))
        yield
    return results
