"""Marks clients as unusable in a forked child, which inherits their buffers and sockets but not the threads and tasks that serve them."""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import Any, Final, TypeVar
from weakref import WeakKeyDictionary

FORKED: Final = "this client was created before the process forked and does not work in the child: create a new client after the fork"


Client = TypeVar("Client")

_callbacks: Final[WeakKeyDictionary[object, Callable[[Any], None]]] = WeakKeyDictionary()


def watch_for_fork(client: Client, on_fork: Callable[[Client], None]) -> None:
    """Call `on_fork(client)` in every child that is forked while `client` exists."""
    _callbacks[client] = on_fork


def _notify() -> None:
    for client, on_fork in list(_callbacks.items()):
        on_fork(client)


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_notify)
