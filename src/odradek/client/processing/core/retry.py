"""The retry policy of `Consumer.process`, `ShareConsumer.process` and Streams' async operators."""

from __future__ import annotations

import inspect
import math
from collections.abc import Callable
from dataclasses import dataclass
from random import Random
from typing import TypeAlias, final

from odradek.base.backoff import Backoff
from odradek.base.errors import Misuse

FinalErrors: TypeAlias = type[Exception] | tuple[type[Exception], ...] | Callable[[Exception], bool]


@final
@dataclass(frozen=True, slots=True)
class Retry:
    """How often a failing handler is called for one record, and how long it waits between the calls.

    `attempts` includes the first call, and None retries without end. The delay starts at `backoff_s` and doubles up to `backoff_max_s`,
    with 20% of jitter. `final` selects the errors that are never retried: an exception class, a tuple of them, or a function that takes
    the exception and returns True.

    >>> retry = Retry(attempts=10, backoff_s=0.5, final=(KeyError, ValueError))
    """

    attempts: int | None = 5
    backoff_s: float = 0.2
    backoff_max_s: float = 30.0
    final: FinalErrors = ()

    def __post_init__(self) -> None:
        if self.attempts is not None and (type(self.attempts) is not int or self.attempts < 1):
            raise Misuse(f"attempts must be at least 1, or None to retry without end, not {self.attempts!r}")
        for name, seconds in (("backoff_s", self.backoff_s), ("backoff_max_s", self.backoff_max_s)):
            if not isinstance(seconds, int | float) or not 0 <= seconds < math.inf:
                raise Misuse(f"{name} must be a number of seconds that is not negative, not {seconds!r}")
        if self.backoff_s > self.backoff_max_s:
            raise Misuse(f"backoff_s ({self.backoff_s}) exceeds backoff_max_s ({self.backoff_max_s}); raise backoff_max_s too")
        if not _is_error_selection(self.final):
            raise Misuse(f"final must be an exception class, a tuple of them, or a plain function of the exception, not {self.final!r}")

    def delay_s(self, error: Exception, failed_attempts: int, rng: Random) -> float | None:
        """The delay before the next attempt, or None if there is none.

        >>> import random
        >>> Retry(attempts=3).delay_s(TimeoutError(), 3, random.Random()) is None
        True
        """
        if self.attempts is not None and failed_attempts >= self.attempts:
            return None
        if self.is_final(error):
            return None
        return Backoff(float(self.backoff_s), float(self.backoff_max_s)).jittered(failed_attempts - 1, rng)

    def is_final(self, error: Exception) -> bool:
        """Whether `final` selects this error.

        >>> Retry(final=KeyError).is_final(KeyError("amount"))
        True
        """
        if isinstance(self.final, type | tuple):
            return isinstance(error, self.final)
        return bool(self.final(error))


def check_retry(retry: object) -> None:
    """Raise Misuse unless `retry` is a valid value of an argument of that name."""
    if retry is not None and not isinstance(retry, Retry):
        raise Misuse(f"retry must be a Retry, such as Retry(attempts=3), or None; not {retry!r}")


def _is_error_selection(selection: object) -> bool:
    if isinstance(selection, tuple):
        return all(map(_is_exception_class, selection))
    if isinstance(selection, type):
        return _is_exception_class(selection)
    # A coroutine is always true, which would make every error final.
    return callable(selection) and not inspect.iscoroutinefunction(selection)


def _is_exception_class(candidate: object) -> bool:
    return isinstance(candidate, type) and issubclass(candidate, Exception)
