"""Makes a thread's flush raise the failures of its records, even if the flush of another thread has raised them first.

Each thread notes the serial of the producer's failures at its first record after a flush. That would cost a tenth of a `send`, so it starts
only when a second thread flushes.
"""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import final

from odradek.client.blocking.direct_send import DirectSend
from odradek.client.errors import DeliveryFailed
from odradek.client.producer.failures import UnretrievedFailures


@final
class FlushingThreads:
    """One for each producer and process."""

    def __init__(self, failures: UnretrievedFailures, direct: DirectSend) -> None:
        self._direct = direct
        self._failures = failures
        self._local = threading.local()
        self._first_flusher: int | None = None
        # The threads that may have sent a failed record before the second thread flushed.
        self._early_senders: set[int | None] = set()

    def note_send(self) -> None:
        if getattr(self._local, "since_serial", None) is None:
            self._local.since_serial = self._failures.serial

    @contextmanager
    def flushing(self) -> Iterator[int | None]:
        """Yield the serial after which the caller's flush raises every failure, or None if the caller has no unflushed record."""
        caller = threading.get_ident()
        if self._first_flusher is None:
            self._first_flusher = caller
        starts_sharing = self._direct.note_send is None and caller != self._first_flusher
        if starts_sharing:
            self._early_senders = {thread.ident for thread in threading.enumerate()} - {self._first_flusher}
            self._direct.note_send = self.note_send
        try:
            yield 0 if caller in self._early_senders else getattr(self._local, "since_serial", None)
        except DeliveryFailed:
            self._note_flush(caller)
            raise
        self._note_flush(caller)
        if starts_sharing:
            # This flush has covered all earlier records, and none has failed.
            self._early_senders.clear()

    def _note_flush(self, caller: int) -> None:
        # Until records are noted, the thread may send one at any time.
        is_noting = self._direct.note_send is not None
        self._local.since_serial = None if is_noting else self._failures.serial
        self._early_senders.discard(caller)
