"""The messages between a worker and a task process, pickled over a pipe."""

from __future__ import annotations

import logging
from typing import Any, NamedTuple


class Told(NamedTuple):
    """Worker to task: the requested state."""

    is_stopping: bool
    is_paused: bool


class Call(NamedTuple):
    """Task to worker: a call of a `Host` method. If `number` is set, the task waits for the `Answer` with that number."""

    method: str
    arguments: tuple[Any, ...]
    number: int | None = None


class Answer(NamedTuple):
    """Worker to task: the result or the exception of a `Call`."""

    number: int
    result: Any
    error: Exception | None


class Line(NamedTuple):
    """Task to worker: a log record."""

    record: logging.LogRecord


class MemoryLimit(NamedTuple):
    """Task to worker: the limit to enforce. The task sends it because a config provider may supply the value."""

    bytes_max: int


class End(NamedTuple):
    """Task to worker: the final message. `trace` is the failure as the task's status shows it, or None after a clean stop."""

    trace: str | None
    is_worth_restarting: bool = True
