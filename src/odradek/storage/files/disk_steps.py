"""Changes that alternate between the event loop's state and waits for the disk, written as generators.

The generator runs on the event loop, and yields each call that blocks. Its driver runs that call, in place or in a thread, and throws any
error of the call into the generator. A call must touch no state of the event loop, and must be safe to run twice, also concurrently.
"""

from __future__ import annotations

from collections.abc import Callable, Generator
from functools import partial

DiskCall = Callable[[], object]
DiskSteps = Generator[DiskCall]
# Runs a call in a thread, and then passes its error, or None, to a callback on the event loop.
SubmitCall = Callable[[DiskCall, Callable[[BaseException | None], None]], None]


def next_call(steps: DiskSteps, error: BaseException | None = None) -> DiskCall | None:
    """Continue after a call that has raised `error`, if any. Returns None at the end."""
    try:
        return next(steps) if error is None else steps.throw(error)
    except StopIteration:
        return None


def error_of(call: DiskCall) -> Exception | None:
    """Run `call`, and return what it raises."""
    try:
        call()
    except Exception as error:
        # The traceback would keep the call's file open.
        return error.with_traceback(None)
    return None


def run_in_background(steps: DiskSteps, submit: SubmitCall, error: BaseException | None = None) -> None:
    """Start steps that handle their own errors. Threads wait for the disk."""
    call = next_call(steps, error)
    if call is not None:
        submit(call, partial(run_in_background, steps, submit))


def run_in_place(steps: DiskSteps) -> None:
    """Run all steps in this thread, which waits for the disk."""
    call = next_call(steps)
    while call is not None:
        call = next_call(steps, error_of(call))
