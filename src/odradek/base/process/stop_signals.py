"""Handles SIGINT and SIGTERM during a block, for programs that stop gracefully."""

from __future__ import annotations

import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager


@contextmanager
def stop_signals(on_first: Callable[[], object], on_further: Callable[[], object]) -> Iterator[None]:
    """Call `on_first` for the first signal, and `on_further` for each later one. Only the main thread receives signals.

    The callbacks run between two instructions of the main thread, even if a coroutine is blocking its event loop. So they must reach the
    loop through `call_soon_threadsafe`.
    """
    is_stopping = False

    def handle(*_: object) -> None:
        nonlocal is_stopping
        callback = on_further if is_stopping else on_first
        is_stopping = True
        callback()

    numbers = (signal.SIGINT, signal.SIGTERM) if threading.current_thread() is threading.main_thread() else ()
    previous = {number: signal.signal(number, handle) for number in numbers}
    try:
        yield
    finally:
        for number, handler in previous.items():
            signal.signal(number, signal.SIG_DFL if handler is None else handler)
