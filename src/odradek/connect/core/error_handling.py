"""What becomes of a record that cannot be converted, transformed or written (`RetryWithToleranceOperator.java`)."""

from __future__ import annotations

import random
import traceback
from dataclasses import dataclass
from enum import StrEnum
from typing import Final, final

from odradek.base.errors import OdradekError
from odradek.base.identifiers import TopicPartition
from odradek.connect.core.configs import TaskId
from odradek.connect.core.connector_settings import ConnectorSettings

FIRST_PAUSE_MS: Final = 300
FOR_EVER: Final = -1
HEADER_PREFIX: Final = "__connect.errors."


class Stage(StrEnum):
    """Where a record was when something went wrong; the names are Kafka's."""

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
    """The settings `errors.*` of a connector."""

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
        """How long to wait after attempt number `attempt`, from 0, has failed for a passing reason; None gives the record up."""
        if self.retry_ms != FOR_EVER and elapsed_ms >= self.retry_ms:
            return None
        pause_ms = FIRST_PAUSE_MS << min(attempt, 32)
        if pause_ms > self.pause_ms_max:
            pause_ms = rng.randint(0, max(self.pause_ms_max, 1))
        return pause_ms if self.retry_ms == FOR_EVER else min(pause_ms, self.retry_ms - elapsed_ms)


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Failure:
    """What went wrong with one record. `place` is where it lies; a source's record has none."""

    task: TaskId
    stage: Stage
    class_name: str
    error: BaseException
    place: TopicPartition | None = None
    offset: int | None = None
    timestamp_ms: int = -1

    def sentence(self, *, names_record: bool) -> str:
        """Kafka's line for the log."""
        record = ""
        if names_record and self.place is not None:
            topic, partition = self.place
            record = (
                f", where consumed record is {{topic='{topic}', partition={partition}, offset={self.offset}, "
                f"timestamp={self.timestamp_ms}, timestampType=CreateTime}}"
            )
        return f"Error encountered in task {self.task}. Executing stage '{self.stage}' with class '{self.class_name}'{record}."

    def headers(self) -> list[tuple[str, bytes | None]]:
        """What a dead letter says of itself (KIP-298)."""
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
            "exception.message": str(self.error),
            "exception.stacktrace": trace,
        }
        return [(HEADER_PREFIX + name, None if text is None else text.encode(errors="replace")) for name, text in texts.items()]


@final
class FailedElsewhere(OdradekError):
    """A task in another process has failed; `trace` is its `trace_of`."""

    def __init__(self, trace: str, *, is_worth_restarting: bool) -> None:
        super().__init__(trace.partition("\n")[0])
        self.trace = trace
        self.is_worth_restarting = is_worth_restarting


def trace_of(error: BaseException) -> str:
    """What a status shows: the reason in the first line, and how it came to that below."""
    if isinstance(error, FailedElsewhere):
        return error.trace
    return f"{type(error).__name__}: {error}\n" + "".join(traceback.format_exception(error))
