"""Connects the deserialization, processing and production exception handlers to the dead letter topic (KIP-1034)."""

from __future__ import annotations

import traceback
from contextlib import suppress
from typing import Final, Literal, final

from odradek.client import AdminClient, BrokerError, ErrorCode, Header, NewTopic
from odradek.client.dead_letters.retention import create_dlq_topic
from odradek.streams.errors import ErrorHandler, RecordError, fail
from odradek.streams.records import OutputRecord
from odradek.streams.runtime.status import WorkerCounters
from odradek.streams.settings import (
    DEAD_LETTER_TOPIC,
    DESERIALIZATION_HANDLER,
    PROCESSING_HANDLER,
    PRODUCTION_HANDLER,
    REPLICATION_FACTOR,
    StreamsSettings,
)

_HEADER_PREFIX: Final = "__streams.errors."
# The limit on the message and on the stack trace, which must leave space for the record.
_TEXT_BYTES_MAX: Final = 8_192


async def ensure_dead_letter_topic(admin: AdminClient, settings: StreamsSettings) -> None:
    """Create the topic before the broker does so with its default retention. A denial is not an error, as Java needs no Create on it."""
    name = settings[DEAD_LETTER_TOPIC]
    if name and (await admin.describe_topics([name])).topics[name].error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
        with suppress(BrokerError):
            await create_dlq_topic(admin, name, NewTopic(replication_factor=settings[REPLICATION_FACTOR]))


class ProductionError(RecordError):
    """A result is too large, or the broker rejected it. `production.exception.handler` decides what happens."""

    action = "write the result of"


@final
class ErrorHandlers:
    """The handlers of one worker. The worker sends `dead_letters` together with the output, so both belong to the same commit.

    Only a skipped record becomes a dead letter. A record that stops the application is read again after the restart.
    """

    def __init__(self, settings: StreamsSettings, counters: WorkerCounters) -> None:
        self.dead_letters: list[OutputRecord] = []
        self._topic = settings[DEAD_LETTER_TOPIC]
        self._counters = counters
        self.deserialization = self._recording(settings.handlers[DESERIALIZATION_HANDLER.name])
        self.processing = self._recording(settings.handlers[PROCESSING_HANDLER.name])
        self.production = self._recording(settings.handlers[PRODUCTION_HANDLER.name])

    def _recording(self, handler: ErrorHandler) -> ErrorHandler:
        """`fail` is passed on as it is, because the task core then needs no guard around each operator."""

        def handle(error: RecordError) -> Literal["fail", "continue"]:
            response = handler(error)
            if response == "continue":
                self._counters.records_skipped += 1
                if self._topic is not None:
                    self._counters.dead_letters += 1
                    self.dead_letters.append(dead_letter(self._topic, error))
            return response

        return fail if handler is fail else handle


def dead_letter(topic: str, error: RecordError) -> OutputRecord:
    """The raw input record, with Kafka Streams' error headers after its own. An error in a punctuator gives only the headers."""
    record, cause = error.record, error.__cause__ or error
    kind = type(cause)
    details = {
        "exception": kind.__qualname__ if kind.__module__ == "builtins" else f"{kind.__module__}.{kind.__qualname__}",
        "message": str(cause),
        "stacktrace": "".join(traceback.format_exception(error))[-_TEXT_BYTES_MAX:],
        "topic": None if record is None else record.topic,
        "partition": -1 if record is None else record.partition,
        "offset": -1 if record is None else record.offset,
    }
    headers = [Header(_HEADER_PREFIX + name, _header_value(value)) for name, value in details.items()]
    if record is None:
        return topic, None, None, None, -1, headers, None
    return topic, None, record.key, record.value, record.timestamp_ms, [*record.headers, *headers], record


def _header_value(value: object) -> bytes | None:
    return None if value is None else str(value).encode(errors="replace")[:_TEXT_BYTES_MAX].decode(errors="ignore").encode()
