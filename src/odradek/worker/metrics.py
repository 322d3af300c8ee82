"""The Prometheus metrics of a worker."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from odradek.base.prometheus import COUNTER, GAUGE, Family, Metric, escaped
from odradek.client.processing.core.statistics import ProcessingStatistics

PREFIX: Final = "odradek_worker"

# The field of `ProcessingStatistics`, and the metric's name, type and help text.
_ROWS: Final = (
    ("succeeded", "records_processed_total", COUNTER, "Records that the handler has finished."),
    ("dead_letters", "dead_letters_total", COUNTER, "Records written to the dead letter queue."),
    ("calls", "handler_calls_total", COUNTER, "Calls of the handler that have ended."),
    ("failed_attempts", "handler_failures_total", COUNTER, "Calls of the handler that have failed."),
    ("handler_seconds", "handler_seconds_total", COUNTER, "The duration of the calls that have ended."),
    ("running", "running_handlers", GAUGE, "Calls of the handler in progress."),
    ("oldest_running_s", "oldest_handler_seconds", GAUGE, "The age of the oldest call in progress."),
    ("buffered", "buffered_records", GAUGE, "Unfinished records in memory."),
    ("is_paused_for_outage", "paused", GAUGE, "1 while the worker is paused because no call succeeds."),
)
METRIC_BY_FIELD: Final = {field: Metric(f"{PREFIX}_{name}", ("group",), text, kind) for field, name, kind, text in _ROWS}
LAG: Final = Metric(f"{PREFIX}_lag", ("group", "topic", "partition"), "Records of an assigned partition that have not finished.")


def families(group_id: str, statistics: ProcessingStatistics | None) -> Iterator[Family]:
    """There are no samples before the worker processes records, or after it has stopped."""
    if statistics is None:
        return
    group = escaped(group_id)
    for field, metric in METRIC_BY_FIELD.items():
        yield metric, [((group,), float(getattr(statistics, field)))]
    yield LAG, [((group, escaped(partition.topic), str(partition.partition)), lag) for partition, lag in statistics.lag.items()]
