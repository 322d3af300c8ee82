"""Records that cannot be moved: the task fails at them, or leaves them out, or they end up as dead letters with Kafka's headers."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Sequence
from contextlib import nullcontext
from dataclasses import dataclass
from threading import Event
from typing import Any

import pytest

from odradek.base.dependency_errors import DependencyUnavailable
from odradek.base.error_codes import ErrorCode
from odradek.client.errors import BrokerError, OperationTimedOut
from odradek.connect.core.error_handling import ErrorRules, Failure, Stage
from odradek.connect.data.record import ConnectRecord
from odradek.connect.plugin.connector import SinkConnector
from odradek.connect.plugin.errors import DependencyFailed, RetriableError
from odradek.connect.plugin.settings import setting
from odradek.connect.tasks.record_errors import RecordErrors
from odradek.testing import Kafka
from tests.connect.worker_server import WorkerServer
from tests.serde.scripted_registry import ScriptedRegistry
from tests.support.polling import wait_until

SEEN: dict[str, list[Any]] = {}
# What refuses to be written, by shelf.
REFUSED: dict[str, set[Any]] = {}
RELEASED = Event()


@dataclass(frozen=True, kw_only=True)
class ShelfSettings:
    shelf: str = setting("Where to put things")


class Shelf(SinkConnector[ShelfSettings]):
    """Keeps values in memory. Of what it refuses, -1 is busy, -2 breaks it, -3 blocks its thread, and all others are reported."""

    async def write(self, records: Sequence[ConnectRecord]) -> None:
        refused = REFUSED.get(self.settings.shelf, set())
        if -1 in refused:
            raise RetriableError("busy", retry_s=0.01)
        if -3 in refused:
            RELEASED.wait()
        if -2 in refused:
            raise RuntimeError("broken")
        for record in records:
            if record.value in refused:
                await self.context.report(record, ValueError(f"{record.value} does not fit"))
            else:
                SEEN.setdefault(self.settings.shelf, []).append(record.value)


@pytest.fixture(scope="module")
def worker(broker: Kafka) -> Iterator[WorkerServer]:
    with WorkerServer(broker.bootstrap, connectors=[Shelf]) as worker:
        yield worker


def shelf(name: str, **settings: str) -> dict[str, str]:
    return {"connector.class": "Shelf", "topics": name, "shelf": name, **{key.replace("_", "."): text for key, text in settings.items()}}


def test_task_fails_at_a_record_that_is_no_json_and_keeps_those_before_it(worker: WorkerServer, broker: Kafka) -> None:
    for value in (b"1", b"2", b"three", b"4"):
        broker.topic("strict").send(value)

    worker("PUT /connectors/strict/config", shelf("strict"))
    worker.wait_for("strict", "RUNNING", "FAILED")

    trace = worker("GET /connectors/strict/status")[1]["tasks"][0]["trace"]
    assert trace.startswith("ToleranceExceeded: Tolerance exceeded in error handler: DataError: this is not valid JSON: b'three'")
    assert SEEN["strict"] == [1, 2]
    assert worker("GET /connectors/strict/offsets")[1]["offsets"][0]["offset"] == {"kafka_offset": 2}
    assert any("three" in one["line"] for one in worker("GET /connectors/strict/logs")[1])


def test_dead_letters_have_the_original_bytes_and_the_headers_of_kafka(worker: WorkerServer, broker: Kafka) -> None:
    REFUSED["lenient"] = {2}
    for value in (b"1", b"2", b"three", b"4"):
        broker.topic("lenient").send(value, key=b"k", headers={"h": b"x"}, timestamp_ms=7)
    letters = {
        "errors_tolerance": "all",
        "errors_deadletterqueue_topic_name": "lost",
        "errors_deadletterqueue_context_headers_enable": "true",
    }

    worker("PUT /connectors/lenient/config", shelf("lenient", **letters))
    wait_until(lambda: SEEN.get("lenient") == [1, 4])

    found = broker.topic("lost").records(at_least=2)
    by_value = {one.value: {name: (text or b"").decode() for name, text in one.headers.items()} for one in found}
    assert {(one.key, one.timestamp_ms) for one in found} == {(b"k", 7)}
    trace = by_value[b"three"].pop("__connect.errors.exception.stacktrace")
    message = by_value[b"three"].pop("__connect.errors.exception.message")
    assert message in trace
    assert by_value[b"three"].pop("__connect.errors.record.id") != by_value[b"2"]["__connect.errors.record.id"]
    assert by_value[b"three"] == {
        "h": "x",
        "__connect.errors.topic": "lenient",
        "__connect.errors.partition": "0",
        "__connect.errors.offset": "2",
        "__connect.errors.connector.name": "lenient",
        "__connect.errors.task.id": "0",
        "__connect.errors.stage": "VALUE_CONVERTER",
        "__connect.errors.class.name": "LenientValues",
        "__connect.errors.exception.class.name": "odradek.connect.data.errors.DataError",
    }
    assert by_value[b"2"]["__connect.errors.stage"] == "TASK_PUT"
    assert by_value[b"2"]["__connect.errors.exception.message"] == "2 does not fit"


def test_failed_task_starts_again_by_itself_and_a_busy_one_tries_again(worker: WorkerServer, broker: Kafka) -> None:
    REFUSED["flaky"] = {-2}
    broker.topic("flaky").send(b"5")
    worker("PUT /connectors/flaky/config", shelf("flaky", restart_delay_ms="10"))
    trace = wait_until(lambda: [one["trace"] for one in worker("GET /connectors/flaky/status")[1].get("tasks", ()) if "trace" in one])[0]
    assert trace.startswith("RuntimeError: broken\n")

    REFUSED["flaky"] = {-1}
    worker.wait_for("flaky", "RUNNING", "RUNNING")
    REFUSED["flaky"] = set()

    wait_until(lambda: SEEN.get("flaky") == [5])


def test_task_that_blocks_its_thread_holds_up_nobody(worker: WorkerServer, broker: Kafka) -> None:
    REFUSED["stuck"] = {-3}
    for topic in ("stuck", "free"):
        broker.topic(topic).send(b"6")
        worker(f"PUT /connectors/{topic}/config", shelf(topic))
    try:
        wait_until(lambda: SEEN.get("free") == [6])
        worker("PUT /connectors/stuck/stop")
        worker.wait_for("stuck", "STOPPED")
        REFUSED["stuck"] = set()
        worker("PUT /connectors/stuck/resume")
        worker.wait_for("stuck", "RUNNING", "RUNNING")
    finally:
        RELEASED.set()
    wait_until(lambda: 6 in SEEN.get("stuck", ()))


@pytest.mark.parametrize(
    "fault", [(403, {"error_code": 40301, "message": "denied"}), (503, b"down"), (404, b"<html>"), (200, {"status": "another server"})]
)
def test_registry_failure_is_neither_skipped_nor_a_dead_letter(worker, broker, fault):
    name = f"registry-{fault[0]}"
    settings = {"errors_tolerance": "all", "errors_deadletterqueue_topic_name": f"{name}-dlq", "restart_delay_ms": "50"}
    settings |= {"errors_deadletterqueue_topic_replication_factor": "1", "value_converter": "io.confluent.connect.avro.AvroConverter"}
    with ScriptedRegistry() as registry:
        registry.answer("POST", f"/subjects/{name}-value/versions", {"schema": '"int"'})
        registry.faults += [fault] * 10_000
        for value in (b"malformed", b"\0\0\0\0\1\2", b"\0\xff\xff\xff\xff\2", b"\0\0\0\0\1\4"):
            broker.topic(name).send(value)
        converter = {"value_converter_schema_registry_url": registry.url, "value_converter_max_retries": "0"}
        worker(f"PUT /connectors/{name}/config", shelf(name, **settings, **converter))

        def traces():
            return "".join(task.get("trace", "") for task in worker(f"GET /connectors/{name}/status")[1].get("tasks", []))

        wait_until(lambda: "The record is not at fault" in traces())
        registry.faults.clear()

        wait_until(lambda: SEEN.get(name) == [1, 2])
        worker(f"DELETE /connectors/{name}")
    assert {record.value for record in broker.topic(f"{name}-dlq").records()} == {b"malformed", b"\0\xff\xff\xff\xff\2"}


@pytest.mark.parametrize(
    ("stage", "error", "is_skipped"),
    [
        (Stage.KAFKA_PRODUCE, BrokerError(ErrorCode.MESSAGE_TOO_LARGE), True),
        (Stage.KAFKA_PRODUCE, BrokerError(ErrorCode.TOPIC_AUTHORIZATION_FAILED), False),
        (Stage.KAFKA_PRODUCE, OperationTimedOut("delivery.timeout.ms has passed"), False),
        (Stage.TRANSFORMATION, ValueError("no such field"), True),
        (Stage.TRANSFORMATION, RetriableError("the lookup service is busy"), False),
        (Stage.TRANSFORMATION, ConnectionRefusedError(), False),
        (Stage.VALUE_CONVERTER, ImportError("no protobuf"), False),
        (Stage.TASK_PUT, DependencyUnavailable("denied"), False),
    ],
)
def test_only_a_fault_of_the_record_is_tolerated(stage, error, is_skipped):
    dropped = []
    errors = RecordErrors(ErrorRules(is_tolerant=True), None, None, None, lambda reason, _: dropped.append(reason))
    with nullcontext() if is_skipped else pytest.raises(DependencyFailed):
        asyncio.run(errors.give_up(Failure(task=None, stage=stage, class_name="", error=error), None))
    assert len(dropped) == is_skipped
