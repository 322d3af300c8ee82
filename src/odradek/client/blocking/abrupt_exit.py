"""Protects a producer's records in a child process that may end without running exit hooks.

`with multiprocessing.Pool()` terminates its workers, and the child of a plain fork usually calls `os._exit`. A SIGTERM handler would
cover only the first case, and would keep the pool from terminating a worker that is stuck in C code.
"""

from __future__ import annotations

import asyncio
import logging
import sys
from concurrent.futures import Future
from typing import TYPE_CHECKING, Any, Final, final

from odradek.client.blocking.loop_thread import LoopThread

if TYPE_CHECKING:
    from odradek.client.producer.delivery import RecordMetadata
    from odradek.client.producer.producer import Producer

log = logging.getLogger("odradek.client")

# The wait is bounded, because the caller may hold a lock that a callback or a log handler needs.
WAIT_S: Final = 5.0
# The workers of these servers run a hook that `Lifetime` registers.
_SERVERS_WITH_EXIT_HOOKS: Final = ("gunicorn.workers.base", "celery.concurrency.prefork")


def _multiprocessing_worker() -> Any:
    module = sys.modules.get("multiprocessing")
    return module.current_process() if module and module.parent_process() else None


def is_importing_for_worker() -> bool:
    """Whether a spawned worker is importing the main module. It does not know yet whether it is a daemon."""
    module = sys.modules.get("multiprocessing")
    return module is not None and hasattr(module.current_process(), "_inheriting")


def child_may_end_abruptly() -> bool:
    if worker := _multiprocessing_worker():
        return bool(worker.daemon)
    return not any(name in sys.modules for name in _SERVERS_WITH_EXIT_HOOKS)


def is_daemon_worker() -> bool:
    return bool(_multiprocessing_worker()) and child_may_end_abruptly()


@final
class DeliveryWait:
    """Makes `send` wait for its record, so that the buffer is empty when the process ends."""

    def __init__(self, producer: Producer, thread: LoopThread) -> None:
        self._producer = producer
        self._thread = thread
        # While this record is pending, the warning has been logged and further sends do not wait.
        self._overdue: Future[RecordMetadata] | None = None
        self._flushes: set[asyncio.Task[None]] = set()

    def wait(self, future: Future[RecordMetadata]) -> None:
        if not child_may_end_abruptly() or self._thread.is_current or self._thread.is_inside_send:
            return
        if self._overdue is not None and not self._overdue.done():
            return
        self._thread.post(self._skip_linger)
        try:
            error = future.exception(WAIT_S)
        except TimeoutError:
            self._overdue = future
            log.warning("records are still buffered, and are lost if this child process ends without flush()")
            return
        if error is not None:
            # The process may end before the producer's delayed log line.
            raise error

    def _skip_linger(self) -> None:
        if self._thread.is_usable:
            flush = self._thread.loop.create_task(self._producer._wait_for_deliveries())
            self._flushes.add(flush)
            flush.add_done_callback(self._flushes.discard)
