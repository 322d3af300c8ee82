"""Error handling for records that cannot be converted, transformed or written (`RetryWithToleranceOperator.java`)."""

from __future__ import annotations

import random
import traceback
from collections.abc import Callable
from dataclasses import dataclass
from enum import StrEnum
from typing import Final, final

from odradek.base.backoff import Backoff
from odradek.base.errors import OdradekError
from odradek.base.identifiers import TopicPartition
from odradek.client.processing.core.dead_letter import HEADER_PREFIX
from odradek.connect.core.configs import TaskId
from odradek.connect.core.connector_settings import ConnectorSettings

FIRST_PAUSE_MS: Final = 300
FOR_EVER: Final = -1
# The reason under which the metrics count a record that a transformation removed.
FILTERED: Final = "filtered"


class Stage(StrEnum):
    """The processing stage in which a record failed, with Kafka's names."""

    TASK_PUT = "TASK_PUT"
    TASK_POLL = "TASK_POLL"
    TRANSFORMATION = "TRANSFORMATION"
    KEY_CONVERTER = "KEY_CONVERTER"
    VALUE_CONVERTER = "VALUE_CONVERTER"
    HEADER_CONVERTER = "HEADER_CONVERTER"
    KAFKA_PRODUCE = "KAFKA_PRODUCE"
    KAFKA_CONSUME = "KAFKA_CONSUME"


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class ErrorRules:
    """A connector's `errors.*` settings."""

    is_tolerant: bool = False
    retry_ms: int = 0
    pause_ms_max: int = 60_000
    is_logged: bool = False
    names_records: bool = False

    @classmethod
    def of(cls, settings: ConnectorSettings) -> ErrorRules:
        return cls(
            is_tolerant=settings.errors_tolerance.lower() == "all",
            retry_ms=settings.errors_retry_timeout,
            pause_ms_max=settings.errors_retry_delay_max_ms,
            is_logged=settings.errors_log_enable,
            names_records=settings.errors_log_include_messages,
        )

    def pause_ms(self, attempt: int, elapsed_ms: int, rng: random.Random) -> int | None:
        """Return the backoff after the zero-based `attempt` has failed with a retriable error, or None if the retry timeout has expired."""
        if self.retry_ms != FOR_EVER and elapsed_ms >= self.retry_ms:
            return None
        pause_ms = Backoff(FIRST_PAUSE_MS, self.pause_ms_max + 1).delay(attempt)
        if pause_ms > self.pause_ms_max:
            pause_ms = rng.randint(0, max(self.pause_ms_max, 1))
        return pause_ms if self.retry_ms == FOR_EVER else min(pause_ms, self.retry_ms - elapsed_ms)


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Failure:
    """The failure of one record. `place` is its topic partition, or None for a source record."""

    task: TaskId
    stage: Stage
    class_name: str
    error: BaseException
    place: TopicPartition | None = None
    offset: int | None = None
    timestamp_ms: int = -1

    def sentence(self, *, names_record: bool) -> str:
        """Format the log message as Kafka does."""
        record = ""
        if names_record and self.place is not None:
            topic, partition = self.place
            record = (
                f", where consumed record is {{topic='{topic}', partition={partition}, offset={self.offset}, "
                f"timestamp={self.timestamp_ms}, timestampType=CreateTime}}"
            )
        return f"Error encountered in task {self.task}. Executing stage '{self.stage}' with class '{self.class_name}'{record}."

    def headers(self, redact: Callable[[str], str]) -> list[tuple[str, bytes | None]]:
        """The error context headers of a dead letter queue (DLQ) record (KIP-298). `redact` hides secrets."""
        trace = "".join(traceback.format_exception(self.error))
        texts = {
            "topic": None if self.place is None else self.place.topic,
            "partition": None if self.place is None else str(self.place.partition),
            "offset": None if self.offset is None else str(self.offset),
            "connector.name": self.task.connector,
            "task.id": str(self.task.task),
            "stage": str(self.stage),
            "class.name": self.class_name,
            "exception.class.name": f"{type(self.error).__module__}.{type(self.error).__qualname__}",
            "exception.message": redact(str(self.error)),
            "exception.stacktrace": redact(trace),
        }
        return [(HEADER_PREFIX + name, None if text is None else text.encode(errors="replace")) for name, text in texts.items()]


@final
class FailedElsewhere(OdradekError):
    """A task in another process has failed. `trace` is the result of `trace_of` in that process."""

    def __init__(self, trace: str, *, is_worth_restarting: bool) -> None:
        super().__init__(trace.partition("\n")[0])
        self.trace = trace
        self.is_worth_restarting = is_worth_restarting


class Notice(Exception):
    """The warning of a task that keeps running."""


def trace_of(error: BaseException) -> str:
    """Format an error for a task status: the reason on the first line, followed by the traceback."""
    if isinstance(error, FailedElsewhere):
        return error.trace
    if isinstance(error, Notice):
        return str(error)
    return f"{type(error).__name__}: {error}\n" + "".join(traceback.format_exception(error))
