"""The step from one voter to three starts raising the replication, because no later step does."""

import asyncio
from types import SimpleNamespace

from odradek.cli.node import quorum_growth
from odradek.client.connection.core.address import Address
from odradek.config.broker.table import BROKER_SETTINGS
from odradek.config.settings import Settings


class FirstBrokerFenced:
    """An admin client for a cluster in which nodes 2 and 3 have joined while the broker of the only voter is fenced."""

    async def describe_quorum(self):
        return SimpleNamespace(voters={1: None}, observers={2: None, 3: None}, endpoints={}, silent_ms=lambda _: 0)

    async def describe_cluster(self):
        return SimpleNamespace(
            brokers={one: SimpleNamespace(is_fenced=one == 1, rack=None, address=Address(f"kafka-{one}", 9092)) for one in (1, 2, 3)}
        )


def test_replication_is_raised_although_the_first_broker_is_fenced(monkeypatch, tmp_path):
    events = []

    async def raise_replication(*_):
        events.append("raise")

    async def add_voters(*_):
        await asyncio.sleep(0)
        events.append("vote")
        return True

    monkeypatch.setattr(quorum_growth, "raise_replication", raise_replication)
    monkeypatch.setattr(quorum_growth._Candidate, "_add_voters", add_voters)
    settings = Settings.of(BROKER_SETTINGS, {"node.id": "2", "log.dirs": str(tmp_path)})

    assert asyncio.run(quorum_growth._Candidate(FirstBrokerFenced(), settings)._step())
    assert events == ["raise", "vote"]
