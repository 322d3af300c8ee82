"""Logs failed records whose error the application has not retrieved, so that no record is lost silently."""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from typing import Final, final

from odradek.client.producer.core.pending_batch import PendingBatch
from odradek.client.producer.delivery import Delivery

log = logging.getLogger("odradek.client")

# How long the application has to retrieve an error. It also limits the rate of log lines, and how long failed batches are kept.
GRACE_S: Final = 1.0


@final
class FailureLog:
    """Writes one line for each topic and error, at most once in `GRACE_S`."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._batches: list[PendingBatch] = []
        self._records: list[tuple[str, Delivery]] = []
        self._timer: asyncio.TimerHandle | None = None

    def add_batch(self, batch: PendingBatch) -> None:
        self._batches.append(batch)
        self._schedule()

    def add_record(self, topic: str, delivery: Delivery) -> None:
        """Add a record that failed before it was put into a batch."""
        self._records.append((topic, delivery))
        self._schedule()

    def write(self) -> None:
        """Log the failures that are still unretrieved, without further delay."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        counts: Counter[tuple[str, str]] = Counter()
        for batch in self._batches:
            counts[batch.partition.topic, str(batch.error)] += max(batch.record_count - batch.errors_retrieved, 0)
        for topic, delivery in self._records:
            counts[topic, str(delivery.peek_error())] += not delivery.is_error_retrieved
        self._batches, self._records = [], []
        for (topic, reason), count in (+counts).items():
            # The details are in the message, because Python's default handler does not print extra fields.
            log.error("records were not delivered: %d for topic %s: %s", count, topic, reason)

    def _schedule(self) -> None:
        if self._timer is None:
            self._timer = self._loop.call_later(GRACE_S, self.write)
