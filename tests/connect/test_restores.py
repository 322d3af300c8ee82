"""A running worker after a restore of its cluster, and its readiness."""

import asyncio
import threading
from functools import partial

import httpx
import pytest

from odradek.connect import RetriableError, SinkConnector, SourceConnector
from odradek.connect.plugin.settings import NoSettings
from odradek.connect.tasks import stall
from odradek.connect.worker import progress
from odradek.services import health
from odradek.testing import Kafka
from tests.connect.worker_server import QUICK_STOP, WorkerServer
from tests.support.backups import back_up, copy_back
from tests.support.file_offsets import end_offset
from tests.support.polling import eventually, wait_until

pytestmark = pytest.mark.timeout(240)
IS_UP = threading.Event()


@pytest.fixture
def kafka():
    with Kafka({"group.initial.rebalance.delay.ms": "0"}) as kafka:
        yield kafka


@pytest.mark.parametrize("own_topic", ["", "own-offsets"])
def test_a_source_sends_the_lost_records_again(kafka, tmp_path, own_topic):
    topic, lines = kafka.create_topic("lines"), tmp_path / "lines"
    config = {"connector.class": "FileStreamSource", "topic": "lines", "file": str(lines), "value.converter": "StringConverter"}

    def append(line):
        with lines.open("a") as file:
            print(line, file=file)
        stored = [end_offset(lines)]
        eventually(lambda: [one["offset"] for one in worker("GET /connectors/c/offsets")[1].get("offsets", ())], stored)

    with WorkerServer(kafka.bootstrap, {"offset.storage.partitions": "1"}) as worker:
        lines.touch()
        worker("PUT /connectors/c/config", config | ({"offsets.storage.topic": own_topic} if own_topic else {}))
        append("a")
        backup = back_up(kafka)
        append("b")
        append("c")
        copy_back(kafka, backup)
        append("d")
        assert {one.value for one in topic.records()} == {b"a", b"b", b"c", b"d"}


@pytest.mark.slow
def test_an_exactly_once_source_continues_after_a_restore_that_has_only_fenced_it(kafka, tmp_path):
    topic, lines = kafka.create_topic("lines"), tmp_path / "lines"
    config = {"connector.class": "FileStreamSource", "topic": "lines", "file": str(lines), "value.converter": "StringConverter"}
    lines.write_text("a\n")
    with WorkerServer(kafka.bootstrap, {"offset.storage.partitions": "1", "exactly.once.source.support": "enabled"}) as worker:
        worker("PUT /connectors/c/config", config)
        wait_until(topic.records)
        copy_back(kafka, back_up(kafka), is_new_history=True)
        with lines.open("a") as file:
            print("b", file=file)
        eventually(lambda: [one.value for one in topic.records()], [b"a", b"b"])


def test_a_sink_resumes_where_the_histories_diverge(kafka, tmp_path, caplog):
    topic, output = kafka.create_topic("numbers"), tmp_path / "output"

    def send(*numbers):
        for number in numbers:
            topic.send(b"%d" % number)

    def written():
        return set(map(int, output.read_text().split())) if output.exists() else set()

    send(0)
    backup = back_up(kafka)
    send(1, 2)
    with WorkerServer(kafka.bootstrap, is_alone=True) as worker:
        worker("PUT /connectors/c/config", {"connector.class": "FileStreamSink", "topics": "numbers", "file": str(output)})
        eventually(written, {0, 1, 2})
        # This backup has the task's membership, so its restore causes no rebalance.
        groups = back_up(kafka)
        send(3, 4)
        eventually(written, set(range(5)))
        copy_back(kafka, groups)
        send(5, 6, 7)
        eventually(written, set(range(8)))
        assert "numbers-0 was rewound" in "".join(getattr(one, "reason", "") for one in caplog.records)
        copy_back(kafka, backup)
        send(*range(8, 16))
        eventually(written, set(range(16)))


def test_a_sink_that_was_stopped_during_a_restore_warns_once(kafka, tmp_path, caplog):
    topic = kafka.create_topic("numbers")

    def warned_offsets():
        caplog.clear()
        topic.send(b"1")
        with WorkerServer(kafka.bootstrap, is_alone=True) as worker:
            worker("PUT /connectors/c/config", {"connector.class": "FileStreamSink", "topics": "numbers", "file": str(tmp_path / "out")})
            stored = [{"kafka_offset": len(topic.records())}]
            eventually(lambda: [one["offset"] for one in worker("GET /connectors/c/offsets")[1].get("offsets", ())], stored)
        return [one.first_offset for one in caplog.records if "Kafka was restored" in one.getMessage()]

    assert warned_offsets() == []
    backup = back_up(kafka)
    assert warned_offsets() == []
    copy_back(kafka, backup, is_new_history=True)
    assert warned_offsets() == [1]
    assert warned_offsets() == []


class Hanging(SinkConnector[NoSettings]):
    async def write(self, records):
        await asyncio.to_thread(IS_UP.wait, 100)


class Retrying(SourceConnector[NoSettings]):
    async def poll(self):
        if not IS_UP.is_set():
            raise RetriableError("the server is down")
        return []


def test_a_worker_with_stalled_tasks_is_live_but_not_ready(broker, monkeypatch):
    monkeypatch.setattr(health, "INTERVAL_S", 0.2)
    monkeypatch.setattr(health, "ProgressWatch", partial(health.ProgressWatch, 0.5))
    monkeypatch.setattr(progress, "STALL_S", 0.5)
    broker.topic("input").send(b"1")
    with WorkerServer(broker.bootstrap, QUICK_STOP, connectors=[Hanging, Retrying]) as worker:
        for name in ("Hanging", "Retrying"):
            worker(f"PUT /connectors/{name}/config", {"connector.class": name, "topics": "input"})
        eventually(lambda: [one.split()[1] for one in worker("GET /readyz")[1]["problems"]], ["Hanging-0", "Retrying-0"])
        assert (worker("GET /readyz")[0], worker("GET /livez")[0], worker("GET /health/ready")[0]) == (503, 200, 200)
        assert 'odradek_service_stalled{component="connect",part="task Hanging-0"} 1' in httpx.get(f"{worker.url}/metrics").text
        IS_UP.set()
        wait_until(lambda: worker("GET /readyz")[0] == 200)


@pytest.mark.parametrize("method", ["open", "poll"])
def test_a_worker_is_not_ready_while_a_source_blocks(broker, monkeypatch, method):
    monkeypatch.setattr(progress, "SILENT_S", 1.0)
    monkeypatch.setattr(stall, "HEARTBEAT_S", 0.05)
    released = threading.Event()

    class Blocking(SourceConnector[NoSettings]):
        async def open(self):
            released.wait(100 if method == "open" else 0)

        async def poll(self):
            released.wait(100)
            return []

    with WorkerServer(broker.bootstrap, connectors=[Blocking], is_alone=True) as worker:
        assert worker("PUT /connectors/c/config", {"connector.class": "Blocking"})[0] == 201
        wait_until(lambda: "task c-0 has been waiting for its connector" in str(worker("GET /readyz")))
        assert (worker("GET /readyz")[0], worker("GET /livez")[0]) == (503, 200)
        released.set()
        wait_until(lambda: worker("GET /readyz")[0] == 200)
