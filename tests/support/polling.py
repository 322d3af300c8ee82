"""Waits for a condition in a test. The timeout only ends a test that would hang, so it is long enough for a loaded machine."""

import asyncio
import inspect
import time

TIMEOUT_S = 90.0
FIRST_PAUSE_S = 0.002
LONGEST_PAUSE_S = 0.2
SLOW_READ_PAUSE_S_MAX = 1.0


class Deadline:
    """For a loop that works while it waits, such as a consumer's: `assert deadline.is_ahead, "what is missing"`. Prefer `wait_until`."""

    def __init__(self, timeout_s=TIMEOUT_S):
        self._timeout_s = timeout_s
        self._end_s = time.monotonic() + timeout_s

    @property
    def is_ahead(self):
        return time.monotonic() < self._end_s

    def __repr__(self):
        return f"Deadline({self._timeout_s} s)"


def _pauses(timeout_s):
    """Growing pauses, so that a quick change is seen early and a slow one costs little CPU time.

    A slow read is followed by a pause of the same length, which leaves CPU time for the work that the test awaits.
    """
    deadline = Deadline(timeout_s)
    pause_s = FIRST_PAUSE_S
    read_start_s = time.monotonic()
    while deadline.is_ahead:
        now_s = time.monotonic()
        read_s = min(now_s - read_start_s, SLOW_READ_PAUSE_S_MAX)
        next_pause_s = max(pause_s, read_s)
        read_start_s = now_s + next_pause_s
        yield next_pause_s
        pause_s = min(pause_s * 1.25, LONGEST_PAUSE_S)


def _next_pause(pauses, what, found):
    pause_s = next(pauses, None)
    assert pause_s is not None, f"timed out waiting for {what}; the last result was {found!r}"
    return pause_s


def wait_until(read, what="a condition", *, accept=bool, timeout_s=TIMEOUT_S):
    """Call `read` until `accept` is true for its result, and return that result."""
    pauses = _pauses(timeout_s)
    while not accept(found := read()):
        time.sleep(_next_pause(pauses, what, found))
    return found


def eventually(read, expected, timeout_s=TIMEOUT_S):
    """Wait until `read` returns `expected`."""
    wait_until(read, repr(expected), accept=lambda found: found == expected, timeout_s=timeout_s)


async def until(read, what="a condition", *, accept=bool, timeout_s=TIMEOUT_S):
    """`wait_until` for an event loop. `read` may be a coroutine function."""
    pauses = _pauses(timeout_s)
    while not accept(found := await result if inspect.isawaitable(result := read()) else result):
        await asyncio.sleep(_next_pause(pauses, what, found))
    return found
