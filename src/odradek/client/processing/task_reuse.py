"""Finds out whether a handler has left a trace on its task, so that the next handler needs a new one.

A task costs more than all other work on a record, and with one slot it also costs a turn of the event loop. A task therefore runs the
next handler too, but only if nobody could notice: the handler has not suspended, and it has left the task and its context as they were.
Whatever could cancel the task later, such as a timer or a cancel scope, needs a reference to it, and so shows in the reference counts.
Only an attribute that a handler sets on the task object goes unnoticed, because a task does not list its attributes.
"""

from __future__ import annotations

import asyncio
from contextvars import copy_context
from sys import getrefcount
from typing import Any, Final, TypeAlias, final
from weakref import getweakrefcount

Fingerprint: TypeAlias = tuple[object, ...]


class _HasDoneCallback(Exception):
    pass


@final
class _CallbackDetector:
    """A task does not list its done callbacks, but `remove_done_callback` compares each one with its argument."""

    def __eq__(self, other: object) -> bool:
        raise _HasDoneCallback

    def __hash__(self) -> int:
        return 0


_CALLBACK_DETECTOR: Final[Any] = _CallbackDetector()


def fingerprint(task: asyncio.Task[None]) -> Fingerprint:
    """The state of the current task. The caller must hold the same references to the task when it calls `is_unchanged`."""
    return getrefcount(task), getweakrefcount(task), task.cancelling(), task.get_name(), copy_context()


def is_unchanged(task: asyncio.Task[None], before: Fingerprint) -> bool:
    try:
        task.remove_done_callback(_CALLBACK_DETECTOR)
        # This repeats `fingerprint`, because a call would add a reference.
        return (getrefcount(task), getweakrefcount(task), task.cancelling(), task.get_name(), copy_context()) == before
    except Exception:  # also from comparing the application's context variables
        return False
