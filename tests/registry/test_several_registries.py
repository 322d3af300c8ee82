"""Registries over one topic: after a restart, beside one another, and when the one that writes stops."""

from __future__ import annotations

import json
from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest

from odradek.base.errors import StartRefused
from odradek.testing import Kafka
from tests.registry.asking import Asking, record
from tests.registry.registry_process import RegistryProcess
from tests.registry.registry_server import RegistryServer
from tests.support.polling import eventually, wait_until

QUESTIONS = ["GET /schemas?deleted=true", "GET /subjects?deleted=true", "GET /config/a", "GET /mode/b", "GET /contexts"]


def test_registry_gives_the_same_answers_when_it_was_restarted(broker: Kafka) -> None:
    with RegistryServer(broker.bootstrap, topic="restarted") as server:
        ask = Asking(server.url)
        for subject in ("a", "b", ":.c:a"):
            ask.register(subject, record("A", x="int"))
            ask.register(subject, record("A", x="int", y=("int", 0)))
        ask("PUT /config/a", {"compatibility": "FULL"})
        ask("PUT /mode/b", {"mode": "READONLY"})
        ask("DELETE /subjects/a/versions/2")
        before = [ask(question) for question in QUESTIONS]

    with RegistryServer(broker.bootstrap, topic="restarted") as server:
        assert [Asking(server.url)(question) for question in QUESTIONS] == before


def test_no_id_is_given_twice_when_ten_clients_register_at_two_registries(broker: Kafka) -> None:
    with RegistryServer(broker.bootstrap, topic="shared") as first:
        Asking(first.url).register("before", record("Before", x="int"))
        with RegistryServer(broker.bootstrap, topic="shared") as second:

            def register(client: int) -> dict[str, int]:
                ask = Asking((first, second)[client % 2].url)
                own = {
                    f"Own{client}x{number}": ask.register(f"own-{client}-{number}", record(f"Own{client}x{number}")) for number in range(3)
                }
                return own | {f"Shared{number}": ask.register(f"shared-{number}", record(f"Shared{number}")) for number in range(3)}

            with ThreadPoolExecutor(10) as clients:
                found = list(clients.map(register, range(10)))
            id_by_name = {name: schema_id for ids in found for name, schema_id in ids.items()}

            assert len(id_by_name) == 33
            assert len(set(id_by_name.values())) == 33
            assert all(id_by_name[name] == schema_id for ids in found for name, schema_id in ids.items())
            everything = Asking(first.url)("GET /schemas")
            follower = Asking(second.url)
            eventually(lambda: follower("GET /schemas"), everything)

        after = Asking(first.url).register("after", record("After", x="int"))
        assert after == max(id_by_name.values()) + 1


def test_other_registry_writes_when_the_leader_has_stopped(broker: Kafka) -> None:
    with RegistryServer(broker.bootstrap, topic="handed-over") as first:
        known = Asking(first.url).register("a", record("A", x="int"))
        second = RegistryServer(broker.bootstrap, topic="handed-over")
        second.__enter__()
    try:
        # Until its next heartbeat, a follower forwards writes to the leader that has stopped.
        wait_until(lambda: "odradek_registry_leader 1" in httpx.get(f"{second.url}/metrics", timeout=60).text, "the election")
        ask = Asking(second.url)
        assert ask.register("b", record("A", x="int")) == known
        assert ask.register("b", record("A", x="int", y=("int", 0))) == known + 1
    finally:
        second.__exit__(None, None, None)


def test_write_that_was_forwarded_to_a_silent_leader_ends_with_the_election(broker: Kafka) -> None:
    with RegistryProcess(broker.bootstrap, "silent", session_s=6) as leader:
        Asking(leader.url).register("a", record("A", x="int"))
        with RegistryServer(broker.bootstrap, topic="silent") as follower:
            known = Asking(follower.url).register("b", record("B", x="int"))
            leader.freeze()

            response = httpx.post(f"{follower.url}/subjects/c/versions", json={"schema": '"int"'}, timeout=120)

            # On a busy machine, the election can precede the request.
            assert response.is_success or "it was replaced before it responded" in response.text
            assert Asking(follower.url).register("d", record("D", x="int")) > known


def test_registry_does_not_start_when_its_topic_would_lose_schemas(broker: Kafka) -> None:
    broker.create_topic("expiring", settings={"cleanup.policy": "delete"})
    with (
        pytest.raises(StartRefused, match=r"odradek topic alter expiring --set cleanup.policy=compact"),
        RegistryServer(broker.bootstrap, topic="expiring"),
    ):
        pass


def test_request_that_was_forwarded_to_a_follower_is_not_forwarded_again(broker: Kafka) -> None:
    with RegistryServer(broker.bootstrap, topic="ping-pong") as first, RegistryServer(broker.bootstrap, topic="ping-pong") as second:
        Asking(second.url).register("a", record("A", x="int"))
        body = {"schema": json.dumps(record("B", x="int"))}
        codes = [
            httpx.post(f"{one.url}/subjects/b{index}/versions", json=body, headers={"X-Forward": "true"}, timeout=60)
            .json()
            .get("error_code")
            for index, one in enumerate((first, second))
        ]
    assert sorted(codes, key=str) == [50004, None]
