"""What a producer or consumer has done since it was made, as one value, and the counters behind it."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import field
from typing import final

from odradek.base.identifiers import TopicPartition
from odradek.base.quick_dataclass import dataclass


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Statistics:
    """Of a producer: what was written. Of a consumer: what was handed out, but `bytes` and `batches` are what has come."""

    records: int
    # As they are in batches before compression; of a consumer, as they came.
    bytes: int
    batches: int
    requests: int
    # Batches that were sent again, or fetches after which a broker was given a pause.
    retries: int
    # Records that were given up, or fetches that failed.
    errors: int
    # What waits: to be written, or to be handed out.
    queued_bytes: int
    # From a request to its response; the broker may keep a fetch for `fetch.max.wait.ms`.
    latency_mean_ms: float
    latency_max_ms: float
    # Of a consumer: how many offsets lie between its next record and the end of each partition, as far as is known.
    lag: Mapping[TopicPartition, int] = field(default_factory=dict)


@final
@dataclass(slots=True)
class Counters:
    """Counts up; `statistics` says how far it has come."""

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
        """A response has come."""
        self.responses += 1
        self.latency_total_s += latency_s
        self.latency_max_s = max(self.latency_max_s, latency_s)

    def statistics(self, queued_bytes: int, lag: Mapping[TopicPartition, int] | None = None) -> Statistics:
        """What was counted, and how it stands now."""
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
