"""The mutable state that all operators, stores and serdes of one task share."""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Callable, Sequence
from typing import TypeAlias, final

from odradek.client import Header
from odradek.streams.durations import TIME_MAX
from odradek.streams.records import OutputRecord, RawRecord, RecordMetadata

logger = logging.getLogger("odradek.streams")

SavedContext: TypeAlias = tuple[RawRecord | None, int, Sequence[Header]]


@final
class TaskContext:
    """Describes the record in process, so that operators pass only a key and a value to each other.

    An operator that forwards with another `timestamp` or other `headers` restores them afterwards, because its siblings run next.
    Headers are replaced and never modified in place.
    """

    __slots__ = (
        "application_id", "commit_requested", "dropped", "has_punctuators", "headers", "is_flushing", "is_interrupted",
        "is_on_wall_clock", "next_stream_punctuation", "now_ms", "offset_metadata", "output", "partition", "record", "resubscribers",
        "stream_time", "task_id", "timestamp", "warnings",
    )  # fmt: skip

    def __init__(self, application_id: str, task_id: str, partition: int, now_ms: Callable[[], int]) -> None:
        self.application_id = application_id
        self.task_id = task_id
        self.partition = partition
        self.now_ms = now_ms
        self.record: RawRecord | None = None
        self.timestamp = 0
        self.headers: Sequence[Header] = ()
        self.stream_time = -1
        self.next_stream_punctuation = TIME_MAX
        # Spares each record a comparison with TIME_MAX, which is a big integer in compiled code.
        self.has_punctuators = False
        self.commit_requested = False
        # True while a cache forwards its updates, which can be as old as the last commit.
        self.is_flushing = False
        # Another thread sets this to end the batch after the record in process.
        self.is_interrupted = False
        # True while a wall-clock punctuator runs.
        self.is_on_wall_clock = False
        # Results and changelog records in the order of production. Operators hold its `append`, so it is cleared and never replaced.
        self.output: list[OutputRecord] = []
        # Committed with the offsets. Emit-on-close keeps its last close time here, by store name.
        self.offset_metadata: dict[str, int] = {}
        # By subscription topic: the function with which a foreign-key join subscribes a left row again.
        self.resubscribers: dict[str, Callable[[object, object], None]] = {}
        # Dropped records by operator name and reason.
        self.dropped: Counter[tuple[str, str]] = Counter()
        # Likely causes of wrong results, in order. They name no record and no file, so tasks agree on them and clients may see them.
        self.warnings: list[str] = []

    def save(self) -> SavedContext:
        return self.record, self.timestamp, self.headers

    def load(self, saved: SavedContext) -> None:
        self.record, self.timestamp, self.headers = saved

    def metadata(self) -> RecordMetadata:
        record = self.record
        if record is None:
            return RecordMetadata(self.timestamp, self.headers, None, None, None)
        return RecordMetadata(self.timestamp, self.headers, record.topic, record.partition, record.offset)

    def drop(self, operator: str, reason: str, detail: object = None, explain: Callable[[], str] | None = None) -> None:
        """Count a dropped record. Only the 1st, 2nd, 4th, 8th and so on is logged, so that bad input cannot flood the log."""
        count = self.dropped[operator, reason] = self.dropped[operator, reason] + 1
        if count & (count - 1) == 0:
            record = self.record
            if detail is None and record is not None:
                detail = f"offset {record.offset} of {record.topic}-{record.partition}, timestamp {self.timestamp}"
            detail = detail if explain is None else f"{detail}; {explain()}"
            logger.warning("task %s dropped a record in %s (%s, %d so far): %s", self.task_id, operator, reason, count, detail)
