"""What a client is told when the cluster takes no records, or the registry that writes cannot be reached."""

from __future__ import annotations

import asyncio
import socket
from types import SimpleNamespace

import pytest
from starlette.requests import Request

from odradek.registry.core.refusal import Code, Refusal
from odradek.registry.core.state import State
from odradek.registry.core.topic_records import NoopKey, TopicRecord
from odradek.registry.forwarding import forwarded
from odradek.registry.schemas_topic import SchemasTopic, TopicSettings
from odradek.testing import Kafka


@pytest.mark.parametrize(("timeout_s", "code"), [(30.0, Code.STORE_FAILED), (0.2, Code.TIMED_OUT)])
def test_write_is_refused_when_the_cluster_does_not_take_it(broker: Kafka, timeout_s: float, code: Code) -> None:
    async def run() -> None:
        async with SchemasTopic(TopicSettings(bootstrap=broker.bootstrap, topic="troubled", write_timeout_s=timeout_s), State()) as topic:
            fault = (
                broker.faults.delay("Produce", 1) if code is Code.TIMED_OUT else broker.faults.fail("Produce", "TOPIC_AUTHORIZATION_FAILED")
            )
            with fault:
                await topic.write([TopicRecord(NoopKey(), None)])

    with pytest.raises(Refusal) as refused:
        asyncio.run(run())
    assert refused.value.code == code


def test_forwarded_request_is_refused_when_the_leader_does_not_answer() -> None:
    scope = {"type": "http", "method": "DELETE", "path": "/subjects/a", "query_string": b"", "headers": [], "state": {"request_id": "1"}}
    with socket.socket() as silent:
        # Bound, and does not listen.
        silent.bind(("127.0.0.1", 0))
        leader = SimpleNamespace(url=f"http://127.0.0.1:{silent.getsockname()[1]}", topic="_schemas", tls=None, replaced=asyncio.Event())
        with pytest.raises(Refusal) as refused:
            asyncio.run(forwarded(Request(scope), leader))
    assert refused.value.code == Code.FORWARDING_FAILED
