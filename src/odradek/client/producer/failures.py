"""Keeps the failures that the program has not retrieved, until `flush` or `close` raises them.

A program may never call either, so a failure is also logged after `GRACE_S`. A producer with an `on_failure` callback passes its failures
to that callback instead, and raises none.
"""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Callable, Iterable
from typing import Final, final

from odradek.client.errors import ClientError, DeliveryFailed
from odradek.client.producer import exit_status
from odradek.client.producer.core.failure_tally import FailureTally
from odradek.client.producer.core.pending_batch import PendingBatch
from odradek.client.producer.delivery import Delivery

log = logging.getLogger("odradek.client")

# How long the program has to retrieve an error before it is logged. This also limits the rate of log lines.
GRACE_S: Final = 1.0
# Failures with further topics or errors are counted under the latest of this many.
TALLIES_MAX: Final = 100

OnFailure = Callable[[DeliveryFailed], object]


def log_failure(failure: DeliveryFailed) -> None:
    """An `on_failure` callback for programs that can lose records, or that check each delivery themselves."""
    # The details are in the message, because Python's default handler does not print extra fields.
    log.error("%s", failure)


@final
class UnretrievedFailures:
    """`serial` increases with each failure."""

    def __init__(self, on_failure: OnFailure | None) -> None:
        self.serial = 0
        self._on_failure = on_failure
        self._tallies: dict[tuple[str | None, str], FailureTally] = {}
        # A thread or task that shares the producer may still have to learn of a failure that another one's flush has raised.
        self._raised: deque[FailureTally] = deque(maxlen=TALLIES_MAX)
        self._timer: asyncio.TimerHandle | None = None
        self._loop = asyncio.get_running_loop()

    def add_batch(self, batch: PendingBatch) -> None:
        assert batch.error is not None, "only a failed batch is added"
        tally = self._tally_for(batch.partition.topic, batch.error)
        tally.count += batch.record_count - batch.errors_retrieved
        batch.tally = tally

    def add_record(self, topic: str, delivery: Delivery) -> None:
        """Add a record that failed before it was put into a batch."""
        error = delivery.peek_error()
        assert error is not None, "only a failed record is added"
        tally = self._tally_for(topic, error)
        if not delivery.is_error_retrieved:
            tally.count += 1
            delivery.tally = tally

    def add_transaction(self, record_count: int, error: ClientError) -> None:
        """Add the records of a transaction that the program has neither committed nor aborted."""
        self._tally_for(None, error).count += record_count

    def may_raise(self, since_serial: int) -> bool:
        """Whether `take` has anything to check."""
        return self._on_failure is None and (bool(self._tallies) or self.serial > since_serial)

    def take(self, since_serial: int) -> DeliveryFailed | None:
        """Return what no call has raised yet, and what failed after `since_serial` even if another call has raised it."""
        if self._on_failure is not None:
            return None
        shared = [tally for tally in self._raised if tally.last_serial > since_serial]
        fresh = [tally for tally in self._tallies.values() if tally.count > 0]
        self._raised.extend(fresh)
        self._tallies = {}
        exit_status.forget(self)
        return _combined([*shared, *fresh])

    def peek(self) -> DeliveryFailed | None:
        """Return what no call has raised yet."""
        return _combined(self._tallies.values())

    def report(self) -> None:
        """Log the new failures or pass them to `on_failure`, without further delay."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        tallies = list(self._tallies.values())
        if self._on_failure is not None:
            self._tallies = {}
        for tally in tallies:
            new_count = tally.count - tally.logged_count
            tally.logged_count = tally.count
            if new_count > 0:
                (self._on_failure or log_failure)(DeliveryFailed(new_count, tally.topic, tally.error))

    def _tally_for(self, topic: str | None, error: ClientError) -> FailureTally:
        key = topic, str(error)
        if key not in self._tallies and len(self._tallies) >= TALLIES_MAX:
            self._tallies = {other_key: tally for other_key, tally in self._tallies.items() if tally.count > 0}
            if len(self._tallies) >= TALLIES_MAX:
                key = next(reversed(self._tallies))
        tally = self._tallies.setdefault(key, FailureTally(topic, error))
        self.serial += 1
        tally.last_serial = self.serial
        if self._on_failure is None:
            exit_status.watch(self, self.peek)
        if self._timer is None and not self._loop.is_closed():
            self._timer = self._loop.call_later(GRACE_S, self.report)
        return tally


def _combined(tallies: Iterable[FailureTally]) -> DeliveryFailed | None:
    unretrieved = [tally for tally in tallies if tally.count > 0]
    if not unretrieved:
        return None
    first = unretrieved[0]
    total = sum(tally.count for tally in unretrieved)
    return DeliveryFailed(total, first.topic, first.error, other_count=total - first.count)
