"""What `Streams.run` and `Worker.run` share: the start as a program's main activity, and its interception by a command."""

from __future__ import annotations

import asyncio
import logging
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar

from odradek.base.errors import Misuse
from odradek.base.structured_log import LogFormat, configure

_IS_INTERCEPTING = ContextVar("is_intercepting", default=False)


def prepare_to_run(logger_name: str, alternative: str) -> None:
    """A program that has not set up logging gets INFO lines on standard error. Raises Misuse in an event loop."""
    reject_event_loop("run()", alternative)
    if not logging.getLogger(logger_name).hasHandlers():
        configure(sys.stderr, LogFormat.HUMAN, "INFO")


def reject_event_loop(call: str, alternative: str) -> None:
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return
    raise Misuse(f"{call} blocks, so it cannot be called in an event loop; use `{alternative}`")


class RunIntercepted(BaseException):
    """A program tried to run `app` within `intercepting_run`. Like SystemExit, this passes the program's `except Exception`."""

    def __init__(self, app: object) -> None:
        self.app = app


@contextmanager
def intercepting_run() -> Iterator[None]:
    """Lets a command import a program that calls `run()` at its top level, without processing any record."""
    token = _IS_INTERCEPTING.set(True)
    try:
        yield
    finally:
        _IS_INTERCEPTING.reset(token)


def check_intercepted(app: object) -> None:
    """Call this before `app` starts. Raises RunIntercepted."""
    if _IS_INTERCEPTING.get():
        raise RunIntercepted(app)
