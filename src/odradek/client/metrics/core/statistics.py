"""The counters of a producer or consumer since its creation, and an immutable snapshot of them."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import field
from typing import final

from odradek.base.identifiers import TopicPartition
from odradek.base.quick_dataclass import dataclass


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Statistics:
    """A snapshot of a client's counters.

    A producer counts what it has written. A consumer counts the records returned to the application, but the bytes and batches fetched.
    """

    records: int
    # Producer: batch bytes before compression. Consumer: bytes as received.
    bytes: int
    batches: int
    requests: int
    # Batches that were resent, or fetches that caused a backoff from a broker.
    retries: int
    # Records or fetches that failed.
    errors: int
    # Bytes waiting to be sent, or to be returned to the application.
    queued_bytes: int
    # Request latency. The broker may hold a fetch for up to `fetch.max.wait.ms`.
    latency_mean_ms: float
    latency_max_ms: float
    # Consumer only: the number of offsets between its position and the last known end of each partition.
    lag: Mapping[TopicPartition, int] = field(default_factory=dict)


@final
@dataclass(slots=True)
class Counters:
    """A client's mutable counters. `statistics` takes a snapshot."""

    records: int = 0
    bytes: int = 0
    batches: int = 0
    requests: int = 0
    retries: int = 0
    errors: int = 0
    responses: int = 0
    latency_total_s: float = 0.0
    latency_max_s: float = 0.0

    def responded(self, latency_s: float) -> None:
        """Record the latency of a response."""
        self.responses += 1
        self.latency_total_s += latency_s
        self.latency_max_s = max(self.latency_max_s, latency_s)

    def statistics(self, queued_bytes: int, lag: Mapping[TopicPartition, int] | None = None) -> Statistics:
        """Return a snapshot of the counters, with the current queue size and lag."""
        return Statistics(
            records=self.records,
            bytes=self.bytes,
            batches=self.batches,
            requests=self.requests,
            retries=self.retries,
            errors=self.errors,
            queued_bytes=queued_bytes,
            latency_mean_ms=self.latency_total_s * 1_000 / max(self.responses, 1),
            latency_max_ms=self.latency_max_s * 1_000,
            lag=lag or {},
        )
