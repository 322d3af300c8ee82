"""Registries with different topics in one election group never write to each other's topic."""

from __future__ import annotations

import json
from contextlib import contextmanager
from dataclasses import replace
from unittest.mock import patch

import httpx
import pytest

from odradek.registry import leader_topic, serving
from odradek.registry.core.election import Identity, assignments
from odradek.web.access.settings import AccessSettings
from odradek.web.exchange import exchanged
from odradek.web.login import password_hash
from tests.registry.asking import Asking, record
from tests.registry.registry_server import RegistryServer
from tests.support.polling import wait_until
from tests.web.hosted import users_file


@pytest.fixture
def unnamed(monkeypatch):
    """Makes the next registry that starts omit its topic in the election, as earlier releases and Confluent's registry do."""
    identity, remaining = serving._identity, [True]
    monkeypatch.setattr(
        serving, "_identity", lambda *given: replace(identity(*given), topic=None) if remaining and remaining.pop() else identity(*given)
    )
    monkeypatch.setattr(leader_topic, "PROBE_S", 30.0)
    # A shorter probe makes fewer requests, but must not make one time out.
    monkeypatch.setattr(leader_topic, "exchanged", lambda *given, timeout_s, tls: exchanged(*given, timeout_s=30.0, tls=tls))


@contextmanager
def joined(registry):
    """Start a registry and wait until it has joined its group."""
    with registry:
        ask = Asking(registry.url)
        wait_until(lambda: ask("GET /master_available")[1]["master_available"], "the election")
        yield registry


def test_each_topic_gets_its_own_leader(broker):
    with (
        RegistryServer(broker.bootstrap, topic="live", group="both") as one,
        RegistryServer(broker.bootstrap, topic="test", group="both") as other,
    ):
        live, test = Asking(one.url), Asking(other.url)
        test.register("staged", record("A"))
        live.register("real", record("B"))

        assert (test.refusal("DELETE /subjects/real"), live.refusal("DELETE /subjects/staged")) == (40401, 40401)
        assert (live("GET /subjects")[1], test("GET /subjects")[1]) == (["real"], ["staged"])
        forwarded = httpx.delete(f"{one.url}/subjects/real", headers={"X-Forward": "true", "X-Forward-Topic": "test"})
        assert forwarded.json()["error_code"] == 50004


def test_a_member_that_names_no_topic_makes_the_group_elect_one_leader():
    members = {"a": Identity(host="a", port=1, topic="x", is_leader=True), "b": Identity(host="b", port=1, topic="y", is_leader=True)}

    assert [one.leader_id for one in assignments(members).values()] == ["a", "b"]
    assert {one.leader_id for one in assignments({**members, "c": Identity(host="c", port=1)}).values()} == {"c"}
    assert {one.leader_id for one in assignments({**members, "c": Identity(host="c", port=1, is_eligible=False)}).values()} == {"a"}


def test_a_write_goes_to_a_leader_that_names_no_topic_only_if_it_reads_the_same_topic(broker, unnamed):
    with (
        joined(RegistryServer(broker.bootstrap, topic="kept", group="mixed")) as old,
        RegistryServer(broker.bootstrap, topic="kept", group="mixed") as same,
        RegistryServer(broker.bootstrap, topic="apart", group="mixed") as other,
    ):
        # A probe that fails takes the whole timeout.
        with patch.object(leader_topic, "PROBE_S", 1.0):
            assert Asking(other.url).refusal("PUT /config", {"compatibility": "NONE"}) == 50004
        Asking(same.url).register("real", record("A"))

        with patch.object(leader_topic, "PROBE_S", 1.0):
            assert Asking(other.url).refusal("DELETE /subjects/real") == 50004
        assert Asking(old.url)("GET /subjects")[1] == ["real"]


def test_the_probe_works_for_a_user_who_may_read_only_some_subjects(broker, tmp_path, unnamed):
    user = {"username": "ada", "algorithm": "sha256", "salt": "s", "password_hash": password_hash("p", "s", "sha256")}
    users = {"users": [user], "permissions": [{"username": "ada", "operation": "Write", "resource": "Subject:shop$"}]}
    access = AccessSettings(users=users_file(tmp_path, users))
    with (
        RegistryServer(broker.bootstrap, topic="users", access=access),
        RegistryServer(broker.bootstrap, topic="users", access=access) as follower,
    ):
        answer = httpx.post(
            f"{follower.url}/subjects/shop/versions", json={"schema": json.dumps(record("A"))}, auth=("ada", "p"), timeout=60
        )

        assert answer.json()["id"] == 1
        assert httpx.get(f"{follower.url}/contexts", auth=("ada", "p")).json() == ["."]
        assert [httpx.get(f"{follower.url}/metrics", auth=auth).status_code for auth in (None, ("ada", "p"))] == [401, 200]
