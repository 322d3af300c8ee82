"""The headers of a dead letter. They are those of Kafka Connect (KIP-298), which the console and most other tools understand."""

from __future__ import annotations

import traceback
from enum import StrEnum
from typing import Final

from odradek.client.consumer.core.consumer_record import ConsumerRecord
from odradek.records.record import Header

HEADER_PREFIX: Final = "__connect.errors."
# The limit on the message and on the stack trace, which must leave space for the record.
TEXT_BYTES_MAX: Final = 8_192
# The limit for a second try, after the broker has rejected the dead letter as too large.
SHORT_TEXT_BYTES_MAX: Final = 100


class Stage(StrEnum):
    """Where a record failed, with Connect's names."""

    KEY = "KEY_CONVERTER"
    VALUE = "VALUE_CONVERTER"
    HANDLER = "TASK_PUT"


def dead_letter_headers(
    record: ConsumerRecord, error: Exception, *, stage: Stage, attempts: int, group_id: str | None, text_bytes_max: int
) -> list[Header]:
    """The record's own headers, followed by its position and the error."""
    kind = type(error)
    trace = "".join(traceback.format_exception(error))
    details = {
        "topic": record.topic,
        "partition": record.partition,
        "offset": record.offset,
        "timestamp": record.timestamp_ms,
        # A connector that shares the topic would claim, and could retry, the records that name no connector.
        "connector.name": f"group:{group_id or ''}",
        "stage": stage,
        "attempts": attempts,
        "exception.class.name": f"{kind.__module__}.{kind.__qualname__}",
        "exception.message": _encoded(error_text(error))[:text_bytes_max].decode(errors="ignore"),
        "exception.stacktrace": _encoded(trace)[-text_bytes_max:].decode(errors="ignore"),
    }
    return [*record.headers, *(Header(HEADER_PREFIX + name, _encoded(str(value))) for name, value in details.items())]


def error_text(error: BaseException) -> str:
    """The message of an exception of the application, whose `__str__` may fail too."""
    try:
        return str(error)
    except Exception:
        return "(the message cannot be formatted)"


def _encoded(text: str) -> bytes:
    return text.encode(errors="replace")
