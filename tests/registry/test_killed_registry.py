"""Registries in processes that are killed, as by `kill -9` or by a machine without memory: what was answered stays true."""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from threading import Event

import httpx
import pytest

from odradek.client.admin.admin import Admin
from odradek.testing import Kafka
from tests.registry.asking import Asking, record
from tests.registry.registry_process import RegistryProcess
from tests.registry.registry_server import WAIT_S, RegistryServer
from tests.support.odradek_node import free_port
from tests.support.polling import Deadline

CLIENTS = 10
SCHEMAS_EACH = 4


@pytest.fixture(scope="module")
def broker() -> Iterator[Kafka]:
    """One that allows sessions which are over soon."""
    with Kafka({"group.initial.rebalance.delay.ms": "0", "group.min.session.timeout.ms": "1000"}) as kafka:
        yield kafka


def test_killed_registry_takes_schemas_when_it_is_started_again(broker: Kafka) -> None:
    """Its old session would go on for longer than any request waits."""
    session_s = 300.0
    with RegistryProcess(broker.bootstrap, "again", session_s=session_s, port=free_port()) as first:
        known = Asking(first.url).register("a", record("A"))
        first.kill()
        with RegistryProcess(broker.bootstrap, "again", session_s=session_s, port=first.port) as second:
            assert second.url == first.url
            assert Asking(second.url).register("b", record("B")) == known + 1


def test_killed_registry_is_not_waited_for_when_another_one_has_come_before_it_is_started_again(broker: Kafka) -> None:
    """A group that is electing does not say at which address its members were."""
    session_s, topic = 300.0, "again-later"
    with RegistryProcess(broker.bootstrap, topic, session_s=session_s, port=free_port()) as first:
        known = Asking(first.url).register("a", record("A"))
        first.kill()
        with RegistryServer(broker.bootstrap, topic=topic, session_s=session_s) as other:
            asyncio.run(_begun_election(broker, f"registries of {topic}"))
            with RegistryServer(broker.bootstrap, topic=topic, session_s=session_s, port=first.port) as second:
                assert [Asking(one.url).register("b", record("B")) for one in (other, second)] == [known + 1] * 2


async def _begun_election(broker: Kafka, group_id: str) -> None:
    async with Admin(broker.bootstrap) as admin, asyncio.timeout(WAIT_S):
        while group_id not in {group.group_id for group in await admin.list_groups(states=["PreparingRebalance"])}:
            await asyncio.sleep(0.02)


@pytest.mark.always
def test_no_id_is_given_twice_and_no_schema_lost_when_the_leader_is_killed_while_ten_clients_register(broker: Kafka) -> None:
    with RegistryProcess(broker.bootstrap, "leaderless", session_s=2) as leader:
        Asking(leader.url).register("before", record("Before"))
        # Both start at the same time.
        followers = [RegistryProcess(broker.bootstrap, "leaderless", session_s=2) for _ in range(2)]
        with followers[0] as second, followers[1] as third:
            _kill_while_registering(leader, second, third)


def _kill_while_registering(leader: RegistryProcess, second: RegistryProcess, third: RegistryProcess) -> None:
    half_done = Event()

    def register(client: int) -> dict[str, int]:
        found = {}
        for number in range(SCHEMAS_EACH):
            name = f"Own{client}x{number}" if number % 2 else f"Shared{number}"
            found[name] = _registered((second, third)[client % 2].url, f"{name}-{client}", name)
            if number == SCHEMAS_EACH // 2:
                half_done.set()
        return found

    with ThreadPoolExecutor(CLIENTS) as clients:
        running = [clients.submit(register, client) for client in range(CLIENTS)]
        assert half_done.wait(WAIT_S)
        leader.kill()
        answered = [(name, schema_id) for one in running for name, schema_id in one.result().items()]

    id_by_name = dict(answered)
    assert len(set(answered)) == len(id_by_name) == len(set(id_by_name.values()))
    for url in (second.url, third.url):
        # Who has seen this has seen all before it.
        _registered(url, "last", "Shared0")
        kept = {(json.loads(one["schema"])["name"], one["id"]) for one in Asking(url)("GET /schemas")[1]}
        assert kept - {("Before", 1)} == set(answered)


def _registered(url: str, subject: str, name: str) -> int:
    """The id that a client gets which asks again as those of Kafka do, as long as no registry can write."""
    deadline = Deadline(WAIT_S)
    body = {"schema": json.dumps(record(name))}
    while True:
        response = httpx.post(f"{url}/subjects/{subject}/versions", json=body, timeout=WAIT_S)
        if response.status_code == 200:
            schema_id: int = response.json()["id"]
            return schema_id
        assert response.status_code == 500, response.text
        assert deadline.is_ahead, response.text
        time.sleep(0.05)
