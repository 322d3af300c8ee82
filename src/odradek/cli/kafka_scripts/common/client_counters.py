"""`--print-metrics`: what a client has counted, a line each. Kafka prints the metrics of its own client, which have other names."""

from __future__ import annotations

from odradek.client.metrics.core.statistics import Statistics


def print_counters(statistics: Statistics) -> None:
    for name in ("records", "bytes", "batches", "requests", "retries", "errors", "latency_mean_ms", "latency_max_ms"):
        print(f"{name:<20}{getattr(statistics, name)}")
