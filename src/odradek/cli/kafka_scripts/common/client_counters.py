"""`--print-metrics`: prints a client's counters, one per line. The names differ from those of the Java client's metrics."""

from __future__ import annotations

from odradek.client.metrics.core.statistics import Statistics


def print_counters(statistics: Statistics) -> None:
    for name in ("records", "bytes", "batches", "requests", "retries", "errors", "latency_mean_ms", "latency_max_ms"):
        print(f"{name:<20}{getattr(statistics, name)}")
