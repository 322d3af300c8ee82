"""The Prometheus metrics of an instance, computed from the status of its workers."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from odradek.streams.runtime.status import State, WorkerStatus
from odradek.web.metrics import COUNTER, Family, Metric, escaped

PREFIX: Final = "odradek_streams"

# The field of `WorkerCounters`, the metric's name and its help text.
_WORKER_COUNTERS: Final = (
    ("records_consumed", "records_consumed", "Records read from source and repartition topics."),
    ("records_produced", "records_produced", "Records written to sink and repartition topics."),
    ("changelog_records", "changelog_records", "Records written to changelog topics."),
    ("records_restored", "records_restored", "Changelog records applied to restoring, standby and global stores."),
    ("records_skipped", "records_skipped", "Failed records that an error handler skipped."),
    ("dead_letters", "dead_letter_records", "Records written to the dead letter topic."),
    ("commits", "commits", "Successful commits."),
    ("rebalances", "rebalances", "Task assignments received."),
    ("recoveries", "recoveries", "Returns to the last commit after an abort, a timeout or fencing."),
    ("state_wipes", "state_wipes", "Local state discarded because it was damaged or did not match its changelog."),
    ("poll_s", "poll_seconds", "Time spent fetching or waiting for records."),
    ("process_s", "process_seconds", "Time spent in operators."),
    ("commit_s", "commit_seconds", "Time spent flushing and committing."),
)
_STATE: Final = Metric(f"{PREFIX}_state", ("state",), "1 for the instance's current state, and 0 for the others.")
_TASKS: Final = Metric(f"{PREFIX}_tasks", ("role",), "Tasks that are running, restoring or standby.")
_PROCESSED: Final = Metric(f"{PREFIX}_records_processed_total", ("task",), "Input records processed since the task started.", COUNTER)
_DROPPED: Final = Metric(
    f"{PREFIX}_records_dropped_total", ("task", "operator", "reason"), "Records dropped since the task started.", COUNTER
)
_LAG: Final = Metric(f"{PREFIX}_lag", ("task", "topic", "partition"), "Input offsets that a running task has not processed.")
_STREAM_TIME: Final = Metric(f"{PREFIX}_stream_time_seconds", ("task",), "The highest record timestamp that the task has seen.")
_CACHE: Final = Metric(f"{PREFIX}_cache_bytes", ("task",), "The estimated size of the task's store caches.")
_REMAINING: Final = Metric(
    f"{PREFIX}_restore_remaining", ("task", "role", "topic"), "Changelog offsets that a restoring or standby task has not applied."
)


def families(state: State, workers: Sequence[WorkerStatus]) -> Iterator[Family]:
    """All metrics. A task's metrics disappear when it moves to another instance."""
    yield _STATE, [((one.value,), int(one is state)) for one in State]
    for field, name, text in _WORKER_COUNTERS:
        values = [((str(worker.number),), getattr(worker.counters, field)) for worker in workers]
        yield Metric(f"{PREFIX}_{name}_total", ("worker",), text, COUNTER), values
    tasks = [task for worker in workers for task in worker.tasks]
    # While a task moves between two workers, their snapshots can both have it, and Prometheus rejects duplicate samples.
    running = {str(task.id): task for task in tasks if task.role == "running"}.items()
    yield _TASKS, [((role,), sum(task.role == role for task in tasks)) for role in ("running", "restoring", "standby")]
    yield _PROCESSED, [((name,), task.records_processed) for name, task in running]
    yield _DROPPED, [((name, *map(escaped, cause)), count) for name, task in running for cause, count in task.dropped.items()]
    yield _LAG, [((name, escaped(one.topic), str(one.partition)), lag) for name, task in running for one, lag in task.lag.items()]
    yield _STREAM_TIME, [((name,), task.stream_time_ms / 1_000) for name, task in running if task.stream_time_ms >= 0]
    yield _CACHE, [((name,), task.cache_bytes) for name, task in running]
    remaining = {(str(task.id), task.role, escaped(one.changelog.topic)): one.remaining for task in tasks for one in task.restoration}
    yield _REMAINING, list(remaining.items())
