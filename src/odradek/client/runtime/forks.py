"""Marks clients as unusable in a forked child, which inherits their buffers and sockets but not the threads and tasks that serve them."""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import Final
from weakref import WeakMethod

FORKED: Final = "this client was created before the process forked and does not work in the child: create a new client after the fork"


_callbacks: Final[set[WeakMethod[Callable[[], None]]]] = set()


def watch_for_fork(method: Callable[[], None]) -> None:
    """Call the bound `method` in every child that is forked while its object exists."""
    _callbacks.add(WeakMethod(method, _callbacks.discard))


def _notify() -> None:
    for reference in list(_callbacks):
        if (method := reference()) is not None:
            method()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_notify)
