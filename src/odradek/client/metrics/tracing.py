"""OpenTelemetry spans for sending and processing records, following its messaging semantic conventions.

The trace context travels in the record's `traceparent` header, so the consumer continues the producer's trace. This module needs
`opentelemetry-api`, so only `optional_tracing` imports it.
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
    """Return whether the application has configured a tracer provider. Without one, spans would cost time and be discarded."""
    return not isinstance(trace.get_tracer_provider(), ProxyTracerProvider | NoOpTracerProvider)


@final
class Tracing:
    """Creates the spans of one client."""

    __slots__ = ("_client_id", "_group_id", "_tracer")

    def __init__(self, client_id: str, group_id: str | None = None) -> None:
        self._client_id = client_id
        self._group_id = group_id
        self._tracer = trace.get_tracer("odradek.client")

    def sending(self, topic: str, headers: Headers | None) -> tuple[Span, Headers]:
        """Start a send span, and return it with the headers that carry its context. A context set by the user is preserved."""
        span = self._tracer.start_span(f"send {topic}", kind=SpanKind.PRODUCER, attributes=self._attributes(topic, "send"))
        carrier: dict[str, str] = {}
        propagate.inject(carrier, trace.set_span_in_context(span))
        pairs = list(headers.items() if isinstance(headers, Mapping) else headers or ())
        given = {name for name, _ in pairs}
        if TRACEPARENT not in given:
            pairs += [(name, content.encode()) for name, content in carrier.items() if name not in given]
        return span, [(name, content.encode() if isinstance(content, str) else content) for name, content in pairs]

    def end_with(self, span: Span, delivery: Delivery) -> None:
        """End the span when the record is acknowledged or fails."""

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
        """Wrap the processing of one record in a span that continues the producer's trace."""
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
    """Mark a span as failed with `error`."""
    span.set_attribute("error.type", type(error).__name__)
    span.set_status(StatusCode.ERROR, str(error))
