"""Ends a blocking client that the program does not close: when the program drops it, and when the process exits."""

from __future__ import annotations

import atexit
import os
import sys
import threading
import weakref
from collections.abc import Callable, Coroutine
from contextlib import suppress
from functools import cache, partial
from typing import TYPE_CHECKING, Any, Final, final

from odradek.client.blocking.loop_thread import LoopThread
from odradek.client.errors import OperationTimedOut
from odradek.client.producer.exit_status import exit_worker_if_records_were_lost
from odradek.client.runtime.abandonment import warn_unclosed

if TYPE_CHECKING:
    from odradek.client.producer.producer import Producer

# How long the exit of a process waits for a client that was not closed.
AT_EXIT_S: Final = 30.0
# After multiprocessing's own hooks, which flush its queues.
_LAST_PRIORITY: Final = -1_000
_LAST_FLUSH: Final = "odradek last flush"


def _program_threads() -> list[threading.Thread]:
    others = (thread for thread in threading.enumerate() if thread is not threading.main_thread() and thread.name != _LAST_FLUSH)
    return [thread for thread in others if not thread.daemon and thread.is_alive()]


@cache
def _check_worker_exit(pid: int) -> None:
    """Register the hook once for each process."""
    from multiprocessing.util import Finalize

    Finalize(None, exit_worker_if_records_were_lost, exitpriority=_LAST_PRIORITY)


@final
class Lifetime:
    """Watches `client` until its thread stops. The other arguments must not refer to it. The records of `producer` are flushed at exit."""

    def __init__(
        self, client: object, thread: LoopThread, close: Callable[[], Coroutine[Any, Any, None]], producer: Producer | None = None
    ) -> None:
        self._thread = thread
        self._close = close
        self._producer = producer
        self._client_type = type(client)
        self._client = weakref.ref(client, self._on_abandoned)
        atexit.register(self._on_exit)
        thread.when_stopped(partial(atexit.unregister, self._on_exit))
        # The workers of multiprocessing and Celery end with `os._exit`, which skips `atexit`.
        if "multiprocessing.util" in sys.modules:
            self._watch_multiprocessing_worker()
            # A worker of the fork server imports the program first, and then discards the exit hooks.
            sys.modules["multiprocessing.util"].register_after_fork(self, Lifetime._watch_multiprocessing_worker)
        if "celery.signals" in sys.modules:
            # Celery keeps only a weak reference. It would take the bound methods of two clients for the same receiver.
            self._celery_receiver = lambda **_: self._on_worker_exit()
            sys.modules["celery.signals"].worker_process_shutdown.connect(self._celery_receiver)

    def _watch_multiprocessing_worker(self) -> None:
        from multiprocessing import get_start_method, parent_process
        from multiprocessing.util import Finalize, is_exiting

        if parent_process() is not None and self._thread.is_usable:
            self._thread.when_stopped(Finalize(None, self._flush_after_threads, exitpriority=0).cancel)
            # A spawned worker exits as any program does.
            if self._producer is not None and get_start_method() != "spawn":
                _check_worker_exit(os.getpid())
            if is_exiting():
                self._flush_after_threads()

    def _flush_after_threads(self) -> None:
        """multiprocessing runs its exit hooks before it joins the worker's threads, which may still send."""

        def flush_last() -> None:
            while threads := _program_threads():
                threads[0].join()
            self._on_worker_exit()

        self._on_worker_exit()
        if _program_threads():
            # Python rejects new threads once it runs `atexit`, and has joined the others by then.
            with suppress(RuntimeError):
                threading.Thread(target=flush_last, name=_LAST_FLUSH, daemon=False).start()

    def _on_abandoned(self, _: object) -> None:
        if self._thread.is_usable:
            self._thread.finish_in_background(self._close)
            warn_unclosed(self._client_type)

    def _on_exit(self) -> None:
        if self._client() is None:
            self._thread.close(grace_s=AT_EXIT_S)
        elif self._producer is not None:
            self._thread.finish(partial(self._producer._close_and_log, AT_EXIT_S))

    def _on_worker_exit(self) -> None:
        """The worker's other threads and exit hooks may still use the producer, so it stays open if it can deliver."""
        if self._client() is None:
            self._on_exit()
        elif self._producer is not None and self._thread.is_usable:
            try:
                self._thread.run(self._producer._flush_and_log(AT_EXIT_S))
            except OperationTimedOut:
                self._thread.finish(partial(self._producer._close_and_log, 0))
