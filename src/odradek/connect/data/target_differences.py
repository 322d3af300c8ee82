"""Reports that a sink's target no longer equals its topic. The running sink task shows that in its status until its offsets are reset."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from enum import Enum
from typing import Final, TypeAlias


class Difference(Enum):
    """The values are stored with committed offsets, and consist of lower-case letters."""

    SKIPPED_DELETE = "skipped"
    DROPPED_DELETE = "dropped"
    TRUNCATE = "truncate"
    MISSING_COLUMN = "column"
    CHANGED_VALUE = "value"
    PLACEHOLDER = "placeholder"
    ENCODED_VALUE = "encoded"
    REPLACED_TOPIC = "replaced"
    LOST_OFFSETS = "offsets"

    def message(self, topic: str, detail: str = "") -> str:
        parts = (_MESSAGES[self].format(topic=topic), detail, _REBUILD)
        return " ".join(filter(None, parts))


_MESSAGES: Final = {
    Difference.SKIPPED_DELETE: "Deleted rows remain in the target, because the sink has skipped deletes of the topic {topic}.",
    Difference.DROPPED_DELETE: "Deleted rows remain in the target, because ExtractNewRecordState has dropped deletes of the topic {topic}. "
    "Set its delete.tombstone.handling.mode to tombstone or rewrite.",
    Difference.TRUNCATE: "Truncated rows remain in the target, because the sink has skipped a TRUNCATE in the topic {topic}.",
    Difference.MISSING_COLUMN: "The target lacks values of the topic {topic}, because it has no column for a field. "
    "Add or rename the column, or omit the field with ReplaceField.",
    Difference.CHANGED_VALUE: "The target has other values than the topic {topic}, because a column cannot hold them exactly.",
    Difference.PLACEHOLDER: "The target has a placeholder instead of a large value that an update in the topic {topic} did not change. "
    "Set REPLICA IDENTITY FULL on the source table, or use CREATE SOURCE.",
    Difference.ENCODED_VALUE: "The target has Debezium's encodings instead of dates, times or decimals of the topic {topic}, "
    "because its fields were created for those.",
    Difference.REPLACED_TOPIC: "The target may have rows that the topic {topic} no longer has, because it was recreated or restored.",
    Difference.LOST_OFFSETS: "Deleted rows may remain in the target, because the sink's offsets in the topic {topic} are gone: "
    "the topic was recreated, or the offsets have expired.",
}
_REBUILD: Final = "To end this warning, stop the connector and reset its offsets. If the topic still has every row, empty the target first."

# It receives the difference, the topic that the sink reads, and sentences with details.
Listener: TypeAlias = Callable[[Difference, str, str], None]
# Transformations have no task context. The variable reaches them, and the threads of `asyncio.to_thread`.
_listener: Final[ContextVar[Listener | None]] = ContextVar("target_differences", default=None)


@contextmanager
def reporting_differences(listener: Listener | None) -> Iterator[None]:
    token = _listener.set(listener)
    try:
        yield
    finally:
        _listener.reset(token)


def report_difference(difference: Difference, topic: str, detail: str = "") -> None:
    """It has no effect outside a sink task. `detail` must not contain the values of a record."""
    if (listener := _listener.get()) is not None:
        listener(difference, topic, detail)
