"""Metrics of the worker pools."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from odradek.base.prometheus import COUNTER, Family, Metric, escaped
from odradek.net.workers import WorkerPool

TASKS: Final = Metric("odradek_worker_tasks_total", ("pool",), "TLS and validation tasks handed to worker threads.", COUNTER)
PENDING: Final = Metric("odradek_worker_pending_tasks", ("pool",), "Tasks that are queued or running.")
THREADS: Final = Metric("odradek_worker_threads_max", ("pool",), "The most threads that the pool starts.")


def worker_families(pools: Sequence[WorkerPool]) -> Iterator[Family]:
    yield TASKS, [((escaped(pool.name),), pool.tasks_count) for pool in pools]
    yield PENDING, [((escaped(pool.name),), pool.pending_count) for pool in pools]
    yield THREADS, [((escaped(pool.name),), pool.size) for pool in pools]
