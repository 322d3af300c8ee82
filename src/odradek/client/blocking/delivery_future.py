"""The result of the blocking `send`: a `concurrent.futures.Future` that costs almost nothing until it is used."""

from __future__ import annotations

import os
import threading
from concurrent.futures import Future
from functools import partial
from operator import attrgetter
from typing import Any, final

from odradek.base.errors import Misuse
from odradek.client.blocking.loop_thread import LoopThread
from odradek.client.producer.delivery import Delivery, RecordMetadata

# Not the lock of the loop: `concurrent.futures.wait` holds the locks of some futures while it touches the next one.
_initializing = threading.RLock()


def _on_fork() -> None:
    """The thread that held the lock does not exist in the child."""
    global _initializing
    _initializing = threading.RLock()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_on_fork)


@final
class _Condition(threading.Condition):
    """Enters and exits without running Python code, in which Ctrl-C could leave the lock held and block the client's thread."""

    __enter__: Any = property(attrgetter("lock.__enter__"))
    __exit__: Any = property(attrgetter("lock.__exit__"))

    def __init__(self) -> None:
        self.lock = threading.RLock()
        super().__init__(self.lock)


class DeliveryFuture(Future[RecordMetadata]):
    """It skips `Future.__init__`, which costs more than sending a record. The first use of a missing attribute initializes it.

    An accepted record cannot be cancelled. Callbacks run in the client's thread, where they can send but must not wait.
    """

    __slots__ = ("delivery",)

    delivery: Delivery
    thread: LoopThread
    # The threads that are waiting for the outcome. They retrieve an error, although another thread's flush may wake up first.
    _waiter_count: int

    __init__ = object.__init__

    def __getattr__(self, name: str) -> Any:
        with _initializing:
            if not vars(self):
                # Other threads must see all attributes or none.
                ready: Future[RecordMetadata] = Future()
                ready._condition = _Condition()
                ready.set_running_or_notify_cancel()
                if self.delivery.is_done:
                    _complete(ready, self.delivery)
                is_pending = not ready.done()
                try:
                    vars(self).update(vars(ready), _waiter_count=0)
                    if is_pending:
                        self.thread.post(self._watch)
                except BaseException:
                    # After Ctrl-C the future must still complete. Watching it twice is harmless.
                    self.thread.post(self._watch)
                    raise
        return object.__getattribute__(self, name)

    def result(self, timeout: float | None = None) -> RecordMetadata:
        """Wait for the acknowledgement, and return where the record is stored."""
        self.exception(timeout)
        return super().result()

    def exception(self, timeout: float | None = None) -> BaseException | None:
        """Wait until the record is delivered or has failed, and return its error."""
        if not self.delivery.is_done and timeout != 0:
            if self.thread.is_current:
                raise Misuse("a callback cannot wait for another record, because it runs in the thread that delivers records")
            self.thread.check_not_forked()
            self.thread.post(self.delivery.hurry)
        elif self.thread.is_current and not self.done() and self.delivery.is_done:
            # Its completion is queued after the callback that is running.
            _complete(self, self.delivery)
        self._waiter_count += 1
        try:
            try:
                super().exception(timeout)
            finally:
                self._waiter_count -= 1
        except TimeoutError:
            # The error may just have been retrieved for this thread.
            if not self.delivery.is_done:
                raise
        return self.delivery.error

    def _watch(self) -> None:
        if self.delivery.is_done:
            self._finish()
        else:
            # Deferred, so that a callback that sends does not change the producer's queues while the producer iterates over them.
            self.delivery.when_done(lambda: self.thread.loop.call_soon(self._finish))

    def _finish(self) -> None:
        if self._waiter_count:
            self.delivery.retrieve_error()
        self.thread.unlocked(partial(_complete, self, self.delivery))


def _complete(future: Future[RecordMetadata], delivery: Delivery) -> None:
    if future.done():
        return
    if (error := delivery.peek_error()) is not None:
        future.set_exception(error)
    else:
        future.set_result(delivery.result())
