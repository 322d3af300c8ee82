"""Our own producers and consumers push their metrics where somebody has subscribed to them, and never otherwise (KIP-714)."""

from __future__ import annotations

import asyncio
import random
import re
import urllib.request
from collections.abc import Callable

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition, Uuid
from odradek.broker.metrics.address import MetricsAddress
from odradek.broker.metrics.otlp import Point, _fields, _label, points_of
from odradek.cli.main import main
from odradek.client.consumer.consumer import Consumer
from odradek.client.metrics.core.client_metrics import ClientMetric, encoded, metrics_of_consumer, since
from odradek.client.metrics.core.statistics import Counters
from odradek.client.metrics.core.telemetry import INTERVAL_MS_DEFAULT, Subscription, TelemetrySchedule
from odradek.client.producer.producer import Producer
from odradek.protocol.messages.get_telemetry_subscriptions import GetTelemetrySubscriptionsResponse
from odradek.records.compression import Codec
from tests.support.node_in_process import NodeInProcess

WAIT_S = 60
INTERVAL_MS = 1_000
CLIENT = Uuid(bytes(range(16)))


def wanting(*metrics: str, error: int = 0) -> GetTelemetrySubscriptionsResponse:
    return GetTelemetrySubscriptionsResponse(
        error_code=error,
        client_instance_id=CLIENT,
        subscription_id=5,
        accepted_compression_types=[99, Codec.LZ4, Codec.GZIP],
        push_interval_ms=INTERVAL_MS,
        telemetry_max_bytes=1_000,
        delta_temporality=True,
        requested_metrics=list(metrics),
    )


def test_metrics_that_were_pushed_add_up_to_what_was_written_and_read() -> None:
    async def scenario(address: str, shown: Callable[[], str]) -> None:
        async def until_shown(name: str) -> None:
            while name not in await asyncio.to_thread(shown):
                await asyncio.sleep(0.05)

        async with Producer(address, {"client.id": "anna"}) as producer:
            await producer.send_many("measured", map(str, range(10)))
            await until_shown("producer_record_send_total")
            # These are told at the latest by the last push.
            await producer.send_many("measured", map(str, range(10)))
        async with Consumer(address, {"client.id": "ben", "auto.offset.reset": "earliest"}) as consumer:
            await consumer.assign([TopicPartition("measured", 0)])
            await consumer.get_many(15, timeout_s=WAIT_S)
            await until_shown("consumer_fetch_manager_records_lag_max")

    with NodeInProcess(metrics=MetricsAddress("127.0.0.1", 0)) as node:
        at = f"127.0.0.1:{node.port}"
        names = ["--entity-type", "client-metrics", "--entity-name", "ours"]
        subscription = "metrics=[org.apache.kafka.],interval.ms=100,match=[client_software_name=odradek]"
        assert main(["kafka-configs", "--bootstrap-server", at, "--alter", *names, "--add-config", subscription]) == 0
        assert node.report is not None
        metrics_address = node.report.metrics_address
        assert metrics_address is not None

        def shown() -> str:
            with urllib.request.urlopen(metrics_address) as response:
                text: str = response.read().decode()
                return text

        asyncio.run(asyncio.wait_for(scenario(at, shown), WAIT_S))
        found = re.findall(r'^kafka_client_(\w+_total|\w+_lag)\{.*client_id="(\w+)".*\} (\S+)$', shown(), re.MULTILINE)

    values = {(name, client): float(value) for name, client, value in found}
    assert values["producer_record_send_total", "anna"] == 20
    assert values["producer_record_error_total", "anna"] == 0
    assert values["consumer_fetch_manager_records_consumed_total", "ben"] == 15
    assert values["consumer_fetch_manager_records_lag", "ben"] == 5


def test_nothing_is_pushed_when_nobody_has_subscribed() -> None:
    schedule = TelemetrySchedule(random.Random(1))
    assert schedule.due_ms == 0
    schedule.on_subscription(wanting(), 50)
    assert (schedule.subscription, schedule.due_ms, schedule.client_instance_id) == (None, 50 + INTERVAL_MS, CLIENT)


def test_first_push_is_spread_and_the_next_come_by_the_interval() -> None:
    schedules = [TelemetrySchedule(random.Random(seed)) for seed in range(50)]
    for schedule in schedules:
        schedule.on_subscription(wanting("a.", "b."), 0)
    first = {schedule.due_ms or 0 for schedule in schedules}
    assert len(first) > 25
    assert 0.5 * INTERVAL_MS <= min(first) < INTERVAL_MS < max(first) <= 1.5 * INTERVAL_MS
    assert schedules[0].subscription == Subscription(5, ("a.", "b."), Codec.LZ4, 1_000, is_delta=True)
    schedules[0].on_push(ErrorCode.NONE, 7_000)
    assert schedules[0].due_ms == 7_000 + INTERVAL_MS


@pytest.mark.parametrize(
    ("error", "earliest_ms", "latest_ms"),
    [
        (ErrorCode.UNKNOWN_SUBSCRIPTION_ID, 80, 120),
        (ErrorCode.UNSUPPORTED_COMPRESSION_TYPE, 80, 120),
        (ErrorCode.TELEMETRY_TOO_LARGE, INTERVAL_MS, INTERVAL_MS),
        (ErrorCode.THROTTLING_QUOTA_EXCEEDED, INTERVAL_MS, INTERVAL_MS),
        (ErrorCode.INVALID_REQUEST, None, None),
        (ErrorCode.INVALID_RECORD, None, None),
        (ErrorCode.UNSUPPORTED_VERSION, None, None),
    ],
)
def test_client_asks_anew_or_never_again_when_a_push_is_refused(error: ErrorCode, earliest_ms: int | None, latest_ms: int | None) -> None:
    schedule = TelemetrySchedule(random.Random(1))
    schedule.on_subscription(wanting("*"), 0)
    schedule.on_push(error, 0)
    assert schedule.subscription is None
    if earliest_ms is None or latest_ms is None:
        assert schedule.due_ms is None
    else:
        assert schedule.due_ms is not None
        assert earliest_ms <= schedule.due_ms <= latest_ms


def test_another_broker_is_asked_later_when_one_knows_nothing_of_metrics() -> None:
    schedule = TelemetrySchedule(random.Random(1))
    schedule.on_failure(3)
    assert (schedule.subscription, schedule.due_ms) == (None, 3 + INTERVAL_MS_DEFAULT)


def test_broker_reads_what_the_client_writes() -> None:
    now = Counters(records=3, bytes=300, requests=2).statistics(0, {TopicPartition("orders", 1): 70_000})
    metrics = metrics_of_consumer(now)
    read = list(points_of(encoded(metrics, 1, is_delta=True)))
    assert read == [Point(one.name, one.labels, one.value, one.is_counter, one.is_counter) for one in metrics]
    assert not any(one.is_delta for one in points_of(encoded(metrics, 1, is_delta=False)))
    assert encoded([], 1, is_delta=True) == b""


def test_push_says_whose_metrics_these_are() -> None:
    metrics = [ClientMetric("lag", 5, labels=(("topic", "orders"),))]
    labels = (("group_id", "readers"), ("client_rack", "left"))

    pushed = encoded(metrics, 1, is_delta=True, client=labels)

    ((_, data),) = _fields(pushed)
    assert isinstance(data, bytes)
    (_, client), _ = _fields(data)
    assert isinstance(client, bytes)
    assert tuple(_label(label) for _, label in _fields(client) if isinstance(label, bytes)) == labels
    assert list(points_of(pushed)) == list(points_of(encoded(metrics, 1, is_delta=True)))


def test_only_counters_are_told_as_what_has_come_since() -> None:
    before = [ClientMetric("sent", 3, is_counter=True), ClientMetric("delay", 2)]
    now = [ClientMetric("sent", 10, is_counter=True), ClientMetric("delay", 5)]
    assert since(before, now) == [ClientMetric("sent", 7, is_counter=True), ClientMetric("delay", 5)]
    assert since([], now) == now
