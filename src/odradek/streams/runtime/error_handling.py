"""Applies the deserialization, processing and production exception handlers, and builds dead-letter records (KIP-1034)."""

from __future__ import annotations

import logging
import traceback
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final, Literal, final

from odradek.base.errors import Misuse
from odradek.client import Header
from odradek.streams.assignment.task_id import TaskId
from odradek.streams.runtime.status import WorkerCounters
from odradek.streams.settings import DEAD_LETTER_TOPIC, StreamsSettings

log = logging.getLogger("odradek.streams")

Stage = Literal["deserialization", "processing", "production"]
# Key, value, partition, timestamp and headers.
Row = tuple[bytes | None, bytes | None, int | None, int | None, Sequence[Header] | None]

_HEADER_PREFIX: Final = "__streams.errors."
# The limit on the message and on the stack trace, which must leave space for the record.
_TEXT_BYTES_MAX: Final = 8_192
# A worker logs this many skipped records per interval, so that a topic full of bad records does not flood the log.
_WARNINGS_MAX: Final = 10
_WARNING_INTERVAL_MS: Final = 60_000


@dataclass(frozen=True, slots=True, kw_only=True)
class FailedRecord:
    """What an exception handler receives. It returns "continue" to skip the record, or "fail" to stop the application.

    The record is the raw source record. In the production stage it is the record that could not be written, and has no offset. An
    error in a punctuator or in a cache flush has no record.
    """

    stage: Stage
    error: BaseException
    task: TaskId | None = None
    operator: str | None = None
    topic: str | None = None
    partition: int | None = None
    offset: int | None = None
    timestamp_ms: int | None = None
    key: bytes | None = None
    value: bytes | None = None
    headers: Sequence[Header] = ()


@final
class ErrorHandlers:
    """The handlers of one worker. The worker sends `dead_letters` together with the output, so both belong to the same commit."""

    def __init__(self, settings: StreamsSettings, counters: WorkerCounters, now_ms: Callable[[], int]) -> None:
        self.dead_letter_topic = settings[DEAD_LETTER_TOPIC]
        self.dead_letters: list[Row] = []
        self._handlers = settings.handlers
        self._counters = counters
        self._now_ms = now_ms
        self._warnings_left = 0
        self._warnings_until_ms = 0

    def may_continue(self, stage: Stage) -> bool:
        """Whether the handler of this stage can ever skip a record."""
        return self._handlers[f"{stage}.exception.handler"] != "fail"

    def is_skipped(self, failed: FailedRecord) -> bool:
        """Consult the handler. A record that is not skipped stops the application, and is read again after a restart."""
        handler = self._handlers[f"{failed.stage}.exception.handler"]
        decision = handler(failed) if callable(handler) else handler
        if decision not in ("continue", "fail"):
            raise Misuse(f"{failed.stage}.exception.handler must return 'continue' or 'fail', not {decision!r}") from failed.error
        if decision == "fail":
            return False
        self._counters.records_skipped += 1
        if self.dead_letter_topic is not None:
            self._counters.dead_letters += 1
            self.dead_letters.append(dead_letter(failed))
        self._warn(failed)
        return True

    def _warn(self, failed: FailedRecord) -> None:
        if (now_ms := self._now_ms()) >= self._warnings_until_ms:
            self._warnings_left, self._warnings_until_ms = _WARNINGS_MAX, now_ms + _WARNING_INTERVAL_MS
        if self._warnings_left:
            self._warnings_left -= 1
            place = {"topic": failed.topic, "partition": failed.partition, "offset": failed.offset, "operator": failed.operator}
            log.warning("skipped a record after a %s error: %r", failed.stage, failed.error, extra=place)


def dead_letter(failed: FailedRecord) -> Row:
    """The record with Kafka Streams' error headers after its own."""
    error, kind = failed.error, type(failed.error)
    details = {
        "exception": kind.__qualname__ if kind.__module__ == "builtins" else f"{kind.__module__}.{kind.__qualname__}",
        "message": str(error),
        "stacktrace": "".join(traceback.format_exception(error))[-_TEXT_BYTES_MAX:],
        "topic": failed.topic,
        "partition": -1 if failed.partition is None else failed.partition,
        "offset": -1 if failed.offset is None else failed.offset,
    }
    added = [Header(_HEADER_PREFIX + name, _header_value(value)) for name, value in details.items()]
    timestamp_ms = failed.timestamp_ms if failed.timestamp_ms is not None and failed.timestamp_ms >= 0 else None
    return failed.key, failed.value, None, timestamp_ms, [*failed.headers, *added]


def _header_value(value: object) -> bytes | None:
    return None if value is None else str(value).encode(errors="replace")[:_TEXT_BYTES_MAX].decode(errors="ignore").encode()
