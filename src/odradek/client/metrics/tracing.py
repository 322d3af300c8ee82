"""Spans of OpenTelemetry for what is sent and what is processed, named by its conventions for messaging.

The context travels in the headers of the record (`traceparent`), so that who processes it goes on with the trace of who has sent it.
Only `optional_tracing` imports this module: it needs `opentelemetry-api`.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Final, final

from opentelemetry import propagate, trace
from opentelemetry.trace import NoOpTracerProvider, ProxyTracerProvider, Span, SpanKind, StatusCode

from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.client.errors import ClientError
from odradek.client.producer.core.record_parts import Headers
from odradek.client.producer.delivery import Delivery

TRACEPARENT: Final = "traceparent"


def is_recorded() -> bool:
    """Whether the program has said where spans go. Without that they would cost time and end nowhere."""
    return not isinstance(trace.get_tracer_provider(), ProxyTracerProvider | NoOpTracerProvider)


@final
class Tracing:
    """The spans of one client."""

    __slots__ = ("_client_id", "_group_id", "_tracer")

    def __init__(self, client_id: str, group_id: str | None = None) -> None:
        self._client_id = client_id
        self._group_id = group_id
        self._tracer = trace.get_tracer("odradek.client")

    def sending(self, topic: str, headers: Headers | None) -> tuple[Span, Headers]:
        """A span that begins, and the headers with its context in them. A context that the user has put there stays."""
        span = self._tracer.start_span(f"send {topic}", kind=SpanKind.PRODUCER, attributes=self._attributes(topic, "send"))
        carrier: dict[str, str] = {}
        propagate.inject(carrier, trace.set_span_in_context(span))
        pairs = list(headers.items() if isinstance(headers, Mapping) else headers or ())
        given = {name for name, _ in pairs}
        if TRACEPARENT not in given:
            pairs += [(name, content.encode()) for name, content in carrier.items() if name not in given]
        return span, [(name, content.encode() if isinstance(content, str) else content) for name, content in pairs]

    def end_with(self, span: Span, delivery: Delivery) -> None:
        """The span ends when the record is written or given up."""

        def end() -> None:
            if (error := delivery.peek_error()) is not None:
                failed(span, error)
            else:
                written = delivery.result()
                span.set_attribute("messaging.destination.partition.id", str(written.partition))
                if written.offset is not None:
                    span.set_attribute("messaging.kafka.offset", written.offset)
            span.end()

        delivery.when_done(end)

    @contextmanager
    def processing(self, record: ConsumerRecord) -> Iterator[None]:
        """A span around the work on one record, in the trace of who has sent it."""
        carrier = {header.key: (header.value or b"").decode("utf-8", "replace") for header in record.headers}
        attributes = self._attributes(record.topic, "process")
        attributes["messaging.destination.partition.id"] = str(record.partition)
        attributes["messaging.kafka.offset"] = record.offset
        if record.value is None:
            attributes["messaging.kafka.message.tombstone"] = True
        name = f"process {record.topic}"
        with self._tracer.start_as_current_span(name, propagate.extract(carrier), SpanKind.CONSUMER, attributes):
            yield

    def _attributes(self, topic: str, operation: str) -> dict[str, str | int | bool]:
        attributes: dict[str, str | int | bool] = {
            "messaging.system": "kafka",
            "messaging.destination.name": topic,
            "messaging.operation.name": operation,
            "messaging.operation.type": operation,
            "messaging.client.id": self._client_id,
        }
        if self._group_id is not None:
            attributes["messaging.consumer.group.name"] = self._group_id
        return attributes


def failed(span: Span, error: ClientError) -> None:
    """Say in a span what has gone wrong."""
    span.set_attribute("error.type", type(error).__name__)
    span.set_status(StatusCode.ERROR, str(error))
