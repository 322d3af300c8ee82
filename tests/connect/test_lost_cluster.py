"""A worker whose cluster is gone for good."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any

import pytest

from odradek.connect import serving
from odradek.testing import Kafka
from odradek.web.refusal import HttpRefusal
from tests.connect.worker_server import WorkerServer

SOURCE = {"connector.class": "FileStreamSource", "file": "/dev/null", "topic": "lines"}


def test_worker_stops_when_its_cluster_is_gone(monkeypatch: pytest.MonkeyPatch) -> None:
    """`WorkerServer` fails when it takes a minute."""
    monkeypatch.setattr("odradek.connect.worker.status_writer.LAST_WORDS_S", 0.2, raising=False)
    monkeypatch.setattr("odradek.services.state_topics.CLOSING_S", 0.2)
    monkeypatch.setattr("odradek.services.group_membership._LEAVE_S_MAX", 0.2)
    settings = {"task.shutdown.graceful.timeout.ms": "200"}
    with Kafka({"group.initial.rebalance.delay.ms": "0"}) as kafka, WorkerServer(kafka.bootstrap, settings) as worker:
        assert worker("PUT /connectors/c/config", SOURCE)[0] == 201
        worker.wait_for("c", "RUNNING", "RUNNING")
        kafka.stop()


def test_leader_writes_a_key_when_the_cluster_takes_it_again(monkeypatch: pytest.MonkeyPatch) -> None:
    written: list[object] = []

    async def write(records: list[object]) -> None:
        written.append(records)
        if len(written) == 1:
            raise HttpRefusal(500, "Failed to write to Kafka")
        raise asyncio.CancelledError

    configs = SimpleNamespace(session_key=None)
    connectors: Any = SimpleNamespace(
        membership=SimpleNamespace(place=SimpleNamespace(is_leading=True)),
        store=SimpleNamespace(state=SimpleNamespace(configs=configs)),
        write=write,
    )
    monkeypatch.setattr(serving, "KEY_CHECK_S", 0)
    with pytest.raises(asyncio.CancelledError):
        asyncio.run(serving._renew_keys(connectors))
    assert len(written) == 2
