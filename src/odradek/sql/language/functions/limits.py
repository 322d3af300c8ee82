"""Limits on the values that functions build, so that a short statement cannot exhaust the server's memory or CPU.

Each value has a size limit. Lambdas multiply work, so the outermost function that takes a lambda also opens a budget, which
all nested calls share.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Collection, Iterator
from functools import wraps
from typing import Any, Final, ParamSpec, TypeVar

P = ParamSpec("P")
R = TypeVar("R")
Text = TypeVar("Text", str, bytes)

TEXT_LENGTH_MAX: Final = 16 * 1024 * 1024
ELEMENTS_MAX: Final = 1_000_000
LAMBDA_STEPS_MAX: Final = 10_000_000
# Steps do not measure what a lambda's body reads, so CPU time is limited too.
LAMBDA_SECONDS_MAX: Final = 30
TYPE_PARTS_MAX: Final = 50_000
PATTERN_LENGTH_MAX: Final = 10_000
_CHARACTERS_PER_STEP: Final = 32
_CHECK_INTERVAL_SECONDS: Final = 0.01


class _Budget(threading.local):
    steps_left: int | None = None
    # The CPU clock is slow to read, so it is read only at intervals of the monotonic clock.
    next_check: float = 0.0
    cpu_deadline: float | None = None


_budget: Final = _Budget()


def check_length(length: int) -> None:
    """Raise ValueError if a string or byte string of this length is too long."""
    if length > TEXT_LENGTH_MAX:
        raise ValueError(f"The result would have a length of {length:,}, which exceeds the limit of {TEXT_LENGTH_MAX:,}")
    if length >= _CHARACTERS_PER_STEP:
        spend(length // _CHARACTERS_PER_STEP)


def checked(text: Text) -> Text:
    """Check a result after building it. Use this only where the result is at most a few times as long as the input."""
    if len(text) >= _CHARACTERS_PER_STEP:
        check_length(len(text))
    return text


def check_elements(count: int) -> None:
    """Raise ValueError if an array or map of this size is too large."""
    if count > ELEMENTS_MAX:
        raise ValueError(f"The result would have {count:,} elements, which exceeds the limit of {ELEMENTS_MAX:,}")
    spend(count)


def spend(steps: int) -> None:
    """Charge the open budget, if there is one."""
    if (left := _budget.steps_left) is not None:
        _budget.steps_left = left - steps
        if left < steps:
            raise ValueError(
                f"The lambdas of this expression exceed the limit of {LAMBDA_STEPS_MAX:,} steps per row "
                f"or {LAMBDA_SECONDS_MAX} seconds of CPU time"
            )


def metered(items: Collection[R]) -> Iterator[R]:
    """Yield the items that a lambda is called for, and fail when the budget is used up."""
    spend(len(items))
    for item in items:
        if (now := time.monotonic()) > _budget.next_check:
            _budget.next_check = now + _CHECK_INTERVAL_SECONDS
            if _budget.cpu_deadline is None:
                _budget.cpu_deadline = time.thread_time() + LAMBDA_SECONDS_MAX
            # `spend(0)` fails if a nested call has used up the budget.
            spend(LAMBDA_STEPS_MAX + 1 if time.thread_time() > _budget.cpu_deadline else 0)
        yield item


def retained(value: R) -> R:
    """Charge for a value that a lambda returns into a collection. Shared parts count each time, because serialization repeats them."""
    if isinstance(value, (str, bytes)):
        spend(len(value) // _CHARACTERS_PER_STEP)
    elif isinstance(value, (list, dict)):
        spend(len(value))
        parts: list[Any] = value if isinstance(value, list) else [*value, *value.values()]
        for part in parts:
            retained(part)
    return value


def budgeted(function: Callable[P, R]) -> Callable[P, R]:
    """Run a function that calls lambdas within the open budget, or within a new one."""

    @wraps(function)
    def run(*arguments: P.args, **keywords: P.kwargs) -> R:
        if _budget.steps_left is not None:
            return function(*arguments, **keywords)
        _budget.steps_left, _budget.cpu_deadline = LAMBDA_STEPS_MAX, None
        try:
            result = function(*arguments, **keywords)
            # A nested guard may have replaced the error with NULL, which would leave a partial result.
            spend(0)
            return result
        finally:
            _budget.steps_left = None

    return run
