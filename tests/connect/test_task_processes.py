"""Tasks in processes of their own: what one of them does to its process harms no other."""

from __future__ import annotations

import os
import sys
from pathlib import Path
from unittest.mock import Mock

import pytest

from odradek.client.blocking import Consumer
from odradek.connect.connectors.files import FileSink
from odradek.connect.core.configs import TaskId
from odradek.connect.core.worker_settings import WorkerSettings
from odradek.connect.plugin.catalog import ConnectorClass
from odradek.connect.tasks.host import TaskPlan
from odradek.testing import Kafka
from tests.connect.harmful_connectors import Eating, Ending, Hanging, Reserving, Steady
from tests.connect.worker_server import QUICK_STOP, WorkerServer
from tests.support.polling import wait_until


@pytest.mark.timeout(240)
def test_tasks_go_on_when_others_crash_leak_and_hang(broker: Kafka, tmp_path: Path) -> None:
    file = tmp_path / "process"
    alone = {"tasks.isolation": "process", "restart.delay.ms": "0"}

    def reason(connector: str) -> str:
        (task,) = worker(f"GET /connectors/{connector}/status")[1]["tasks"]
        return str(task["trace"]).partition("\n")[0]

    with WorkerServer(broker.bootstrap, QUICK_STOP, connectors=[Eating, Ending, Hanging, Steady]) as worker:
        worker("PUT /connectors/steady/config", {**alone, "connector.class": "Steady"})
        worker("PUT /connectors/eating/config", {**alone, "connector.class": "Eating", "tasks.memory.max.bytes": str(256 << 20)})
        worker("PUT /connectors/ending/config", {**alone, "connector.class": "Ending"})
        worker("PUT /connectors/hanging/config", {**alone, "connector.class": "Hanging", "said.in": str(file)})
        for name in ("eating", "ending"):
            worker.wait_for(name, "RUNNING", "FAILED")
        assert reason("ending") == "ConnectError: the task's process exited with code 3"
        assert reason("eating") == "ConnectError: the task needs more memory than tasks.memory.max.bytes=268435456"

        process = int(wait_until(lambda: file.exists() and file.read_text()))
        worker("DELETE /connectors/hanging")
        wait_until(lambda: not Path(f"/proc/{process}").exists())

        with Consumer(broker.bootstrap, {"group.id": "steady"}) as consumer:
            consumer.subscribe("steady")
            (record,) = consumer.get_many(1)
        assert int(record.value or b"") not in (os.getpid(), process)
        assert worker.states("steady") == ["RUNNING", "RUNNING"]


def test_reserved_address_space_does_not_count_against_the_memory_limit(broker):
    topic = broker.create_topic("reserving")
    with WorkerServer(broker.bootstrap, connectors=[Reserving]) as worker:
        worker("PUT /connectors/reserving/config", {"connector.class": "Reserving", "tasks.isolation": "process", "restart.delay.ms": "0"})
        wait_until(lambda: len(topic.records()) >= 10 or "FAILED" in worker.states("reserving"))
        wait_until(lambda: len(worker.states("reserving")) == 2, "the task's status")
        assert worker.states("reserving") == ["RUNNING", "RUNNING"]


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has the memory limit")
def test_task_fails_if_its_memory_use_cannot_be_read(broker, monkeypatch, tmp_path):
    monkeypatch.setattr("odradek.connect.launching.task_process._used_bytes", Mock(side_effect=PermissionError))
    monkeypatch.setattr("odradek.connect.launching.task_process.EXIT_S", 0.1)
    config = {"connector.class": "Hanging", "tasks.isolation": "process", "restart.delay.ms": "0", "said.in": str(tmp_path / "process")}
    with WorkerServer(broker.bootstrap, QUICK_STOP, connectors=[Hanging]) as worker:
        worker("PUT /connectors/hidden/config", config)
        worker.wait_for("hidden", "RUNNING", "FAILED")
        assert "cannot be enforced" in worker("GET /connectors/hidden/status")[1]["tasks"][0]["trace"]


@pytest.mark.parametrize(
    ("connector", "own", "workers", "has_own_process"),
    [
        (FileSink, None, None, False),
        (Steady, None, None, True),
        (FileSink, None, "PROCESS", True),
        (FileSink, "thread", "process", False),
    ],
)
def test_task_has_a_process_when_it_is_asked_for_or_others_have_written_the_connector(
    connector: ConnectorClass, own: str | None, workers: str | None, has_own_process: bool
) -> None:
    config = {} if own is None else {"tasks.isolation": own}
    plan = TaskPlan(id=TaskId("c", 0), connector=connector, config=config, worker=WorkerSettings(tasks_isolation=workers), defaults={})
    assert plan.has_own_process is has_own_process
