"""Sources with a topic of their own for offsets."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from odradek.connect.core.source_offsets import SourceOffsets
from odradek.connect.store.own_offsets import merged
from odradek.connect.worker.offsets import ConnectorOffsets
from odradek.testing import Kafka
from tests.connect.worker_server import WorkerServer
from tests.support.file_offsets import end_offset
from tests.support.polling import wait_until

LINES_MAX = 100


def test_own_offsets_count_more_than_those_of_the_workers() -> None:
    own = {b'["c",{"a":1,"b":2}]': ({"a": 1, "b": 2}, {"n": 2})}
    workers = {b'["c",{"b":2,"a":1}]': ({"b": 2, "a": 1}, {"n": 1}), b'["c",{"a":3}]': ({"a": 3}, {"n": 3})}
    assert merged(own, workers) == own | {b'["c",{"a":3}]': ({"a": 3}, {"n": 3})}


def test_source_offsets_include_a_commit_that_the_worker_has_not_read_yet(monkeypatch):
    state = SimpleNamespace(offsets=SourceOffsets({}))

    async def catch_up():
        state.offsets = SourceOffsets({"c": {b'["c",{"a":1}]': ({"a": 1}, {"n": 2})}})

    store = SimpleNamespace(state=state, catch_up=catch_up)
    offsets = ConnectorOffsets(SimpleNamespace(store=store, config=lambda name: {}, kind=lambda config: "source"), None, None)
    monkeypatch.setattr(ConnectorOffsets, "_own", lambda *_: None)

    assert asyncio.run(offsets.read("c")) == {"offsets": [{"partition": {"a": 1}, "offset": {"n": 2}}]}


def test_offsets_are_written_to_a_topic_whose_setting_the_worker_has_not_read_yet(monkeypatch):
    own = SimpleNamespace(read=AsyncMock(return_value={}), write=AsyncMock())
    store = SimpleNamespace(state=SimpleNamespace(offsets=SourceOffsets({})), catch_up=AsyncMock(), write=AsyncMock())
    monkeypatch.setattr(ConnectorOffsets, "_own", lambda *_: own if store.catch_up.called else None)

    asyncio.run(ConnectorOffsets(SimpleNamespace(store=store), None, None)._write("c", [({"a": 1}, {"n": 2})]))

    own.read.assert_awaited_once_with("c")
    own.write.assert_awaited_once_with([store.state.offsets.record("c", {"a": 1}, {"n": 2})])


@pytest.mark.parametrize("support", ["disabled", "enabled"])
def test_offsets_move_to_a_topic_of_their_own_and_back(broker: Kafka, tmp_path: Path, support: str) -> None:
    source, topic = tmp_path / "in.txt", f"lines-{support}"
    broker.create_topic(topic)
    settings = {"group.id": support, "exactly.once.source.support": support, "offset.storage.partitions": "1"}
    settings |= {f"{kind}.storage.topic": f"{support}-{kind}" for kind in ("config", "offset", "status")}
    config = {"connector.class": "FileStreamSource", "file": str(source), "topic": topic}
    own = {**config, "offsets.storage.topic": f"{support}-own"}
    count = 0
    with WorkerServer(broker.bootstrap, settings) as worker:

        def move_a_line() -> None:
            nonlocal count
            with source.open("a") as lines:
                lines.write("x\n")
            count += 1
            assert len(broker.topic(topic).records(at_least=count, timeout_s=60)) == count
            place = {"partition": {"filename": str(source)}, "offset": end_offset(source) | {"position": 2 * count}}
            wait_until(lambda: worker("GET /connectors/c/offsets")[1] == {"offsets": [place]})

        assert worker("PUT /connectors/c/config", config)[0] == 201
        move_a_line()
        assert worker("PUT /connectors/c/config", own)[0] == 200
        # The task before may take the first ones still.
        for _ in range(LINES_MAX):
            if broker.topic(f"{support}-own").records():
                break
            move_a_line()
        assert worker("PUT /connectors/c/config", config)[0] == 200
        move_a_line()
        assert worker("PUT /connectors/c/config", own)[0] == 200
        worker("PUT /connectors/c/stop")
        wait_until(lambda: worker("DELETE /connectors/c/offsets")[0] == 200)
        assert worker("GET /connectors/c/offsets") == (200, {"offsets": []})
    first, *_, last = [json.loads(one.value or "null") for one in broker.topic(f"{support}-own").records()]
    assert first["position"] > 2
    assert last is None
