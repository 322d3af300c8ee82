"""The end of a transaction whose commit got no response: nobody knows whether it counts, and no abort may contradict that."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any

import pytest

from odradek.client.errors import OperationTimedOut
from odradek.client.producer.core.accumulator import Accumulator, Identity
from odradek.client.producer.core.producer_calls import EndTransaction, InitTransactionalProducer
from odradek.client.producer.limits import limits_of
from odradek.client.producer.transactions import ProducerIdentity
from odradek.config.client.load import load_client_settings
from odradek.config.client.producer_settings import PRODUCER_SETTINGS


def test_coordinator_settles_a_transaction_when_its_commit_got_no_response() -> None:
    accumulator = Accumulator(limits_of(load_client_settings(PRODUCER_SETTINGS, {"bootstrap.servers": "127.0.0.1:1"})))
    asked: list[type[object]] = []

    class Requester:
        pool: Any = SimpleNamespace(to_any=lambda timeout_s: connection())

        async def ask(self, call: object, keys: list[str], *_: object) -> SimpleNamespace:
            asked.append(type(call))
            if isinstance(call, EndTransaction):
                raise OperationTimedOut("no response")
            return SimpleNamespace(single=lambda: Identity(7, len(asked)))

    async def connection() -> SimpleNamespace:
        return SimpleNamespace(level_of=lambda feature: 2)

    async def scenario() -> None:
        requester: Any = Requester()
        sender: Any = SimpleNamespace(wake=lambda: None)
        identity = ProducerIdentity(requester, accumulator, sender, transactional_id="till", timeout_ms=1_000, wait_s=1)
        await identity.begin_transactional()
        identity.begin()
        accumulator.has_sent = True
        with pytest.raises(OperationTimedOut):
            await identity.end(is_committed=True)
        assert identity.needs_abort
        await identity.end(is_committed=False)
        identity.begin()

    asyncio.run(scenario())

    assert asked == [InitTransactionalProducer, EndTransaction, InitTransactionalProducer]
    assert accumulator.identity == Identity(7, 3)
