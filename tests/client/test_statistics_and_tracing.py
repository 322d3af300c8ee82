"""What a client says of itself: counters as one value, and spans where OpenTelemetry is set up."""

from __future__ import annotations

import asyncio
import subprocess
import sys

import pytest
from opentelemetry import trace
from opentelemetry.sdk.trace import ReadableSpan, TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from odradek.base.identifiers import TopicPartition
from odradek.client.consumer.consumer import Consumer
from odradek.client.errors import ClientError
from odradek.client.producer.producer import Producer
from odradek.testing.kafka import Kafka

ORDERS = TopicPartition("orders", 0)
VALUES = [f"order {number}" for number in range(20)]


def test_statistics_tell_what_was_written_read_and_is_left() -> None:
    async def scenario(address: str) -> None:
        async with Producer(address) as producer:
            await producer.send_many("orders", VALUES)
            written = producer.statistics()
            with pytest.raises(ClientError):
                await producer.send("orders", "nowhere", partition=-1)
            failed = producer.statistics()
        async with Consumer(address, {"auto.offset.reset": "earliest"}) as consumer:
            await consumer.assign([ORDERS])
            await consumer.get_many(15, timeout_s=20)
            read = consumer.statistics()

        assert (written.records, written.errors, written.queued_bytes, written.lag) == (len(VALUES), 0, 0, {})
        assert written.bytes > sum(map(len, VALUES))
        assert written.requests >= written.batches > 0
        assert written.latency_max_ms >= written.latency_mean_ms > 0
        assert (failed.records, failed.errors) == (len(VALUES), 1)
        assert (read.records, read.batches, read.lag) == (15, written.batches, {ORDERS: 5})
        assert read.queued_bytes == read.bytes

    with Kafka() as kafka:
        asyncio.run(asyncio.wait_for(scenario(kafka.bootstrap), 60))


@pytest.fixture
def spans(monkeypatch: pytest.MonkeyPatch) -> InMemorySpanExporter:
    exporter = InMemorySpanExporter()
    provider = TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    # The one of the process can be set only once.
    monkeypatch.setattr(trace, "get_tracer_provider", lambda: provider)
    monkeypatch.setattr(trace, "get_tracer", provider.get_tracer)
    return exporter


def told(span: ReadableSpan) -> tuple[str, str, object]:
    return span.name, span.kind.name, (span.attributes or {}).get("messaging.kafka.offset")


def test_processing_a_record_goes_on_with_the_trace_of_who_sent_it(spans: InMemorySpanExporter) -> None:
    async def scenario(address: str) -> None:
        async with Producer(address) as producer:
            await producer.send("orders", "x", headers={"shop": "7"})
            with pytest.raises(ClientError):
                await producer.send("orders", "nowhere", partition=-1)
        async with Consumer(address, {"auto.offset.reset": "earliest", "group.id": "billing"}) as consumer:
            await consumer.assign([ORDERS])
            record = await consumer.get(timeout_s=20)
            assert record is not None
            with consumer.processing(record):
                pass
        assert [header.key for header in record.headers] == ["shop", "traceparent"]

    with Kafka() as kafka:
        asyncio.run(asyncio.wait_for(scenario(kafka.bootstrap), 60))

    sent, lost, processed = spans.get_finished_spans()
    assert [told(one) for one in (sent, lost, processed)] == [
        ("send orders", "PRODUCER", 0),
        ("send orders", "PRODUCER", None),
        ("process orders", "CONSUMER", 0),
    ]
    assert not lost.status.is_ok
    assert processed.parent is not None
    assert sent.context is not None
    assert (processed.parent.trace_id, processed.parent.span_id) == (sent.context.trace_id, sent.context.span_id)
    assert (processed.attributes or {})["messaging.consumer.group.name"] == "billing"


def test_process_records_a_span_for_each_record_of_a_batch_and_its_timeout(spans):
    async def handle(records):
        if records[0].offset == 2:
            await asyncio.Event().wait()

    async def scenario(address):
        async with Producer(address) as producer:
            for value in VALUES[:3]:
                await producer.send("orders", value)
        async with Consumer(address, {"auto.offset.reset": "earliest"}) as consumer:
            await consumer.assign([ORDERS])
            await consumer.process(handle, batch_size=2, timeout_s=0.05, retry=None, dead_letter="orders.dead", until_caught_up=True)

    with Kafka() as kafka:
        asyncio.run(asyncio.wait_for(scenario(kafka.bootstrap), 60))

    errors = {told(span)[2]: span.status.description for span in spans.get_finished_spans() if span.name == "process orders"}
    assert errors == {0: None, 1: None, 2: "TimeoutError: the handler did not finish within 0.05 s"}


def test_clients_do_not_import_opentelemetry_when_the_program_does_not() -> None:
    asked = "import sys, odradek.client.producer.producer, odradek.client.consumer.consumer"
    asked += "; print([name for name in sys.modules if 'opentelemetry' in name])"

    assert subprocess.run([sys.executable, "-c", asked], capture_output=True, text=True, check=True).stdout.strip() == "[]"
